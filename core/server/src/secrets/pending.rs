//! The work that follows a write, and that this member has yet to do: redactions, and rotations that have failed.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_client::seal::is_managed;
use cfgstore_common::{IgnorePoison, join_abbreviated};
use cfgstore_store::{Record, State};
use tokio::sync::{Notify, watch};

use super::{data_keys_key, key_record};

/// How long the response to a write waits for its redaction. It is below the clients' default timeout.
const REDACTION_TIMEOUT: Duration = Duration::from_secs(3);

/// Connects the calls that write secrets with the task that redacts their earlier plaintext.
pub(crate) struct PendingRedactions {
    /// The earliest revision for which a call has waited since the task last looked, or `i64::MAX`.
    earliest_awaited: AtomicI64,
    /// Wakes the task.
    pub awaited: Notify,
    /// The revision up to which the task has tried to redact.
    pub attempted: watch::Sender<i64>,
}

impl Default for PendingRedactions {
    fn default() -> PendingRedactions {
        PendingRedactions {
            earliest_awaited: AtomicI64::new(i64::MAX),
            awaited: Notify::new(),
            attempted: watch::Sender::default(),
        }
    }
}

impl PendingRedactions {
    /// If `revision` has written a secret, waits until its earlier plaintext is redacted. The write has succeeded in any
    /// case, and the task repeats what has failed, so this returns no error.
    pub async fn wait(&self, state: &State, revision: i64) {
        if !may_have_written_secret(state, revision) {
            return;
        }
        self.earliest_awaited.fetch_min(revision, Ordering::SeqCst);
        self.awaited.notify_one();
        let mut attempted = self.attempted.subscribe();
        let _ = tokio::time::timeout(REDACTION_TIMEOUT, attempted.wait_for(|last| *last >= revision)).await;
    }

    /// Returns the earliest revision for which a call has waited since the last time, or `i64::MAX`.
    pub fn take_earliest_awaited(&self) -> i64 {
        self.earliest_awaited.swap(i64::MAX, Ordering::SeqCst)
    }
}

fn may_have_written_secret(state: &State, revision: i64) -> bool {
    if state.environments().next().is_none() {
        return false;
    }
    // The changes of a compacted revision are unknown.
    let Ok(changes) = state.changes(revision) else {
        return true;
    };
    let mut written = changes.take_while(|record| record.mod_revision() == revision);
    written.any(|record| is_managed(record.value()))
}

/// The environments whose data key this member has failed to replace after a revocation, each with the revision that
/// its keys had then.
#[derive(Default)]
pub(crate) struct FailedRotations(Mutex<BTreeMap<Name, i64>>);

impl FailedRotations {
    pub fn add(&self, state: &State, environment: &Name) {
        let revision = revision_of_keys(state, environment);
        self.0
            .lock()
            .ignore_poison()
            .insert(environment.clone(), revision);
    }

    /// Names the existing environments that have had no rotation since, if there are any.
    pub fn remaining(&self, state: &State) -> Option<String> {
        let mut failed = self.0.lock().ignore_poison();
        failed.retain(|environment, revision| *revision >= revision_of_keys(state, environment));
        let existing = failed
            .keys()
            .filter(|environment| state.has_environment(environment));
        let names = join_abbreviated(existing.map(ToString::to_string));
        if names.is_empty() {
            return None;
        }
        Some(names)
    }
}

fn revision_of_keys(state: &State, environment: &Name) -> i64 {
    key_record(state, &data_keys_key(environment)).map_or(0, Record::mod_revision)
}
