//! Arguments of the commands for single keys.

use std::ffi::OsString;

use clap::Subcommand;

use super::{InLayers, PathWrite, Wait, positive_seconds, seconds};

/// Commands that read, write, watch and lock keys.
#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// Print the value of a key or a path, or of every key with a prefix
    ///
    /// A name that is no key is a path into the longest key at its start, such as database.replicas.0.host.
    ///
    /// All reads happen at one revision, also with --layers. With --json, `key` and `revision` are those of the
    /// document. To test whether a key itself exists, use --keys-only.
    Get {
        /// The key or path, or with --prefix a key prefix, which may be empty
        key: String,
        /// Select all keys that start with KEY
        #[arg(long)]
        prefix: bool,
        /// Read at this revision [default: current]
        #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
        rev: Option<i64>,
        /// Maximum number of keys [default: all]
        #[arg(long, requires = "prefix", value_name = "KEYS", value_parser = clap::value_parser!(u32).range(1..))]
        limit: Option<u32>,
        /// Print only the keys
        #[arg(long)]
        keys_only: bool,
        /// Read only the key with this name, and no path
        #[arg(long, conflicts_with = "prefix")]
        exact: bool,
        /// Print a JSON string without its quotes and escapes
        #[arg(long, conflicts_with_all = ["prefix", "keys_only", "explain"])]
        raw: bool,
        /// Print the value as a file of this format
        #[arg(long, value_parser = super::documents::format(), conflicts_with_all = ["prefix", "keys_only", "explain", "raw"])]
        format: Option<cfgstore_documents::Format>,
        #[command(flatten)]
        from: InLayers,
    },
    /// Write a key, and print the new revision
    ///
    /// Values are stored as unmodified bytes. By convention they are JSON. PHP reads other text as a string.
    /// A file of JSON may have a byte order mark or be in UTF-16. A value that looks like a document but is not
    /// JSON is stored with a warning; --format converts it.
    Put {
        /// The key
        key: String,
        /// The value; - reads it from standard input, @FILE from a file
        #[arg(allow_hyphen_values = true)]
        value: OsString,
        /// Convert a document of this format to JSON; `text` stores UTF-8 with LF, and `raw` the exact bytes
        #[arg(long, value_parser = super::documents::value_format())]
        format: Option<super::ValueFormat>,
        /// Fail unless the key was last changed at this revision
        #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
        if_revision: Option<i64>,
        /// Fail if the key exists
        #[arg(long, conflicts_with = "if_revision")]
        if_absent: bool,
        /// Delete the key after this many seconds [default: never]
        #[arg(long, value_parser = positive_seconds, value_name = "SECONDS", conflicts_with = "propose")]
        ttl: Option<f64>,
        /// Do not ask on a terminal before changing a type or breaking a flag
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        intent: super::Intent,
        #[command(flatten)]
        wait: Wait,
    },
    /// Write a value at a path in a document, such as database.port, and print the new revision
    ///
    /// The rest of the document stays as it is, even if others write it at the same time. Text that is not JSON
    /// is stored as a string.
    Set {
        #[command(flatten)]
        target: PathWrite,
        /// The value; - reads it from standard input, @FILE from a file
        #[arg(allow_hyphen_values = true)]
        value: OsString,
    },
    /// Remove a path from a document, and print the new revision
    Unset(PathWrite),
    /// Delete a key, and print the new revision
    Del {
        /// The key
        key: String,
        /// Fail unless the key was last changed at this revision
        #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
        if_revision: Option<i64>,
        #[command(flatten)]
        intent: super::Intent,
    },
    /// Print changes to a key or a prefix as they happen
    ///
    /// The watch reconnects automatically, without gaps or duplicates. To resume after stopping it, pass the
    /// last printed revision plus one to --from-revision.
    Watch {
        /// The key, or with --prefix a key prefix, which may be empty
        key: String,
        /// Select all keys that start with KEY
        #[arg(long)]
        prefix: bool,
        /// Start at this revision, which may be in the past [default: the next change]
        #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
        from_revision: Option<i64>,
        /// Exit after this many changes [default: never]
        #[arg(long, value_name = "CHANGES", value_parser = clap::value_parser!(u64).range(1..))]
        max_changes: Option<u64>,
    },
    /// Hold a lock while a program runs
    ///
    /// The program receives the fencing token in $CFGSTORE_LOCK_TOKEN. The token increases with every holder,
    /// so the protected resource can reject earlier holders. If the lock is lost, the program gets SIGTERM.
    /// Without a program, the lock is held until standard input is closed.
    Lock {
        /// Name of the lock
        name: String,
        /// Seconds until the lock expires if its holder crashes
        #[arg(long, default_value = "10", value_parser = positive_seconds, value_name = "SECONDS")]
        ttl: f64,
        /// Seconds to wait while another client holds the lock
        #[arg(long, default_value = "0", value_parser = seconds, value_name = "SECONDS")]
        wait: f64,
        /// The program and its arguments
        #[arg(last = true)]
        command: Vec<OsString>,
    },
}
