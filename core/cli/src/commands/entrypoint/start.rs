//! Waits until a container's application can read its keys and variables, and decides where they come from.
//!
//! The best source is the agent's mirror while the agent reaches the cluster. During an outage, the container starts
//! with the newer of two copies: the one that the agent has kept in the volume, or an exported outage copy. If the
//! cluster answers and refuses the container, neither is used.
//!
//! The *agent* is the container's `cfgstored`, and its *mirror* is the copy of the store that it publishes in shared
//! memory. The outage copy is a file from `cfgctl env export --outage-copy`.

use std::time::{Duration, Instant};

use cfgstore_client::container::{self, ENVIRONMENT_VARIABLE};
use cfgstore_client::{Error, ErrorKind, Message, cause, join_token};

use super::outage_copy::OutageCopy;
use super::processes::Processes;
use super::reader::{CommandValues, PATIENCE, VariableReader};
use super::respite::Respite;
use super::store::ContainerStore;
use super::wording::Notice;
use crate::failure::Failure;
use crate::stderr;

/// The exported copy is used only after this time. A join with a working cluster takes less, even during an election,
/// unless a machine is overloaded.
const COPY_DELAY: Duration = Duration::from_secs(4);

/// Polls the agent until the variables of the container's environment can be read, and returns them. After `timeout`,
/// it takes whichever copy is usable, or fails.
pub fn wait(
    processes: &mut Processes,
    store: &ContainerStore,
    reader: &VariableReader,
    mut copy: Option<&mut OutageCopy>,
    timeout: Duration,
) -> Result<CommandValues, Failure> {
    let began = Instant::now();
    let mut serving_since: Option<Instant> = None;
    let mut has_explained_wait = false;
    let mut respite = Respite::new(processes.token().cloned());
    // During an outage, the exported copy counts only if it is newer than the one in the volume.
    let exported_revision = copy
        .as_ref()
        .map(|copy| copy.saved.revision)
        .filter(|revision| *revision > store.revision_in_volume);

    loop {
        processes.poll(began.elapsed())?;
        let is_late = began.elapsed() >= timeout;
        let status = reader.status();

        // A new agent's answers may change in its first seconds, as it reaches the cluster and gets its permissions.
        // They count as settled once it has answered for `PATIENCE`.
        if status.is_some() {
            serving_since.get_or_insert_with(Instant::now);
        }
        let has_served_long =
            status.is_some() && serving_since.is_some_and(|since| since.elapsed() >= PATIENCE);
        let is_settled = is_late || has_served_long;
        // The mirror's generation is 0 until the agent has published one.
        let is_current = status
            .as_ref()
            .is_some_and(|status| status.mirror_generation > 0 && status.last_error.is_empty());
        let mut wants_outage_copy = exported_revision.is_some() && (is_late || began.elapsed() >= COPY_DELAY);
        // If a member of the cluster answers, the agent gets some extra time to join, the *respite*, before a copy is
        // used. `is_granted` may block, so this is a closure that runs only when it is needed.
        let mut may_use_copy = || is_late || is_current || !respite.is_granted(began.elapsed());

        // Each arm either returns the values, or fails at once, or yields the `failure` to report if the time is up.
        let failure = match status {
            Some(status) if status.publish_failed => {
                return Err(Failure::unreachable(status.last_error)
                    .with_hint("give /dev/shm more space, as with --shm-size"));
            }

            // The agent reaches the cluster.
            Some(_) if is_current => {
                let error = match reader.read(is_current) {
                    Ok(values) => return Ok(values),
                    Err(error) => error,
                };

                // The read has failed although the cluster is up. The outage copy is then used only if the cluster has
                // lost its encryption keys (`Sealed`), and never if it refuses this container.
                wants_outage_copy = false;
                if is_settled {
                    wants_outage_copy =
                        copy.is_some() && error.kind == ErrorKind::Sealed && !reader.is_refusal(&error);
                    if !wants_outage_copy {
                        return Err(with_container_hint(error, store));
                    }
                    Notice::ClusterLacksKeys.log();
                }
                error.into()
            }

            // The agent does not reach the cluster, and has published the copy that it had.
            Some(status) if status.mirror_generation > 0 => match reader.read(is_current) {
                // The exported copy is newer, and is served below.
                Ok(_) if exported_revision > Some(status.mirror_revision) => no_answer(store, timeout),
                Ok(values) if is_settled && may_use_copy() => {
                    stderr::say(&format!(
                        "warning: starting with a stored copy of revision {}",
                        status.mirror_revision
                    ));
                    return Ok(values);
                }
                Ok(_) => continue,
                Err(error) => {
                    // A container that the cluster has removed must not start from the exported copy.
                    wants_outage_copy &= !reader.is_withdrawn();
                    if is_settled && !has_explained_wait {
                        has_explained_wait = true;
                        stderr::say(&format!("waiting: {error}"));
                    }
                    if store.other_user_hint.is_some() {
                        with_container_hint(error, store)
                    } else {
                        error.into()
                    }
                }
            },

            _ => no_answer(store, timeout),
        };

        if let Some(copy) = copy.as_mut()
            && wants_outage_copy
            && may_use_copy()
        {
            return copy.serve(&store.place);
        }
        if is_late {
            return Err(failure);
        }
    }
}

fn no_answer(store: &ContainerStore, timeout: Duration) -> Failure {
    let hint = match &store.other_user_hint {
        Some(hint) => hint,
        None if store.has_other_copy => {
            "the volume has only the copy of another token or user id; start with those until the cluster returns"
        }
        None => {
            "see the messages above; to start during an outage, keep /var/lib/cfgstore on a volume, or set CFGSTORE_OUTAGE_COPY"
        }
    };
    Failure::unreachable(
        cause!("the store has not answered within {timeout:?}, and this container has no copy of it")
            .hint(hint),
    )
}

/// Replaces the error's hint with one for containers. The usual hint, to grant access to this host, is useless here,
/// because the container is gone after its failed start.
fn with_container_hint(error: Error, store: &ContainerStore) -> Failure {
    let hint = match &store.other_user_hint {
        Some(hint) => hint.clone(),
        None if store.is_standalone => format!(
            "set {}, or import the environment in a container that names none",
            join_token::VARIABLE
        ),
        None => "compare the name with `cfgctl env list`, and use a token that was created with --env for it"
            .to_owned(),
    };
    Error::new(error.kind, Message::new(error.exact().cause).hint(hint)).into()
}

/// Warns if the container was granted an environment's encryption keys, but names no environment. Its operator has then
/// probably forgotten that setting.
pub fn warn_of_unused_grant(store: &ContainerStore) {
    if !store.is_standalone && container::file(container::LINKS).is_none() {
        let granted = cfgstore_mirror::all_offered_keys(&store.place.mirror_link()).unwrap_or_default();
        if let Some((name, _)) = granted.first() {
            stderr::say(&format!(
                "warning: {ENVIRONMENT_VARIABLE} is not set, so the command does not get the variables of {name}"
            ));
        }
    }
}
