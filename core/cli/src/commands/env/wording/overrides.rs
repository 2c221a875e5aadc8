//! The messages of `env/overrides.rs`.

use std::io;

use cfgstore_client::environment::Name;
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Error, ErrorKind, Message, cause};

use crate::failure::Failure;

/// Why this host's overrides stay as they are, or do not take effect.
pub enum OverrideError<'a> {
    /// The removal would change these variables.
    DiffersFromStore {
        names: String,
    },
    HostNotCurrent {
        cause: String,
    },
    UnknownOverride {
        environment: &'a Name,
    },
    /// The new value of a secret is empty, probably by mistake.
    EmptiedSecret {
        cause: String,
    },
    BrokenUrl {
        cause: Message,
    },
    DamagedCopy {
        cause: String,
    },
}

impl From<OverrideError<'_>> for Failure {
    fn from(error: OverrideError<'_>) -> Failure {
        match error {
            OverrideError::DiffersFromStore { names } => Failure::unconfirmed(
                cause!("the overrides stay, because the store has another value for {names}").hint(
                    "store this host's values with `cfgctl env set`, or add --force to \
                     return to the stored ones",
                ),
            ),
            OverrideError::HostNotCurrent { cause } => Failure::unconfirmed(
                cause!("the overrides stay, because this host is not current")
                    .because(cause)
                    .hint("repeat this command once `sudo cfgctl doctor` finds no problem. With --force, the host returns to the values that it got last, even to a dropped password"),
            ),
            OverrideError::UnknownOverride { environment } => Failure::invalid(
                cause!("nothing was removed, because one of these is not the name of an override")
                    .hint(format!("`sudo cfgctl env override {environment}` lists them")),
            ),
            OverrideError::EmptiedSecret { cause } => Failure::invalid(
                cause!("{cause}, as an undefined variable of the shell does")
                    .hint("if that is meant, add --literal"),
            ),
            OverrideError::DamagedCopy { cause } => Failure::unconfirmed(
                cause!("the overrides are written, but some sites get no variables at all").because(cause),
            ),
            OverrideError::BrokenUrl { cause } => {
                Failure::invalid(cause.hint("choose another value, percent-encode it, or add --literal"))
            }
        }
    }
}

/// Some reader on this host could not decrypt an override.
pub fn missing_keys_error(environment: &Name) -> Error {
    let message = cause!(
        "an override is encrypted, and this host or one of its access rules lacks the keys \
         of {environment}"
    );
    Error::new(
        ErrorKind::Denied,
        message.hint("an administrator gives them with `cfgctl env grant`"),
    )
}

pub fn write_error(paths: &HostPaths, error: &io::Error) -> Failure {
    let message = cause!(
        "cannot change the overrides in {}: {error}",
        paths.data_dir().display()
    );
    match error.kind() {
        io::ErrorKind::PermissionDenied => Error::new(ErrorKind::Denied, message.hint("use sudo")).into(),
        io::ErrorKind::NotFound => Failure::invalid(message.hint(
            "overrides need a host whose socket is in its data directory, which rules out a \
             container",
        )),
        _ => Failure::invalid(message.hint("it needs a writable disk with a little space")),
    }
}
