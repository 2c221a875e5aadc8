//! Waits until a container's application can read its keys and variables, and decides where they come from.
//!
//! The best source is the agent's mirror while the agent reaches the cluster. During an outage, the container starts
//! with the newer of two copies: the one that the agent has kept in the volume, or an exported outage copy. If the
//! cluster answers and refuses the container, neither is used.
//!
//! The outage copy is a file from `cfgctl env export --outage-copy`.

use std::time::{Duration, Instant};

use cfgstore_client::container;
use cfgstore_client::{Error, ErrorKind};

use super::cluster_wait::ClusterWait;
use super::outage_copy::OutageCopy;
use super::processes::Processes;
use super::reader::{AGENT_SETTLE_TIME, CommandValues, VariableReader};
use super::store::ContainerStore;
use super::wording::{Notice, StartError};
use crate::failure::Failure;
use crate::stderr;

/// The exported copy is used only after this time. A join with a working cluster takes less, even during an election,
/// unless a machine is overloaded.
const OUTAGE_COPY_DELAY: Duration = Duration::from_secs(4);

/// Polls the agent until the variables of the container's environment can be read, and returns them. After `timeout`,
/// it takes whichever copy is usable, or fails.
pub fn wait_for_variables(
    processes: &mut Processes,
    store: &ContainerStore,
    reader: &VariableReader,
    mut copy: Option<&mut OutageCopy>,
    timeout: Duration,
) -> Result<CommandValues, Failure> {
    let started_at = Instant::now();
    let mut serving_since: Option<Instant> = None;
    let mut has_explained_wait = false;
    let mut cluster_wait = ClusterWait::new(processes.token().cloned());
    // During an outage, the exported copy counts only if it is newer than the one in the volume.
    let exported_revision = copy
        .as_ref()
        .map(|copy| copy.exported.revision)
        .filter(|revision| *revision > store.revision_in_volume);

    loop {
        processes.poll(started_at.elapsed())?;
        let has_timed_out = started_at.elapsed() >= timeout;
        let status = reader.status();

        // A new agent's answers may change in its first seconds, as it reaches the cluster and gets its permissions.
        // They count as settled once it has answered for `AGENT_SETTLE_TIME`.
        if status.is_some() {
            serving_since.get_or_insert_with(Instant::now);
        }
        let has_served_long =
            status.is_some() && serving_since.is_some_and(|since| since.elapsed() >= AGENT_SETTLE_TIME);
        let is_settled = has_timed_out || has_served_long;
        // The mirror's generation is 0 until the agent has published one.
        let is_connected = status
            .as_ref()
            .is_some_and(|status| status.mirror_generation > 0 && status.last_error.is_empty());
        let mut wants_outage_copy =
            exported_revision.is_some() && (has_timed_out || started_at.elapsed() >= OUTAGE_COPY_DELAY);
        // If a member of the cluster answers, the agent gets some extra time to join before a copy is
        // used. `should_keep_waiting` may block, so this is a closure that runs only when it is needed.
        let mut may_use_copy =
            || has_timed_out || is_connected || !cluster_wait.should_keep_waiting(started_at.elapsed());

        // Each arm either returns the values, or fails at once, or yields the `failure` to report if the time is up.
        let failure = match status {
            Some(status) if status.publish_failed => {
                return Err(Failure::unreachable(status.last_error)
                    .with_hint("give /dev/shm more space, as with --shm-size"));
            }

            // The agent reaches the cluster.
            Some(_) if is_connected => {
                let error = match reader.read(is_connected) {
                    Ok(values) => return Ok(values),
                    Err(error) => error,
                };

                // The read has failed although the cluster is up. The outage copy is then used only if the cluster has
                // lost its encryption keys (`Sealed`), and never if it refuses this container.
                wants_outage_copy = false;
                if is_settled {
                    wants_outage_copy = copy.is_some()
                        && error.kind == ErrorKind::Sealed
                        && !reader.is_denied_by_cluster(&error);
                    if !wants_outage_copy {
                        return Err(read_failure(error, store));
                    }
                    Notice::ClusterLacksKeys.log();
                }
                error.into()
            }

            // The agent does not reach the cluster, and has published the copy that it had.
            Some(status) if status.mirror_generation > 0 => match reader.read(is_connected) {
                // The exported copy is newer, and is served below.
                Ok(_) if exported_revision > Some(status.mirror_revision) => timeout_failure(store, timeout),
                Ok(values) if is_settled && may_use_copy() => {
                    Notice::StartsWithStoredCopy {
                        revision: status.mirror_revision,
                    }
                    .log();
                    return Ok(values);
                }
                Ok(_) => continue,
                Err(error) => {
                    // A container that the cluster has removed must not start from the exported copy.
                    wants_outage_copy &= !reader.is_access_revoked();
                    if is_settled && !has_explained_wait {
                        has_explained_wait = true;
                        stderr::say(&format!("waiting: {error}"));
                    }
                    if store.other_user_hint.is_some() {
                        read_failure(error, store)
                    } else {
                        error.into()
                    }
                }
            },

            _ => timeout_failure(store, timeout),
        };

        if let Some(copy) = copy.as_mut()
            && wants_outage_copy
            && may_use_copy()
        {
            return copy.serve(&store.runtime_paths);
        }
        if has_timed_out {
            return Err(failure);
        }
    }
}

fn timeout_failure(store: &ContainerStore, timeout: Duration) -> Failure {
    Failure::from(StartError::Timeout {
        timeout,
        other_user_hint: store.other_user_hint.as_deref(),
        has_other_copy: store.has_other_copy,
    })
}

fn read_failure(error: Error, store: &ContainerStore) -> Failure {
    Failure::from(StartError::ReadFailed {
        error,
        other_user_hint: store.other_user_hint.as_deref(),
        is_standalone: store.is_standalone,
    })
}

/// Warns if the container was granted an environment's encryption keys, but names no environment. Its operator has then
/// probably forgotten that setting.
pub fn warn_of_unused_grant(store: &ContainerStore) {
    if !store.is_standalone && container::file(container::LINKS).is_none() {
        let granted =
            cfgstore_mirror::all_offered_keys(&store.runtime_paths.mirror_link()).unwrap_or_default();
        if let Some((name, _)) = granted.first() {
            Notice::UnusedGrant { name }.log();
        }
    }
}
