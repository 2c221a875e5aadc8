//! Tells a caller who is refused a lock who holds it.

use std::iter::{once, successors};

use bytes::Bytes;
use cfgstore_client::{MAX_HOLDER_BYTES, MAX_REPORTED_HOLDERS, ReadWriteClaim};
use cfgstore_store::{Caller, KeyRange, Record, State};

use crate::auth;

/// Returns the values of the holders that keep out a caller of lock `name`, the oldest first. It omits those that the
/// caller may not read: a permission on the name of a reader's hold need not cover the other participants.
pub(crate) fn values(state: &State, caller: &Caller, name: &[u8]) -> Vec<Bytes> {
    let holders = match ReadWriteClaim::parse(name) {
        Some((_, base)) => of_read_write_lock(state, base),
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
    readable.unwrap_or_default()
}

/// Returns the holders of a lock with readers and writers, the oldest first. The oldest participant holds it, and so
/// does every other that came before all writers.
fn of_read_write_lock<'a>(state: &'a State, base: &[u8]) -> Vec<&'a Record> {
    let queue_of = |set: &str| [base, set.trim_end_matches('/').as_bytes()].concat();
    let [participants, writers] = ReadWriteClaim::sets().map(queue_of);
    let Some(oldest) = state.first_in_queue(&participants) else {
        return Vec::new();
    };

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
