//! Says why an environment might not survive the loss of its store, and what to do about that.

use std::path::Path;

use cfgstore_client::environment::Name;
use cfgstore_client::{Message, cause};

/// Why a restore might not bring the variables back.
pub enum RecoveryProblem<'a> {
    /// The caller may not ask whether the recovery key is saved.
    NotAdministrator,
    RecoveryKeyUnsaved,
    SecretsLocked,
    NoCurrentBackup {
        dir: &'a Path,
        environment: &'a Name,
    },
}

impl From<RecoveryProblem<'_>> for Message {
    fn from(problem: RecoveryProblem<'_>) -> Message {
        match problem {
            RecoveryProblem::NotAdministrator => {
                cause!("only an administrator can tell whether the recovery key is saved")
                    .hint("repeat the command with sudo, or as a user with the root role")
            }
            RecoveryProblem::RecoveryKeyUnsaved => {
                cause!("the recovery key is not saved, and no backup restores secrets without it")
                    .hint("run `sudo cfgctl env recovery-key recovery.key`")
            }
            RecoveryProblem::SecretsLocked => {
                cause!("this store cannot decrypt some of its secrets, which `sudo cfgctl status` names")
                    .hint("run `sudo cfgctl env unlock FILE` with the recovery key")
            }
            RecoveryProblem::NoCurrentBackup { dir, environment } => cause!(
                "{} has no current backup of the variables of {environment}",
                dir.display()
            )
            .hint("run `sudo cfgctl backup create`"),
        }
    }
}

pub fn how_to_verify_on_member(environment: &Name) -> String {
    format!(
        "only a member can tell whether a backup restores {environment}; there, run `sudo cfgctl backup create`, and \
         then `sudo cfgctl backup verify --recovery-key FILE` with the file from `sudo cfgctl env recovery-key FILE`"
    )
}
