//! Who gets the variables. The numbers in this file are those of the list in `docs/links.md`.

use std::path::Path;
use std::rc::Rc;

use crate::frameworks::composer::is_composer;
use crate::frameworks::{self, phinx, test_runners};
use crate::{Command, Links, NO_CHILDREN, Outcome, Place, Process, Reason, Switch, app_env, sites, tools};

/// What is known of a program when it starts.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    /// What runs.
    pub program: Program<'a>,
    /// The variables of its process. For a request, that is the web server.
    pub process: &'a Process,
    /// Returns the PHP commands above that process. It costs system calls, and is called only where it matters.
    pub ancestors: &'a dyn Fn() -> Vec<Command>,
    /// The host's links, and PHP's `cfgstore.environment`.
    pub links: &'a Links,
    /// Whether PHP has `cfgstore.env`.
    pub has_documents: bool,
}

/// The kinds of program.
#[derive(Clone, Copy)]
pub enum Program<'a> {
    /// A request to a web server.
    Request(Request<'a>),
    /// PHP on the command line.
    Command(&'a Command),
    /// Whatever `cfgctl entrypoint` starts.
    Container,
}

/// A request to a web server.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// Its first script.
    pub script: Option<&'a Path>,
    /// The `APP_ENV` that the web server or the pool sets.
    pub app_env: Option<&'a str>,
    /// Whether the server is `php -S`, which a shell or a test starts like a command.
    pub is_built_in_server: bool,
}

/// What a program gets, and why.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The rule that applies.
    pub reason: Reason,
    /// The link that concerns the program. It exists if the outcome is [`Outcome::Variables`].
    pub place: Option<Rc<Place>>,
    /// For each `APP_ENV` that the program asks for, the reason that applies unless the environment has that value.
    conditions: Vec<Reason>,
}

/// Decides what a program gets. A caller that then reads the environment must also ask [`Decision::overruled_by`].
pub fn decide(facts: &Facts<'_>) -> Decision {
    // 1. PHP's own settings come first. `cfgstore.environment` acts as the link of every script.
    if facts.has_documents {
        return Decision::new(Reason::Documents, None);
    }
    if let Some(error) = facts.links.error() {
        if facts.script().is_some_and(Path::is_file) {
            return Decision::new(Reason::UnreadableLinks(error.clone().into()), None);
        }
        return Decision::new(Reason::NoLink, None);
    }
    let decision = match facts.program {
        Program::Command(command) => for_command(command, facts),
        Program::Request(request) => for_request(request, facts),
        Program::Container => for_container(facts),
    };
    completed(decision, facts)
}

#[cold]
fn for_command(command: &Command, facts: &Facts<'_>) -> Decision {
    let own = facts.place_of(&command.script);
    let may_guess = facts.process.switch != Switch::On;

    // 2. Tests get nothing, and neither does a command whose link is switched off.
    let tool = for_tool(command, own.as_deref(), facts);
    let could_get_variables = own.is_some() || tool.is_some();
    // A test runner may be installed elsewhere, and must still miss the application's configuration cache.
    let concerned = || own.clone().or_else(|| place_of_arguments(command, facts));
    if let Some(reason) = exclusion(command, could_get_variables, facts) {
        let place = if is_composer(command) { None } else { concerned() };
        return Decision::new(reason, place);
    }

    // 3. What looks like a test gets nothing, unless the link is switched on.
    let looks_like_test = test_runners::may_start_runner(command)
        || could_get_variables && asks_for_tests(command, facts)
        || tool.is_some() && phinx::asks_for_tests(command)
        || own
            .as_ref()
            .is_some_and(|it| test_runners::may_be_test(command, &it.rest));
    if may_guess && looks_like_test {
        return match concerned().or_else(|| tool?.place) {
            Some(place) => Decision::new(Reason::LooksLikeTest, Some(place)),
            None => Decision::new(Reason::NoLink, None),
        };
    }

    // 4. Composer gets nothing. The scripts that it starts are judged on their own.
    if is_composer(command) {
        return Decision::new(Reason::Composer, concerned());
    }

    // 5. A tool that a link names has the variables of the site on which it works.
    if let Some(decision) = tool {
        return decision;
    }

    // 6. Any other script has the innermost link around it, unless it belongs to a nested application.
    let Some(place) = own else {
        return without_link(command, facts);
    };
    let reason = if place.nested.is_some() {
        Reason::Nested
    } else if !tools::looks_like_tool(command, &place.rest) {
        Reason::Linked
    // 7. What looks like a tool gets nothing, unless the link is switched on.
    } else if may_guess {
        Reason::LooksLikeTool(tools::name(command).into())
    } else {
        Reason::SwitchedOnTool
    };
    Decision::new(reason, Some(place))
}

fn for_request(request: Request<'_>, facts: &Facts<'_>) -> Decision {
    let place = facts.links.around_request(request.script);
    let Some(place) = place.or_else(|| facts.place_under_parent(request.script?)) else {
        return Decision::new(Reason::NoLink, None);
    };
    let is_off = facts.process.switch == Switch::Off;
    let is_under_env_run = || facts.process.run_environment == place.link.environment().trim_matches('/');

    // 2. A test may start PHP's built-in server. Another server can be switched off only from a container's link,
    //    because a directory's link names its site.
    let reason = if request.is_built_in_server && is_off {
        facts.switched_off()
    } else if request.is_built_in_server && facts.is_under_test_runner() {
        Reason::UnderTestRunner
    } else if is_off && facts.is_link_of_container(&place) && !is_under_env_run() {
        Reason::ServerSwitchedOff
    // 6.
    } else if place.nested.is_some() {
        Reason::Nested
    } else {
        Reason::Linked
    };
    Decision::new(reason, Some(place))
}

#[cold]
fn for_container(facts: &Facts<'_>) -> Decision {
    let place = facts.links.around(Path::new("/"));
    let reason = match place {
        None => Reason::NoLink,
        Some(_) if facts.process.switch == Switch::Off => Reason::SwitchedOff,
        Some(_) => Reason::Linked,
    };
    Decision::new(reason, place)
}

/// Decides again for a tool without variables, once a file that it loads has shown its site.
pub(crate) fn for_loaded_site(command: &Command, site: Rc<Place>, facts: &Facts<'_>) -> Decision {
    let reason = if let Some(reason) = exclusion(command, true, facts) {
        reason
    } else if facts.process.switch != Switch::On
        && (asks_for_tests(command, facts) || phinx::asks_for_tests(command))
    {
        Reason::LooksLikeTest
    } else {
        Reason::Tool(tools::name(command).into())
    };
    completed(Decision::new(reason, Some(site)), facts)
}

/// Applies the last rules, which concern every program that would get variables.
#[inline]
fn completed(mut decision: Decision, facts: &Facts<'_>) -> Decision {
    let Some(place) = decision.granted() else {
        return decision;
    };
    if facts.process.parent_link.is_some()
        && let Some(conflict) = conflict_with_parent(place, facts)
    {
        return conflict;
    }
    // 8. A program that asks for another APP_ENV than the stored one gets nothing.
    decision.conditions = app_env_conditions(place, facts);
    decision
}

fn exclusion(command: &Command, could_get_variables: bool, facts: &Facts<'_>) -> Option<Reason> {
    if facts.process.switch == Switch::Off && facts.process.run.is_some() {
        Some(facts.switched_off())
    } else if test_runners::is_runner(command) {
        Some(Reason::TestRunner)
    } else if could_get_variables && facts.is_under_test_runner() {
        Some(Reason::UnderTestRunner)
    } else if facts.process.switch == Switch::Off {
        Some(Reason::SwitchedOff)
    } else {
        None
    }
}

/// A site's own `APP_ENV` may be `testing`, and its workers pass that on.
fn asks_for_tests(command: &Command, facts: &Facts<'_>) -> bool {
    !frameworks::follows_changes(command) && app_envs(command, facts.process).any(app_env::is_for_tests)
}

fn app_envs<'a>(command: &'a Command, process: &'a Process) -> impl Iterator<Item = &'a str> {
    let all = frameworks::app_env_options(command).chain(process.app_env.as_deref());
    all.filter(|it| !it.is_empty())
}

/// Returns the link of a path among the arguments, or else of the working directory.
fn place_of_arguments(command: &Command, facts: &Facts<'_>) -> Option<Rc<Place>> {
    let words = command.arguments.iter().filter_map(|it| it.rsplit('=').next());
    words
        .chain(["."])
        .find_map(|it| facts.place_of(&command.directory.join(it)))
}

/// Returns `None` unless a link names the command or its parent as a tool. `own` is the place of its script.
fn for_tool(command: &Command, own: Option<&Place>, facts: &Facts<'_>) -> Option<Decision> {
    // An application's own script keeps its link, even if another site has a tool of that name.
    if own.is_some_and(|it| !tools::looks_like_tool(command, &it.rest) && !tools::is_known(command)) {
        return None;
    }
    let name = || tools::name(command).to_owned();
    let is_listed_at_home = own.is_some_and(|it| tools::is_listed(command, &it.link));
    if !is_listed_at_home && !facts.links.lines().iter().any(|it| tools::is_listed(command, it)) {
        return for_child_of_tool(command, own, facts);
    }
    let path = tools::site(command, facts.process, facts.links);
    match path.as_ref().and_then(|it| facts.links.covering(it)) {
        Some(site) if tools::is_listed(command, &site.link) => {
            // drush loads its own project first, and since version 12 it ignores a `--root` that names another.
            let reason = tools::other_named_site(command, &site.link, facts.links)
                .map_or_else(|| Reason::Tool(name()), Reason::NamesOtherSite);
            Some(Decision::new(reason, Some(site)))
        }
        // The script's own link names no such tool, and another link's option must not change its meaning.
        _ if own.is_some() && !is_listed_at_home => None,
        Some(site) => Some(Decision::new(Reason::UnlistedTool(name()), Some(site))),
        None if tools::has_alias(command) => Some(Decision::new(Reason::ToolWithAlias(name()), None)),
        None => Some(Decision::new(Reason::ToolWithoutSite(name()), None)),
    }
}

fn for_child_of_tool(command: &Command, own: Option<&Place>, facts: &Facts<'_>) -> Option<Decision> {
    let site = facts.links.covering(facts.process.tool_site.as_ref()?)?;
    let is_of_other_site = match own {
        Some(own) => own.nested.is_some() || !own.link.has_environment_of(&site.link),
        None => command.script.is_file() && sites::is_in_any_site(&command.script),
    };
    if is_of_other_site || site.link.has(NO_CHILDREN) || test_runners::may_be_test(command, Path::new("")) {
        return None;
    }
    Some(Decision::new(Reason::ChildOfTool, Some(site)))
}

/// Chooses the most helpful reason for a command that no link covers.
fn without_link(command: &Command, facts: &Facts<'_>) -> Decision {
    if facts.process.has_linked_parent
        && let Ok(script) = command.script.canonicalize()
        && !script.ancestors().any(|it| it.join(".env").is_file())
    {
        return Decision::new(Reason::UnlinkedChild, None);
    }
    if tools::has_alias(command) {
        return Decision::new(Reason::ToolWithAlias(tools::name(command).into()), None);
    }
    if tools::is_known(command)
        && let Some(path) = tools::site(command, facts.process, facts.links)
        && let Some(site) = facts.links.covering(&path)
    {
        return Decision::new(Reason::UnlistedTool(tools::name(command).into()), Some(site));
    }
    Decision::new(Reason::NoLink, None)
}

/// A parent with `cfgstore.environment` has started the program. Only the user knows whether the child belongs to that
/// environment, so it stops unless its own link agrees.
#[cold]
fn conflict_with_parent(place: &Place, facts: &Facts<'_>) -> Option<Decision> {
    let parent = facts.place_under_parent(&place.path)?;
    if facts.links.has_setting() || facts.process.switch == Switch::On {
        return None;
    }
    let environment = parent.link.environment();
    let has_no_file = matches!(facts.program, Program::Command(it) if !it.script.is_file());
    match facts.links.around(&place.path) {
        None if has_no_file => Some(Decision::new(Reason::NoLink, None)),
        Some(own) if own.link.environment() == environment => None,
        own => Some(Decision::new(Reason::ParentHasSetting(environment.into()), own)),
    }
}

#[inline]
fn app_env_conditions(place: &Place, facts: &Facts<'_>) -> Vec<Reason> {
    let other = |value: &str| Reason::OtherAppEnv(value.into());
    let of_process = facts.process.app_env.as_deref();
    match facts.program {
        Program::Command(command) => app_envs(command, facts.process).map(other).collect(),
        // A forgotten line in a web server's configuration must not send a site back to its defaults. So only a value
        // for tests counts there. php-fpm hides its own variables from a request, and in a container they count too.
        Program::Request(request) => match (request.app_env, of_process) {
            (Some(value), _) if request.is_built_in_server || app_env::is_for_tests(value) => {
                vec![other(value)]
            }
            (None, Some(value)) if facts.is_link_of_container(place) && app_env::is_for_tests(value) => {
                vec![other(value)]
            }
            _ => Vec::new(),
        },
        Program::Container => match of_process {
            None | Some("") => Vec::new(),
            Some(value) if app_env::is_for_tests(value) => vec![other(value)],
            Some(value) => vec![Reason::ContainerAppEnv(value.into())],
        },
    }
}

impl Facts<'_> {
    fn script(&self) -> Option<&Path> {
        match self.program {
            Program::Request(request) => request.script,
            Program::Command(command) => Some(&command.script),
            Program::Container => None,
        }
    }

    fn place_of(&self, path: &Path) -> Option<Rc<Place>> {
        self.links.around(path).or_else(|| self.place_under_parent(path))
    }

    /// A parent's `cfgstore.environment` concerns only what a shell starts.
    fn place_under_parent(&self, path: &Path) -> Option<Rc<Place>> {
        let link = self.process.parent_link.as_ref()?;
        match self.program {
            Program::Command(_) => Some(Place::under_setting(link, path)),
            Program::Request(request) if request.is_built_in_server => Some(Place::under_setting(link, path)),
            _ => None,
        }
    }

    fn is_link_of_container(&self, place: &Place) -> bool {
        place.link.is_of_everything() && !self.links.has_setting()
    }

    /// A test may start a program with an empty environment, so the switch that a runner passes on does not suffice.
    fn is_under_test_runner(&self) -> bool {
        (self.ancestors)().iter().any(test_runners::is_runner)
    }

    fn switched_off(&self) -> Reason {
        match &self.process.run {
            Some(run) => Reason::EnvRun(run.environment.clone()),
            None => Reason::SwitchedOff,
        }
    }
}

impl Decision {
    #[inline]
    pub(crate) fn new(reason: Reason, place: Option<Rc<Place>>) -> Decision {
        Decision {
            reason,
            place,
            conditions: Vec::new(),
        }
    }

    /// Returns what the program gets.
    #[inline]
    pub fn outcome(&self) -> Outcome {
        match self.reason.outcome() {
            Outcome::Withheld if self.place.is_none() => Outcome::Untouched,
            outcome => outcome,
        }
    }

    /// Returns the place whose variables the program gets.
    #[inline]
    pub fn granted(&self) -> Option<&Rc<Place>> {
        match self.reason.outcome() {
            Outcome::Variables => self.place.as_ref(),
            _ => None,
        }
    }

    /// Completes rule 8, which needs the environment's `APP_ENV`. Returns the decision that replaces this one, if any.
    #[inline]
    pub fn overruled_by(&self, stored_app_env: Option<&str>) -> Option<Decision> {
        let applies = |reason: &&Reason| match reason {
            Reason::OtherAppEnv(own) | Reason::ContainerAppEnv(own) => app_env::differs(own, stored_app_env),
            _ => false,
        };
        let reason = self.conditions.iter().find(applies)?;
        Some(Decision::new(reason.clone(), self.place.clone()))
    }
}
