//! Says why an environment might not survive the loss of its store, and what to do about that.

use cfgstore_client::environment::Name;
use cfgstore_client::{Message, cause};

/// The remedy for variables that no other machine has.
pub const HOW_TO_COPY: &str = "on the store's machine, copy the file that `sudo cfgctl backup create` names to another one, \
    and run `sudo cfgctl backup confirm-copy FILE`. Or let a command copy each backup, as in docs/operate/backup.md";

/// Why a restore might not bring the variables back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RecoveryProblem {
    /// The member does not say.
    Unknown,
    RecoveryKeyUnsaved,
    SecretsLocked,
    NotCopied,
    /// A backup command is set, and has not failed.
    CopyUnfinished,
}

impl RecoveryProblem {
    pub fn message(self, environment: &Name) -> Message {
        match self {
            RecoveryProblem::Unknown => {
                cause!("the store does not say whether {environment} would survive its loss")
                    .hint("upgrade and restart its members")
            }
            RecoveryProblem::RecoveryKeyUnsaved => {
                cause!("the recovery key is not saved, and no backup restores secrets without it")
                    .hint("run `sudo cfgctl env recovery-key recovery.key` on the store's machine")
            }
            RecoveryProblem::SecretsLocked => {
                cause!("this store cannot decrypt some of its secrets, which `sudo cfgctl status` names")
                    .hint("run `sudo cfgctl env unlock FILE` with the recovery key")
            }
            RecoveryProblem::NotCopied => {
                cause!("no backup with the present values of {environment} is known to be on another machine")
                    .hint(HOW_TO_COPY)
            }
            RecoveryProblem::CopyUnfinished => {
                cause!("the backup command has not yet copied the present values of {environment}")
                    .hint("wait until it has finished")
            }
        }
    }
}
