//! The sentences that tell a user what a link does for a program, and why. PHP's log and `cfgctl env explain` use the
//! same ones.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. A *tool* is a program such as wp-cli, which gets them only if the link names it.

use std::collections::BTreeSet;
use std::path::Path;

use cfgstore_client::container::ENVIRONMENT_VARIABLE;
use cfgstore_client::shell_word;
use cfgstore_common::{listed, printable};

use crate::loads::LoadProblem;
use crate::{
    Decision, KEEP_CONFIG_CACHE, Link, LinkOutcome, NO_CHILDREN, NO_RESTART, Reason, SWITCH, TOOL_PREFIX,
    tools,
};

/// The words after "because" for [`Reason::EnvRun`], in which "them" means the variables. They also hold for a program
/// that no link could reach.
pub const BECAUSE_OF_ENV_RUN: &str = "`cfgctl env run` sets them, and turns links off";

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
        if link.has(option) {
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
    let names = tools::unlisted(application, link);
    if names.is_empty() || link.is_of_everything() {
        return None;
    }
    Some(format!(
        "the link gives no variables to {}, so keep the lines of .env until you have run `{}`",
        names.join(" and "),
        link_command(link, &names)
    ))
}

/// Says that the link outranks these lines of a dotenv file.
pub(crate) fn ignored_lines(file: &Path, environment: &str, names: &[String]) -> String {
    format!(
        "these lines of {} are ignored, because {environment} has other values: {}",
        file.display(),
        names.join(", ")
    )
}

/// Says that the code in a file lets the dotenv files outrank the link.
pub(crate) fn overwriting_file(file: &Path) -> String {
    format!(
        "{} lets the dotenv files overwrite the linked variables; turn dotenv_overload off, or use load() and createImmutable()",
        file.display()
    )
}

/// Says that Laravel would load another file than `.env` once the application is linked.
pub(crate) fn displaced_dotenv(loaded_file: &Path, changed_names: BTreeSet<String>) -> String {
    format!(
        "Laravel would load {} instead of .env, which changes {}; rename the file that the application does not use",
        loaded_file.display(),
        listed(changed_names)
    )
}

impl LoadProblem<'_> {
    /// Returns the line for PHP's log. `link` is the one whose variables the command has.
    pub(crate) fn log_line(self, link: &Link) -> String {
        let environment = link.environment();
        let use_switch =
            || format!("run it with {SWITCH}=off to use the files, or with {SWITCH}=on to keep the link");

        match self {
            LoadProblem::OwnAppEnv { app_env } => {
                let cause = format!(
                    "this script has set APP_ENV={app_env}, but still has the variables of {environment}"
                );
                log_line(&cause, &use_switch())
            }
            LoadProblem::OutrankedFile { file, names } => {
                let names = listed(names);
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
        self.place.as_ref().map(|place| &place.link)
    }

    /// Returns the folder of the nested application at which the link ends. It is empty if there is none.
    fn nested_folder(&self) -> String {
        let folder = self.place.as_ref().and_then(|place| place.nested.as_ref());
        folder
            .map(|folder| folder.display().to_string())
            .unwrap_or_default()
    }

    /// Returns the reason as the words that follow "because". In them, "it" is the program, and "them" the variables.
    pub fn because(&self) -> String {
        match &self.reason {
            Reason::Documents => "cfgstore.env outranks every link".into(),
            Reason::UnreadableLinks(error) => format!("PHP {}", error.message),

            Reason::TestRunner => "it runs tests, which could empty the linked database".into(),
            Reason::UnderTestRunner => "a test runner has started it".into(),
            Reason::EnvRun(_) => BECAUSE_OF_ENV_RUN.into(),
            Reason::SwitchedOff => format!("it has {SWITCH}=off"),
            Reason::ServerSwitchedOff => format!("its web server has {SWITCH}=off"),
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
            Reason::SwitchedOnTool => format!("it has {SWITCH}=on"),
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
            Reason::SwitchedOff | Reason::ServerSwitchedOff => format!("start it without {SWITCH}=off"),
            Reason::LooksLikeTest => format!("if it is none, set {SWITCH}=on"),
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
                link if link.is_of_everything() => format!(
                    "add {TOOL_PREFIX}{name} after the name in {ENVIRONMENT_VARIABLE} or cfgstore.environment"
                ),
                link => format!("run `{}`", link_command(link, &[name])),
            },
            Reason::UnlinkedChild => format!("link its directory, or set {SWITCH}=off if it needs none"),
            Reason::Nested => format!(
                "run `sudo cfgctl env link ENVIRONMENT {}`",
                shell_word(self.nested_folder())
            ),
            Reason::ParentHasSetting(parent) => {
                let switch = match self.place {
                    Some(_) => "on to follow that link",
                    None => "off to use its own files, or link it",
                };
                format!("run it with `php -d cfgstore.environment={parent}`, or set {SWITCH}={switch}")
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
        let cause = format!("this script {result}, because {}", self.because());
        log_line(&cause, &self.remedy().unwrap_or_default())
    }
}
