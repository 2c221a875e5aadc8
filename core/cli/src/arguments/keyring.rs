//! Arguments of `cfgctl keys`.

use clap::Subcommand;

/// Commands on the keyring of --keyring.
#[derive(Debug, Subcommand)]
pub enum KeyringCommand {
    /// Create a keyring with a new encryption key
    ///
    /// The keyring is written to the --keyring file with mode 0600, or printed if that option is missing. An
    /// existing file is never overwritten.
    ///
    /// A keyring has at most 1 MiB, 64 keys, and 1,000 patterns of 4,096 bytes. An id has at most 64 characters. Keys
    /// under `/_cfgstore/` are never encrypted, except for the payloads of jobs. The other commands replace the file
    /// atomically, and preserve its owner, group and mode.
    New {
        /// The key's id: letters, digits, - and _ [default: today's date]
        #[arg(long)]
        id: Option<String>,
        /// Values to encrypt: a key, or a prefix followed by *; can be repeated
        #[arg(long = "pattern", value_name = "PATTERN")]
        patterns: Vec<String>,
    },
    /// Add an encryption key, which only decrypts until you rotate to it
    ///
    /// With several hosts: add the key, copy the file to all of them, then rotate to the key.
    Add {
        /// The key's id [default: today's date]
        #[arg(long)]
        id: Option<String>,
    },
    /// Encrypt the values of further keys
    ///
    /// Copy the file to everybody who writes these keys. Then `cfgctl keys reseal` encrypts the stored values.
    AddPattern {
        /// A key, or a prefix followed by *
        #[arg(required = true, value_name = "PATTERN")]
        patterns: Vec<String>,
    },
    /// Switch to a new or existing encryption key for all new values
    ///
    /// That key becomes the primary key. Existing values stay readable with their old key. To re-encrypt them, use
    /// --reseal, or run `cfgctl keys reseal` once every host has the new file.
    Rotate {
        /// The key's id; the key is created if it does not exist [default: a new key named by today's date]
        #[arg(long)]
        id: Option<String>,
        /// Also re-encrypt all values
        #[arg(long)]
        reseal: bool,
    },
    /// Re-encrypt values that use an old key, and encrypt plaintext values that match a pattern
    ///
    /// Each value is written as a new version, without overwriting concurrent changes. The command can be interrupted
    /// and repeated safely. It skips keys that an open change set changes, to avoid a conflict.
    ///
    /// TTLs and leases are preserved. The keys of a running release are skipped too, so publish or withdraw it first.
    Reseal {
        /// Create change sets for the protected keys; the other keys are still written
        #[arg(long, requires = "comment")]
        propose: bool,
        /// Description of these change sets
        #[arg(long, requires = "propose", value_name = "TEXT")]
        comment: Option<String>,
    },
    /// Remove an encryption key, unless a stored value or an open change set still uses it
    ///
    /// Old values in the history that were encrypted with this key become unreadable.
    Drop {
        /// The key's id
        id: String,
    },
    /// List the encryption keys' ids, their numbers of values, and the patterns; never prints secrets
    List,
}
