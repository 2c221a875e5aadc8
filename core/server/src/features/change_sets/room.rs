//! The limits on the number and size of stored change sets.

use std::cmp::Reverse;

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Record, State, TxnOp};
use tonic::Status;

use super::records;

/// Maximum number of open change sets, and of the closed ones that a proposal keeps.
const MAX_SETS: usize = 1_000;
const MAX_OPEN_BYTES: usize = 32 << 20;
const MAX_CLOSED_BYTES: usize = 16 << 20;

#[derive(Clone, Copy)]
pub enum Author<'a> {
    /// It may exceed the limits of the open change sets by a quarter, so that others cannot block an emergency.
    Root,
    /// It may use a quarter of those limits, so that one pipeline cannot block every team.
    User(&'a str),
    /// It has no name.
    Anybody,
    /// Its change set is never open, so those limits do not apply.
    KillSwitch,
}

/// Checks the limits of the open change sets, and returns the deletions of those that were closed longest ago.
/// Root may exceed the limits by a quarter.
pub fn make(
    state: &State,
    existing: Vec<pb::ChangeSet>,
    new_bytes: usize,
    author: Author<'_>,
) -> Result<Vec<TxnOp>, Status> {
    let cost = |set: &pb::ChangeSet| {
        let entries = state.get(&records::entries_key(set.id));
        records::cost_bytes(set, entries.map_or(&[], Record::value))
    };
    let is_full = |sets: &[&pb::ChangeSet], quarters: usize| {
        let bytes = new_bytes + sets.iter().map(|set| cost(set)).sum::<usize>();
        sets.len() >= MAX_SETS / 4 * quarters || bytes > MAX_OPEN_BYTES / 4 * quarters
    };
    let (mut open, mut closed): (Vec<_>, Vec<_>) =
        existing.iter().partition(|set| !records::is_finished(set));
    if !matches!(author, Author::KillSwitch)
        && is_full(&open, if matches!(author, Author::Root) { 5 } else { 4 })
    {
        return Err(Status::resource_exhausted(format!(
            "cfgstore: at most {MAX_SETS} change sets of together {} MiB can be open; publish or discard some first, or ask root, who sees all",
            MAX_OPEN_BYTES >> 20
        )));
    }
    if let Author::User(name) = author {
        open.retain(|set| set.steps[0].user == name);
        if !open.is_empty() && is_full(&open, 1) {
            return Err(Status::resource_exhausted(format!(
                "cfgstore: one user can have at most {} open change sets of together {} MiB; publish or discard some of yours first",
                MAX_SETS / 4,
                (MAX_OPEN_BYTES / 4) >> 20
            )));
        }
    }
    // The record of a kill switch is what keeps an earlier change set with a period from turning the flag on.
    let is_needed = |set: &pb::ChangeSet| {
        let waits = |it: &pb::ChangeSet| it.id < set.id && it.period.is_some() && !records::is_closed(it);
        set.is_kill_switch
            && existing
                .iter()
                .any(|it| waits(it) && set.prefix.starts_with(&it.prefix))
    };
    closed.sort_by_cached_key(|set| Reverse((is_needed(set), set.revision)));
    let mut bytes = 0;
    let fits = |set: &&&pb::ChangeSet| {
        bytes += cost(set);
        bytes <= MAX_CLOSED_BYTES
    };
    let kept = closed.iter().take(MAX_SETS).take_while(fits).count();
    let keys = closed[kept..].iter().flat_map(|set| records::keys(set.id));
    Ok(keys.map(|key| records::write(key, None)).collect())
}

#[cfg(test)]
mod tests {
    use cfgstore_store::Store;
    use pb::change_set::State::{Open, Published};

    use super::*;

    fn deleted(
        count: usize,
        state: pb::change_set::State,
        keys: u64,
        author: Author<'_>,
    ) -> Result<Vec<TxnOp>, Status> {
        // The newest proposal was closed first.
        let set = |id| pb::ChangeSet {
            id,
            revision: 9_999 - id,
            state: state.into(),
            keys,
            steps: vec![pb::ChangeSetStep {
                user: "pipeline".into(),
                ..Default::default()
            }],
            ..pb::ChangeSet::default()
        };
        make(
            &Store::new().state(),
            (1..=count as i64).map(set).collect(),
            100,
            author,
        )
    }

    #[test]
    fn open_change_sets_are_limited_and_never_deleted() {
        for (allowed, keys, author) in [
            (999, 1, Author::Anybody),
            (13, 10_000, Author::Anybody),
            (1_249, 1, Author::Root),
            (16, 10_000, Author::Root),
            (249, 1, Author::User("pipeline")),
            (3, 10_000, Author::User("pipeline")),
            (999, 1, Author::User("another")),
        ] {
            assert_eq!(deleted(allowed, Open, keys, author).unwrap(), []);
            assert_eq!(
                deleted(allowed + 1, Open, keys, author).unwrap_err().code(),
                tonic::Code::ResourceExhausted
            );
        }
    }

    #[test]
    fn a_kill_switch_needs_no_room_and_outlasts_the_change_sets_that_it_stops() {
        assert_eq!(deleted(1_250, Open, 1, Author::KillSwitch).unwrap(), []);
        let set = |id| pb::ChangeSet {
            id,
            revision: id,
            state: if id == 1 { Open } else { Published }.into(),
            period: (id == 1).then(pb::Period::default),
            is_kill_switch: id == 2,
            ..pb::ChangeSet::default()
        };
        let sets = (1..=MAX_SETS as i64 + 2).map(set).collect();
        assert_eq!(
            make(&Store::new().state(), sets, 100, Author::Anybody).unwrap(),
            records::keys(3).map(|key| records::write(key, None))
        );
    }

    #[test]
    fn those_that_were_closed_first_make_room() {
        for (kept, keys) in [(MAX_SETS, 1), (6, 10_000)] {
            let id = kept as i64 + 1;
            let expected = records::keys(id).map(|key| records::write(key, None));
            assert_eq!(
                deleted(kept + 1, Published, keys, Author::Anybody).unwrap(),
                expected
            );
        }
    }
}
