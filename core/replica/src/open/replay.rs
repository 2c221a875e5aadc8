//! Reads the log entries after a snapshot's position before Raft runs, for the rare starts that depend on their
//! contents.

use cfgstore_store::Store;
use openraft::EntryPayload;

use crate::error::OpenError;
use crate::position::Position;
use crate::raft::codec;
use crate::raft::log_store::decode_entry;
use crate::raft::types::{Entry, batches};
use crate::wal::index::next_index;
use crate::wal::log::Log;

/// Decodes and visits each entry of the log after the position `after`.
fn for_each_entry(log: &Log, after: &Position, mut visit: impl FnMut(Entry)) -> Result<(), OpenError> {
    let failed = || OpenError::io("read the log in", &log.settings.dir);
    let mut next = next_index(after.log_id);
    let end = next_index(log.state.last);
    while next < end {
        let no_byte_limit = u64::MAX;
        for raw in log.index.read_some(next, end, no_byte_limit).map_err(failed())? {
            visit(decode_entry(raw).map_err(failed())?);
            next += 1;
        }
    }
    Ok(())
}

/// Returns whether the newest membership has a voter other than this member.
pub(super) fn has_other_voters(log: &Log, position: &Position) -> Result<bool, OpenError> {
    let mut newest = position.membership.membership().clone();
    for_each_entry(log, position, |entry| {
        if let EntryPayload::Membership(membership) = entry.payload {
            newest = membership;
        }
    })?;
    Ok(newest.voter_ids().any(|id| id != log.settings.owner.member_id))
}

/// Applies all entries after `position`, whether or not they are committed.
pub(super) fn apply_remaining_entries(
    log: &Log,
    position: &Position,
    store: &mut Store,
) -> Result<(), OpenError> {
    for_each_entry(log, position, |entry| {
        for batch in batches(&entry) {
            let time_unix_ms = batch.0.time_unix_ms;
            // A batch without commands only advances the time.
            if batch.0.summary.commands == 0 {
                store.pass_time(time_unix_ms);
            }
            // No client waits for the results, and a command that fails does so on every member alike.
            codec::for_each_command(batch, |caller, command| {
                drop(store.apply(time_unix_ms, caller, command))
            });
        }
    })
}
