//! Checks the settings files that a command opens, which show on which site it really works.
//!
//! No command line tells where `wp @staging` leads, or that a script sets `APP_ENV=testing` itself. But each loads a
//! dotenv file, `wp-config.php` or the like before it connects to a database. Web requests are not checked.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_common::listed;

use crate::app_env::{self, APP_ENV};
use crate::decision::for_loaded_site;
use crate::deployment::is_same;
use crate::dotenv::AsSite;
use crate::frameworks::{self, composer, symfony};
use crate::sites::{is_in_other_site, is_own, place_of, site_of, without_parent_parts};
use crate::{
    Command, Decision, Facts, Link, Links, Reason, SWITCH, Switch, dotenv, is_application, is_in, log_line,
    tools,
};

/// These functions do not hand a file's text to the script. Backups and deployments use them.
const COPYING: &[&str] = &[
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
pub struct Running<'a> {
    /// Its command line.
    pub command: &'a Command,
    /// The facts of its start.
    pub facts: &'a Facts<'a>,
    /// What it has now.
    pub decision: &'a Decision,
    /// The variables of its link, if it has them.
    pub stored: &'a dotenv::Values,
    /// The present `APP_ENV` in `getenv()`, `$_ENV` and `$_SERVER`.
    pub app_envs: &'a [String],
    /// The function of PHP that opens the file, or nothing for `require`.
    pub function: &'a str,
    /// The class that has called that function, or nothing.
    pub class: &'a [u8],
}

/// What PHP must do before the command reads the file.
#[derive(Debug)]
pub enum Loaded {
    /// Nothing.
    Proceed,
    /// Write this line to the log.
    Log(String),
    /// Obey this decision from now on.
    Decide(Decision),
    /// End the command with this error.
    Stop(String),
}

/// What one command has loaded so far.
pub struct Loads {
    /// The file that a tool's option names, which may have any name.
    named: Option<PathBuf>,
    /// The first dotenv file. Its values are in the process from then on.
    first_dotenv: Option<PathBuf>,
    /// Whether it has loaded its own site's `wp-config.php` or the like.
    has_own_settings: bool,
    has_logged: bool,
}

impl Loads {
    /// Returns `None` if no file can change what this command gets.
    pub fn of(command: &Command, decision: &Decision) -> Option<Loads> {
        if decision.reason.excludes_children()
            || matches!(decision.reason, Reason::Documents | Reason::Composer)
        {
            return None;
        }
        Some(Loads {
            named: tools::named_path(command).filter(|it| it.is_file()),
            first_dotenv: None,
            has_own_settings: false,
            has_logged: decision.reason.is_logged(),
        })
    }

    /// Returns whether a file needs [`Loads::check`]. For almost all files, the name suffices.
    pub fn concerns(&self, file: &Path) -> bool {
        let is_named = |named: &PathBuf| named.file_name() == file.file_name() && is_same(named, file);
        if self.named.as_ref().is_some_and(is_named) {
            return true;
        }
        // Packages have files of these names too.
        let is_in_package = || composer::is_installed(&without_parent_parts(file));
        (dotenv::is_dotenv(file) || frameworks::is_site_file(file)) && !is_in_package()
    }

    /// Judges a file with an absolute path. It need not exist, because a site may have deleted its `.env`.
    pub fn check(&mut self, file: &Path, running: &Running<'_>) -> Loaded {
        if is_in(COPYING, running.function) {
            return Loaded::Proceed;
        }
        let file = &without_parent_parts(file);
        let verdict = match running.decision.granted() {
            Some(place) if !is_own(file, &place.link, running.facts.links) => {
                self.foreign_file(file, &place.link, running)
            }
            Some(place) if dotenv::is_dotenv(file) => self.own_dotenv(file, &place.link, running),
            Some(_) => {
                self.has_own_settings = true;
                Loaded::Proceed
            }
            None if running.decision.reason.excludes_children() => Loaded::Proceed,
            None => self.without_variables(file, running),
        };
        if self.first_dotenv.is_none() && dotenv::is_dotenv(file) && file.is_file() {
            self.first_dotenv = Some(file.clone());
        }
        match verdict {
            Loaded::Log(_) if std::mem::replace(&mut self.has_logged, true) => Loaded::Proceed,
            Loaded::Decide(_) => {
                self.has_own_settings = !dotenv::is_dotenv(file);
                verdict
            }
            verdict => verdict,
        }
    }

    /// The command has the variables of a link, and opens a file that does not belong to it.
    fn foreign_file(&self, file: &Path, link: &Link, running: &Running<'_>) -> Loaded {
        let links = running.facts.links;
        // A plugin may bring a dotenv file of its own, which the site's requests load as well.
        let is_of_plugin = self.has_own_settings
            && dotenv::is_dotenv(file)
            && site_of(file, links).is_none()
            && outranked(file, running).iter().all(|it| it == APP_ENV);
        let must_stop = match running.decision.reason {
            _ if is_of_plugin => false,
            Reason::Tool(_) | Reason::ChildOfTool => file.exists() || place_of(file, links).is_some(),
            Reason::SwitchedOnTool => is_in_other_site(file, link, links),
            // Any other script that includes another application keeps its link.
            _ => tools::is_known(running.command) && is_in_other_site(file, link, links),
        };
        if must_stop {
            mixes_sites(running.command, link, file, links)
        } else {
            Loaded::Proceed
        }
    }

    /// The command opens a dotenv file of its own site. It may expect other values from that than the link gives.
    fn own_dotenv(&self, file: &Path, link: &Link, running: &Running<'_>) -> Loaded {
        let stored = running.stored.get(APP_ENV).map(String::as_str);
        // Symfony's dump of a test's files sets APP_ENV too, but connects to nothing.
        if running.facts.process.switch == Switch::On || symfony::dumps_variables(running.command) {
            return Loaded::Proceed;
        }
        // Where no APP_ENV is stored, the application's first file may have set it, and not the script.
        if stored.is_none() && self.first_dotenv.is_some() {
            return Loaded::Proceed;
        }
        let environment = link.environment();
        let remedy =
            format!("run it with {SWITCH}=off to use the files, or with {SWITCH}=on to keep the link");
        let is_usual =
            dotenv::is_named_for(file, stored) && !is_below_other_dotenv(file, running.facts.links);
        let mut chosen = running.app_envs.to_vec();
        // A script can also choose by loading `.env.testing` first. A console loads its usual files before any other.
        if !is_usual
            && self.first_dotenv.is_none()
            && frameworks::is_dotenv_library(running.class)
            && !frameworks::is_console(running.command)
        {
            chosen.extend(dotenv::assignments(&AsSite, file).remove(APP_ENV));
        }
        chosen.retain(|it| !it.is_empty() && app_env::differs(it, stored));
        let has_set = |value| {
            let cause =
                format!("this script has set APP_ENV={value}, but still has the variables of {environment}");
            log_line(&cause, &remedy)
        };
        if let Some(value) = chosen.iter().find(|it| app_env::is_for_tests(it)) {
            return Loaded::Stop(has_set(value));
        }
        if is_usual {
            return chosen
                .first()
                .map_or(Loaded::Proceed, |it| Loaded::Log(has_set(it)));
        }
        match listed(outranked(file, running)).as_str() {
            "" => Loaded::Proceed,
            names => {
                let cause = format!(
                    "this script reads {}, but {environment} outranks it for {names}",
                    file.display()
                );
                Loaded::Log(log_line(&cause, &remedy))
            }
        }
    }

    fn without_variables(&self, file: &Path, running: &Running<'_>) -> Loaded {
        let Running { command, facts, .. } = running;
        let Some(site) = site_of(file, facts.links) else {
            return Loaded::Proceed;
        };
        if !tools::is_listed(command, &site.link) {
            let reason = match tools::check_name(tools::name(command)) {
                Ok(name) if command.script.is_file() => Reason::UnlistedTool(name),
                _ => Reason::NoLink,
            };
            return Loaded::Log(Decision::new(reason, Some(site)).log_line());
        }
        match &self.first_dotenv {
            Some(earlier) if !is_own(earlier, &site.link, facts.links) => {
                mixes_sites(command, &site.link, earlier, facts.links)
            }
            _ => Loaded::Decide(for_loaded_site(command, site, facts)),
        }
    }
}

/// Returns whether a file such as `tenants/acme/.env` lies in an application that has another `.env` as its own.
fn is_below_other_dotenv(file: &Path, links: &Links) -> bool {
    let depth = place_of(file, links).map_or(0, |it| it.rest.iter().count());
    let has_other = |folder: &Path| {
        is_application(folder) && folder.join(".env").is_file() && !is_same(&folder.join(".env"), file)
    };
    !file.parent().is_some_and(is_application) && file.ancestors().skip(2).take(depth).any(has_other)
}

/// Returns the names for which a dotenv file has other values than the command's link.
fn outranked(file: &Path, running: &Running<'_>) -> Vec<String> {
    dotenv::ignored(&AsSite, &[file.into()], running.stored, &BTreeSet::new())
        .remove(file)
        .unwrap_or_default()
}

fn mixes_sites(command: &Command, link: &Link, file: &Path, links: &Links) -> Loaded {
    let environment = link.environment();
    let cause = format!(
        "{} stops, because it would use the variables of {environment} with another site's {}",
        tools::name(command),
        file.display()
    );
    let mut remedy = "run it from a shell in the directory of the site that you mean, with no alias or option that leads to another".to_owned();
    if !is_in_other_site(file, link, links) {
        remedy += &format!("; if the file belongs to {environment}, link its directory too");
    }
    Loaded::Stop(log_line(&cause, &remedy))
}
