//! The messages between the processes of a background build of Laravel's configuration.
//!
//! A web server's worker starts a *supervisor* with a [`BuildJob`]. The supervisor starts the *builder*, which runs the
//! application's `config:cache`, with a [`BuilderInput`]. Both are PHP's command line, and a [`BuildRole`] tells them
//! apart.
//!
//! Secrets travel between the processes in two ways:
//!
//! - Ini settings go in environment variables, because other users can see a process's arguments. The arguments only
//!   name those variables.
//! - The application's stored variables go on the standard input, in an anonymous memory file. As environment
//!   variables, some of them would take effect before PHP applies any restriction, as `LD_PRELOAD` does.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, Seek, Write};
use std::os::fd::RawFd;
use std::path::PathBuf;
use std::process::Command;

use rustix::fs::{MemfdFlags, memfd_create};
use serde::{Deserialize, Serialize};

const ROLE_VARIABLE: &str = "CFGSTORE_CONFIG_CACHE_ROLE";
const SETTING_VARIABLE_PREFIX: &str = "CFGSTORE_INI_";

/// The part that a command-line PHP plays in a build.
#[derive(Clone, Copy, PartialEq)]
pub enum BuildRole {
    /// It must call [`crate::run_supervisor`].
    Supervisor,
    /// It must apply its [`BuilderInput`].
    Builder,
}

impl BuildRole {
    /// Returns the value of [`ROLE_VARIABLE`], which includes the extension's version. After an upgrade, a web server
    /// with the old extension may start a PHP with the new one, which must not accept the role.
    fn env_value(self) -> &'static str {
        match self {
            BuildRole::Supervisor => concat!("supervisor ", env!("CARGO_PKG_VERSION")),
            BuildRole::Builder => concat!("builder ", env!("CARGO_PKG_VERSION")),
        }
    }

    /// Adds this role and these settings to a PHP command, which then reads no php.ini. Each setting is passed as `-d
    /// name="${VARIABLE}"`. A php.ini in an anonymous file would not do, because a thread-safe PHP cannot open one.
    pub(crate) fn apply_to_command(self, php: &mut Command, settings: &[(String, OsString)]) {
        php.env(ROLE_VARIABLE, self.env_value()).arg("-n");
        for (number, (name, value)) in settings.iter().enumerate() {
            let variable = format!("{SETTING_VARIABLE_PREFIX}{number}");
            php.arg("-d")
                .arg(format!("{name}=\"${{{variable}}}\""))
                .env(variable, value);
        }
    }

    /// Returns the role of this process, and removes the variables with the role and the settings, so that neither
    /// scripts nor children see them. Returns `None` for an ordinary PHP, and for a role of another version.
    ///
    /// # Safety
    /// Only one thread may run.
    pub unsafe fn take_from_env() -> Option<BuildRole> {
        let env_value = std::env::var_os(ROLE_VARIABLE)?;
        for (name, _) in std::env::vars_os() {
            if name == ROLE_VARIABLE
                || name
                    .as_encoded_bytes()
                    .starts_with(SETTING_VARIABLE_PREFIX.as_bytes())
            {
                // SAFETY: the caller guarantees this.
                unsafe { std::env::remove_var(name) };
            }
        }
        [BuildRole::Supervisor, BuildRole::Builder]
            .into_iter()
            .find(|role| role.env_value() == env_value)
    }
}

/// The supervisor's task, which it reads as JSON from its standard input. It also inherits two descriptors: its
/// standard output is the *record*, the file that receives the result, and its standard error is the record's folder,
/// with the locks of this build.
#[derive(Serialize, Deserialize)]
pub(crate) struct BuildJob {
    /// The file name of the record.
    pub record: String,
    /// The environment's keys, which encrypt the result.
    pub keys: String,
    /// The command-line PHP.
    pub php: PathBuf,
    /// The builder's ini settings.
    pub settings: Vec<(String, OsString)>,
    /// The application's directory.
    pub application: PathBuf,
    pub variables: BTreeMap<String, String>,
    /// The names of the variables that are secrets.
    pub secrets: BTreeSet<String>,
}

/// The builder's standard input.
#[derive(Serialize, Deserialize)]
pub struct BuilderInput {
    /// The variables of the request.
    pub variables: BTreeMap<String, String>,
    /// The descriptor to which it writes the configuration.
    pub result: RawFd,
}

impl BuilderInput {
    /// Reads the standard input of this process.
    pub fn read_from_stdin() -> io::Result<BuilderInput> {
        Ok(serde_json::from_reader(io::stdin().lock())?)
    }
}

/// Returns a file that lives in memory until it is closed.
pub(crate) fn create_memory_file(content: &[u8], flags: MemfdFlags) -> io::Result<File> {
    let mut file = File::from(memfd_create("cfgstore", flags)?);
    file.write_all(content)?;
    file.rewind()?;
    Ok(file)
}

/// Returns an in-memory file with a value as JSON, for a process's standard input.
pub(crate) fn to_stdin_file(value: &impl Serialize) -> io::Result<File> {
    create_memory_file(&serde_json::to_vec(value)?, MemfdFlags::CLOEXEC)
}
