//! The sentences of `cfgctl env clean`: why some lines or files stay, and what still reads them. Also the errors of
//! `env unlink --restore-files`, which puts the lines back.

use std::fmt::{self, Display, Formatter};

use cfgstore_client::{Error, ErrorKind, cause};
use cfgstore_common::printable;
use cfgstore_import::DOTENV_DUMP;
use cfgstore_link_values::wording::OWN_CACHE_ADVICE;

use super::list_names;
use super::php::describe_missing_extension;
use crate::clean::{CleanFinding, CleanPlan, KeepReason, RestoreError, SkipReason};
use crate::php::jobs;

/// Returns the summary that `env clean` prints: whether a request has shown which PHP serves the site, and where the
/// command has looked for other programs that read the dotenv files.
pub fn describe_clean_checks(cleaning: &CleanPlan<'_>) -> String {
    let request = match cleaning.last_request() {
        Some(request) => format!("Checked: {request}."),
        None => "Not checked: which PHP serves the site, because no request was seen since the link or the host's start. To check that, request a page.".into(),
    };
    let containers = if cleaning.has_container_engine() {
        ", and asked for this machine's containers"
    } else {
        ". No container engine has answered"
    };
    format!(
        "{request}\nLooked for other readers in {}, and in the shell scripts that those start{containers}.",
        jobs::SEARCHED_PLACES
    )
}

/// The text follows the word "because".
impl Display for KeepReason {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            KeepReason::DatabaseDriver => {
                "a PHP without the extension would otherwise migrate Laravel's default SQLite file, and report success"
            }
            KeepReason::AppEnv => "a program without the link must know where it runs",
            KeepReason::Referred => "a remaining line refers to them",
            KeepReason::ForBuild => "the front end's build reads them",
            KeepReason::ForCompose => "Compose takes them from this file; if that project does not run here, add --force",
            KeepReason::Default => "they are the defaults of the committed files, which Symfony does not read beside this one",
            KeepReason::Edited => "the application has edited them, so store or delete them yourself",
            KeepReason::Unstored => "the store does not give them",
            KeepReason::UnknownValue => "the store never had these values; it outranks them, so store or delete them yourself",
        })
    }
}

/// The text follows the word "because".
impl Display for SkipReason {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            SkipReason::Unreadable(error) => error.fmt(out),
            SkipReason::Committed => out.write_str("it comes with the application's code"),
            SkipReason::Tracked => out.write_str("git tracks it"),
            SkipReason::MayBeTracked => out.write_str("`git ls-files` cannot tell whether git tracks it"),
            SkipReason::NotOwnedBySite => out.write_str(
                "it may belong to another site or program; if it does not, delete its lines yourself",
            ),
            SkipReason::ForContainer(name) => write!(
                out,
                "the container {} has it, which the link does not reach; give that its variables as in docs/operate/docker.md#run-in-production-with-docker-compose, or delete the lines yourself if it needs none",
                printable(name)
            ),
        }
    }
}

impl Display for CleanFinding {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            CleanFinding::Leftover { file, names } => {
                write!(
                    out,
                    "{} stays as it is, and holds the present {}",
                    file.display(),
                    list_names(names)
                )
            }
            CleanFinding::Process(finding) => write!(out, "{}; {}", finding.message, finding.next_step),
            CleanFinding::WithoutExtension { directory, obstacle } => {
                CleanFinding::Process(describe_missing_extension(directory, obstacle)).fmt(out)
            }
            CleanFinding::OtherPhp(obstacle) => {
                write!(
                    out,
                    "{}, and is not known to run this site; if it does, it loses these lines",
                    obstacle.cause()
                )
            }
            CleanFinding::Link(finding) => finding.fmt(out),
            CleanFinding::KeptCache(file) => write!(
                out,
                "{} stays, and holds the secrets, because the site runs on that cache",
                file.display()
            ),
            CleanFinding::UnexpectedCache(file) => write!(
                out,
                "{} stays, and holds the secrets, because the site's requests load it, and so follow no change; {OWN_CACHE_ADVICE}",
                printable(&file.to_string_lossy())
            ),
            CleanFinding::EnvFile {
                file,
                is_read_by_compose,
            } => {
                write!(
                    out,
                    "Compose gives {} to containers, which the link does not reach; replace that env_file as in docs/operate/docker.md#run-in-production-with-docker-compose",
                    file.display()
                )?;
                if *is_read_by_compose {
                    out.write_str(". If Compose does not run here, repeat `env setup` with --reader and your framework's reader")?;
                }
                Ok(())
            }
            CleanFinding::Job {
                job,
                file,
                environment,
            } => write!(
                out,
                "{} reads {} itself; start a program other than PHP with `cfgctl env run {environment} -- COMMAND`",
                job.display(),
                file.display()
            ),
        }
    }
}

impl From<RestoreError> for Error {
    #[rustfmt::skip]
    fn from(error: RestoreError) -> Error {
        let message = match error {
            RestoreError::Unwritable { file, error } =>
                cause!("nothing was unlinked, because {} cannot be restored: {error}", file.display())
                    .hint("the site keeps its link; correct that, and repeat this command"),
            RestoreError::UnrepresentableValue { name } =>
                cause!("nothing was unlinked, because the site's dotenv library would not read the value of {name} back")
                    .hint("give it another value with `cfgctl env set`"),
            RestoreError::ValuesStillDiffer { copy, names, environment } =>
                cause!("nothing was unlinked, because no file in {} that may be changed can give {}", copy.display(), list_names(&names))
                    .hint(format!("put the values of `sudo cfgctl env export {environment} --host-copy` where the application had them, and unlink it with --force")),
            RestoreError::StaleOpcache { server } =>
                cause!("nothing was unlinked, because opcache in {server} may still have the cleaned {DOTENV_DUMP}")
                    .hint("the files have their values, so reload php-fpm, and repeat this command"),
        };
        Error::new(ErrorKind::InvalidArgument, message)
    }
}
