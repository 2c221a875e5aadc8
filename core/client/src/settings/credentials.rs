//! The user name and password with which a client logs in.

use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Arc;

use cfgstore_common::text::{self, Encoding};
use zeroize::Zeroizing;

use crate::error::{Error, Result};

pub use cfgstore_tls::ClientSettings as TlsOptions;

/// Maximum length of a password that is read from a file or a terminal.
const MAX_LINE_BYTES: usize = 4096;

/// A password in memory. `Debug` does not show it, and it is erased when the last clone is dropped.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Arc<Zeroizing<String>>);

impl Secret {
    /// Wraps a password.
    pub fn new(text: impl Into<String>) -> Secret {
        Secret(Arc::new(Zeroizing::new(text.into())))
    }

    /// Reads one line of at most 4,096 bytes, in any encoding that [`text::decode`] reads, and removes its line
    /// ending. Nothing after a line feed is consumed.
    pub fn read_line(mut source: impl Read) -> io::Result<Secret> {
        let invalid = |why: &str| io::Error::new(io::ErrorKind::InvalidData, why);
        let mut line = Zeroizing::new(Vec::with_capacity(MAX_LINE_BYTES + 1));
        let mut byte = [0];
        while source.read(&mut byte)? == 1 {
            line.push(byte[0]);
            let encoding = Encoding::of(&line);
            if line.len().is_multiple_of(encoding.unit_bytes()) && line.ends_with(&encoding.encode("\n")) {
                break;
            }
            if line.len() > MAX_LINE_BYTES {
                return Err(invalid("the line is too long for a password"));
            }
        }
        let text = text::decode(&line).map_err(|error| invalid(&format!("the password: {}", error.cause)))?;
        match Zeroizing::new(text.into_owned()).lines().next() {
            None | Some("") => Err(invalid("the password is empty")),
            Some(text) => Ok(Secret::new(text)),
        }
    }

    /// Returns the password. It must not reach a log or an error message.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<redacted>")
    }
}

/// The source of a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Password {
    /// The password itself.
    Text(Secret),
    /// The first line of this file. Each login reads it again, so a new password needs no restart.
    File(PathBuf),
}

impl Password {
    /// Returns the password. Fails with [`InvalidArgument`](crate::ErrorKind::InvalidArgument) if its file
    /// cannot be read.
    pub fn read(&self) -> Result<Secret> {
        match self {
            Password::Text(secret) => Ok(secret.clone()),
            Password::File(path) => File::open(path).and_then(Secret::read_line).map_err(|error| {
                let error = cfgstore_os::container::explain_unreadable(&error);
                Error::invalid(cause!(
                    "cannot read the password file {}: {error}; this process must be able to read it, and \
                         its first line must be the password",
                    path.display()
                ))
            }),
        }
    }
}

/// A user of the store and that user's password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The user's name.
    pub user: String,
    /// The user's password.
    pub password: Password,
}

impl Credentials {
    /// Combines three settings, each of which counts as unset if it is empty. Returns `None` if none is set.
    ///
    /// # Errors
    /// Returns [`InvalidArgument`](crate::ErrorKind::InvalidArgument) unless there is a user and exactly one
    /// source of the password.
    pub fn from_parts(
        user: Option<String>,
        password: Option<Secret>,
        password_file: Option<PathBuf>,
    ) -> Result<Option<Credentials>> {
        let password = password.filter(|password| !password.expose().is_empty());
        let password_file = password_file.filter(|path| !path.as_os_str().is_empty());
        if password.is_some() && password_file.is_some() {
            return Err(Error::invalid(
                cause!("both a password and a password file are set").hint("remove one of them"),
            ));
        }
        let password = password.map(Password::Text).or(password_file.map(Password::File));
        match (user.filter(|user| !user.is_empty()), password) {
            (None, None) => Ok(None),
            (Some(user), Some(password)) => Ok(Some(Credentials { user, password })),
            // The message omits the name, because it may have been written as `name:password`.
            (Some(_), None) => Err(Error::invalid(
                cause!("a user is set without a password").hint("set a password or a password file"),
            )),
            (None, Some(_)) => Err(Error::invalid(
                cause!("a password is set without a user").hint("set the user"),
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_one_bounded_line() {
        let mut source = &b" two words \r\nnext"[..];
        assert_eq!(Secret::read_line(&mut source).unwrap().expose(), " two words ");
        assert_eq!(Secret::read_line(&mut source).unwrap().expose(), "next");
        Secret::read_line(&mut source).unwrap_err();
        for text in ["\u{feff}pä\u{a0a}ss\r\nnext", "\u{feff}pä\u{a0a}ss\rnext"] {
            let little = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for saved in [text.as_bytes().to_vec(), little, big] {
                assert_eq!(Secret::read_line(&saved[..]).unwrap().expose(), "pä\u{a0a}ss");
            }
        }
        Secret::read_line(&b"p\0w\0\n\0"[..]).unwrap_err();
        Secret::read_line(&b"\xff"[..]).unwrap_err();
        Secret::read_line(io::repeat(b'x')).unwrap_err();
    }

    #[test]
    fn credentials_need_a_user_and_one_password_and_do_not_show_it() {
        let parts = |user: &str, password: &str, file: &str| {
            Credentials::from_parts(Some(user.into()), Some(Secret::new(password)), Some(file.into()))
        };
        assert_eq!(parts("", "", ""), Ok(None));
        for (user, password, file, is_valid) in [
            ("shop", "hunter2", "", true),
            ("shop", "", "/file", true),
            ("shop", "hunter2", "/file", false),
            ("shop:hunter2", "", "", false),
            ("", "hunter2", "", false),
        ] {
            let result = parts(user, password, file);
            assert_eq!(result.is_ok(), is_valid, "{result:?}");
            assert!(!format!("{result:?}").contains("hunter2"));
        }
    }
}
