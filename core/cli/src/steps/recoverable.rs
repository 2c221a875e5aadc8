//! Decides whether an environment would survive the loss of its store's machine, from the facts that a member reports.
//!
//! That takes a copy of its variables elsewhere. If there are secrets, it also takes a saved recovery key, without which
//! nobody can decrypt them from a backup.

pub mod wording;

use std::time::Duration;

use cfgstore_client::Client;
use cfgstore_client::environment::Name;
use cfgstore_client::environments::{Elsewhere, Recovery};
use tokio::time::{Instant, sleep};

use self::wording::RecoveryProblem;
use crate::failure::Failure;
use crate::stderr;

/// The backup of new values takes about 15 seconds to begin, and the backup command then has to copy it.
const COPY_WAIT_TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Returns why the environment might not survive. It waits for a backup command that is about to copy it.
pub async fn find_problem(client: &Client, environment: &Name) -> Result<Option<RecoveryProblem>, Failure> {
    let mut problem = fetch_problem(client, environment).await?;
    if problem == Some(RecoveryProblem::CopyUnfinished) {
        stderr::say("note: waiting until the backup command has copied the new values");
    }

    let deadline = Instant::now() + COPY_WAIT_TIMEOUT;
    while problem == Some(RecoveryProblem::CopyUnfinished) && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
        problem = fetch_problem(client, environment).await?;
    }
    Ok(problem)
}

async fn fetch_problem(client: &Client, environment: &Name) -> Result<Option<RecoveryProblem>, Failure> {
    let mut all = client.environments_with_recovery().await?.into_iter();
    let found = all.find(|known| known.name == environment.as_str());
    Ok(match found.and_then(|known| known.recovery) {
        Some(recovery) => judge(&recovery),
        None => Some(RecoveryProblem::Unknown),
    })
}

fn judge(recovery: &Recovery) -> Option<RecoveryProblem> {
    if recovery.has_secrets && recovery.is_locked {
        return Some(RecoveryProblem::SecretsLocked);
    }
    if recovery.has_secrets && recovery.is_key_unsaved {
        return Some(RecoveryProblem::RecoveryKeyUnsaved);
    }
    match recovery.elsewhere() {
        Elsewhere::Current => None,
        _ if recovery.expects_copy => Some(RecoveryProblem::CopyUnfinished),
        _ => Some(RecoveryProblem::NotCopied),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_need_a_saved_key_and_every_variable_a_copy() {
        use RecoveryProblem::{CopyUnfinished, NotCopied, RecoveryKeyUnsaved, SecretsLocked};
        for (elsewhere, facts, expected) in [
            (Elsewhere::Current, "secrets", None),
            (Elsewhere::Current, "unsaved locked", None),
            (Elsewhere::Current, "secrets unsaved", Some(RecoveryKeyUnsaved)),
            (Elsewhere::Current, "secrets locked", Some(SecretsLocked)),
            (Elsewhere::Nothing, "", Some(NotCopied)),
            (Elsewhere::Outdated, "secrets", Some(NotCopied)),
            (Elsewhere::Incomplete, "secrets command", Some(CopyUnfinished)),
        ] {
            let recovery = Recovery {
                elsewhere: elsewhere.into(),
                expects_copy: facts.contains("command"),
                has_secrets: facts.contains("secrets"),
                is_key_unsaved: facts.contains("unsaved"),
                is_locked: facts.contains("locked"),
            };
            assert_eq!(judge(&recovery), expected, "{elsewhere:?} {facts}");
        }
    }
}
