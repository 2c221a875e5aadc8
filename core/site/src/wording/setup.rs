//! The plan and the result of a move.

use std::fmt::{self, Display, Formatter};

use cfgstore_client::shell_word;

use super::{list, list_paths};
use crate::setup::{Checked, Gap, LoadFailure, NextStep, Task};

impl Display for Task {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Task::Cron => "cron",
            Task::Deployments => "deployments",
            Task::Named => "named",
            Task::Server(name) => name,
            Task::RunningCommands => "running commands",
            Task::Workers => "workers",
        })
    }
}

impl Display for Checked {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Checked::OnlyFiles => out.write_str(
                "Not checked: whether the application prefers real variables to its files. Request one of its pages.",
            ),
            Checked::Changed { names, ran_on_cache: true } => write!(
                out,
                "Unless a service provider sets them, the application now has other values for {}.",
                list(names)
            ),
            Checked::Changed { names, .. } => write!(out, "The application now has other values for {}.", list(names)),
            Checked::Same { settings } => write!(out, "Checked: all {settings} settings are the same with the link."),
            Checked::Loads => out.write_str(
                "Checked: the configuration loads with the link. The files have no secrets of their own to compare.",
            ),
        }
    }
}

impl Display for LoadFailure {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            LoadFailure::Script(error) => error.fmt(out),
            LoadFailure::EndsScript => out.write_str("the application ends the script"),
            // The site has chosen this text, and must not add a line that looks like a hint.
            LoadFailure::Throws(error) => out.write_str(&cfgstore_common::printable(error)),
            LoadFailure::NotLinked => {
                out.write_str("that PHP gets no variables, so it may lack the extension")
            }
        }
    }
}

impl Display for Gap {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Gap::ServesOtherSites {
                environment,
                directories,
            } => write!(
                out,
                "{environment} already serves {}, whose secrets this site and its users get too; another application needs an environment of its own",
                list_paths(directories)
            ),
            Gap::Unstored { environment, names } => write!(
                out,
                "{environment} lacks {}, which stay in the files until you add them with `cfgctl env import`",
                list(names)
            ),
            Gap::EmptySecrets(names) => write!(
                out,
                "these secrets are empty, so the site may fail until you set them with `cfgctl env set`: {}",
                list(names)
            ),
            Gap::SecretsInServerArray(names) => write!(
                out,
                "unlike Bedrock, a link also puts the secrets into $_SERVER, which some plugins log; to keep them out, add this line to config/application.php: unset({});",
                Vec::from_iter(names.iter().map(|name| format!("$_SERVER['{name}']"))).join(", ")
            ),
            Gap::CacheIsOff(error) => write!(
                out,
                "the cache was not turned on: {error}; run `php artisan config:cache` as the site's user"
            ),
        }
    }
}

impl Display for NextStep {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            NextStep::Process(finding) => write!(out, "{}: {}.", finding.message, finding.next_step),
            NextStep::SetPrefix(prefix) => write!(
                out,
                "The Composer package has no prefix, so its flags are off. Add this line to .env: CFGSTORE_PREFIX={prefix}"
            ),
            NextStep::CacheConfig => {
                out.write_str("If your deployments run config:cache or optimize, repeat this command with --cache-config.")
            }
            NextStep::ImportDefaults => out.write_str(
                "A default that you change in git now arrives only with an import. Add that to your deployments, as in docs/symfony.md, and repeat this command with --unix-writer for their user.",
            ),
            NextStep::RepeatAfterDeployment => out.write_str(
                "The directory has no application yet. Repeat this command after the first deployment, for its users, tools and cache.",
            ),
            NextStep::SaveRecoveryKey => out.write_str(
                "Unless you have done so, run `sudo cfgctl env recovery-key recovery.key`, and move that file to your password manager.",
            ),
            NextStep::Clean { directory, is_codeigniter } => {
                write!(out, "Remove the imported lines with `sudo cfgctl env clean {}`.", shell_word(directory))?;
                if *is_codeigniter {
                    out.write_str(" Until then, CodeIgniter prefers them to a stored 0 or empty value.")?;
                }
                Ok(())
            }
        }
    }
}
