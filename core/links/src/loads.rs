//! Checks the settings files that a running command opens, because they show on which site it really works.
//!
//! The decision at a command's start knows only its command line. That does not tell where `wp @staging` leads, or that
//! a script sets `APP_ENV=testing` itself. But each command loads a dotenv file, `wp-config.php` or the like before it
//! connects to a database. At that moment PHP can still give it the variables, warn, or stop it before it mixes the
//! settings of two sites. Web requests are not checked.
//!
//! A *link* gives the PHP scripts in a directory the variables of an *environment*, an application's set of variables
//! in the store. A *site* is one application with its database, and a *tool* is a program such as wp-cli, which works
//! on a site but may be installed outside of it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::app_env::{self, APP_ENV};
use crate::decision::decide_for_loaded_site;
use crate::deployment::is_same_file;
use crate::dotenv::DirectReader;
use crate::frameworks::{self, composer, symfony};
use crate::sites::{
    belongs_to_link, find_link_of_file, find_site_of_file, is_in_other_site, resolve_dot_dot,
};
use crate::{
    Decision, Link, Links, PhpCommand, ProgramFacts, Reason, Switch, contains_ignore_case, dotenv,
    is_application, tools,
};

/// The functions of PHP that open a file without handing its text to the script. Backups and deployments use them.
const COPYING_FUNCTIONS: &[&str] = &[
    "addFile",
    "buildFromDirectory",
    "buildFromIterator",
    "copy",
    "hash_file",
    "hash_update_file",
    "md5_file",
    "readfile",
    "rename",
    "sha1_file",
];

/// A command at the moment in which it opens a file.
pub struct CommandState<'a> {
    /// Its command line.
    pub command: &'a PhpCommand,
    /// The facts of its start.
    pub facts: &'a ProgramFacts<'a>,
    /// The decision that applies to it so far.
    pub decision: &'a Decision,
    /// The variables of its link. It is empty if the command has got none.
    pub stored: &'a dotenv::Values,
    /// The present `APP_ENV` in `getenv()`, `$_ENV` and `$_SERVER`.
    pub app_envs: &'a [String],
    /// The function of PHP that opens the file. It is empty for `require`.
    pub function: &'a str,
    /// The class that has called that function. It is empty if the caller is no method.
    pub class: &'a [u8],
}

/// The action that PHP must take before the command reads the file.
#[derive(Debug)]
pub enum FileVerdict {
    /// Let the command read the file.
    Proceed,
    /// Write this line to the log.
    Log(String),
    /// Obey this decision from now on.
    Decide(Decision),
    /// End the command with this error.
    Stop(String),
}

/// Remembers which settings one command has opened so far, and judges each further file.
pub struct OpenedFiles {
    /// The file that a tool's option names, as in `phinx -c FILE`. It may have any name.
    named_by_option: Option<PathBuf>,
    /// The first dotenv file. Its values are in the process from then on.
    first_dotenv: Option<PathBuf>,
    /// Whether the command has loaded its own site's `wp-config.php` or the like.
    has_own_settings: bool,
    /// Whether the log already has a line about the command. It gets only one.
    has_logged: bool,
}

impl OpenedFiles {
    /// Starts to watch a command. Returns `None` if no file can change what it gets.
    pub fn for_command(command: &PhpCommand, decision: &Decision) -> Option<OpenedFiles> {
        // No file can give variables to a test, to a command whose link is switched off, to Composer, or to a PHP that
        // takes its variables from the setting `cfgstore.env`.
        if decision.reason.excludes_children()
            || matches!(decision.reason, Reason::Documents | Reason::Composer)
        {
            return None;
        }
        Some(OpenedFiles {
            named_by_option: tools::site_option_path(command).filter(|path| path.is_file()),
            first_dotenv: None,
            has_own_settings: false,
            has_logged: decision.reason.is_logged(),
        })
    }

    /// Returns whether a file needs [`OpenedFiles::check`]. For almost all files, the name suffices to say no.
    pub fn needs_check(&self, file: &Path) -> bool {
        if let Some(named) = &self.named_by_option
            && named.file_name() == file.file_name()
            && is_same_file(named, file)
        {
            return true;
        }

        // Installed packages have files of these names too.
        let has_settings_file_name = dotenv::is_dotenv(file) || frameworks::is_site_file(file);
        has_settings_file_name && !composer::is_in_installed_package(&resolve_dot_dot(file))
    }

    /// Judges a file with an absolute path. It need not exist, because a site may have deleted its `.env`.
    pub fn check(&mut self, file: &Path, state: &CommandState<'_>) -> FileVerdict {
        if contains_ignore_case(COPYING_FUNCTIONS, state.function) {
            return FileVerdict::Proceed;
        }

        let file = &resolve_dot_dot(file);
        let verdict = match state.decision.granted_path() {
            Some(linked_path) if !belongs_to_link(file, &linked_path.link, state.facts.links) => {
                self.check_foreign_file(file, &linked_path.link, state)
            }
            Some(linked_path) if dotenv::is_dotenv(file) => {
                self.check_own_dotenv(file, &linked_path.link, state)
            }
            // The file is the site's own `wp-config.php` or the like.
            Some(_) => {
                self.has_own_settings = true;
                FileVerdict::Proceed
            }
            // A test, or a command whose link is switched off, never gets variables later.
            None if state.decision.reason.excludes_children() => FileVerdict::Proceed,
            None => self.check_without_variables(file, state),
        };

        // Remember this file for the checks of later ones. Only the first `Log` verdict is passed on. `Decide` means
        // that the file has revealed the command's site, so the file belongs to that site.
        if self.first_dotenv.is_none() && dotenv::is_dotenv(file) && file.is_file() {
            self.first_dotenv = Some(file.clone());
        }
        match verdict {
            FileVerdict::Log(_) if self.has_logged => return FileVerdict::Proceed,
            FileVerdict::Log(_) => self.has_logged = true,
            FileVerdict::Decide(_) => self.has_own_settings = !dotenv::is_dotenv(file),
            FileVerdict::Proceed | FileVerdict::Stop(_) => {}
        }
        verdict
    }

    /// Judges a file outside of the site whose variables the command has.
    fn check_foreign_file(&self, file: &Path, link: &Link, state: &CommandState<'_>) -> FileVerdict {
        let links = state.facts.links;

        // A plugin may bring a dotenv file of its own, which the site's requests load as well. Such a file is loaded
        // after the site's settings, belongs to no linked site, and contradicts no linked variable but APP_ENV.
        let is_plugin_file = self.has_own_settings
            && dotenv::is_dotenv(file)
            && find_site_of_file(file, links).is_none()
            && overridden_names(file, state).iter().all(|name| name == APP_ENV);
        if is_plugin_file {
            return FileVerdict::Proceed;
        }

        let must_stop = match state.decision.reason {
            // A tool stops at any foreign file that exists. A missing one counts only in a linked site, which may have
            // deleted its `.env`.
            Reason::Tool(_) | Reason::ChildOfTool => {
                file.exists() || find_link_of_file(file, links).is_some()
            }
            // The user has asked for the link with CFGSTORE_LINK=on, so only a file of another site stops the command.
            Reason::SwitchedOnTool => is_in_other_site(file, link, links),
            // A script that is no known tool may include another application, and keeps its link.
            _ => tools::is_known(state.command) && is_in_other_site(file, link, links),
        };
        if must_stop {
            stop_for_mixed_sites(state.command, link, file, links)
        } else {
            FileVerdict::Proceed
        }
    }

    /// Judges a dotenv file of the site whose variables the command has. The script may have chosen another `APP_ENV`
    /// or another file, and then expects other values than the link gives.
    fn check_own_dotenv(&self, file: &Path, link: &Link, state: &CommandState<'_>) -> FileVerdict {
        let stored_app_env = state.stored.get(APP_ENV).map(String::as_str);
        // CFGSTORE_LINK=on keeps the link in any case. Symfony's command that dumps a test's dotenv files sets APP_ENV
        // too, but connects to no database.
        if state.facts.process.switch == Switch::On || symfony::dumps_variables(state.command) {
            return FileVerdict::Proceed;
        }
        // If no APP_ENV is stored and a dotenv file was already loaded, the present APP_ENV may come from that file. It
        // then says nothing about the script's intent.
        if stored_app_env.is_none() && self.first_dotenv.is_some() {
            return FileVerdict::Proceed;
        }

        // Collect each APP_ENV that the script has chosen and that differs from the stored one. A script chooses by
        // setting the variable, or by having a dotenv library load an unusual file such as `.env.testing` first. The
        // second way does not count for a framework's console, which loads its usual files before any other.
        let is_standard_file = dotenv::is_loaded_automatically(file, stored_app_env)
            && !is_below_other_dotenv(file, state.facts.links);
        let mut chosen_app_envs = state.app_envs.to_vec();
        if !is_standard_file
            && self.first_dotenv.is_none()
            && frameworks::is_dotenv_library(state.class)
            && !frameworks::is_console(state.command)
        {
            chosen_app_envs.extend(dotenv::read_assignments(&DirectReader, file).remove(APP_ENV));
        }
        chosen_app_envs
            .retain(|value| !value.is_empty() && app_env::differs_from_stored(value, stored_app_env));

        // A test must not go on with the real database. Any other APP_ENV is only worth a line in the log.
        if let Some(app_env) = chosen_app_envs.iter().find(|value| app_env::is_for_tests(value)) {
            return FileVerdict::Stop(LoadProblem::AppEnvMismatch { app_env }.log_line(link));
        }
        if is_standard_file {
            return match chosen_app_envs.first() {
                Some(app_env) => FileVerdict::Log(LoadProblem::AppEnvMismatch { app_env }.log_line(link)),
                None => FileVerdict::Proceed,
            };
        }

        // The script has chosen this file itself, and so probably expects its values.
        let names = overridden_names(file, state);
        if names.is_empty() {
            return FileVerdict::Proceed;
        }
        FileVerdict::Log(LoadProblem::OverriddenFile { file, names }.log_line(link))
    }

    /// Judges a file for a command that has no variables so far. It gets them if the file belongs to a site whose link
    /// names it as a tool.
    fn check_without_variables(&self, file: &Path, state: &CommandState<'_>) -> FileVerdict {
        let CommandState { command, facts, .. } = state;
        let Some(site) = find_site_of_file(file, facts.links) else {
            return FileVerdict::Proceed;
        };

        if !tools::is_listed(command, &site.link) {
            // The line in the log suggests naming the command as a tool, but only if a link could name it.
            let reason = match tools::check_name(tools::tool_name(command)) {
                Ok(name) if command.script.is_file() => Reason::UnlistedTool(name),
                _ => Reason::NoLink,
            };
            return FileVerdict::Log(Decision::new(reason, Some(site)).log_line());
        }

        // The values of another site's dotenv file may already be in the process.
        if let Some(earlier) = &self.first_dotenv
            && !belongs_to_link(earlier, &site.link, facts.links)
        {
            return stop_for_mixed_sites(command, &site.link, earlier, facts.links);
        }
        FileVerdict::Decide(decide_for_loaded_site(command, site, facts))
    }
}

/// Returns whether a dotenv file is a secondary one of its application. `shop/tenants/acme/.env` is, if `shop` has its
/// own `.env` and `acme` is no application.
fn is_below_other_dotenv(file: &Path, links: &Links) -> bool {
    let depth_in_link =
        find_link_of_file(file, links).map_or(0, |linked_path| linked_path.rest.iter().count());
    if file.parent().is_some_and(is_application) {
        return false;
    }

    // These are the folders above the file's own one, up to the linked directory.
    let mut outer_folders = file.ancestors().skip(2).take(depth_in_link);
    outer_folders.any(|folder| {
        is_application(folder) && folder.join(".env").is_file() && !is_same_file(&folder.join(".env"), file)
    })
}

/// Returns the names for which a dotenv file has other values than the command's link.
fn overridden_names(file: &Path, state: &CommandState<'_>) -> Vec<String> {
    dotenv::find_ignored_lines(&DirectReader, &[file.into()], state.stored, &BTreeSet::new())
        .remove(file)
        .unwrap_or_default()
}

/// Stops a command that would use the variables of `link` together with a `file` from elsewhere.
fn stop_for_mixed_sites(command: &PhpCommand, link: &Link, file: &Path, links: &Links) -> FileVerdict {
    let problem = LoadProblem::MixedSites {
        tool: tools::tool_name(command),
        file,
        may_be_own_file: !is_in_other_site(file, link, links),
    };
    FileVerdict::Stop(problem.log_line(link))
}

/// A problem of a command that has the variables of a link, and opens a settings file. `wording` has the sentences.
pub(crate) enum LoadProblem<'a> {
    /// The script has set another `APP_ENV` than the stored one.
    AppEnvMismatch { app_env: &'a str },
    /// The script reads a dotenv file of its choice, but the link outranks the file for these names.
    OverriddenFile { file: &'a Path, names: Vec<String> },
    /// A tool opens a file that lies outside of its site.
    MixedSites {
        tool: &'a str,
        file: &'a Path,
        /// Whether the file could still be the site's own, as `/etc/blog/.env` may be.
        may_be_own_file: bool,
    },
}
