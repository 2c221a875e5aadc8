//! The sentences of `cfgctl env setup`, which imports a site's dotenv files and *links* the site, so that its PHP gets
//! the variables from the store. They give the results of its checks, its warnings, and the next steps.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use cfgstore_client::shell_word;
use cfgstore_common::printable;
use cfgstore_links::KEEP_CONFIG_CACHE;

use super::{list, list_paths};
use crate::setup::{Arrival, LoadFailure, MoveWarning, NextStep, ProofResult, UserTask};

impl Display for UserTask {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            UserTask::Cron => "cron",
            UserTask::Deployments => "deployments",
            UserTask::Named => "named",
            UserTask::Server(name) => name,
            UserTask::RunningCommands => "running commands",
            UserTask::Workers => "workers",
        })
    }
}

impl Display for ProofResult {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            ProofResult::OnlyFiles => out.write_str(
                "Not checked: whether the application prefers real variables to its files. Request one of its pages.",
            ),
            ProofResult::Changed { names, ran_on_cache: true } => write!(
                out,
                "Unless a service provider sets them, the application now has other values for {}.",
                list(names)
            ),
            ProofResult::Changed { names, .. } => write!(out, "The application now has other values for {}.", list(names)),
            ProofResult::Same { settings } => write!(out, "Checked: all {settings} settings are the same with the link."),
            ProofResult::Loads => out.write_str(
                "Checked: the configuration loads with the link. The files have no secrets of their own to compare.",
            ),
        }
    }
}

impl Arrival {
    /// Returns a stable word for the result, for programs that read the output.
    pub fn key(&self) -> &'static str {
        match self {
            Arrival::Seen { .. } => "arrives",
            Arrival::AfterCaching { .. } => "after_caching",
            Arrival::Hidden { .. } => "hidden",
            Arrival::NotTried | Arrival::Unused | Arrival::Unknown(_) => "not_checked",
        }
    }
}

impl Display for Arrival {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        const NOT_CHECKED: &str = "Not checked: whether a change arrives";
        const TRY: &str = "Try one before you rely on `cfgctl env status`.";
        // The site has chosen these names and paths, so their control characters are escaped.
        let shown = |file: &Path| printable(&file.to_string_lossy()).into_owned();

        match self {
            Arrival::Seen { name } => write!(
                out,
                "Checked: a change of {} reaches the application.",
                printable(name)
            ),
            Arrival::AfterCaching { file, is_forced } => {
                if *is_forced {
                    write!(
                        out,
                        "The application ignores APP_CONFIG_CACHE, so the link has {KEEP_CONFIG_CACHE}. "
                    )?;
                }
                write!(
                    out,
                    "While {} exists, a change arrives only after `php artisan config:cache`, and `cfgctl env status` waits for that.",
                    shown(file)
                )
            }
            Arrival::Hidden { names, file } => {
                let names = list(names);
                match file {
                    Some(file) => write!(
                        out,
                        "A change of {} does not arrive, because {} has the present value.",
                        printable(&names),
                        shown(file)
                    )?,
                    None => write!(
                        out,
                        "A change of {} does not arrive, because the application has its value from elsewhere.",
                        printable(&names)
                    )?,
                }
                out.write_str(
                    " Correct that before you rotate a password, and repeat this command. Until then, `cfgctl env status` can only warn of it.",
                )
            }
            Arrival::NotTried => write!(out, "{NOT_CHECKED}. {TRY}"),
            Arrival::Unused => write!(
                out,
                "{NOT_CHECKED}, because no setting shows the variables that were tried. {TRY}"
            ),
            Arrival::Unknown(failure) => write!(
                out,
                "{NOT_CHECKED}, because with a changed value, {failure}. {TRY}"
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
            LoadFailure::Throws(error) => out.write_str(&printable(error)),
            LoadFailure::NotLinked => {
                out.write_str("that PHP gets no variables, so it may lack the extension")
            }
        }
    }
}

impl Display for MoveWarning {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            MoveWarning::ServesOtherSites {
                environment,
                directories,
            } => write!(
                out,
                "{environment} already serves {}, whose secrets this site and its users get too; another application needs an environment of its own",
                list_paths(directories)
            ),
            MoveWarning::Unstored { environment, names } => write!(
                out,
                "{environment} lacks {}, which stay in the files until you add them with `cfgctl env import`",
                list(names)
            ),
            MoveWarning::EmptySecrets(names) => write!(
                out,
                "these secrets are empty, so the site may fail until you set them with `cfgctl env set`: {}",
                list(names)
            ),
            MoveWarning::SecretsInServerArray(names) => write!(
                out,
                "unlike Bedrock, a link also puts the secrets into $_SERVER, which some plugins log; to keep them out, add this line to config/application.php: unset({});",
                Vec::from_iter(names.iter().map(|name| format!("$_SERVER['{name}']"))).join(", ")
            ),
            MoveWarning::ServerMaySet { place, names } => write!(
                out,
                "{place} may also set {}, which the link outranks; if that concerns this site, store those values with `cfgctl env set`, and remove them there",
                names.join(", ")
            ),
            MoveWarning::NoDotenv(file) => write!(
                out,
                "{} is missing, which settings pages and deployment tools expect; create it as the site's user, with a line such as APP_ENV=production",
                file.display()
            ),
            MoveWarning::UnreadSettings(files) => write!(
                out,
                "these settings of a web server could not be read, and the link outranks any variable that they set: {}",
                list_paths(files)
            ),
            MoveWarning::HiddenVariables { pool } => write!(
                out,
                "{pool} has clear_env=no, and php-fpm hides the variables of its master; the link outranks those, so compare them with the store"
            ),
            MoveWarning::WorkerStaysDown { file, is_of_systemd } => write!(
                out,
                "a queue worker exits after each change, and {} would not start it again; set {} there, or repeat this command with --no-restart",
                file.display(),
                if *is_of_systemd {
                    "Restart=always"
                } else {
                    "autorestart=true"
                }
            ),
            MoveWarning::OtherServer(obstacle) => {
                write!(out, "if it serves this site, it stays on the files: {obstacle}")
            }
            MoveWarning::CacheIsOff(error) => write!(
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
                "A default that you change in git now arrives only with an import. Add that to your deployments, as in docs/env/symfony.md, and repeat this command with --unix-writer for their user.",
            ),
            NextStep::RepeatAfterDeployment => out.write_str(
                "The directory has no application yet. Repeat this command after the first deployment, for its users, tools and cache.",
            ),
            NextStep::SaveRecoveryKey => out.write_str(
                "Unless you have done so, run `sudo cfgctl env recovery-key recovery.key`, and move that file to your password manager.",
            ),
            NextStep::SaveBackup => out.write_str(
                "That key restores nothing without a backup. Copy the file that `sudo cfgctl backup create` names to another machine, or let a command do so, as in docs/operate/backup.md.",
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
