//! The sentences that tell a user what a link does for a program, and why. PHP's log and `cfgctl env explain` use the
//! same ones.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. A *tool* is a program such as wp-cli, which gets them only if the link names it.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use cfgstore_client::container::ENVIRONMENT_VARIABLE;
use cfgstore_client::shell_word;
use cfgstore_common::{join_abbreviated, printable};

use crate::deployment::DirectoryError;
use crate::loads::LoadProblem;
use crate::site_users::{LimitExceeded, MAX_ENTRIES, MAX_ENVIRONMENTS_PER_USER, MAX_USERS};
use crate::tools::ToolNameError;
use crate::{
    Decision, KEEP_CONFIG_CACHE, Link, LinkOutcome, NO_CHILDREN, NO_RESTART, Reason, Role, SWITCH_VARIABLE,
    TOOL_PREFIX, tools,
};

/// The words after "because" for [`Reason::EnvRun`], in which "them" means the variables. They also hold for a program
/// that no link could reach.
pub const ENV_RUN_EXPLANATION: &str = "`cfgctl env run` sets them, and turns links off";

/// Returns a line about a link for PHP's log. `remedy` may be empty.
pub fn log_line(cause: &str, remedy: &str) -> String {
    let separator = if remedy.is_empty() { "" } else { "; " };
    printable(&format!(
        "cfgstore: {cause} (see `cfgctl env explain`){separator}{remedy}"
    ))
    .into()
}

/// Returns the `cfgctl env link` command that adds tools to a link. It repeats those options of the link that the
/// command would otherwise remove.
fn link_command(link: &Link, tools: &[&str]) -> String {
    let environment = shell_word(link.environment());
    let directory = shell_word(&link.directory);
    let mut command = format!("sudo cfgctl env link {environment} {directory}");
    for option in [KEEP_CONFIG_CACHE, NO_RESTART, NO_CHILDREN] {
        if link.has_option(option) {
            command += &format!(" --{option}");
        }
    }
    for tool in tools {
        command += &format!(" --tool {tool}");
    }
    command
}

/// Returns a warning about the known tools that an application uses, but that its link does not name, so that they
/// still depend on the dotenv files.
pub fn describe_unlisted_tools(application: &Path, link: &Link) -> Option<String> {
    let names = tools::find_unlisted_tools(application, link);
    if names.is_empty() || link.covers_all_scripts() {
        return None;
    }
    Some(format!(
        "the link gives no variables to {}, so keep the lines of .env until you have run `{}`",
        names.join(" and "),
        link_command(link, &names)
    ))
}

/// Says that the link outranks these lines of a dotenv file.
pub(crate) fn describe_ignored_lines(file: &Path, environment: &str, names: &[String]) -> String {
    format!(
        "these lines of {} are ignored, because {environment} has other values: {}",
        file.display(),
        names.join(", ")
    )
}

/// Says that the code in a file lets the dotenv files outrank the link.
pub(crate) fn describe_overwriting_file(file: &Path) -> String {
    format!(
        "{} lets the dotenv files overwrite the linked variables; turn dotenv_overload off, or use load() and createImmutable()",
        file.display()
    )
}

/// Says that Laravel would load another file than `.env` once the application is linked.
pub(crate) fn describe_dotenv_switch(loaded_file: &Path, changed_names: BTreeSet<String>) -> String {
    format!(
        "Laravel would load {} instead of .env, which changes {}; rename the file that the application does not use",
        loaded_file.display(),
        join_abbreviated(changed_names)
    )
}

impl LoadProblem<'_> {
    /// Returns the line for PHP's log. `link` is the one whose variables the command has.
    pub(crate) fn log_line(self, link: &Link) -> String {
        let environment = link.environment();
        let use_switch = || {
            format!(
                "run it with {SWITCH_VARIABLE}=off to use the files, or with {SWITCH_VARIABLE}=on to keep the link"
            )
        };

        match self {
            LoadProblem::AppEnvMismatch { app_env } => {
                let cause = format!(
                    "this script has set APP_ENV={app_env}, but still has the variables of {environment}"
                );
                log_line(&cause, &use_switch())
            }
            LoadProblem::OverriddenFile { file, names } => {
                let names = join_abbreviated(names);
                let cause = format!(
                    "this script reads {}, but {environment} outranks it for {names}",
                    file.display()
                );
                log_line(&cause, &use_switch())
            }
            LoadProblem::MixedSites {
                tool,
                file,
                may_be_own_file,
            } => {
                let cause = format!(
                    "{tool} stops, because it would use the variables of {environment} with another site's {}",
                    file.display()
                );
                let mut remedy = "run it from a shell in the directory of the site that you mean, with no alias or option that leads to another".to_owned();
                if may_be_own_file {
                    remedy += &format!("; if the file belongs to {environment}, link its directory too");
                }
                log_line(&cause, &remedy)
            }
        }
    }
}

impl Decision {
    /// Returns the link that concerns the program.
    pub fn link(&self) -> Option<&Link> {
        self.place.as_ref().map(|linked_path| &linked_path.link)
    }

    /// Returns the folder of the nested application at which the link ends. It is empty if there is none.
    fn nested_folder(&self) -> String {
        let folder = self
            .place
            .as_ref()
            .and_then(|linked_path| linked_path.nested.as_ref());
        folder
            .map(|folder| folder.display().to_string())
            .unwrap_or_default()
    }

    /// Returns the reason as the words that follow "because". In them, "it" is the program, and "them" the variables.
    pub fn explanation(&self) -> String {
        match &self.reason {
            Reason::Documents => "cfgstore.env outranks every link".into(),
            Reason::UnreadableLinks(error) => format!("PHP {}", error.message),

            Reason::TestRunner => "it runs tests, which could empty the linked database".into(),
            Reason::UnderTestRunner => "a test runner has started it".into(),
            Reason::EnvRun(_) => ENV_RUN_EXPLANATION.into(),
            Reason::SwitchedOff => format!("it has {SWITCH_VARIABLE}=off"),
            Reason::ServerSwitchedOff => format!("its web server has {SWITCH_VARIABLE}=off"),
            Reason::LooksLikeTest => "it looks like a test".into(),
            Reason::Composer => {
                "it is Composer; the application's commands that it starts do get them".into()
            }

            Reason::Tool(name) => format!("the link names {name} as a tool"),
            Reason::NamesOtherSite(path) => format!(
                "it would work on the project in which it is installed, and not on {}",
                path.display()
            ),
            Reason::ChildOfTool => "a tool of the link has started it".into(),
            Reason::ToolWithoutSite(name) => format!(
                "neither its directory nor its options lead to a linked site; \
                 it gets them once it loads the settings of a site whose link names {name}"
            ),
            Reason::UnlistedTool(name) => {
                format!("it lies outside the link, which does not name {name} as a tool")
            }
            Reason::ToolWithAlias(name) => format!(
                "only {name} knows where the alias leads; it gets that site's variables if its link names {name}"
            ),

            Reason::UnlinkedChild => "it has no link, so it drops the variables of its linked parent".into(),
            Reason::NoLink => "no link covers it".into(),
            Reason::Nested => format!(
                "{} has its own .env, and no link of its own",
                self.nested_folder()
            ),
            Reason::LooksLikeTool(name) => {
                format!(
                    "scripts in vendor/ and .phar files count as tools, and the link does not name {name}"
                )
            }
            Reason::SwitchedOnTool => format!("it has {SWITCH_VARIABLE}=on"),
            Reason::Linked => "the link covers it".into(),

            Reason::ParentHasSetting(parent) => {
                let own = self.link().map_or("no link".into(), |link| {
                    format!("a link to {}", link.environment())
                });
                format!("it has {own}, but its parent has cfgstore.environment={parent}")
            }
            Reason::OtherAppEnv(own) | Reason::ContainerAppEnv(own) => {
                format!("the stored APP_ENV is not {own:?}")
            }
        }
    }

    /// Says how a program that lacks the variables can get them, or where its values belong instead. Returns `None` if
    /// it has them, or if there is no advice.
    pub fn remedy(&self) -> Option<String> {
        let environment = self.link().map_or("ENVIRONMENT", Link::environment);
        let with_env_run = || format!("start it with `cfgctl env run {environment} --`");

        Some(match &self.reason {
            Reason::Linked
            | Reason::SwitchedOnTool
            | Reason::Tool(_)
            | Reason::ChildOfTool
            | Reason::EnvRun(_) => return None,
            Reason::UnreadableLinks(_) => return None,
            Reason::Documents => "change those documents, or remove cfgstore.env to use a link".into(),
            Reason::TestRunner | Reason::UnderTestRunner => {
                "give the tests their own values, as in phpunit.xml".into()
            }
            Reason::SwitchedOff | Reason::ServerSwitchedOff => {
                format!("start it without {SWITCH_VARIABLE}=off")
            }
            Reason::LooksLikeTest => format!("if it is none, set {SWITCH_VARIABLE}=on"),
            Reason::NamesOtherSite(_) => "run that site's own copy of the tool".into(),
            Reason::Composer => {
                "to see what one of its scripts gets, explain the command in that script".into()
            }
            Reason::NoLink if self.place.is_some() => with_env_run(),
            Reason::NoLink => "link its directory with `sudo cfgctl env link ENVIRONMENT DIR`".into(),
            Reason::ToolWithAlias(_) => {
                "to see them, ask again in that site's directory, without the alias".into()
            }
            Reason::ToolWithoutSite(name) => {
                format!("link its site with --tool {name}, or run it in the directory of such a site")
            }
            Reason::LooksLikeTool(name) | Reason::UnlistedTool(name) => match self.link()? {
                _ if tools::check_name(name).is_err() => with_env_run(),
                link if link.covers_all_scripts() => format!(
                    "add {TOOL_PREFIX}{name} after the name in {ENVIRONMENT_VARIABLE} or cfgstore.environment"
                ),
                link => format!("run `{}`", link_command(link, &[name])),
            },
            Reason::UnlinkedChild => {
                format!("link its directory, or set {SWITCH_VARIABLE}=off if it needs none")
            }
            Reason::Nested => format!(
                "run `sudo cfgctl env link ENVIRONMENT {}`",
                shell_word(self.nested_folder())
            ),
            Reason::ParentHasSetting(parent) => {
                let switch = match self.place {
                    Some(_) => "on to follow that link",
                    None => "off to use its own files, or link it",
                };
                format!(
                    "run it with `php -d cfgstore.environment={parent}`, or set {SWITCH_VARIABLE}={switch}"
                )
            }
            Reason::OtherAppEnv(_) | Reason::ContainerAppEnv(_) => {
                "to get them, remove its own APP_ENV or --env".into()
            }
        })
    }

    /// Returns the line with which PHP reports that a script gets no variables, or stops.
    pub fn log_line(&self) -> String {
        let result = match self.link() {
            _ if self.outcome() == LinkOutcome::Stopped => "stops".into(),
            Some(link) => format!("gets no variables from {}", link.environment()),
            None => "gets no variables".into(),
        };
        let cause = format!("this script {result}, because {}", self.explanation());
        log_line(&cause, &self.remedy().unwrap_or_default())
    }
}

impl Role {
    /// Names such a process if its script is unknown.
    pub fn noun(self) -> &'static str {
        match self {
            Role::Command | Role::Launcher => "a command",
            Role::Fork => "a forked process",
            Role::Request => "a request",
            Role::Worker | Role::ManualRestartQueue | Role::ManualRestartMessenger | Role::WithoutPcntl => {
                "a queue worker"
            }
            Role::Horizon | Role::ManualRestartHorizon => "Horizon",
            Role::Octane | Role::OctaneSwoole => "Octane",
            Role::RoadRunner => "a worker of RoadRunner",
            Role::FrankenPhp => "a worker of FrankenPHP",
            Role::EnvRun | Role::WatchedRun => "a program of `cfgctl env run`",
        }
    }

    /// Tells the user how such a process gets new values.
    pub fn next_step(self) -> String {
        let step = self.usual_step();
        if !self.is_queue_worker() || self.picks_up_changes() {
            return step.into();
        }
        // The frameworks' own commands only end a worker.
        format!(
            "restart it with whatever started it, such as `supervisorctl restart NAME` or `systemctl restart NAME`. Only if \
             that starts it again after every exit, as with autorestart=true or Restart=always, you can instead {step}"
        )
    }

    fn usual_step(self) -> &'static str {
        match self {
            Role::Command | Role::EnvRun => "restart it, or wait until it ends",
            Role::WatchedRun => "wait; --watch restarts it",
            Role::Launcher => "stop it, and start it again",
            Role::Fork => {
                "restart its whole server; a reload that forks new workers, as Swoole's does, keeps the old values"
            }
            Role::Request => "wait until it ends",
            Role::Worker => "wait; it restarts after its job",
            Role::Horizon => "wait; Horizon restarts once no long job runs and nothing is paused",
            Role::ManualRestartQueue => "run `php artisan queue:restart` as its user",
            Role::WithoutPcntl => {
                "run `php artisan queue:restart` or `php bin/console messenger:stop-workers` as its user. It restarts by itself only with PHP's extension pcntl"
            }
            Role::ManualRestartMessenger => "run `php bin/console messenger:stop-workers` as its user",
            Role::ManualRestartHorizon => {
                "run `php artisan horizon:terminate` on that host, as its user; by default, it takes no job until the running ones end"
            }
            Role::Octane => "run `php artisan octane:reload` as its user",
            Role::OctaneSwoole => {
                "run `php artisan octane:stop` as its user, and start it again. That drops its requests, but a reload keeps the old values under Swoole"
            }
            Role::RoadRunner => "run `rr reset` as its user",
            Role::FrankenPhp => {
                "run `curl -X POST localhost:2019/frankenphp/workers/restart`, or restart FrankenPHP"
            }
        }
    }
}

impl fmt::Display for DirectoryError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            DirectoryError::MalformedPattern => formatter.write_str(
                "a link can have one *, which stands for the whole name of a folder, as in releases/*",
            ),
            DirectoryError::StarBelowCurrent => {
                formatter.write_str("a * below current would cover only the present release")
            }
            DirectoryError::CurrentBelowStar => {
                formatter.write_str("PHP follows no symbolic link after a *, so each current must be named")
            }
            DirectoryError::InvalidName => {
                formatter.write_str("it is the root, or its name has a character that a link cannot hold")
            }
        }
    }
}

impl std::error::Error for DirectoryError {}

impl fmt::Display for ToolNameError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ToolNameError::Malformed => formatter.write_str("name one program, such as wp, with at most 64 letters, digits, dots, dashes and underscores"),
            ToolNameError::Test => formatter.write_str("tests never get the linked variables, because they could empty the database"),
            ToolNameError::NotATool => formatter.write_str("the application's own commands get the variables without this option, also when Composer starts them"),
        }
    }
}

impl std::error::Error for ToolNameError {}

impl fmt::Display for LimitExceeded {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LimitExceeded::Users => write!(
                formatter,
                "the links of a host have at most {MAX_USERS} unix users"
            ),
            LimitExceeded::EnvironmentsPerUser => write!(
                formatter,
                "a unix user has at most {MAX_ENVIRONMENTS_PER_USER} environments"
            ),
            LimitExceeded::Entries => write!(
                formatter,
                "a host has at most {MAX_ENTRIES} pairs of a unix user and an environment"
            ),
        }
    }
}

impl std::error::Error for LimitExceeded {}
