//! The messages about configuration files, environment variables and the flags of service discovery.

use std::ffi::OsStr;

use super::sources::{CONFIG_FILE_FLAG, ENVIRONMENT_PREFIX};

/// Why a file with flags is refused. The message follows the file's path.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConfigFileError<'a> {
    #[error(
        "must be a file of root or of user {user} that others cannot write, and no link; use chown and chmod go-w"
    )]
    Untrusted { user: u32 },
    #[error("the client that starts the server chooses {name}; remove it here")]
    SetsClientFlag { name: &'a str },
    #[error("is longer than the limit of {limit} bytes")]
    TooLong { limit: u64 },
    #[error("must be one YAML map from flag names, without dashes, to values")]
    NotMap,
    #[error("has a map under {name:?}, where a value is expected")]
    UnknownSection { name: &'a str },
    #[error("{name:?} is neither a value nor a list of values")]
    NestedValue { name: &'a str },
    #[error("names another file under {CONFIG_FILE_FLAG:?}")]
    NamesOtherFile,
}

/// Returns the error for variables that contradict the command line. Each comes with the name of its flag.
pub(super) fn conflicting_variables(conflicts: &[(String, String)]) -> String {
    let conflicts = Vec::from_iter(
        conflicts
            .iter()
            .map(|(variable, flag)| format!("{variable} conflicts with --{flag}")),
    );
    format!(
        "{}; remove either the variable or the option\n",
        conflicts.join(", and ")
    )
}

/// Returns the warning and the remedy for a variable that names no flag, but almost names `closest_flag`.
pub(super) fn misspelt_variable(variable: &OsStr, closest_flag: &str) -> (String, String) {
    let warning = format!(
        "the server ignores {}, because it has no such setting",
        variable.display()
    );
    let suffix = closest_flag.to_ascii_uppercase().replace('-', "_");
    (warning, format!("did you mean {ENVIRONMENT_PREFIX}{suffix}?"))
}

/// Why the value of a flag for service discovery is refused. The message follows the flag's name.
#[derive(Debug, thiserror::Error)]
pub(super) enum ServiceFlagError<'a> {
    #[error("{0:?} is not valid: use an IP address or a host name, without a port")]
    InvalidAddress(&'a str),
    #[error("{0:?} is not valid: use an address, or a network such as 10.0.0.0/8")]
    InvalidNetwork(&'a str),
    #[error("{0:?} is not valid: use NAME=http://HOST:PORT[,http://HOST:PORT…]")]
    InvalidOtherDatacenter(&'a str),
    #[error("{0:?} is not valid: use 1 to 63 letters, digits, - and _")]
    InvalidDatacenterName(&'a str),
    #[error("two data centres have the name {0}; --datacenter names this one")]
    DuplicateDatacenter(&'a str),
    #[error("names more than {limit} data centres")]
    TooManyDatacenters { limit: usize },
}

impl From<ServiceFlagError<'_>> for String {
    fn from(error: ServiceFlagError<'_>) -> String {
        error.to_string()
    }
}
