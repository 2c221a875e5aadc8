//! Finds out who holds a lock, for a caller who has failed to get it.
//!
//! A lock is a queue of keys in the order of their creation, and each key's value describes its owner. The first key
//! holds a plain lock. A read-write lock has two queues: one of all *participants*, and one of only the writers.

use std::iter::{once, successors};

use bytes::Bytes;
use cfgstore_client::{MAX_HOLDER_BYTES, MAX_REPORTED_HOLDERS, ReadWriteClaim};
use cfgstore_store::{Caller, KeyRange, Record, State};

use crate::auth;

/// Returns the descriptions of the present holders of the lock `name`, the oldest first. It omits those that the caller
/// may not read, because the permission to take a read-write lock as a reader need not cover the keys of the other
/// participants.
pub(crate) fn describe_holders(state: &State, caller: &Caller, name: &[u8]) -> Vec<Bytes> {
    let holders = match ReadWriteClaim::parse(name) {
        Some((_, base)) => read_write_lock_holders(state, base),
        None => Vec::from_iter(state.first_in_queue(name)),
    };

    let readable = auth::check(state, caller, |access| {
        let is_shown = |holder: &&Record| {
            holder.value().len() <= MAX_HOLDER_BYTES && access.may_read(KeyRange::Single(holder.key()))
        };
        let shown = holders.into_iter().filter(is_shown);
        Ok(shown
            .map(|holder| Bytes::copy_from_slice(holder.value()))
            .collect())
    });
    // The holders are only a detail of the refusal, so a caller whose rights cannot be checked gets none.
    readable.unwrap_or_default()
}

/// Returns the holders of a lock with readers and writers, the oldest first. The oldest participant holds it, and so
/// does every other that came before all writers.
fn read_write_lock_holders<'a>(state: &'a State, base: &[u8]) -> Vec<&'a Record> {
    let queue_of = |set: &str| [base, set.trim_end_matches('/').as_bytes()].concat();
    let [participants, writers] = ReadWriteClaim::sets().map(queue_of);
    let Some(oldest) = state.first_in_queue(&participants) else {
        return Vec::new();
    };

    // Walk back from the last participant before the first writer, or from the end if there is no writer.
    let first_writer = state.first_in_queue(&writers);
    let before = |revision| state.next_before_in_queue(&participants, revision);
    let newest = before(first_writer.map_or(i64::MAX, Record::create_revision));
    let readers = successors(newest, |reader| before(reader.create_revision()))
        .take_while(|reader| reader.create_revision() > oldest.create_revision())
        .take(MAX_REPORTED_HOLDERS - 1);

    let mut holders = Vec::from_iter(readers.chain(once(oldest)));
    holders.reverse();
    holders
}
