//! Puts the problems of automatic backups into sentences, for the log and the status. Nothing here decides anything.

use std::io;
use std::path::Path;

use cfgstore_os::Machine;

/// A problem of the automatic backups. Its text follows the prefix `backups: `, so "none" and "one" mean backups.
pub(super) enum BackupProblem<'a> {
    /// The store is new, although `dir` has backups of the store with this id.
    DataMayBeLost { dir: &'a Path, store: &'a str },
    /// The member has had no `--on-backup` since a restore. `file` names the program that it had before.
    HookLost { file: &'a Path },
    /// The command of `--on-backup` has failed.
    HookFailed { cause: String },
    /// A scheduled backup is late, because no majority confirms that this member's data is current.
    Overdue,
    /// The directory of the backups cannot be read or written.
    Disk { dir: &'a Path, error: io::Error },
}

impl BackupProblem<'_> {
    pub fn into_text(self) -> String {
        match self {
            BackupProblem::DataMayBeLost { dir, store } => format!(
                "DATA MAY BE LOST: this store started empty, but {} has backups of an earlier one. If this was a \
                 member of a cluster that still works, use `cfgctl cluster remove NAME` there and join again. Otherwise \
                 run `cfgctl backup restore`, or move the files *-{store}-* away to dismiss this",
                dir.display()
            ),
            BackupProblem::HookLost { file } => Machine::detect().adapt_hint(&format!(
                "none has left this machine since the restore, which lost the --on-backup command; set it again \
                 ({file:?} names its program), or do without it: `sudo rm {file:?}`"
            )),
            BackupProblem::HookFailed { cause } => {
                format!("--on-backup failed ({cause}); try it as the server's user")
            }
            BackupProblem::Overdue => {
                "one is overdue, because this member lags or has no leader; start the others".to_owned()
            }
            BackupProblem::Disk { dir, error } => {
                let remedy = if error.kind() == io::ErrorKind::ReadOnlyFilesystem {
                    "under systemd, add it to the unit's ReadWritePaths= (see docs/operate/hosts.md#the-systemd-service)"
                } else {
                    "check its owner and free space"
                };
                format!("cannot back up to {}: {error}; {remedy}, or set --backup-dir", dir.display())
            }
        }
    }
}
