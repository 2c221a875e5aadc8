//! Waits until the application can read its keys and variables.

use std::time::{Duration, Instant};

use cfgstore_client::container::{self, ENVIRONMENT_VARIABLE};
use cfgstore_client::{Error, ErrorKind, Message, cause, join_token};

use super::outage_copy::OutageCopy;
use super::processes::Processes;
use super::reader::{Found, PATIENCE, Reader};
use super::respite::Respite;
use super::store::Store;
use crate::failure::Failure;
use crate::stderr;

/// A join with a working cluster takes less, even during an election, unless a machine is overloaded.
const COPY_DELAY: Duration = Duration::from_secs(4);

/// Returns the variables of the linked environment.
pub fn wait(
    processes: &mut Processes,
    store: &Store,
    reader: &Reader,
    mut copy: Option<&mut OutageCopy>,
    timeout: Duration,
) -> Result<Found, Failure> {
    let (began, mut serving_since, mut has_said_why) = (Instant::now(), None, false);
    let exported = copy
        .as_ref()
        .map(|it| it.saved.revision)
        .filter(|it| *it > store.revision_in_volume);
    let mut respite = Respite::new(processes.token().cloned());
    loop {
        processes.poll(began.elapsed())?;
        let (is_late, status) = (began.elapsed() >= timeout, reader.status());
        let is_final = is_late
            || status.is_some() && serving_since.get_or_insert_with(Instant::now).elapsed() >= PATIENCE;
        let mut needs_copy = exported.is_some() && (is_late || began.elapsed() >= COPY_DELAY);
        let has_answer = status
            .as_ref()
            .is_some_and(|status| status.mirror_generation > 0 && status.last_error.is_empty());
        let mut may_use_copy = || is_late || has_answer || !respite.is_granted(began.elapsed());

        let failure = match status {
            Some(status) if status.publish_failed => {
                return Err(Failure::unreachable(status.last_error)
                    .with_hint("give /dev/shm more space, as with --shm-size"));
            }
            Some(status) if status.mirror_generation > 0 => {
                let is_current = status.last_error.is_empty();
                match reader.read(is_current) {
                    Ok(found) if is_current => return Ok(found),
                    Ok(_) if exported > Some(status.mirror_revision) => no_answer(store, timeout),
                    Ok(found) if is_final && may_use_copy() => {
                        stderr::say(&format!(
                            "warning: starting with a stored copy of revision {}",
                            status.mirror_revision
                        ));
                        return Ok(found);
                    }
                    Ok(_) => continue,
                    Err(error) if is_current => {
                        if is_final
                            && (copy.is_none()
                                || error.kind != ErrorKind::Sealed
                                || reader.is_refusal(&error))
                        {
                            return Err(explain(error, store));
                        }
                        needs_copy = is_final;
                        if needs_copy {
                            stderr::say(
                                "warning: the cluster has no keys for the secrets; after a restore, run `cfgctl env unlock FILE` on a member",
                            );
                        }
                        error.into()
                    }
                    Err(error) => {
                        needs_copy &= !reader.is_withdrawn();
                        if is_final && !std::mem::replace(&mut has_said_why, true) {
                            stderr::say(&format!("waiting: {error}"));
                        }
                        store
                            .other_user
                            .as_ref()
                            .map_or(error.clone().into(), |_| explain(error, store))
                    }
                }
            }
            _ => no_answer(store, timeout),
        };
        match copy.as_mut() {
            Some(copy) if needs_copy && may_use_copy() => return copy.serve(&store.place),
            _ if is_late => return Err(failure),
            _ => {}
        }
    }
}

fn no_answer(store: &Store, timeout: Duration) -> Failure {
    let hint = match &store.other_user {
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

/// The usual advice is for hosts, which outlive a grant.
fn explain(error: Error, store: &Store) -> Failure {
    let hint = match &store.other_user {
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

pub fn warn_of_unused_grant(store: &Store) {
    if !store.is_standalone && container::file(container::LINKS).is_none() {
        let granted = cfgstore_mirror::all_offered_keys(&store.place.mirror_link()).unwrap_or_default();
        if let Some((name, _)) = granted.first() {
            stderr::say(&format!(
                "warning: {ENVIRONMENT_VARIABLE} is not set, so the command does not get the variables of {name}"
            ));
        }
    }
}
