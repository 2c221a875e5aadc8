//! Waits until a container's application can read its keys and variables.
//!
//! [`choose_source`] decides whether they come from the agent's mirror or from the exported copy. During an outage, the
//! mirror has the last copy that the agent has kept in the volume. This module decides how long the container waits for
//! its cluster before it takes either copy.

use std::time::{Duration, Instant};

use cfgstore_client::container;
use cfgstore_client::{AgentStatus, Error, ErrorCode, ErrorKind};
use cfgstore_link_values::disk::source::{
    Candidate, Freshness, MirrorFacts, MirrorState, ValueSource, choose_source,
};

use super::cluster_wait::ClusterWait;
use super::hold_wait::HoldWait;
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

/// One attempt to read the variables from the mirror that the agent has published.
struct MirrorRead {
    /// Whether the agent reaches the cluster.
    is_connected: bool,
    revision: i64,
    values: Result<CommandValues, Error>,
}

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
    let mut hold_wait = HoldWait::default();
    let mut cluster_wait = ClusterWait::new(processes.token().cloned());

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
        let is_exported_copy_due = has_timed_out || started_at.elapsed() >= OUTAGE_COPY_DELAY;

        // The wait gives an operator the time to restore the store with `docker exec`.
        if let Some(status) = &status
            && status.last_error_code == Some(ErrorCode::NoData)
        {
            if has_timed_out {
                return Err(Failure::unreachable(status.last_error.clone()));
            }
            if !std::mem::replace(&mut has_explained_wait, true) {
                stderr::say(&format!("waiting: {}", status.last_error));
            }
            continue;
        }

        let may_be_restored = status.as_ref().is_some_and(|status| !status.is_never_restored);
        let read = match status {
            Some(status) => read_mirror(status, reader)?,
            None => None,
        };
        let is_connected = read.as_ref().is_some_and(|read| read.is_connected);
        let error = read.as_ref().and_then(|read| read.values.as_ref().err());
        if is_connected && error.is_some() && !is_settled {
            continue;
        }
        let has_cluster_values = is_connected && error.is_none() && !store.is_standalone;
        if has_cluster_values && may_be_restored && hold_wait.should_wait(reader, has_timed_out)? {
            continue;
        }
        let chosen_copy = copy
            .as_deref_mut()
            .filter(|copy| choose(read.as_ref(), copy, store, reader) == ValueSource::Copy);

        // The cluster answers, so waiting changes nothing.
        if is_connected && let Some(read) = read {
            let Some(copy) = chosen_copy else {
                return read.values.map_err(|error| read_failure(error, store));
            };
            Notice::ClusterLacksKeys.log();
            return copy.serve(&store.runtime_paths);
        }

        if let Some(error) = error
            && is_settled
            && !has_explained_wait
        {
            has_explained_wait = true;
            stderr::say(&format!("waiting: {error}"));
        }
        // If a member of the cluster answers, the agent gets some extra time to join before a copy is
        // used. `should_keep_waiting` may block, so this is a closure that runs only when it is needed.
        let mut may_use_copy = || has_timed_out || !cluster_wait.should_keep_waiting(started_at.elapsed());

        match (chosen_copy, read.map(|read| (read.revision, read.values))) {
            (Some(copy), _) if is_exported_copy_due && may_use_copy() => {
                return copy.serve(&store.runtime_paths);
            }
            (None, Some((revision, Ok(values)))) if is_settled && may_use_copy() => {
                Notice::StartsWithStoredCopy { revision }.log();
                return Ok(values);
            }
            _ if !has_timed_out => {}
            (_, Some((_, Err(error)))) if store.other_user_hint.is_some() => {
                return Err(read_failure(error, store));
            }
            (_, Some((_, Err(error)))) => return Err(error.into()),
            _ => return Err(timeout_failure(store, timeout)),
        }
    }
}

/// Returns `None` if the agent has published no mirror yet, and fails if it cannot publish one.
fn read_mirror(status: AgentStatus, reader: &VariableReader) -> Result<Option<MirrorRead>, Failure> {
    if status.publish_failed {
        return Err(
            Failure::unreachable(status.last_error).with_hint("give /dev/shm more space, as with --shm-size")
        );
    }
    if status.mirror_generation == 0 {
        return Ok(None);
    }
    let is_connected = status.last_error.is_empty();
    Ok(Some(MirrorRead {
        is_connected,
        revision: status.mirror_revision,
        values: reader.read(is_connected),
    }))
}

/// Chooses between the mirror and the exported copy.
fn choose(
    read: Option<&MirrorRead>,
    copy: &OutageCopy,
    store: &ContainerStore,
    reader: &VariableReader,
) -> ValueSource {
    // The agent's status names no store. The rules for an exported copy compare only revisions.
    let readable = |read: &MirrorRead, freshness| {
        MirrorState::Readable(MirrorFacts::intact(
            copy.exported.cluster_id,
            read.revision,
            freshness,
        ))
    };
    let mirror = read.map_or(MirrorState::Absent, |read| match &read.values {
        Ok(_) if read.is_connected => readable(read, Freshness::Current),
        Ok(_) => readable(read, Freshness::Unconfirmed),
        Err(error) if read.is_connected => {
            if error.kind == ErrorKind::Sealed && !reader.is_denied_by_cluster(error) {
                MirrorState::Locked
            } else {
                MirrorState::Refusing
            }
        }
        Err(_) if reader.is_access_revoked() => MirrorState::Refusing,
        Err(_) => MirrorState::Absent,
    });
    let candidate = Candidate::Exported {
        revision: copy.exported.revision,
        revision_in_volume: store.revision_in_volume,
    };
    choose_source(mirror, candidate)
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
