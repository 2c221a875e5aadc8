//! Decides whether a starting PHP program gets the variables, and so the secrets, of a linked environment.
//!
//! A *link* gives an environment to the scripts in one directory. Two kinds of program need care. A test must get
//! nothing, because it could empty the real database. A *tool*, such as wp-cli, may be installed anywhere, and must get
//! the variables of the site on which it works.
//!
//! Some rules only guess from names. A user overrules those with the *switch* `CFGSTORE_LINK=on`, and turns a link off
//! with `CFGSTORE_LINK=off`. The rules have the numbers of the list in
//! `docs/reference/link-rules.md#who-gets-the-variables`. The first one that applies decides,
//! except that [`apply_final_checks`] can still withdraw a grant.
//!
//! A *site* is one application with its database. The PHP
//! setting `cfgstore.environment` acts as a link of every script. `cfgctl env run` starts a program with variables that
//! it has read itself, and turns the switch off for that program.

use std::path::Path;
use std::rc::Rc;

use crate::frameworks::composer::is_composer;
use crate::frameworks::{self, phinx, test_runners};
use crate::{
    Link, LinkOutcome, LinkedPath, Links, NO_CHILDREN, PhpCommand, ProcessEnv, Reason, Switch, app_env,
    sites, tools,
};

/// The inputs of the decision about a starting program.
#[derive(Clone, Copy)]
pub struct ProgramFacts<'a> {
    /// The kind of program, with its script or command line.
    pub program: Program<'a>,
    /// The variables of its process. For a request, that is the web server.
    pub process: &'a ProcessEnv,
    /// Returns the PHP commands above that process. The call costs system calls, so it is made only where it matters.
    pub ancestors: &'a dyn Fn() -> Vec<PhpCommand>,
    /// The host's links, and PHP's `cfgstore.environment`.
    pub links: &'a Links,
    /// Whether PHP has the setting `cfgstore.env`, which takes the variables from documents instead of a link.
    pub has_documents: bool,
}

/// The kinds of program.
#[derive(Clone, Copy)]
pub enum Program<'a> {
    /// A request to a web server.
    Request(Request<'a>),
    /// PHP on the command line.
    Command(&'a PhpCommand),
    /// A container's main program, which `cfgctl entrypoint` starts.
    Container,
}

/// A request to a web server.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The first script of the request.
    pub script: Option<&'a Path>,
    /// The `APP_ENV` that the web server or the pool sets.
    pub app_env: Option<&'a str>,
    /// Whether the server is `php -S`, which a shell or a test starts like a command.
    pub is_built_in_server: bool,
}

/// The result of [`decide_link`]: whether a program gets variables, from which link, and why.
#[derive(Clone, Debug)]
pub struct Decision {
    /// The rule that applies.
    pub reason: Reason,
    /// The link that concerns the program. It is never `None` if the outcome is [`LinkOutcome::Variables`].
    pub place: Option<Rc<LinkedPath>>,
    /// One refusal for each `APP_ENV` that the program asks for (rule 8). A refusal applies only if that value differs
    /// from the stored `APP_ENV`, which is not known yet. [`Decision::check_stored_app_env`] compares them later.
    app_env_conditions: Vec<Reason>,
}

/// Decides what a program gets. A caller that then reads the environment must also ask
/// [`Decision::check_stored_app_env`].
pub fn decide_link(facts: &ProgramFacts<'_>) -> Decision {
    // Rule 1: PHP's own settings come first. `Links` treats `cfgstore.environment` as the link of every script.
    if facts.has_documents {
        return Decision::new(Reason::Documents, None);
    }

    // If the file of links is unreadable, any script might have a link in it. Code without a file has none.
    if let Some(error) = facts.links.error() {
        if facts.script().is_some_and(Path::is_file) {
            return Decision::new(Reason::UnreadableLinks(error.clone().into()), None);
        }
        return Decision::new(Reason::NoLink, None);
    }

    let decision = match facts.program {
        Program::Command(command) => decide_for_command(command, facts),
        Program::Request(request) => decide_for_request(request, facts),
        Program::Container => decide_for_container(facts),
    };
    apply_final_checks(decision, facts)
}

/// Applies rules 2 to 7 to PHP on the command line.
#[cold]
fn decide_for_command(command: &PhpCommand, facts: &ProgramFacts<'_>) -> Decision {
    let linked_script = facts.find_link(&command.script);
    let use_heuristics = facts.process.switch != Switch::On;
    let tool_decision = decide_for_tool(command, linked_script.as_deref(), facts);
    let could_get_variables = linked_script.is_some() || tool_decision.is_some();
    // Finds the link to name in a refusal. A test runner may be installed outside of the link, but PHP must still know
    // the link, to keep the tests from loading Laravel's configuration cache with the real values.
    let find_related_link = || {
        linked_script
            .clone()
            .or_else(|| find_link_of_arguments(command, facts))
    };

    // Rule 2: Tests get nothing, and neither does a command whose link is switched off.
    if let Some(reason) = reason_to_exclude(command, could_get_variables, facts) {
        // Composer's refusal names no link, so PHP does not hide the configuration cache from it. Laravel's scripts run
        // inside Composer, and must be able to delete that cache.
        let linked_path = if is_composer(command) {
            None
        } else {
            find_related_link()
        };
        return Decision::new(reason, linked_path);
    }

    // Rule 3: A command that looks like a test gets nothing, unless the link is switched on.
    let has_test_path = |linked_path: &LinkedPath| test_runners::may_be_test(command, &linked_path.rest);
    let looks_like_test = test_runners::may_start_runner(command)
        || (could_get_variables && has_app_env_for_tests(command, facts))
        || (tool_decision.is_some() && phinx::selects_test_database(command))
        || linked_script.as_deref().is_some_and(has_test_path);
    if use_heuristics && looks_like_test {
        return match find_related_link().or_else(|| tool_decision?.place) {
            Some(linked_path) => Decision::new(Reason::LooksLikeTest, Some(linked_path)),
            None => Decision::new(Reason::NoLink, None),
        };
    }

    // Rule 4: Composer gets nothing. The scripts that it starts are judged on their own.
    if is_composer(command) {
        return Decision::new(Reason::Composer, find_related_link());
    }

    // Rule 5: A tool that a link names has the variables of the site on which it works.
    if let Some(decision) = tool_decision {
        return decision;
    }

    // Rule 6: Any other script has the innermost link around it, unless it belongs to a nested application.
    let Some(linked_path) = linked_script else {
        return decide_for_unlinked_command(command, facts);
    };
    if linked_path.nested.is_some() {
        return Decision::new(Reason::Nested, Some(linked_path));
    }
    if !tools::looks_like_tool(command, &linked_path.rest) {
        return Decision::new(Reason::Linked, Some(linked_path));
    }

    // Rule 7: A script that looks like a tool gets nothing, unless the link is switched on.
    let reason = if use_heuristics {
        Reason::LooksLikeTool(tools::tool_name(command).into())
    } else {
        Reason::SwitchedOnTool
    };
    Decision::new(reason, Some(linked_path))
}

/// Applies rules 2 and 6 to a web request.
fn decide_for_request(request: Request<'_>, facts: &ProgramFacts<'_>) -> Decision {
    let linked_path = facts.links.find_for_request(request.script);
    let Some(linked_path) = linked_path.or_else(|| facts.find_parent_link(request.script?)) else {
        return Decision::new(Reason::NoLink, None);
    };
    let is_off = facts.process.switch == Switch::Off;
    // `cfgctl env run` turns the switch off, but a php-fpm below it still follows a link to the same environment.
    let is_under_env_run =
        || facts.process.run_environment == linked_path.link.environment().trim_matches('/');

    // A test may start PHP's built-in server, so rule 2 applies to that server as to a command. Other servers obey
    // `CFGSTORE_LINK=off` only in a container, whose link covers everything. They ignore it for the link of a
    // directory, which somebody has made for that very site.
    let reason = if request.is_built_in_server && is_off {
        facts.reason_for_switch_off()
    } else if request.is_built_in_server && facts.is_under_test_runner() {
        Reason::UnderTestRunner
    } else if is_off && facts.is_container_link(&linked_path) && !is_under_env_run() {
        Reason::ServerSwitchedOff
    } else if linked_path.nested.is_some() {
        Reason::Nested
    } else {
        Reason::Linked
    };
    Decision::new(reason, Some(linked_path))
}

/// Decides for the main program of a container, whose link covers the whole file system.
#[cold]
fn decide_for_container(facts: &ProgramFacts<'_>) -> Decision {
    let linked_path = facts.links.find_enclosing(Path::new("/"));
    let reason = match linked_path {
        None => Reason::NoLink,
        Some(_) if facts.process.switch == Switch::Off => Reason::SwitchedOff,
        Some(_) => Reason::Linked,
    };
    Decision::new(reason, linked_path)
}

/// Decides again for a tool that started without variables, because its site was unknown. The tool has now opened a
/// file such as `wp-config.php`, which belongs to `site`.
pub(crate) fn decide_for_loaded_site(
    command: &PhpCommand,
    site: Rc<LinkedPath>,
    facts: &ProgramFacts<'_>,
) -> Decision {
    let use_heuristics = facts.process.switch != Switch::On;
    let could_get_variables = true;
    let reason = if let Some(reason) = reason_to_exclude(command, could_get_variables, facts) {
        reason
    } else if use_heuristics
        && (has_app_env_for_tests(command, facts) || phinx::selects_test_database(command))
    {
        Reason::LooksLikeTest
    } else {
        Reason::Tool(tools::tool_name(command).into())
    };
    apply_final_checks(Decision::new(reason, Some(site)), facts)
}

/// Applies the last rules, which concern every program that would get variables.
#[inline]
fn apply_final_checks(mut decision: Decision, facts: &ProgramFacts<'_>) -> Decision {
    let Some(linked_path) = decision.granted_path() else {
        return decision;
    };
    if facts.process.parent_link.is_some()
        && let Some(conflict) = conflict_with_parent(linked_path, facts)
    {
        return conflict;
    }

    // Rule 8: A program that asks for another APP_ENV than the stored one gets nothing.
    decision.app_env_conditions = app_env_conditions(linked_path, facts);
    decision
}

/// Returns why rule 2 keeps the variables from a command, if it does.
///
/// The search among the ancestors costs system calls, so it is made only for a command that `could_get_variables`.
fn reason_to_exclude(
    command: &PhpCommand,
    could_get_variables: bool,
    facts: &ProgramFacts<'_>,
) -> Option<Reason> {
    // `cfgctl env run` has given the command its variables itself, so that reason comes first, even for a test runner.
    if facts.process.switch == Switch::Off && facts.process.run.is_some() {
        Some(facts.reason_for_switch_off())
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

/// Returns whether a command asks for an `APP_ENV` such as `testing`.
///
/// Workers do not count, because a site's own `APP_ENV` may be `testing`, and its workers pass that on.
fn has_app_env_for_tests(command: &PhpCommand, facts: &ProgramFacts<'_>) -> bool {
    !frameworks::picks_up_changes(command)
        && requested_app_envs(command, facts.process).any(app_env::is_for_tests)
}

/// Returns each `APP_ENV` that a command asks for, with an option such as `--env` or with its shell's variable.
fn requested_app_envs<'a>(command: &'a PhpCommand, process: &'a ProcessEnv) -> impl Iterator<Item = &'a str> {
    let values = frameworks::app_env_options(command).chain(process.app_env.as_deref());
    values.filter(|value| !value.is_empty())
}

/// Returns the link of a path among the arguments, or else of the working directory.
fn find_link_of_arguments(command: &PhpCommand, facts: &ProgramFacts<'_>) -> Option<Rc<LinkedPath>> {
    // In `--option=PATH`, the path follows the `=`.
    let paths = command
        .arguments
        .iter()
        .filter_map(|argument| argument.rsplit('=').next());
    paths
        .chain(["."])
        .find_map(|path| facts.find_link(&command.directory.join(path)))
}

/// Applies rule 5. Returns `None` unless a link names the command or its parent as a tool.
fn decide_for_tool(
    command: &PhpCommand,
    linked_script: Option<&LinkedPath>,
    facts: &ProgramFacts<'_>,
) -> Option<Decision> {
    // An application's own script keeps its link, even if another site has a tool of that name.
    if let Some(linked_path) = linked_script
        && !tools::looks_like_tool(command, &linked_path.rest)
        && !tools::is_known(command)
    {
        return None;
    }

    let is_listed_by = |link: &Link| tools::is_listed(command, link);
    let is_listed_by_own_link = linked_script.is_some_and(|linked_path| is_listed_by(&linked_path.link));
    if !is_listed_by_own_link && !facts.links.lines().iter().any(is_listed_by) {
        return decide_for_child_of_tool(command, linked_script, facts);
    }

    // Some link names the tool. It gets variables only if that is the link of the site on which it works.
    let name = || tools::tool_name(command).to_owned();
    let find_working_site = tools::find_working_site(command, facts.process, facts.links);
    let site = find_working_site
        .as_ref()
        .and_then(|path| facts.links.find_covering(path));
    if let Some(linked_path) = &site
        && is_listed_by(&linked_path.link)
    {
        // drush loads its own project first, and since version 12 it ignores a `--root` that names another.
        let reason = match tools::other_site_in_options(command, &linked_path.link, facts.links) {
            Some(other_site) => Reason::NamesOtherSite(other_site),
            None => Reason::Tool(name()),
        };
        return Some(Decision::new(reason, site));
    }

    // The script lies in a linked directory, and only other links name it as a tool. Their options must not change what
    // it gets, so rule 5 does not apply.
    if linked_script.is_some() && !is_listed_by_own_link {
        return None;
    }

    let reason = match site {
        Some(_) => Reason::UnlistedTool(name()),
        None if tools::has_alias(command) => Reason::ToolWithAlias(name()),
        None => Reason::ToolWithoutSite(name()),
    };
    Some(Decision::new(reason, site))
}

/// Gives the child of a tool the variables of that tool's site. Returns `None` if no tool has started the command, or
/// if the command must be judged on its own.
fn decide_for_child_of_tool(
    command: &PhpCommand,
    linked_script: Option<&LinkedPath>,
    facts: &ProgramFacts<'_>,
) -> Option<Decision> {
    let site = facts.links.find_covering(facts.process.tool_site.as_ref()?)?;
    let is_of_other_site = match linked_script {
        Some(linked_path) => {
            linked_path.nested.is_some() || !linked_path.link.has_same_environment(&site.link)
        }
        None => command.script.is_file() && sites::is_in_any_site(&command.script),
    };
    // A child does not get the tool's variables if it belongs to another site, if the link forbids passing them on, or
    // if it may be a test. The empty path means that no folder is examined for signs of a test.
    if is_of_other_site
        || site.link.has_option(NO_CHILDREN)
        || test_runners::may_be_test(command, Path::new(""))
    {
        return None;
    }
    Some(Decision::new(Reason::ChildOfTool, Some(site)))
}

/// Chooses the most helpful reason for a command that no link covers. It gets no variables in any case.
fn decide_for_unlinked_command(command: &PhpCommand, facts: &ProgramFacts<'_>) -> Decision {
    // The command drops the variables of its linked parent. That is worth a line in the log, unless it has a `.env` of
    // its own.
    if facts.process.has_linked_parent
        && let Ok(script) = command.script.canonicalize()
        && !script.ancestors().any(|folder| folder.join(".env").is_file())
    {
        return Decision::new(Reason::UnlinkedChild, None);
    }
    if tools::has_alias(command) {
        return Decision::new(Reason::ToolWithAlias(tools::tool_name(command).into()), None);
    }
    if tools::is_known(command)
        && let Some(path) = tools::find_working_site(command, facts.process, facts.links)
        && let Some(site) = facts.links.find_covering(&path)
    {
        return Decision::new(Reason::UnlistedTool(tools::tool_name(command).into()), Some(site));
    }
    Decision::new(Reason::NoLink, None)
}

/// Returns the decision that replaces a grant, for a program whose parent has `cfgstore.environment`. Returns `None` if
/// the grant stands.
///
/// The child does not inherit that setting, and only the user knows whether it belongs to the parent's environment. So
/// it stops with an error, unless its own link names the same environment.
#[cold]
fn conflict_with_parent(linked_path: &LinkedPath, facts: &ProgramFacts<'_>) -> Option<Decision> {
    let parent = facts.find_parent_link(&linked_path.path)?;
    // With a setting of its own, or with the switch, the user has said what the child should get.
    if facts.links.has_ini_setting() || facts.process.switch == Switch::On {
        return None;
    }

    let parent_environment = parent.link.environment();
    let has_no_file = matches!(facts.program, Program::Command(command) if !command.script.is_file());
    match facts.links.find_enclosing(&linked_path.path) {
        // Code without a file, as in `php -r`, has no link of its own. It runs without variables, and does not stop.
        None if has_no_file => Some(Decision::new(Reason::NoLink, None)),
        Some(own_link) if own_link.link.environment() == parent_environment => None,
        own_link => Some(Decision::new(
            Reason::ParentHasSetting(parent_environment.into()),
            own_link,
        )),
    }
}

/// Prepares rule 8: returns a reason for each `APP_ENV` that the program asks for.
#[inline]
fn app_env_conditions(linked_path: &LinkedPath, facts: &ProgramFacts<'_>) -> Vec<Reason> {
    let other_app_env = |value: &str| Reason::OtherAppEnv(value.into());
    let process_app_env = facts.process.app_env.as_deref();
    match facts.program {
        Program::Command(command) => requested_app_envs(command, facts.process)
            .map(other_app_env)
            .collect(),
        // Which `APP_ENV` of a request counts:
        //
        // - Under the built-in server, any value, as for a command.
        // - Under another server, only a value for tests. A forgotten line in the server's configuration must not take
        //   a site's variables away.
        // - If the request has none, a value for tests in the server's own process, but only in a container. php-fpm
        //   hides that variable from the request.
        Program::Request(request) => match (request.app_env, process_app_env) {
            (Some(value), _) if request.is_built_in_server || app_env::is_for_tests(value) => {
                vec![other_app_env(value)]
            }
            (None, Some(value)) if facts.is_container_link(linked_path) && app_env::is_for_tests(value) => {
                vec![other_app_env(value)]
            }
            _ => Vec::new(),
        },
        Program::Container => match process_app_env {
            None | Some("") => Vec::new(),
            Some(value) if app_env::is_for_tests(value) => vec![other_app_env(value)],
            Some(value) => vec![Reason::ContainerAppEnv(value.into())],
        },
    }
}

impl ProgramFacts<'_> {
    /// Returns the path of the script. A container has none, and a request may have none.
    fn script(&self) -> Option<&Path> {
        match self.program {
            Program::Request(request) => request.script,
            Program::Command(command) => Some(&command.script),
            Program::Container => None,
        }
    }

    /// Returns the link around a path, or else the one that the parent's `cfgstore.environment` stands for.
    fn find_link(&self, path: &Path) -> Option<Rc<LinkedPath>> {
        self.links
            .find_enclosing(path)
            .or_else(|| self.find_parent_link(path))
    }

    /// Treats the parent's `cfgstore.environment` as the link of a path. Returns `None` if the parent has no such
    /// setting, or if the program is neither a command nor PHP's built-in server.
    fn find_parent_link(&self, path: &Path) -> Option<Rc<LinkedPath>> {
        let link = self.process.parent_link.as_ref()?;
        match self.program {
            Program::Command(_) => Some(LinkedPath::from_ini_setting(link, path)),
            Program::Request(request) if request.is_built_in_server => {
                Some(LinkedPath::from_ini_setting(link, path))
            }
            _ => None,
        }
    }

    /// Returns whether a line of the file links all scripts, as `cfgctl entrypoint` writes it in a container.
    fn is_container_link(&self, linked_path: &LinkedPath) -> bool {
        linked_path.link.covers_all_scripts() && !self.links.has_ini_setting()
    }

    /// Looks for a test runner among the ancestors. A runner turns the switch off for its children, but that does not
    /// suffice, because a test may start a program with an empty environment.
    fn is_under_test_runner(&self) -> bool {
        (self.ancestors)().iter().any(test_runners::is_runner)
    }

    /// Says who has turned the switch off: `cfgctl env run`, or the user.
    fn reason_for_switch_off(&self) -> Reason {
        match &self.process.run {
            Some(run) => Reason::EnvRun(run.environment.clone()),
            None => Reason::SwitchedOff,
        }
    }
}

impl Decision {
    #[inline]
    pub(crate) fn new(reason: Reason, linked_path: Option<Rc<LinkedPath>>) -> Decision {
        Decision {
            reason,
            place: linked_path,
            app_env_conditions: Vec::new(),
        }
    }

    /// Returns the effect of the decision on the program.
    #[inline]
    pub fn outcome(&self) -> LinkOutcome {
        match self.reason.outcome() {
            // Without a link, there is nothing to withhold.
            LinkOutcome::Withheld if self.place.is_none() => LinkOutcome::Untouched,
            outcome => outcome,
        }
    }

    /// Returns the linked path if the program gets its variables.
    #[inline]
    pub fn granted_path(&self) -> Option<&Rc<LinkedPath>> {
        match self.reason.outcome() {
            LinkOutcome::Variables => self.place.as_ref(),
            _ => None,
        }
    }

    /// Completes rule 8, which needs the environment's `APP_ENV`. Returns the decision that replaces this one, if any.
    #[inline]
    pub fn check_stored_app_env(&self, stored_app_env: Option<&str>) -> Option<Decision> {
        let applies = |reason: &&Reason| match reason {
            Reason::OtherAppEnv(requested) | Reason::ContainerAppEnv(requested) => {
                app_env::differs_from_stored(requested, stored_app_env)
            }
            _ => false,
        };
        let reason = self.app_env_conditions.iter().find(applies)?;
        Some(Decision::new(reason.clone(), self.place.clone()))
    }
}
