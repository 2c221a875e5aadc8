//! Reads the environment variables and the ancestors of a process that affect its link. A *link* gives the PHP scripts
//! in a directory the variables of an *environment*, an application's set of variables in the store.
//!
//! A user, `cfgctl env run` and a linked PHP parent each leave variables that change what a child gets. This file names
//! those variables, and interprets them for the decision.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use cfgstore_os::service_links::is_service_variable;

use crate::app_env::APP_ENV;
use crate::frameworks::symfony::DOTENV_VARS_VARIABLE;
use crate::mark::{self, MARKER_VARIABLE, Variables};
use crate::{Link, PhpCommand};

/// The variable with which a user steers a link. `off` keeps the link from a command and its children. `on` overrules
/// the guess that a command is a test or a tool.
pub const SWITCH_VARIABLE: &str = "CFGSTORE_LINK";
/// In a container, `cfgctl env run` names its environment in this variable. That command turns [`SWITCH_VARIABLE`] off,
/// but a php-fpm below it may clear the variables that it got. So php-fpm still follows a link to the environment named
/// here.
pub const RUN_ENVIRONMENT_VARIABLE: &str = "CFGSTORE_RUN_ENVIRONMENT";
/// The variable in which `cfgctl env run` tells its program what it has set. It holds an [`EnvRunInfo`].
pub const RUN_VARIABLES: &str = "CFGSTORE_RUN_VARIABLES";
/// A parent with `cfgstore.environment` names that environment in this variable, because its child cannot find it in
/// the file of links.
pub const PARENT_LINK_VARIABLE: &str = "CFGSTORE_PARENT_LINK";
/// A tool passes the path of its site to its children in this variable.
pub const TOOL_SITE_VARIABLE: &str = "CFGSTORE_TOOL_SITE";

const MAX_ANCESTORS: usize = 32;
/// The size limit of [`RUN_VARIABLES`]. Linux starts no program that has a variable of more than 128 KiB.
const MAX_RUN_BYTES: usize = 120 << 10;

/// The value of [`SWITCH_VARIABLE`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Switch {
    /// It is missing, or has another value.
    #[default]
    Unset,
    /// `on`
    On,
    /// `off`
    Off,
}

/// The variables that `cfgctl env run`, which starts a program with stored variables, has set.
pub struct EnvRunInfo {
    /// The name of the environment.
    pub environment: String,
    /// The names of the variables.
    pub names: Vec<String>,
}

impl EnvRunInfo {
    /// Returns the environment and as many names as a variable can hold, separated by commas.
    pub fn text(&self) -> String {
        let mut text = self.environment.clone();
        for name in &self.names {
            if text.len() + name.len() < MAX_RUN_BYTES {
                text.extend([",", name]);
            }
        }
        text
    }

    fn parse(text: &str) -> EnvRunInfo {
        let mut parts = text.split(',').map(str::to_owned);
        EnvRunInfo {
            environment: parts.next().unwrap_or_default(),
            names: parts.collect(),
        }
    }
}

/// The variables with which a process was started.
#[derive(Default)]
pub struct ProcessEnv {
    /// See [`SWITCH_VARIABLE`].
    pub switch: Switch,
    /// `None` unless it runs below `cfgctl env run`.
    pub run: Option<EnvRunInfo>,
    /// See [`PARENT_LINK_VARIABLE`].
    pub parent_link: Option<Link>,
    /// Whether a linked parent has passed its variables on.
    pub has_linked_parent: bool,
    /// The variables that such a parent has passed on. PHP discards them, and looks up its own link.
    pub inherited: Variables,
    /// All other variables.
    pub own: Variables,
    /// The process's own `APP_ENV`. One that a linked parent has passed on does not count.
    pub(crate) app_env: Option<String>,
    /// See [`RUN_ENVIRONMENT_VARIABLE`].
    pub(crate) run_environment: String,
    /// See [`TOOL_SITE_VARIABLE`].
    pub(crate) tool_site: Option<PathBuf>,
}

impl ProcessEnv {
    /// Interprets all variables of a process.
    pub fn new(mut variables: Variables) -> ProcessEnv {
        let inherited = mark::find_inherited(&variables);
        let text = |name: &str| variables.get(OsStr::new(name))?.to_str();
        let mut process = ProcessEnv {
            switch: match text(SWITCH_VARIABLE) {
                Some("on") => Switch::On,
                Some("off") => Switch::Off,
                _ => Switch::Unset,
            },
            run: text(RUN_VARIABLES).map(EnvRunInfo::parse),
            parent_link: text(PARENT_LINK_VARIABLE).map(Link::for_all_scripts),
            // The variable `MARKER_VARIABLE` has one hash for each variable that a linked parent has passed on,
            // separated by commas. A parent without the link's variables, such as a test, passes on only
            // APP_CONFIG_CACHE. So a comma, which means two or more, shows that the parent had the link's variables.
            has_linked_parent: text(MARKER_VARIABLE).is_some_and(|marker| marker.contains(',')),
            run_environment: text(RUN_ENVIRONMENT_VARIABLE).unwrap_or_default().into(),
            tool_site: variables.get(OsStr::new(TOOL_SITE_VARIABLE)).map(PathBuf::from),
            ..ProcessEnv::default()
        };

        variables.retain(|name, _| !inherited.contains_key(name));
        process.own = variables;
        process.inherited = inherited;
        process.app_env = process.own_variable(APP_ENV);
        process
    }

    /// Returns this process as it is now.
    pub fn current() -> ProcessEnv {
        ProcessEnv::new(std::env::vars_os().collect())
    }

    /// Reads a process's variables from `/proc`. Returns `None` for another user's process, unless the caller is root.
    pub fn with_id(id: u32) -> Option<ProcessEnv> {
        let environ = fs::read(format!("/proc/{id}/environ")).ok()?;
        let variables = environ.split(|byte| *byte == 0).filter_map(|line| {
            let mut parts = line.splitn(2, |byte| *byte == b'=').map(OsStr::from_bytes);
            Some((parts.next()?.into(), parts.next()?.into()))
        });
        Some(ProcessEnv::new(variables.collect()))
    }

    /// Returns the process's own value of a variable, if that outranks the stored one. A variable from the shell
    /// normally does, as it outranks `.env`.
    ///
    /// There are three exceptions: `APP_ENV`, where another value turns the link off instead, the values that a Symfony
    /// parent has loaded from its dotenv files, and those that Kubernetes sets for a Service.
    pub fn shell_override(&self, name: &str) -> Option<String> {
        let value = self.own_variable(name)?;
        let from_files = self.own_variable(DOTENV_VARS_VARIABLE).unwrap_or_default();
        if name == APP_ENV || from_files.split(',').any(|listed| listed == name) {
            return None;
        }

        let any_variable = |name: &str| {
            let inherited = self.inherited.get(OsStr::new(name));
            self.own_variable(name)
                .or_else(|| Some(inherited?.to_string_lossy().into()))
        };
        if is_service_variable(name, any_variable) {
            return None;
        }
        Some(value)
    }

    /// Returns one of [`ProcessEnv::own`].
    pub fn own_variable(&self, name: &str) -> Option<String> {
        Some(self.own.get(OsStr::new(name))?.to_string_lossy().into())
    }
}

/// Returns the PHP commands above a process, the nearest first.
pub fn ancestor_commands(id: u32) -> Vec<PhpCommand> {
    commands_in_ancestry(cfgstore_os::parent_process(id))
}

/// Returns the PHP commands above this process.
pub fn own_ancestor_commands() -> Vec<PhpCommand> {
    commands_in_ancestry(Some(std::os::unix::process::parent_id()))
}

/// Returns the PHP commands among a process and its ancestors. Other programs are skipped.
fn commands_in_ancestry(parent: Option<u32>) -> Vec<PhpCommand> {
    let ids = parent.into_iter().flat_map(cfgstore_os::process_and_ancestors);
    ids.take(MAX_ANCESTORS)
        .filter_map(PhpCommand::of_process)
        .collect()
}
