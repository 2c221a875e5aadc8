//! The errors of a comparison or a merge. No message quotes a value, or a path in a secret.

use cfgstore_common::printable;
use cfgstore_seal::SealError;

/// Why two environments cannot be compared or merged.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A prefix, a name or a stored list is unusable, or a limit is exceeded.
    #[error("{0}")]
    Invalid(String),
    /// A value cannot be decrypted.
    #[error(transparent)]
    Unopened(#[from] SealError),
    /// The promotion list in this key cannot be decrypted. It names the settings that the target environment keeps.
    #[error("the key {0} must list what is not promoted: {1}")]
    UnopenedList(String, SealError),
    /// A secret would be stored unencrypted in this key, because no pattern of the target's keyring covers the key.
    #[error(
        "nothing is proposed: key {0} would hold a secret as plaintext; add a pattern for it to the keyring"
    )]
    Plaintext(String),
}

/// Returns a key as text for a message.
pub(crate) fn printable_key(name: &[u8]) -> String {
    printable(&String::from_utf8_lossy(name)).into_owned()
}
