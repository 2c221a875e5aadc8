//! Copies a member's state into its host's mirrors.
//!
//! Usually only the changes since the last publish are written. Most of cfgstore's own keys below `/_cfgstore/`, such
//! as those of locks, are in no mirror.

use std::time::SystemTime;

use cfgstore_mirror::{Change, Entry, KeyRanges, Origin};
use cfgstore_store::{Range, Record, State};

use super::mirror_writer;
use super::mirrors::Mirrors;

/// The most changes of mirrored keys that [`small_change_batch`] returns. A larger batch usually means that several
/// clients are writing, and is left to the mirror thread.
const MAX_SMALL_BATCH_CHANGES: usize = 4;
/// The most changes that [`small_change_batch`] looks at. This also counts those of other keys, such as locks.
const MAX_SCANNED_CHANGES: usize = 64;

/// Publishes the changes since the last publish. It publishes a full copy instead if:
///
/// - `full` is set, or nothing was published yet (revision 0);
/// - the changes are no longer available; or
/// - the mirror has the data of another store, as when an empty member receives the data of a restored cluster.
pub fn publish(mirrors: &mut Mirrors, cluster_id: u64, state: &State, full: bool) {
    let main = &mirrors.main;
    let published_revision = main.progress().get().revision;
    let is_of_this_store = main
        .current()
        .is_some_and(|current| current.cluster_id() == cluster_id);

    if !full
        && published_revision != 0
        && is_of_this_store
        && let Some(records) = changed_records(state, published_revision)
    {
        if state.revision() == published_revision && !main.is_failing() {
            return;
        }
        let is_published = publish_records(mirrors, state, &records);
        // After a failure, a full copy follows only if the mirror asks for one.
        if is_published || !mirrors.main.needs_full_copy() {
            return;
        }
    }
    publish_full(mirrors, cluster_id, state);
}

/// Publishes `records`, which lead from the mirrors' revision to that of `state`. Returns whether that succeeded.
pub fn publish_records(mirrors: &mut Mirrors, state: &State, records: &[Record]) -> bool {
    let published_revision = mirrors.main.progress().get().revision;
    let changes: Vec<Change<'_>> = records.iter().map(to_change).collect();
    if !mirrors.publish_changes(state.revision(), &changes) {
        return false;
    }

    // The metrics show how long the oldest of these changes took to reach the mirror. A position in the change log is a
    // revision and an index within it, so `u32::MAX` skips all changes of the published revision.
    if let Some(oldest) = state.logged_changes_after((published_revision, u32::MAX)).next() {
        mirrors
            .metrics
            .record_change(oldest.commit.time_unix_ms, SystemTime::now());
    }
    true
}

/// Returns whether [`publish_records`] would write only to the journals.
pub fn can_append_records(mirrors: &Mirrors, state: &State, records: &[Record]) -> bool {
    mirrors.can_append(state.revision(), &Vec::from_iter(records.iter().map(to_change)))
}

fn publish_full(mirrors: &mut Mirrors, cluster_id: u64, state: &State) {
    // As in etcd, a range from NUL to NUL has all keys.
    let nul = bytes::Bytes::from_static(b"\0");
    let range = Range {
        key: nul.clone(),
        range_end: nul,
        ..Default::default()
    };
    // Reading the current revision cannot fail.
    let records = state
        .range(&range)
        .map(|outcome| outcome.records)
        .unwrap_or_default();

    let origin = Origin {
        cluster_id,
        revision: state.revision(),
        restored: false,
    };
    let entries: Vec<Entry<'_>> = records
        .iter()
        .filter(|record| is_mirrored(state, record))
        .map(to_entry)
        .collect();
    mirrors.publish_full(origin, &KeyRanges::all(), &entries);
}

/// Returns the changes after `revision`, oldest first, or `None` if they were compacted.
fn changed_records(state: &State, revision: i64) -> Option<Vec<Record>> {
    let changes = state.changes(revision + 1).ok()?;
    Some(changes.filter(|record| is_mirrored(state, record)).collect())
}

/// Like [`changed_records`], but takes a bounded time, so that it can run on the thread that serves clients. It also
/// returns `None` if there are more than a few changes.
pub fn small_change_batch(state: &State, revision: i64) -> Option<Vec<Record>> {
    let changes = state.changes(revision + 1).ok()?;
    let mut records = Vec::new();
    for (count, record) in changes.enumerate() {
        if is_mirrored(state, &record) {
            records.push(record);
        }
        if count >= MAX_SCANNED_CHANGES || records.len() > MAX_SMALL_BATCH_CHANGES {
            return None;
        }
    }
    Some(records)
}

/// Returns whether no mirrored key has changed between an earlier `revision` and `state`. It returns `false` if that
/// cannot be checked quickly.
pub(super) fn are_mirrored_keys_unchanged_since(state: &State, revision: i64) -> bool {
    let is_earlier = (1..state.revision()).contains(&revision);
    is_earlier && small_change_batch(state, revision).is_some_and(|changes| changes.is_empty())
}

fn is_mirrored(state: &State, record: &Record) -> bool {
    mirror_writer::is_mirrored(record.key(), state.auth().has_releases())
}

fn to_change(record: &Record) -> Change<'_> {
    if record.is_tombstone() {
        Change::Delete {
            key: record.key(),
            mod_revision: record.mod_revision(),
        }
    } else {
        Change::Put(to_entry(record))
    }
}

fn to_entry(record: &Record) -> Entry<'_> {
    Entry {
        key: record.key(),
        value: record.value(),
        create_revision: record.create_revision(),
        mod_revision: record.mod_revision(),
        version: record.version(),
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_client::host::HostPaths;
    use cfgstore_store::{Caller, Command, Put, Store};

    use super::*;
    use crate::host::rules::Rules;
    use crate::host::shared::SharedHost;

    fn store_with(keys: &[&'static str]) -> Store {
        let mut store = Store::new();
        for key in keys {
            let put = Put {
                key: (*key).into(),
                value: "v".into(),
                ..Default::default()
            };
            store.apply(0, &Caller::default(), &Command::Put(put)).unwrap();
        }
        store
    }

    #[test]
    fn only_reserved_keys_may_change_after_a_revision_with_the_same_keys() {
        const LOCK: &str = "/_cfgstore/lock/job/1";
        // The first key gets revision 2.
        let state = store_with(&["a", LOCK, "b", LOCK, LOCK]).state();
        let revisions = (0..=state.revision() + 1)
            .filter(|revision| are_mirrored_keys_unchanged_since(&state, *revision));
        assert_eq!(Vec::from_iter(revisions), [4, 5]);

        let state = store_with(&[LOCK; MAX_SCANNED_CHANGES + 1]).state();
        assert!(are_mirrored_keys_unchanged_since(&state, 2));
        assert!(
            !are_mirrored_keys_unchanged_since(&state, 1),
            "the scan is bounded"
        );
    }

    /// This case arises if the first attempt to publish the other store failed, for example for lack of
    /// space.
    #[test]
    fn changes_are_never_put_on_the_copy_of_another_store() {
        let dir = tempfile::tempdir().unwrap();
        let paths = HostPaths::new(dir.path());
        let mut config = cfgstore_server_base::config::HostConfig::new(paths.data_dir());
        config.mirror_dir = Some(paths.mirror_link());
        let host = SharedHost::new(&config, &Rules::load(&config).unwrap());
        let mut mirrors = Mirrors::open(&host).unwrap();
        let old = store_with(&["old"]);
        let new = store_with(&["new", "newer"]);
        publish(&mut mirrors, 1, &old.state(), true);
        publish(&mut mirrors, 2, &new.state(), false);
        let current = mirrors.main.current().unwrap();
        assert_eq!(current.cluster_id(), 2);
        let keys: Vec<_> = current.iter().map(|entry| entry.unwrap().key.to_vec()).collect();
        assert_eq!(keys, [b"new".to_vec(), b"newer".to_vec()]);
    }
}
