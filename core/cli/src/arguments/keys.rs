//! Arguments of the commands for single keys.

use std::ffi::OsString;

use clap::Subcommand;

use super::{InLayers, PathWrite, TypeChoice, Wait, positive_seconds, seconds};

/// Commands that read, write, watch and lock keys.
#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// Print a value, one field of it, or all keys with a prefix
    ///
    /// Use dot notation to read a field, as in database.replicas.0.host. If no key has the whole name, the longest key
    /// that the name starts with is read, and the rest is the path in its value.
    ///
    /// All reads happen at one revision, also with --layers. With --json, `key` and `revision` refer to the whole key.
    /// To test whether a key itself exists, use --keys-only.
    ///
    /// An environment's variable is printed with its references resolved. A secret needs the same permission as for
    /// `env get`, and leaves the same record. --prefix lists variables as they are stored.
    Get {
        /// The key, or a field in dot notation; with --prefix, a key prefix, which may be empty
        key: String,
        /// Select all keys that start with KEY
        #[arg(long, aliases = ["recursive", "recurse"])]
        prefix: bool,
        /// Read at this revision [default: current]
        #[arg(long, alias = "revision", value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
        rev: Option<i64>,
        /// Maximum number of keys [default: all]
        #[arg(long, requires = "prefix", value_name = "KEYS", value_parser = clap::value_parser!(u32).range(1..))]
        limit: Option<u32>,
        /// Print only the keys
        #[arg(long)]
        keys_only: bool,
        /// Treat KEY as a literal name, without dot notation
        #[arg(long, conflicts_with = "prefix")]
        exact: bool,
        /// Print a JSON string without its quotes and escapes
        #[arg(long, conflicts_with_all = ["prefix", "keys_only", "explain"])]
        raw: bool,
        /// Print the value in this file format
        #[arg(long, value_parser = super::documents::format(), conflicts_with_all = ["prefix", "keys_only", "explain", "raw"])]
        format: Option<cfgstore_documents::Format>,
        #[command(flatten)]
        from: InLayers,
    },
    /// Write a key or an existing field, and print the new revision
    ///
    /// If no key has the name database.port, but the document database exists, the command sets its field port. It
    /// refuses a field that the document lacks: use `set` to add one, or a slash in place of the dot for a key.
    ///
    /// The value is read as `set` reads it: by the schema, or else by the type of the present value. A document, and
    /// text that is not JSON, are stored as unmodified bytes. So is a file that is not JSON, unless --format converts
    /// it. A JSON file with a byte order mark, in UTF-8 or UTF-16, is converted to plain UTF-8.
    Put {
        /// The key, or a field in dot notation
        key: String,
        /// The value; - reads it from standard input, @FILE from a file
        #[arg(allow_hyphen_values = true)]
        value: OsString,
        /// Convert a document of this format to JSON; `text` stores UTF-8 with LF, and `raw` the exact bytes
        #[arg(long, value_parser = super::documents::value_format())]
        format: Option<super::ValueFormat>,
        /// Read the value as this type, and change the present type on purpose
        #[arg(long = "type", value_enum, value_name = "TYPE", conflicts_with = "format")]
        choice: Option<TypeChoice>,
        /// Fail unless the key was last changed at this revision (compare-and-swap)
        #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
        if_revision: Option<i64>,
        /// Fail if the key or field exists
        #[arg(long, conflicts_with = "if_revision")]
        if_absent: bool,
        /// Let the key expire after this time, such as 30 (seconds), 5m or 7d [default: never]
        #[arg(long, value_parser = positive_seconds, value_name = "DURATION", conflicts_with = "propose")]
        ttl: Option<f64>,
        /// Store the value unencrypted, even if it replaces an encrypted one or the keyring covers the key
        #[arg(long)]
        plain: bool,
        #[command(flatten)]
        intent: super::Intent,
        #[command(flatten)]
        wait: Wait,
    },
    /// Change one field of a JSON value, such as database.port
    ///
    /// The other fields stay as they are, even if someone else writes them at the same time. The command prints the new
    /// revision.
    ///
    /// The schema, or else the type of the present value, says how the value is read: 1.10 stays text in a string, and
    /// `off` is false in a boolean. A value that does not fit is refused. A new value is a number only if programs
    /// would print it as you wrote it. A value that begins with a brace or a bracket must be JSON. A quoted JSON string
    /// and null mean the same everywhere.
    Set {
        #[command(flatten)]
        target: PathWrite,
        /// The value; - reads it from standard input, @FILE from a file
        #[arg(allow_hyphen_values = true, required_unless_present = "fold")]
        value: Option<OsString>,
        /// Read the value as this type, and change the present type on purpose
        #[arg(long = "type", value_enum, value_name = "TYPE", conflicts_with = "text")]
        choice: Option<TypeChoice>,
        /// The same as --type string
        #[arg(long)]
        text: bool,
        /// Take the value from the key of the same name, which hides the field, and delete that key atomically
        #[arg(long, conflicts_with_all = ["value", "text", "choice", "if_revision"])]
        fold: bool,
    },
    /// Remove one field from a JSON value, and print the new revision
    Unset(PathWrite),
    /// Delete a key or a field, and print the new revision (alias: rm)
    ///
    /// To delete all keys under a prefix, apply an empty directory to it with `apply --prune --overwrite`.
    Del {
        /// The key, or a field in dot notation
        key: String,
        /// Fail unless the key was last changed at this revision (compare-and-swap)
        #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
        if_revision: Option<i64>,
        #[command(flatten)]
        intent: super::Intent,
    },
    /// Print changes to a key, a field or a prefix as they happen
    ///
    /// The watch reconnects automatically, without gaps or duplicates. To resume after stopping it, pass the
    /// last printed revision plus one to --from-revision.
    Watch {
        /// The key or field, or with --prefix a key prefix, which may be empty
        key: String,
        /// Select all keys that start with KEY
        #[arg(long)]
        prefix: bool,
        /// Start at this revision, which may be in the past [default: the next change]
        #[arg(long, alias = "rev", value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
        from_revision: Option<i64>,
        /// Exit after this many changes [default: never]
        #[arg(long, value_name = "CHANGES", value_parser = clap::value_parser!(u64).range(1..))]
        max_changes: Option<u64>,
    },
    /// Run a program while holding a distributed lock (mutex)
    ///
    /// The program receives the fencing token in $CFGSTORE_LOCK_TOKEN. The token increases with every holder,
    /// so the protected resource can reject earlier holders. Without a program, the lock is held until standard input
    /// is closed. If the lock is refused, the error names its holder.
    ///
    /// The lock is held until the program and all processes that it has started have ended. To leave a daemon running,
    /// start it with setsid. Signals are passed on to all these processes, and ignored ones stay ignored, as under
    /// nohup. The program can use the terminal.
    ///
    /// If the lock cannot be renewed, the processes get SIGTERM a fifth of --ttl (at most 5 seconds) before it expires,
    /// and SIGKILL just before it does. If its lease is revoked, or this command is killed, they get SIGKILL at once.
    Lock {
        /// Name of the lock
        name: String,
        /// How soon the lock expires if its holder crashes, such as 30 (seconds) or 5m
        #[arg(long, default_value = "10", value_parser = positive_seconds, value_name = "DURATION")]
        ttl: f64,
        /// How long to wait if another client holds the lock, such as 30 (seconds) or 5m
        #[arg(long, default_value = "0", value_parser = seconds, value_name = "DURATION")]
        wait: f64,
        /// The program and its arguments
        #[arg(last = true)]
        command: Vec<OsString>,
    },
    /// List who holds locks, and who waits for them
    ///
    /// It lists the locks, reader-writer locks and semaphores that you may read. Each process states its own host, id
    /// and client name, and the time at which it asked. They are unknown for clients of etcd, and if the store is
    /// etcd. To free a lock, end its holder, or pass its lease to `cfgctl lease revoke`.
    ///
    /// The frameworks' locks, such as Laravel's Cache::lock(), are ordinary expiring keys, which `cfgctl ls` shows.
    /// Only Symfony's LockStore takes reader-writer locks, which this command lists.
    Locks {
        /// List only the names that start with this, such as /shop/ [default: all]
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
}
