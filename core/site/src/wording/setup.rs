//! The sentences of `cfgctl env setup`: the results of its proof, its errors and warnings, and the next steps.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use cfgstore_client::{Error, ErrorKind, Message, cause, shell_word};
use cfgstore_common::printable;
use cfgstore_links::KEEP_CONFIG_CACHE;

use super::{list_names, list_paths};
use crate::application::NoDotenvReason;
use crate::setup::{
    ChangeCause, ConfigComparison, ConfigLoadFailed, ConfigMismatch, LoadFailure, NextStep, Propagation,
    SetupError, SetupWarning, UserTask,
};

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

impl Display for ConfigComparison {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            ConfigComparison::OnlyFiles => out.write_str(
                "Not checked: whether the application prefers real variables to its files. Request one of its pages.",
            ),
            ConfigComparison::Changed { names, ran_on_cache: true } => write!(
                out,
                "Unless a service provider sets them, the application now has other values for {}.",
                list_names(names)
            ),
            ConfigComparison::Changed { names, .. } => write!(out, "The application now has other values for {}.", list_names(names)),
            ConfigComparison::Same { settings } => write!(out, "Checked: all {settings} settings are the same with the link."),
            ConfigComparison::Loads => out.write_str(
                "Checked: the configuration loads with the link. The files have no secrets of their own to compare.",
            ),
        }
    }
}

impl Propagation {
    /// Returns a stable word for the result, for programs that read the output.
    pub fn key(&self) -> &'static str {
        match self {
            Propagation::Reached { .. } => "arrives",
            Propagation::AfterCaching { .. } => "after_caching",
            Propagation::Blocked { .. } => "hidden",
            Propagation::NotTried | Propagation::Unused | Propagation::Unknown(_) => "not_checked",
        }
    }
}

impl Display for Propagation {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        const NOT_CHECKED: &str = "Not checked: whether a change arrives";
        const TRY: &str = "Try one before you rely on `cfgctl env status`.";
        // The site has chosen these names and paths, so their control characters are escaped.
        let shown = |file: &Path| printable(&file.to_string_lossy()).into_owned();

        match self {
            Propagation::Reached { name } => write!(
                out,
                "Checked: a change of {} reaches the application.",
                printable(name)
            ),
            Propagation::AfterCaching { file, is_forced } => {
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
            Propagation::Blocked { names, file } => {
                let names = list_names(names);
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
            Propagation::NotTried => write!(out, "{NOT_CHECKED}. {TRY}"),
            Propagation::Unused => write!(
                out,
                "{NOT_CHECKED}, because no setting shows the variables that were tried. {TRY}"
            ),
            Propagation::Unknown(failure) => write!(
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
            LoadFailure::NoOutput => out.write_str("the application ends the script"),
            // The site has chosen this text, and must not add a line that looks like a hint.
            LoadFailure::Throws(error) => out.write_str(&printable(error)),
            LoadFailure::NotLinked => {
                out.write_str("that PHP gets no variables, so it may lack the extension")
            }
        }
    }
}

impl Display for SetupWarning {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            SetupWarning::ServesOtherSites {
                environment,
                directories,
            } => write!(
                out,
                "{environment} already serves {}, whose secrets this site and its users get too; another application needs an environment of its own",
                list_paths(directories)
            ),
            SetupWarning::Unstored { environment, names } => write!(
                out,
                "{environment} lacks {}, which stay in the files until you add them with `cfgctl env import`",
                list_names(names)
            ),
            SetupWarning::EmptySecrets(names) => write!(
                out,
                "these secrets are empty, so the site may fail until you set them with `cfgctl env set`: {}",
                list_names(names)
            ),
            SetupWarning::SecretsInServerArray(names) => write!(
                out,
                "unlike Bedrock, a link also puts the secrets into $_SERVER, which some plugins log; to keep them out, add this line to config/application.php: unset({});",
                Vec::from_iter(names.iter().map(|name| format!("$_SERVER['{name}']"))).join(", ")
            ),
            SetupWarning::ServerMaySet { place, names } => write!(
                out,
                "{place} may also set {}, which the link outranks; if that concerns this site, store those values with `cfgctl env set`, and remove them there",
                names.join(", ")
            ),
            SetupWarning::NoDotenvReason(file) => write!(
                out,
                "{} is missing, which settings pages and deployment tools expect; create it as the site's user, with a line such as APP_ENV=production",
                file.display()
            ),
            SetupWarning::UnreadSettings(files) => write!(
                out,
                "these settings of a web server could not be read, and the link outranks any variable that they set: {}",
                list_paths(files)
            ),
            SetupWarning::OtherServer(obstacle) => {
                write!(out, "if it serves this site, it stays on the files: {obstacle}")
            }
            SetupWarning::CacheStampFailed(error) => write!(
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
                "Only a backup brings the variables back. Copy the file that `sudo cfgctl backup create` names to another machine, and run `sudo cfgctl backup confirm-copy FILE`, or let a command do so, as in docs/operate/backup.md.",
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

impl From<SetupError> for Error {
    fn from(error: SetupError) -> Error {
        Error::new(ErrorKind::InvalidArgument, describe_setup_error(error))
    }
}

#[rustfmt::skip]
fn describe_setup_error(error: SetupError) -> Message {
    match error {
        SetupError::UnusedImportOptions { environment } =>
            cause!("{environment} has its variables already, so --secret, --plain and --except would have no effect")
                .hint("leave them out, and change a variable with `cfgctl env set`"),
        SetupError::UnusedDescriptionsOption { environment } =>
            cause!("{environment} has its variables already, so --descriptions would have no effect")
                .hint("leave it out, and run `cfgctl env import --descriptions`"),
        SetupError::ImportFromLinkedSite { environment, linked_environment } =>
            cause!("{environment} has no variables, and the site does not run on its files")
                .hint(format!("first run `sudo cfgctl env export {linked_environment} --host-copy -o last.env` and `sudo cfgctl env import {environment} last.env`")),
        SetupError::NothingToImport { environment, application, reason } =>
            cause!("{} loads no dotenv file with variables, and {environment} has none", application.display())
                .hint(hint_for_missing_dotenv(&reason)),
        SetupError::LinkedToOtherEnvironment { directory, linked_environment, environment } =>
            cause!("{} is linked to {linked_environment}", directory.display())
                .hint(format!("check the directory; if it should get {environment} instead, add --replace")),
        SetupError::NoDirectoryToLink { application } =>
            cause!("cannot tell which folders are copies of {}", application.display())
                .hint("name it and each other copy with --link, which also takes a quoted *, or deploy to releases/ beside a symlink named current"),
        SetupError::MissingFile(file) =>
            cause!("{} is no file", file.display())
                .hint("--file is relative to the application"),
        SetupError::UnreadableExternalFile(file) =>
            cause!("a dotenv file leads to {}, which the directory's owner cannot read", file.display())
                .hint("if that is this site's file, name a user that reads it with --unix-user"),
        SetupError::AmbiguousServers(names) =>
            cause!("any of these could serve the site: {}", list_names(&names))
                .hint("name its pool with --pool, or that pool's user with --unix-user"),
        SetupError::UntrustedServers(names) =>
            cause!("only permissions that the site's owner can set speak for {}, so the site's code is not run as that user", list_names(&names))
                .hint("if it serves this site, name it with --pool, or its user with --unix-user"),
        SetupError::NoUnprivilegedUser =>
            cause!("found no user but root that runs this site, and root does not run its code")
                .hint("name the site's user with --unix-user, or add --no-check"),
    }
}

fn hint_for_missing_dotenv(reason: &NoDotenvReason) -> &'static str {
    match reason {
        NoDotenvReason::IsSubfolder => {
            "the directory above it has one, so name that if it is the application's"
        }
        NoDotenvReason::PlainWordpress => {
            "plain WordPress has its settings in wp-config.php, so use the plugin of docs/env/wordpress.md. Put no .env into its folder, which the web server offers to everybody"
        }
        NoDotenvReason::DisabledInCakephp => {
            "enable the dotenv block in config/bootstrap.php and write config/.env, or move app_local.php as in docs/env/move.md#move-settings-from-a-php-file"
        }
        NoDotenvReason::Unknown => {
            "name the application's directory, or its file with --file. For settings in PHP files or in the web server, see docs/env/move.md#move-settings-from-a-php-file"
        }
    }
}

/// Returns the error of a proof that has stopped the move for this `reason`.
fn not_linked_error(reason: Message) -> Error {
    let message = cause!("nothing was linked, because {}", reason.cause).hint(reason.hint);
    Error::new(ErrorKind::InvalidArgument, message)
}

impl From<ConfigLoadFailed> for Error {
    fn from(error: ConfigLoadFailed) -> Error {
        let how = if error.is_with_link { "with" } else { "without" };
        let hint = if error.runs_on_cache {
            "with a link, the web server itself runs config/. Correct that, or add --keep-config-cache"
        } else {
            "correct that, or add --no-check"
        };
        let pool_hint = if error.has_several_runners {
            ". If that pool serves another site, name this one's with --pool"
        } else {
            ""
        };
        let reason = cause!(
            "{} cannot load the configuration {how} a link: {}",
            error.runner,
            error.failure
        );
        not_linked_error(reason.hint(format!("{hint}{pool_hint}")))
    }
}

impl From<ConfigMismatch> for Error {
    fn from(mismatch: ConfigMismatch) -> Error {
        not_linked_error(describe_mismatch(&mismatch))
    }
}

/// The reason and its hint, without the outcome, as a dry run predicts them.
impl Display for ConfigMismatch {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        describe_mismatch(self).fmt(out)
    }
}

#[rustfmt::skip]
fn describe_mismatch(mismatch: &ConfigMismatch) -> Message {
    match mismatch {
        ConfigMismatch::ValuesWouldChange { names, likely_cause } =>
            cause!("the application would get other values for {}", list_names(names))
                .hint(hint_for_changed_values(likely_cause)),
        ConfigMismatch::ReplacesServerVariables(names) =>
            cause!("the link would replace what the site may get from its web server: {}", list_names(names))
                .hint("put the values with which the site runs into its dotenv files, or into the store if it has them, and remove them from the server. If those are the same already, add --allow-changes"),
        ConfigMismatch::CakephpLacksVariables(names) =>
            cause!("CakePHP cannot combine its file with real variables, and the store lacks {}", list_names(names))
                .hint("store those with `cfgctl env set`"),
    }
}

fn hint_for_changed_values(likely_cause: &ChangeCause) -> &'static str {
    match likely_cause {
        ChangeCause::WrongEnvironment => {
            "check that this environment is meant for this site. If the stored values are the right ones, add --allow-changes"
        }
        ChangeCause::NginxParameters => {
            "a link outranks nginx's fastcgi_param. Move those values into the site's dotenv files, and delete their lines in nginx, which would outlive a rotation. Or add --allow-changes"
        }
        ChangeCause::StaleConfigCache => {
            "the site runs on its configuration cache, which is older than .env, or was built with further variables. Put those into .env, and run `php artisan config:cache` as the site's user. If a service provider sets these keys, add --allow-changes"
        }
        ChangeCause::WrongFiles => {
            "compare the plan's files with those that the application loads, or add --allow-changes"
        }
    }
}
