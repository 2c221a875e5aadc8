//! Sealing and keyring errors. Messages never contain a secret or a value.

/// A value could not be sealed or opened. The `key` fields are already quoted for display.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// The keyring has no key with the id that the value was sealed with.
    #[error(
        "the value of {key} is sealed with key {id:?}, which this keyring does not have: {hint}",
        hint = self.hint()
    )]
    MissingKey {
        /// The stored key.
        key: String,
        /// The id.
        id: String,
    },
    /// Authentication failed.
    #[error(
        "the value of {key} does not open with key {id:?}: it was altered, or moved here from another key, \
         or the keyring's {id:?} differs from the key that sealed it; {hint}",
        hint = self.hint()
    )]
    WrongKeyOrDamaged {
        /// The stored key.
        key: String,
        /// The key id in the envelope.
        id: String,
    },
    /// The envelope is truncated.
    #[error("the sealed value of {key} is truncated; {hint}", hint = self.hint())]
    Truncated {
        /// The stored key.
        key: String,
    },
    /// The envelope is malformed.
    #[error("the sealed value of {key} is damaged: {problem}; {hint}", hint = self.hint())]
    Malformed {
        /// The stored key.
        key: String,
        /// A description of the problem.
        problem: &'static str,
    },
    /// The envelope has an unknown format version.
    #[error(
        "the value of {key} is sealed in format {version:?}, which this version of cfgstore does not know; \
         {hint}",
        hint = self.hint()
    )]
    UnknownFormat {
        /// The stored key.
        key: String,
        /// The version in the envelope.
        version: String,
    },
    /// The value is not sealed, but the keyring requires it.
    #[error(
        "the value of {key} is not sealed, and the keyring requires that it is (require_sealed): seal it (cfgctl keys reseal) if \
         you know who wrote it"
    )]
    NotSealed {
        /// The stored key.
        key: String,
    },
    /// A client without a keyring was asked for the content of a sealed value.
    #[error("the value of {key} is sealed, and this client has no keyring; {hint}", hint = self.hint())]
    KeyringNotSet {
        /// The key.
        key: String,
    },
    /// The keyring could not be loaded.
    #[error("the value of {key} can be neither sealed nor opened: {problem}")]
    NoKeyring {
        /// The stored key.
        key: String,
        /// The cause.
        problem: KeyringError,
    },
    /// The system's random number generator failed.
    #[error("the value of {key} was not sealed: the system's random number generator failed")]
    NoRandomness {
        /// The stored key.
        key: String,
    },
}

impl SealError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> String {
        let hint: &str = match self {
            Self::MissingKey { .. } => {
                "add that key to the keyring, or have the value sealed again with one that it has (cfgctl \
                 keys reseal)"
            }
            Self::WrongKeyOrDamaged { .. } => "put the value again, or restore it from the history",
            Self::Truncated { .. } | Self::Malformed { .. } => "put it again, or restore it from the history",
            Self::UnknownFormat { .. } => "use a newer one",
            Self::KeyringNotSet { .. } => {
                "set cfgstore.keyring in PHP, --keyring for cfgctl, or the option keyring"
            }
            Self::NoKeyring { problem, .. } => &problem.hint(),
            _ => "",
        };
        hint.to_owned()
    }
}

/// A keyring could not be loaded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeyringError {
    /// The source setting is invalid. It is not quoted, because it may contain a misplaced secret.
    #[error(
        "the keyring source is invalid: {problem}; expected a file's path, env:NAME, or command:PROGRAM ARGUMENT…"
    )]
    BadSource {
        /// A description of the problem.
        problem: &'static str,
    },
    /// The file, the variable or the command can't be read.
    #[error("the keyring {location} cannot be read: {problem}")]
    Unreadable {
        /// The keyring's source.
        location: String,
        /// The cause.
        problem: String,
    },
    /// The file is accessible to all users.
    #[error(
        "the keyring {location} has mode {mode:04o}, so that every user of this host may use it, and is \
         refused: {hint}",
        hint = self.hint()
    )]
    Exposed {
        /// The keyring's source.
        location: String,
        /// Permission bits.
        mode: u32,
    },
    /// The command timed out.
    #[error("the keyring {location} did not exit within {seconds} s and was killed")]
    CommandTimeout {
        /// The keyring's source.
        location: String,
        /// The timeout.
        seconds: u64,
    },
    /// The content is not a valid keyring.
    #[error("the keyring {location} is not usable: {problem}")]
    Invalid {
        /// The keyring's source.
        location: String,
        /// A description of the problem, without any secrets.
        problem: String,
    },
}

impl KeyringError {
    /// Returns the advice with which the message ends, or nothing.
    pub fn hint(&self) -> String {
        let hint: &str = match self {
            Self::Exposed { .. } => &format!(
                "chmod 0600 it, or 0640 if its group needs to read it; if others may have read it, rotate \
                 its keys. In a container, pass it as env:NAME; or, {}",
                cfgstore_os::container::secret_advice()
            ),
            _ => "",
        };
        hint.to_owned()
    }

    /// Returns whether the error is caused by unsafe file permissions.
    pub fn is_denied(&self) -> bool {
        matches!(self, KeyringError::Exposed { .. })
    }
}
