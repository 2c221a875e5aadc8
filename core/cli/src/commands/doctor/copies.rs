//! The part of `cfgctl doctor` that finds the secrets which only one machine has.

use cfgstore_client::Client;
use cfgstore_client::environments::Elsewhere;
use cfgstore_common::join_abbreviated;
use cfgstore_vocabulary::{Topic, codes};

use super::report::Report;
use crate::steps::recoverable::wording::HOW_TO_COPY;

/// Examines the environments that the caller may read. Other parts report a store that does not answer, and a recovery
/// key that is not saved.
pub async fn examine_copies(client: &Client, report: &mut Report) {
    let mut missing = Vec::new();
    let mut outdated = Vec::new();
    for environment in client.environments_with_recovery().await.unwrap_or_default() {
        let Some(recovery) = environment.recovery.filter(|recovery| recovery.has_secrets) else {
            continue;
        };
        match recovery.elsewhere() {
            Elsewhere::Current => {}
            // A backup command that has worked before catches up by itself.
            Elsewhere::Incomplete | Elsewhere::Outdated if recovery.expects_copy => {}
            Elsewhere::Nothing | Elsewhere::Incomplete => missing.push(environment.name),
            Elsewhere::Outdated => outdated.push(environment.name),
        }
    }

    if !missing.is_empty() {
        let names = join_abbreviated(missing);
        let message = format!(
            "no backup with the secrets and all variables of {names} is known to be on another machine"
        );
        report.add(Topic::Backup.problem(codes::LOCAL_BACKUPS, message, HOW_TO_COPY));
    }
    if !outdated.is_empty() {
        let names = join_abbreviated(outdated);
        let message = format!(
            "a secret of {names} has changed since the last backup that was copied to another machine"
        );
        report.add(Topic::Backup.warning("outdated_copy", message, HOW_TO_COPY));
    }
}
