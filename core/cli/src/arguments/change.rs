//! Arguments of the commands that edit, copy and use keys.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

#[derive(Debug, Subcommand)]
pub enum ChangeCommand {
    /// Edit a value in $VISUAL or $EDITOR
    ///
    /// The command validates the syntax and the schema, shows a diff, asks for confirmation on a terminal, and prints
    /// the new revision. It never overwrites a change that someone else has made in the meantime. If your edit cannot
    /// be saved, it is kept in a file for --resume. To cancel, empty the file.
    ///
    /// The editor command may have arguments, such as `code --wait`. JSON is stored compactly, with numbers exactly as
    /// you wrote them, and the key keeps its TTL. Binary values cannot be edited. An encrypted secret needs a keyring
    /// whose patterns match the key, also with --resume. The file is in a directory with mode 0700 under `$TMPDIR`,
    /// which is removed when the edit is saved or discarded.
    ///
    /// If the file is unchanged or empty, the exit code is 0. Without a terminal, `$EDITOR` runs and there are no
    /// prompts: the exit code is 2 for an error, and 4 for a concurrent change. For a protected key it is 9; add
    /// --propose and --comment to the printed command.
    Edit(Edit),
    /// Copy a key, or all keys with a prefix, atomically
    ///
    /// Schemas and permissions apply. Other keys under the target are kept, even with --force. The two prefixes must
    /// not overlap, or include `/_cfgstore/`. A copy shares the lease of the original, so it expires at the same time.
    /// An encrypted secret is tied to its key's name, so copying it needs a keyring that can decrypt it and whose
    /// patterns match the target. No plaintext replaces an encrypted value, and a single key cannot get the name of a
    /// field.
    ///
    /// If someone changes either side in the meantime, nothing is written, and the exit code is 4. With more than 126
    /// keys, a source key that is deleted at that moment is skipped instead.
    ///
    /// The limit is 64,000 keys, which must fit in the members' --max-request-bytes. For more, copy several longer
    /// prefixes in turn. The command also works against etcd.
    Cp(SourceAndTarget),
    /// Rename a key, or all keys with a prefix, atomically
    ///
    /// The same rules and limits apply as for `cp`.
    Mv(SourceAndTarget),
    /// Run a program with keys as its environment variables
    ///
    /// The field "host" of the key PREFIX/mail/smtp becomes MAIL_SMTP_HOST. The fields of PREFIX/env, the key that
    /// `apply` creates from a .env file, keep their names. The exit code is the program's own, 127 if it was not found,
    /// or 126 if it could not be run.
    ///
    /// In a name, every character other than a letter or digit becomes `_`. Null becomes an empty variable. The fields
    /// of `env` are merged across all prefixes, and override variables from other keys. All keys are read at one
    /// revision. Without --watch, the program then replaces the cfgctl process. If there are no keys, the exit code is
    /// 1.
    ///
    /// The program does not start if two keys under one prefix, other than `env`, produce the same name, or if a secret
    /// cannot be decrypted. Nor does it start if a value contains a NUL byte or exceeds the kernel's limits: 128 KiB
    /// for one variable, and `ARG_MAX` for all.
    Exec(Exec),
}

#[derive(Debug, Args)]
pub struct Edit {
    /// The key, which may be new, or an existing field in dot notation
    pub key: String,
    /// Edit the value in this format [default: json, or text if the value is not JSON]
    #[arg(long, value_enum)]
    pub format: Option<EditFormat>,
    /// Resume an unsaved edit from this file
    #[arg(long, value_name = "FILE")]
    pub resume: Option<PathBuf>,
    #[command(flatten)]
    pub intent: super::Intent,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum EditFormat {
    Json,
    #[value(alias = "yml")]
    Yaml,
    Text,
}

#[derive(Debug, Args)]
pub struct SourceAndTarget {
    /// The key, or with --prefix a key prefix
    pub source: String,
    /// The new name; if it ends in /, the last part of the old name is appended
    pub target: String,
    /// Select all keys under SOURCE; one that ends in a letter or digit means that key and the folder below it
    #[arg(short = 'r', long, alias = "recursive")]
    pub prefix: bool,
    /// Overwrite existing keys
    #[arg(long)]
    pub force: bool,
    /// Show what would change without writing; exit with 0 if the checks pass
    #[arg(long, conflicts_with = "propose")]
    pub dry_run: bool,
    #[command(flatten)]
    pub intent: super::Intent,
}

#[derive(Debug, Args)]
pub struct Exec {
    /// Use the keys under this prefix; if repeated, earlier prefixes win, as with `get --layers`
    #[arg(long, required_unless_present = "env")]
    pub prefix: Vec<String>,
    /// Use the fields of these keys instead of a prefix, like PHP's cfgstore.env; earlier keys win
    #[arg(long, value_delimiter = ',', value_name = "KEY,…", conflicts_with_all = ["prefix", "merge"])]
    pub env: Vec<String>,
    /// Merge the values of all prefixes (JSON merge patch); earlier prefixes win
    #[arg(long)]
    pub merge: bool,
    /// Allow these unsafe variables, such as PATH or NODE_OPTIONS
    ///
    /// They let anyone who can write the keys run code. Others include `LD_*`, `HOME`, `ENV`, `BASH_ENV`,
    /// `PHP_INI_SCAN_DIR`, `PYTHONPATH` and `CFGSTORE_*`.
    #[arg(long, value_delimiter = ',', value_name = "NAME,…")]
    pub allow: Vec<String>,
    /// Let the program's PHP use --keyring too, unless it has cfgstore.keyring
    #[arg(long)]
    pub pass_keyring: bool,
    #[command(flatten)]
    pub running: Running,
}

#[derive(Debug, Args)]
pub struct Running {
    /// Fail if the store is unreachable, instead of using this host's copy of the keys
    #[arg(long)]
    pub fresh: bool,
    /// Restart the program whenever its variables change
    ///
    /// Its process group gets SIGTERM, and the program starts again once the group has exited. While the store is
    /// unreachable, or the keys are invalid or all deleted, the program keeps running. If it exits by itself, so does
    /// cfgctl.
    ///
    /// SIGTERM, SIGINT and SIGQUIT go to the process group, and cfgctl exits with it. SIGHUP, SIGUSR1, SIGUSR2 and
    /// SIGWINCH go to the program. It has its own session, so it cannot open /dev/tty, and Ctrl-Z does not reach it.
    #[arg(long)]
    pub watch: bool,
    /// With --watch, how long the program may take to stop before it is killed
    #[arg(
        long = "stop-timeout",
        requires = "watch",
        default_value = "10s",
        value_name = "DURATION"
    )]
    #[arg(value_parser = |text: &str| super::seconds(text).map(|secs| (secs * 1000.0).round() as u64))]
    pub stop_timeout_ms: u64,
    /// Print the names of the variables without running the program
    #[arg(long)]
    pub dry_run: bool,
    /// The program and its arguments
    #[arg(last = true, required_unless_present = "dry_run")]
    pub command: Vec<OsString>,
}
