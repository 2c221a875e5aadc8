//! The sentences of the warnings and errors about an application's dotenv files, which an import prints.

use std::fmt::{self, Display, Formatter};
use std::io;
use std::path::Path;

use cfgstore_client::{Error, ErrorKind, Message, cause};
use cfgstore_common::{join_abbreviated, printable};
use cfgstore_documents::ParseError;
use cfgstore_import::DOTENV_DUMP;
use cfgstore_links::frameworks::{Framework, laravel};

use super::list_names;
use crate::access::ReadDenied;
use crate::application::{ImportWarning, LoadError, MAX_INPUT_BYTES, OverridingFiles};

/// Returns the name of a framework for people.
pub fn name_of_framework(framework: Framework) -> &'static str {
    match framework {
        Framework::Laravel => "Laravel",
        Framework::Symfony => "Symfony",
        Framework::Bedrock => "Bedrock",
        Framework::Drupal => "Drupal",
        Framework::Codeigniter => "CodeIgniter",
        Framework::Cakephp => "CakePHP",
        Framework::Other => "none that is known",
    }
}

impl Display for ImportWarning {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            ImportWarning::StaleConfigCache => write!(
                out,
                "{} is older than the imported file, so the application may still run with other values; check them before you link it",
                laravel::CONFIG_CACHE
            ),
            ImportWarning::StaleDump => write!(
                out,
                "new variables come only from {DOTENV_DUMP}, as for Symfony, although other files are newer; `composer dump-env` renews it"
            ),
            ImportWarning::RuntimeOption(option) => write!(
                out,
                "composer.json sets {option}, which the import does not follow; compare the result with `bin/console debug:dotenv`"
            ),
            ImportWarning::UnreadAppEnvFile { app_env } => write!(
                out,
                ".env.{app_env} is not imported, but Laravel reads it instead of .env once a link or the web server sets APP_ENV; import it with --app-env {}, or remove it",
                cfgstore_client::shell_word(app_env)
            ),
            ImportWarning::UnreadFiles(files) => write!(
                out,
                "these files are not imported: {}; if the application reads one, import it by its name",
                list_names(files)
            ),
            ImportWarning::RawEnvFile { file } => write!(
                out,
                "Compose passes {file} on with `format: raw`, so containers have its quotes and comments in their values; compare the result with `docker compose config`"
            ),
            ImportWarning::ComposeDiffers {
                file,
                names,
                is_compose_imported,
            } => {
                let names = if names.is_empty() {
                    "some lines".into()
                } else {
                    list_names(names)
                };
                let advice = if *is_compose_imported {
                    "Compose's values are imported, so if PHP runs outside the containers, name its --reader"
                } else {
                    "to store what the containers have, add --reader compose"
                };
                write!(
                    out,
                    "{file} is an env_file of Compose, which reads {names} differently than PHP does; {advice}"
                )
            }
        }
    }
}

impl Display for OverridingFiles {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let describe = |(file, names): &(String, Vec<String>)| {
            if names.is_empty() {
                file.clone()
            } else {
                format!("{file} ({})", list_names(names))
            }
        };
        write!(
            out,
            "with cfgstore.env or `cfgctl exec`, the values of {} will override those of {}; if the application loads \
             such a file, import the values that it uses instead",
            printable(&self.stored),
            printable(&join_abbreviated(self.files.iter().map(describe)))
        )
    }
}

impl From<LoadError> for Error {
    fn from(error: LoadError) -> Error {
        let message = match error {
            LoadError::Unreadable(path, error) => describe_unreadable_file(&path, &error),
            LoadError::Malformed(path, reason) => describe_malformed_file(&path, &reason),
            LoadError::InvalidDump(path) => describe_malformed_file(
                &path,
                "expected an array of names and strings, as `composer dump-env` writes it",
            ),
            LoadError::UnknownSymfonyVersion(names) => {
                let names = list_names(&names);
                cause!("vendor/symfony/dotenv is missing, and its version decides the value of {names}")
                    .hint("run `composer install`, or add --reader symfony or --reader symfony-legacy")
            }
            LoadError::UnresolvableAppEnv => {
                cause!("APP_ENV depends on a command or on the machine").hint("give it with --app-env")
            }
        };
        Error::new(ErrorKind::InvalidArgument, message)
    }
}

fn file_display_name(path: &Path) -> String {
    match &*path.to_string_lossy() {
        "-" => "standard input".to_owned(),
        name => printable(name).into_owned(),
    }
}

fn describe_malformed_file(path: &Path, reason: &str) -> Message {
    Message::new(file_display_name(path)).because(Message::ending_in(reason, ParseError::SECRET_HINT))
}

fn describe_unreadable_file(path: &Path, error: &io::Error) -> Message {
    const USER_HINT: &str =
        "if that is this site's file, give `env setup` a user that reads it with --unix-user";
    let name = file_display_name(path);

    match ReadDenied::from_io_error(error) {
        Some(ReadDenied::UnreadableTarget { target }) => cause!(
            "a dotenv file leads to {}, which the directory's owner cannot read",
            target.display()
        )
        .hint(format!("{USER_HINT}, or import it by that path")),
        Some(ReadDenied::HardLink { .. }) => {
            cause!("cannot read {name}: {error}").hint(format!("{USER_HINT}, or replace it with a copy"))
        }
        None if error.kind() == io::ErrorKind::FileTooLarge => {
            cause!("cannot read {name}: it has more than {MAX_INPUT_BYTES} bytes, the limit; split it")
        }
        None if name.starts_with('@') => {
            cause!("cannot read {name}: {error}").hint("write the file's name without @")
        }
        None => cause!("cannot read {name}: {error}"),
    }
}
