//! The messages of `env/export.rs`.

use std::fmt;
use std::path::{self, Path};

use cfgstore_client::cause;
use cfgstore_common::join_abbreviated;
use cfgstore_documents::Dialect;

use crate::failure::Failure;
use crate::steps::check;

/// A warning of `cfgctl env export`.
pub enum ExportWarning<'a> {
    OmittedSecrets {
        names: &'a [String],
    },
    ResolvedReferences {
        names: &'a [String],
    },
    RefusedBySymfony {
        names: &'a [String],
    },
    /// A later import would not know that these variables were encrypted.
    SecretsUnmarked {
        secret_list: &'a str,
    },
    /// Only an import with --before-restore would know that.
    SecretsMarkedForRestore {
        secret_list: &'a str,
    },
    PublicFile {
        file: &'a Path,
    },
}

impl fmt::Display for ExportWarning<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ExportWarning::OmittedSecrets { names } => write!(
                f,
                "these secrets are empty in the file: {}",
                join_abbreviated(names.to_vec())
            ),
            ExportWarning::ResolvedReferences { names } => write!(
                f,
                "the file cannot express the references of these variables, and has their present \
                 values: {}",
                join_abbreviated(names.to_vec())
            ),
            ExportWarning::RefusedBySymfony { names } => write!(
                f,
                "Symfony refuses a file with these names: {}",
                join_abbreviated(names.to_vec())
            ),
            ExportWarning::SecretsUnmarked { secret_list } => write!(
                f,
                "the file does not say what was encrypted; if you import it, add --secret \
                 {secret_list}"
            ),
            ExportWarning::SecretsMarkedForRestore { secret_list } => write!(
                f,
                "only `env import --before-restore` reads what was encrypted; in any other import, \
                 add --secret {secret_list}"
            ),
            ExportWarning::PublicFile { file } => write!(
                f,
                "{} stays readable for all users of this machine",
                file.display()
            ),
        }
    }
}

impl ExportWarning<'_> {
    pub fn print(self) {
        check::print(&[self]);
    }
}

/// Why `cfgctl env export` writes nothing. `path` is the file that it would replace.
pub enum ExportError<'a> {
    /// No line in this dialect can express the variable.
    Inexpressible {
        name: &'a str,
        dialect: Dialect,
    },
    RunsInShell {
        name: &'a str,
    },
    InvalidFile {
        path: path::Display<'a>,
    },
    WouldLoseVariables {
        path: path::Display<'a>,
        lost: String,
    },
}

impl From<ExportError<'_>> for Failure {
    fn from(error: ExportError<'_>) -> Failure {
        match error {
            ExportError::Inexpressible { name, dialect } => Failure::invalid(match dialect {
                Dialect::Common | Dialect::Phpdotenv | Dialect::Symfony => cause!(
                    "nothing is exported, because phpdotenv and Symfony would not read the value of \
                     {name} alike"
                )
                .hint("choose one with --reader"),
                Dialect::Codeigniter => cause!(
                    "nothing is exported, because CodeIgniter would not read {name} back"
                )
                .hint("give it a value of one line, without the text ${NAME}, and of at most 6000 bytes"),
                Dialect::Compose => cause!("nothing is exported, because Compose would not read {name} back")
                    .hint("remove the control characters from its value"),
                Dialect::Cakephp => cause!("nothing is exported, because CakePHP would not read {name} back")
                    .hint("avoid dots and a leading digit in its name, and backslashes and CR in its value"),
            }),
            ExportError::RunsInShell { name } => Failure::invalid(
                cause!("nothing is exported, because a shell that reads the file would run a part of {name}")
                    .hint("use --reader symfony, whose quotes a shell reads alike, or --json, or `cfgctl env run`"),
            ),
            ExportError::InvalidFile { path } => {
                let cause = cause!("{path} is not replaced, because it is not a valid .env file");
                Failure::invalid(cause.hint("export to another file, or delete this one"))
            }
            ExportError::WouldLoseVariables { path, lost } => {
                let cause = cause!(
                    "{path} is not replaced, because it has variables that the environment lacks: {lost}"
                );
                Failure::invalid(cause.hint(
                    "export to another file and merge the two, or delete those lines if nothing needs \
                     them",
                ))
            }
        }
    }
}
