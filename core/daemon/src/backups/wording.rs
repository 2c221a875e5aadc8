//! Puts the problems of automatic backups into sentences, for the log and the status. Nothing here decides anything.

use std::io;
use std::path::Path;

use cfgstore_client::{Message, cause};
use cfgstore_os::Machine;

/// A problem of the automatic backups. Its text follows the prefix `backups: `, so "none" and "one" mean backups.
pub(super) enum BackupProblem<'a> {
    /// The member has had no `--on-backup` since a restore. `file` names the program that it had before.
    HookLost { file: &'a Path },
    /// The command of `--on-backup` has failed.
    HookFailed { cause: String },
    /// That command has succeeded, but with a backup that this member cannot read.
    CopyUnverified { error: io::Error },
    /// A backup that somebody has confirmed as copied is none of those in `dir`.
    NotOfThisStore { dir: &'a Path },
    /// A scheduled backup is late, because no majority confirms that this member's data is current.
    Overdue,
    /// The store seals its backups, and this member lacks the key.
    NoMasterKey,
    /// The directory of the backups cannot be read or written.
    Disk { dir: &'a Path, error: io::Error },
}

impl BackupProblem<'_> {
    pub fn into_message(self) -> Message {
        match self {
            BackupProblem::HookLost { file } => {
                let hint = format!(
                    "set it again ({file:?} names its program), or do without it: `sudo rm {file:?}`"
                );
                cause!("none has left this machine since the restore, which lost the --on-backup command")
                    .hint(Machine::detect().adapt_hint(&hint))
            }
            BackupProblem::HookFailed { cause } => {
                cause!("--on-backup failed ({cause})").hint("try it as the server's user")
            }
            BackupProblem::CopyUnverified { error } => cause!(
                "the one that --on-backup has copied does not count, because it cannot be verified ({error})"
            )
            .hint("take another with `cfgctl backup create`"),
            BackupProblem::NotOfThisStore { dir } => {
                cause!("{} has no backup of this store with that name", dir.display())
                    .hint("copy the file that `cfgctl backup create` prints, and name that")
            }
            BackupProblem::Overdue => {
                cause!("one is overdue, because this member lags or has no leader").hint("start the others")
            }
            BackupProblem::NoMasterKey => cause!(
                "none is taken, because this member lacks the master key that seals them"
            )
            .hint(
                "run `cfgctl env unlock FILE` with the recovery key, or if that is lost, save a new one with \
                     `cfgctl env recovery-key FILE`",
            ),
            BackupProblem::Disk { dir, error } => {
                let remedy = if error.kind() == io::ErrorKind::ReadOnlyFilesystem {
                    "under systemd, add it to the unit's ReadWritePaths= (see docs/operate/hosts.md#the-systemd-service)"
                } else {
                    "check its owner and free space"
                };
                cause!("cannot back up to {}: {error}", dir.display())
                    .hint(format!("{remedy}, or set --backup-dir"))
            }
        }
    }
}
