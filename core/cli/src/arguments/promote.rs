//! Arguments of `cfgctl compare` and `cfgctl promote`.

use std::ffi::OsString;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum PromoteCommand {
    /// Print how two prefixes differ, by key and by path
    ///
    /// Each line says what would make TARGET equal to SOURCE. The command exits with 1 if there are differences, apart
    /// from those that it lists as skipped.
    ///
    /// With --json, it prints one object, as `promote` does. Each of its `changes` has `change`, `key`, `before` and
    /// `after`, and each of its `skipped` has `key` and `reason`. Here `key` is the name with its path. `change_set`
    /// is null unless one was proposed.
    Compare(Environments),
    /// Propose the differences of one prefix to another, as a change set
    ///
    /// The keys and paths that belong to the target stay as they are. Name them with --except, or once and for all
    /// with `cfgctl put TARGET '{"not_promoted": ["database.host"]}'`, where TARGET ends in its slash.
    ///
    /// Such a list has up to 1,000 names, and is never promoted or pruned, like any key that ends in a slash. The
    /// command stops if the target's own list is damaged or cannot be opened, or if another list has `not_promoted`
    /// in the wrong shape. Any other value in the place of a list protects nothing, and gives a warning. To `exec`,
    /// `export` and `apply`, a damaged or unopened list is an ordinary key.
    ///
    /// Objects are merged: the rest of the target keeps every byte, and new members go to the end. White space and
    /// the order of members outside lists are no differences, but 1.0 and 1 are. Feature flags, lists, text, binary
    /// data and JSON with a repeated name are replaced whole.
    ///
    /// It skips keys with a lease on either side, sealed values inside a document, and new keys that would hide a
    /// path of the target's list. It also skips a JSON list in which such a path differs, and another value
    /// that is replaced whole if --except or the target's list names a path in it.
    ///
    /// --only, --except and the target's list can name a field of a flag, such as `flags/a.state`. Its `variants`,
    /// `defaultVariant` and `targeting` move or stay together, and a new flag also needs its `state`.
    ///
    /// If nothing differs, the command succeeds without a change set. It exits with 4 if an affected key or a
    /// `not_promoted` list changes after the comparison. It exits with 9 if a release has frozen a key of the target:
    /// wait, or use --except. The source must have keys, and gives its stored values, not a release's candidates.
    Promote(Promote),
}

#[derive(Debug, Args)]
pub struct Environments {
    /// The prefix with the new values; a prefix that ends in a letter or digit gets a /
    pub source: String,
    /// The prefix that would get them
    pub target: String,
    /// Take only this key, folder or path, named without the prefix; may be repeated
    ///
    /// The names `database` and `database.*` cover that document, the folder database/ and keys such as
    /// database.port. A dot also stands for a slash, so database.host covers the key database/host. Here and in
    /// --except, a name that matches nothing on either side is an error.
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub only: Vec<String>,
    /// Skip this key, folder or path; may be repeated
    #[arg(long, value_name = "NAME", value_parser = NonEmptyStringValueParser::new())]
    pub except: Vec<String>,
    /// Include sealed values, which --keyring opens, and seals for the target; they are never printed
    ///
    /// Without this option, a key is skipped if it is sealed on either side, or if the keyring would seal it in the
    /// target. With it, the keyring's patterns must cover the target's key.
    #[arg(long)]
    pub secrets: bool,
    /// Read SOURCE from this cluster, which gets none of the target's credentials
    #[arg(long, help_heading = "Source", value_name = "ADDRESS", value_parser = NonEmptyStringValueParser::new())]
    pub from_endpoints: Option<String>,
    /// Read SOURCE from this context
    #[arg(long, help_heading = "Source", value_name = "CONTEXT", conflicts_with_all = ["from_endpoints", "SourceTls"])]
    pub from_context: Option<String>,
    /// Open the source's sealed values with this keyring [default: --keyring]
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
    /// Only add the keys and paths that the target lacks
    #[arg(long, conflicts_with = "prune")]
    pub missing: bool,
    /// Also delete the keys and paths that the source lacks
    #[arg(long)]
    pub prune: bool,
    /// Print what would be proposed, and exit with 1 if there is anything
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub environments: Environments,
}
