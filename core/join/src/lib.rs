//! How a host or a person comes to belong to a cluster.
//!
//! The host or person exchanges a [`Token`] for a certificate, and keeps its key and its role in an [`IdentityFolder`].
//! Members, the servers that replicate the store, also keep the [`Keychain`] there, with which they issue certificates.
//! The server's `features/join` is the other side.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]

mod address;
pub mod enroll;
mod folder;
mod keychain;
pub mod local;
pub mod records;
mod unheard;
mod wording;

use cfgstore_client::{Error, ErrorKind, Message, Result, cause};

pub use address::{Address, dial};
pub use cfgstore_client::token::{Kind, Token};
pub use cfgstore_proto::cfgstore::v1 as pb;
pub use folder::{IdentityFolder, Node, ReturningMembers};
pub use keychain::{Authorities, Keychain, MEMBER_HOST, is_past_half_lifetime};
pub use unheard::MissingMachine;

/// Followed by a host's name, this is the user as which its programs act.
pub const HOST_USER_PREFIX: &str = "host:";

/// Returns the time in Unix seconds.
pub fn now() -> u64 {
    cfgstore_os::now_unix_ms() / 1_000
}

/// Checks the name of a host.
pub fn check_name(name: &str) -> Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let is_valid =
        name.len() <= 80 && name.starts_with(char::is_alphanumeric) && name.bytes().all(is_allowed);
    if !is_valid {
        return Err(invalid(
            cause!("a name has up to 80 letters, digits, dots, - and _, and starts with a letter or digit")
                .hint("choose one with --name"),
        ));
    }
    Ok(())
}

fn invalid(message: impl Into<Message>) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}

fn internal(error: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::Internal, error.to_string())
}
