//! Limits the number and the size of the stored change sets, which are proposals to change several keys.
//!
//! A change set is *finished* once nothing more can happen to it, and counts as *open* here until then. Open change
//! sets are never deleted, so too many of them make a new proposal fail. Finished ones are only a record, so each
//! proposal deletes the oldest of them that exceed their limits.

use std::cmp::Reverse;

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{Record, State, TxnOp};
use tonic::Status;

use super::records;
use super::wording::ProposalError;

/// The maximum number of open change sets. It is also the maximum number of finished ones that are kept.
const MAX_SETS: usize = 1_000;
const MAX_OPEN_BYTES: usize = 32 << 20;
const MAX_FINISHED_BYTES: usize = 16 << 20;

/// Who proposes a change set, as far as the limits on the open ones depend on it.
#[derive(Clone, Copy)]
pub enum Author<'a> {
    /// Root may exceed the limits by a quarter, so that others cannot block an emergency.
    Root,
    /// Another user may use a quarter of the limits, so that one pipeline cannot block every team.
    User(&'a str),
    /// A caller without a name has only the common limits.
    Anybody,
    /// A kill switch turns a feature flag off in an emergency. Its change set is published at once, so the limits do
    /// not apply.
    KillSwitch,
}

/// Makes room for a new change set of `new_bytes`. Fails if too many are open, and otherwise returns the deletions of
/// the finished ones that no longer fit.
pub fn make_room(
    state: &State,
    existing: Vec<pb::ChangeSet>,
    new_bytes: usize,
    author: Author<'_>,
) -> Result<Vec<TxnOp>, Status> {
    let (open, mut finished): (Vec<_>, Vec<_>) = existing.iter().partition(|set| !records::is_finished(set));
    check_open_limits(state, open, new_bytes, author)?;

    // Sort the change sets so that those to keep come first: the kill switches that are still needed, and then the most
    // recently finished ones.
    finished.sort_by_cached_key(|set| Reverse((is_needed_kill_switch(set, &existing), set.revision)));
    let mut kept = 0;
    let mut kept_bytes = 0;
    for set in finished.iter().take(MAX_SETS) {
        kept_bytes += stored_cost(state, set);
        if kept_bytes > MAX_FINISHED_BYTES {
            break;
        }
        kept += 1;
    }

    let deleted_keys = finished[kept..].iter().flat_map(|set| records::keys(set.id));
    Ok(deleted_keys
        .map(|key| records::put_or_delete(key, None))
        .collect())
}

/// Fails if a further change set of `new_bytes` would exceed the limits on the `open` ones.
fn check_open_limits(
    state: &State,
    mut open: Vec<&pb::ChangeSet>,
    new_bytes: usize,
    author: Author<'_>,
) -> Result<(), Status> {
    // The limits are scaled in quarters: 4 is the whole limit, 5 is root's allowance, and 1 is one user's share.
    let exceeds = |sets: &[&pb::ChangeSet], quarters_of_limit: usize| {
        let bytes = new_bytes + sets.iter().map(|set| stored_cost(state, set)).sum::<usize>();
        sets.len() >= MAX_SETS / 4 * quarters_of_limit || bytes > MAX_OPEN_BYTES / 4 * quarters_of_limit
    };

    let quarters_of_limit = match author {
        Author::KillSwitch => return Ok(()),
        Author::Root => 5,
        Author::User(_) | Author::Anybody => 4,
    };
    if exceeds(&open, quarters_of_limit) {
        return Err(ProposalError::TooManyOpen {
            max_sets: MAX_SETS,
            max_mib: MAX_OPEN_BYTES >> 20,
        }
        .into());
    }

    // A user's own change sets may use one quarter, but a user's only change set may be larger. The first step of a
    // change set is its proposal, which names the author.
    if let Author::User(name) = author {
        open.retain(|set| set.steps[0].user == name);
        if !open.is_empty() && exceeds(&open, 1) {
            return Err(ProposalError::TooManyOpenOfUser {
                max_sets: MAX_SETS / 4,
                max_mib: (MAX_OPEN_BYTES / 4) >> 20,
            }
            .into());
        }
    }
    Ok(())
}

fn stored_cost(state: &State, set: &pb::ChangeSet) -> usize {
    let entries = state.get(&records::entries_key(set.id));
    records::cost_bytes(set, entries.map_or(&[], Record::value))
}

/// Returns whether `set` records a kill switch that must not be deleted yet. A change set that was proposed before the
/// kill switch, and is scheduled to start later, could turn the flag on again. It is only stopped as long as this
/// record exists. `prefix` is the common prefix of a change set's keys, so for a kill switch it is the flag's key.
fn is_needed_kill_switch(set: &pb::ChangeSet, existing: &[pb::ChangeSet]) -> bool {
    let may_turn_flag_on = |other: &pb::ChangeSet| {
        other.id < set.id
            && other.period.is_some()
            && !records::is_closed(other)
            && set.prefix.starts_with(&other.prefix)
    };
    set.is_kill_switch && existing.iter().any(may_turn_flag_on)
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
        make_room(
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
            make_room(&Store::new().state(), sets, 100, Author::Anybody).unwrap(),
            records::keys(3).map(|key| records::put_or_delete(key, None))
        );
    }

    #[test]
    fn those_that_were_closed_first_make_room() {
        for (kept, keys) in [(MAX_SETS, 1), (6, 10_000)] {
            let id = kept as i64 + 1;
            let expected = records::keys(id).map(|key| records::put_or_delete(key, None));
            assert_eq!(
                deleted(kept + 1, Published, keys, Author::Anybody).unwrap(),
                expected
            );
        }
    }
}
