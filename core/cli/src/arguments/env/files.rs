//! Arguments of the commands that take variables from files, and give them to files and programs.

use std::path::PathBuf;

use cfgstore_client::environment::Name;
use cfgstore_import::DotenvLibrary;
use clap::{Args, Subcommand};

use super::variables::Writing;
use crate::arguments::Running;

#[derive(Debug, Subcommand)]
pub enum FilesCommand {
    /// Store the variables that an application gets from its .env files, and encrypt the secrets
    ///
    /// It reads the files that Laravel or Symfony would read, changes none, and runs no code. A later import writes only
    /// what has changed in the files, and deletes nothing.
    Import(ImportVariables),
    /// Print the variables as a .env file for phpdotenv and Symfony Dotenv
    ///
    /// For secrets, this needs the permission to reveal them, and is audited.
    Export(ExportVariables),
    /// Run a program with the variables, which replace those of the shell
    ///
    /// A host that was granted the environment decrypts the secrets itself, also during an outage. Elsewhere, this needs
    /// the permission to reveal them, and is audited. Under `cfgctl entrypoint`, a container's own variables count
    /// as they do for a PHP command.
    Run {
        /// The environment, such as shop/prod
        environment: Name,
        #[command(flatten)]
        running: Running,
    },
}

#[derive(Debug, Args)]
pub struct ImportVariables {
    /// The environment, such as shop/prod, which is created if necessary
    pub environment: Name,
    /// The application's directory, one file, or - for standard input [default: the current directory]
    #[arg(value_name = "DIR|FILE")]
    pub path: Option<PathBuf>,
    /// The `APP_ENV` that the web server or container sets. It chooses the files, and is stored
    #[arg(long, value_name = "NAME", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub app_env: Option<String>,
    /// The library that reads the files [default: the one in the directory]
    #[arg(long)]
    pub reader: Option<DotenvLibrary>,
    /// Encrypt these variables too
    #[arg(long, value_delimiter = ',', value_name = "NAME,…")]
    pub secret: Vec<String>,
    /// Do not encrypt these variables
    #[arg(long, value_delimiter = ',', value_name = "NAME,…")]
    pub plain: Vec<String>,
    /// Leave out these variables, and those that refer to them; later imports do not add them either
    #[arg(long, value_delimiter = ',', value_name = "NAME,…")]
    pub except: Vec<String>,
    /// Take the files' value where a variable has changed both there and in the store
    #[arg(long)]
    pub overwrite: bool,
    /// The file has the values from before a restore. Store each as an edit, whatever an earlier import had, and delete the variables that only the backup has
    #[arg(long, requires = "path")]
    pub before_restore: bool,
    /// Make the comment above each variable its description, which all its readers see in the console. Check the comments
    /// for old passwords first: --dry-run prints them
    #[arg(long)]
    pub descriptions: bool,
    /// Convert these keys of PHP's cfgstore.env, which outrank the files; sealed ones need --keyring
    ///
    /// By default, the first import of a directory takes secret/env, secrets/env and env below the environment's prefix.
    #[arg(long, value_delimiter = ',', value_name = "KEY,…")]
    pub documents: Vec<String>,
    /// Convert no keys of cfgstore.env
    #[arg(long, conflicts_with = "documents")]
    pub no_documents: bool,
    #[command(flatten)]
    pub writing: Writing,
}

#[derive(Debug, Args)]
pub struct ExportVariables {
    /// The environment, such as shop/prod
    pub environment: Name,
    /// Write this file, which other users cannot read
    #[arg(long = "output", short = 'o', value_name = "FILE")]
    pub file: Option<PathBuf>,
    /// Replace the file if it exists
    #[arg(long, requires = "file")]
    pub force: bool,
    /// Leave the secrets empty, which needs no permission to reveal them
    #[arg(long)]
    pub without_secrets: bool,
    /// Read what this host's sites have, with their overrides. This needs no server
    #[arg(long)]
    pub host_copy: bool,
    /// Read the values that this host had before a restore. This needs no server
    #[arg(long, conflicts_with_all = ["host_copy", "outage_copy"])]
    pub before_restore: bool,
    /// Write the copy from which `cfgctl entrypoint` starts a new container during an outage. It has the secrets
    #[arg(long, conflicts_with_all = ["without_secrets", "host_copy", "reader"])]
    pub outage_copy: bool,
    /// Write for this library alone
    #[arg(long)]
    pub reader: Option<DotenvLibrary>,
}
