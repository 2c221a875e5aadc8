//! The sentences of the warnings and hints with which `cfgctl env` reads, writes and imports variables.
//!
//! The commands decide whether one applies. A field called `names` is a list that is ready to be printed.

pub mod access;
pub mod before_restore;
pub mod export;
pub mod keys;
pub mod overrides;
pub mod reveals;
pub mod status;
pub mod variables;

use std::collections::BTreeSet;
use std::fmt;

use cfgstore_client::environment::Name;
use cfgstore_common::join_abbreviated;

use crate::stderr;
use crate::steps::check;

/// A warning of `cfgctl env`. The command goes on, unless `--strict` makes the warning an error, or the user declines
/// to continue.
pub enum Warning<'a> {
    /// The vault of a Symfony application has variables, which an import leaves there.
    LeftInVault { names: String },
    /// An import reads the files of this framework differently from the framework itself.
    OwnDotenvReader { framework: &'a str },
    /// A site runs on the host's saved copy of a lost environment, and the import lacks some of its variables.
    ReplacesSavedCopy { environment: &'a Name, lost: String },
    /// An import has lines for secrets that the user may not reveal, and keeps the stored values.
    SkippedSecrets { skipped: String },
    /// Some hosts override a variable that has just been written.
    OverriddenOnHosts { environment: &'a Name, hosts: String },
    /// The command shows the store's values, but this host's sites have others.
    OverriddenHere { names: String },
    /// A command uses the values that this host holds on to, instead of the store's.
    HeldHere { environment: &'a Name },
    /// The host's copy has the values of a restored backup.
    HostCopyIsRestored { names: BTreeSet<String> },
    /// An override has references, which are replaced by their values.
    OverrideResolvesReferences { name: &'a str },
    /// `env copy` does not fill the empty secrets that `target` has already.
    SecretsStayEmpty {
        source: &'a Name,
        target: &'a Name,
        names: String,
    },
}

impl Warning<'_> {
    pub fn print(self) {
        check::print(&[self]);
    }
}

impl fmt::Display for Warning<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Warning::LeftInVault { names } => write!(
                f,
                "these variables are in a vault in config/secrets, and are not imported: {names}; \
                 keep its decryption key, and any lines for them, such as those that \
                 `secrets:decrypt-to-local` writes"
            ),
            Warning::OwnDotenvReader { framework: name } => write!(
                f,
                "{name} has its own way to read a dotenv file, which only `sudo cfgctl env setup ENV \
                 DIR` and --reader follow"
            ),
            Warning::ReplacesSavedCopy { environment, lost } => write!(
                f,
                "this import replaces the saved copy on which this host's site runs, and lacks its \
                 {lost}; instead import the file of `sudo cfgctl env export {environment} --host-copy \
                 -o last.env`"
            ),
            Warning::SkippedSecrets { skipped } => write!(
                f,
                "an import does not replace secrets that you may not reveal: {skipped}; empty their \
                 lines and use `cfgctl env set`, or have an administrator import them with --plain"
            ),
            Warning::OverriddenOnHosts { environment, hosts } => write!(
                f,
                "an override outranks this on {hosts}; run `sudo cfgctl env override {environment} \
                 --remove` there"
            ),
            Warning::OverriddenHere { names } => write!(
                f,
                "this host overrides the stored {names}; --host-copy shows what its sites have"
            ),
            Warning::HeldHere { environment } => write!(
                f,
                "using this host's values from before a restore; see `cfgctl env status {environment}`"
            ),
            Warning::HostCopyIsRestored { names } => write!(
                f,
                "this host already follows a restored backup; for the earlier values of {}, use \
                 --before-restore in place of --host-copy",
                join_abbreviated(names.clone())
            ),
            Warning::OverrideResolvesReferences { name } => write!(
                f,
                "{name} takes the present values of its references, and does not follow them"
            ),
            Warning::SecretsStayEmpty {
                source,
                target,
                names,
            } => write!(
                f,
                "these secrets stay empty in {target}, because a copy replaces no variable: {names}. Give each a value with `cfgctl env set {target} NAME`, or take those of {source}:\n    \
             for name in {names}; do cfgctl env get {source} $name | cfgctl env set {target} $name --literal; done"
            ),
        }
    }
}

/// A next step for the user, which is printed after the command.
pub enum Hint<'a> {
    /// Variables are both in the environment and in Symfony's vault, whose values then have no effect.
    ResolveVaultConflict { environment: &'a Name, names: String },
    /// The first import has encrypted secrets.
    SaveRecoveryKey,
    /// The members have not redacted the plaintext of a new secret.
    RedactPlaintext { environment: &'a Name, name: &'a str },
    /// A variable is encrypted only after it was stored in plaintext.
    EncryptCopies { name: &'a str },
    /// An override has been set, which affects one host and lasts until it is removed.
    FinishOverride { environment: &'a Name },
    /// The record of reveals has been printed.
    HostDecryptionIsUnrecorded,
    /// The record of reveals has other names than the one asked for.
    AskWithoutPerson { names: String },
    /// `env set` has named an environment that does not exist.
    CreateEnvironment { environment: &'a Name },
    /// `env copy` has added secrets without their values.
    FillCopiedSecrets { target: &'a Name, empty: String },
}

impl Hint<'_> {
    pub fn print(self) {
        stderr::hint(&self.to_string());
    }
}

impl fmt::Display for Hint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Hint::ResolveVaultConflict { environment, names } => write!(
                f,
                "{environment} outranks Symfony's vault for {names}; remove each from the vault, or \
                 with `cfgctl env unset`"
            ),
            Hint::SaveRecoveryKey => f.write_str(
                "before you delete the secrets from the files, save the store's one recovery key \
                 with `cfgctl env recovery-key FILE`",
            ),
            Hint::RedactPlaintext { environment, name } => {
                let key = environment.key(name);
                write!(
                    f,
                    "the history still has earlier values of {name} in plaintext; `cfgctl redact {key}` \
                     removes them"
                )
            }
            Hint::EncryptCopies { name } => write!(
                f,
                "the plaintext of {name} remains in earlier backups, and in each environment that has a copy; \
                 encrypt those copies, or change the value"
            ),
            Hint::FinishOverride { environment } => write!(
                f,
                "repeat this on each host. Later, store the values with `cfgctl env set`, and run \
                 `sudo cfgctl env override {environment} --remove`"
            ),
            Hint::HostDecryptionIsUnrecorded => f.write_str(
                "programs that decrypt on their host leave no record; `cfgctl env access ENV` lists \
                 their unix users",
            ),
            Hint::AskWithoutPerson { names } => write!(
                f,
                "the record also names {names}; if this person has used sudo or another of these \
                 names, ask again without --person"
            ),
            Hint::CreateEnvironment { environment } => write!(
                f,
                "to move an application with its .env, run `cfgctl env setup {environment} DIR`; to \
                 start without variables, run `cfgctl env create {environment}`"
            ),
            Hint::FillCopiedSecrets { target, empty } => write!(
                f,
                "these secrets are empty until you run `cfgctl env set {target} NAME`: {empty}"
            ),
        }
    }
}
