//! The options of an import of `.env` files, which people choose with the flags of `cfgctl` or in the console's form.
//! The console is cfgstore's web interface.

use std::ffi::OsString;

use cfgstore_documents::Dialect;
use clap::ValueEnum;
use serde::Deserialize;

/// The options of an import.
#[derive(Clone, Default, Deserialize)]
#[serde(default)]
pub struct ImportOptions {
    /// The program in which the options were chosen.
    #[serde(skip)]
    pub tool: Tool,
    /// The application's library for `.env` files. Without one, a line is refused if the libraries disagree about it.
    pub reader: Option<DotenvLibrary>,
    /// The `APP_ENV` that the application runs with. It outranks an `APP_ENV` in the files.
    pub app_env: Option<String>,
    /// The variables to encrypt, besides the likely secrets.
    pub secret: Vec<String>,
    /// The variables not to encrypt.
    pub plain: Vec<String>,
    /// The variables to leave out.
    pub except: Vec<String>,
    /// Whether a file's value replaces a variable that somebody has edited in the store.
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
    /// Returns a variable of the shell in which `cfgctl` runs. The console gets none: the variables of its server are
    /// not the application's, and its users must learn nothing of them.
    pub(crate) fn shell_variable(self, name: &str) -> Option<OsString> {
        match self {
            Tool::Cfgctl => std::env::var_os(name),
            Tool::Console => None,
        }
    }

    /// Chooses between two forms of a hint.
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
pub enum DotenvLibrary {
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

impl DotenvLibrary {
    /// Returns the syntax that a library accepts. Without a library, it is the syntax on which all agree.
    pub fn dialect(reader: Option<DotenvLibrary>) -> Dialect {
        match reader {
            None => Dialect::Common,
            Some(DotenvLibrary::Phpdotenv) => Dialect::Phpdotenv,
            Some(DotenvLibrary::Symfony | DotenvLibrary::SymfonyLegacy) => Dialect::Symfony,
            Some(DotenvLibrary::Codeigniter) => Dialect::Codeigniter,
            Some(DotenvLibrary::Cakephp) => Dialect::Cakephp,
            Some(DotenvLibrary::Compose) => Dialect::Compose,
        }
    }
}
