//! Arguments of `cfgctl compare` and `cfgctl promote`.

use std::ffi::OsString;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum PromoteCommand {
    /// Compare two environments (prefixes), field by field
    ///
    /// Each line says what would make TARGET equal to SOURCE. The command exits with 1 if there are differences, also
    /// in what it lists as skipped, such as variables. A secret counts as different unless --secrets compares it. Only
    /// the names in --except and in a `not_promoted` list do not count.
    ///
    /// With --json, it prints one object, as `promote` does. Each of its `changes` has `change`, `key`, `before` and
    /// `after`, and each of its `skipped` has `key` and `reason`. Here `key` is the name with its path. `change_set`
    /// is null unless one was proposed.
    Compare(Environments),
    /// Promote changes to another environment, as a change set
    ///
    /// To keep the target's own keys and fields, such as its database host, name them with --except. To exclude them
    /// permanently, run `cfgctl put TARGET '{"not_promoted": ["database.host"]}'`, where TARGET ends in a slash.
    ///
    /// This exclusion list holds up to 1,000 names. Like any key that ends in a slash, it is never promoted or pruned.
    /// The command stops if the target's own list is malformed or cannot be decrypted, or if `not_promoted` has the
    /// wrong form in another list. Any other value in place of a list excludes nothing, and causes a warning. `exec`,
    /// `export` and `apply` treat a malformed or undecryptable list as an ordinary key.
    ///
    /// Objects are merged: the rest of the target is preserved byte for byte, and new fields are appended. White space
    /// and the order of fields outside arrays are ignored, but 1.0 differs from 1. Feature flags, arrays, text, binary
    /// data and JSON with duplicate field names are replaced as a whole.
    ///
    /// The command skips keys with a TTL or lease on either side, encrypted secrets nested in a value, and new keys
    /// that would hide an excluded field. It also skips an array in which an excluded field differs, and any other
    /// value that is replaced as a whole if --except or the target's list names a field in it.
    ///
    /// --only, --except and the target's list can name a field of a feature flag, such as `flags/a.state`. A flag's
    /// `variants`, `defaultVariant` and `targeting` are promoted together or not at all, and a new flag also needs its
    /// `state`.
    ///
    /// A flag that is off in the target is not pruned, and stays off unless the history shows that it has never been on
    /// there. Its rule is still promoted. To turn it on, use `cfgctl flag enable`, or name it, as in `--only flags/a`.
    ///
    /// Of an environment's variables, the command adds those that the target lacks. It changes one only if --only
    /// names it, as in `--only env/MAIL_HOST`, and deletes none.
    ///
    /// If nothing differs, the command succeeds without creating a change set. It exits with 4 if an affected key or a
    /// `not_promoted` list changes after the comparison. It exits with 9 if a running release has frozen a key of the
    /// target: wait, or use --except. The source must have keys. Its stored values are promoted, not those that a
    /// canary release is still testing.
    Promote(Promote),
}

#[derive(Debug, Args)]
pub struct Environments {
    /// The prefix with the new values; a / is appended to a prefix that ends in a letter or digit
    pub source: String,
    /// The prefix to update
    pub target: String,
    /// Include only this key, folder or field, named without the prefix; may be repeated
    ///
    /// The names `database` and `database.*` cover that document, the folder database/ and keys such as
    /// database.port. A dot also stands for a slash, so database.host covers the key database/host. Here and in
    /// --except, a name that matches nothing on either side is an error.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub only: Vec<String>,
    /// Skip this key, folder or field; may be repeated
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub except: Vec<String>,
    /// Include encrypted secrets, which are re-encrypted for the target with --keyring and never printed
    ///
    /// Without this option, a key is skipped if it is encrypted on either side, or if the keyring would encrypt it in
    /// the target. With it, the keyring's patterns must match the target's key. An environment's secrets need no
    /// keyring, but the permission to reveal them on both sides.
    #[arg(long)]
    pub secrets: bool,
    /// Read SOURCE from this cluster, which never receives the target's credentials
    #[arg(long, help_heading = "Source", value_name = "ADDRESS", value_parser = NonEmptyStringValueParser::new())]
    pub from_endpoints: Option<String>,
    /// Read SOURCE from this context
    #[arg(long, help_heading = "Source", value_name = "CONTEXT", conflicts_with_all = ["from_endpoints", "SourceTls"])]
    pub from_context: Option<String>,
    /// Decrypt the source's secrets with this keyring [default: --keyring]
    #[arg(long, help_heading = "Source", value_name = "SOURCE", requires = "secrets")]
    pub from_keyring: Option<OsString>,
    #[command(flatten)]
    pub source_security: super::SourceSecurity,
}

#[derive(Debug, Args)]
pub struct Promote {
    /// Description of the change set, to which the source and its revision are added
    #[arg(long, value_name = "TEXT", required_unless_present = "dry_run")]
    pub comment: Option<String>,
    /// Only add the keys and fields that are missing in the target
    #[arg(long, conflicts_with = "prune")]
    pub missing: bool,
    /// Also delete the keys and fields that are missing in the source
    #[arg(long)]
    pub prune: bool,
    /// Print what would be proposed, and exit with 1 if there is anything
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub caution: super::Caution,
    #[command(flatten)]
    pub environments: Environments,
}
