//! What people decide about an import.

use std::ffi::OsString;

use cfgstore_documents::Dialect;
use clap::ValueEnum;
use serde::Deserialize;

/// The options of an import.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct Choices {
    /// Where they were made.
    #[serde(skip)]
    pub tool: Tool,
    /// Without one, a line is refused if the libraries disagree about it.
    pub reader: Option<Reader>,
    /// It outranks the files' `APP_ENV`.
    pub app_env: Option<String>,
    /// The variables to encrypt, besides the likely secrets.
    pub secret: Vec<String>,
    /// The variables not to encrypt.
    pub plain: Vec<String>,
    /// The variables to leave out.
    pub except: Vec<String>,
    /// Whether the files win where the store has changed too.
    pub overwrite: bool,
    /// Whether the comment above a variable becomes its description.
    pub descriptions: bool,
}

/// The program that imports.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum Tool {
    /// Its hints name flags.
    Cfgctl,
    /// Its hints name the fields of a form.
    #[default]
    Console,
}

impl Tool {
    /// The variables of the console's server are not the application's, and its users must learn nothing of them.
    pub(crate) fn shell_variable(self, name: &str) -> Option<OsString> {
        std::env::var_os(name).filter(|_| self == Tool::Cfgctl)
    }

    pub(crate) fn hint(self, for_cfgctl: &'static str, for_console: &'static str) -> &'static str {
        if self == Tool::Cfgctl {
            for_cfgctl
        } else {
            for_console
        }
    }

    pub(crate) fn reader_hint(self) -> &'static str {
        self.hint(
            "name the application's library with --reader",
            "choose the application's framework",
        )
    }
}

/// The library with which the application reads its files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reader {
    /// vlucas/phpdotenv, as in Laravel
    #[value(alias = "laravel")]
    Phpdotenv,
    /// Symfony Dotenv, which resolves references after it has read all files
    Symfony,
    /// Its earlier versions, such as 5.4, which resolve them line by line
    SymfonyLegacy,
    /// The reader of CodeIgniter 4
    Codeigniter,
    /// josegonzalez/dotenv, as in CakePHP
    Cakephp,
    /// Docker Compose, for the file that a service names as its `env_file`
    Compose,
}

impl Reader {
    /// Returns the syntax that it accepts.
    pub fn dialect(reader: Option<Reader>) -> Dialect {
        match reader {
            None => Dialect::Common,
            Some(Reader::Phpdotenv) => Dialect::Phpdotenv,
            Some(Reader::Symfony | Reader::SymfonyLegacy) => Dialect::Symfony,
            Some(Reader::Codeigniter) => Dialect::Codeigniter,
            Some(Reader::Cakephp) => Dialect::Cakephp,
            Some(Reader::Compose) => Dialect::Compose,
        }
    }
}
