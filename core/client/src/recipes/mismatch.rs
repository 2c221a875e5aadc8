//! Refuses the caller of a reader-writer lock or a semaphore if an older caller uses the name in another way: as
//! [another kind](LockKind) of lock, or with another number of permits.
//!
//! The oldest caller decides how the name is used. Another caller that differs from it is about to be refused, and must
//! not make those behind it fail. They wait until it has left, because it may yet be admitted if the oldest leaves first.

use std::time::Duration;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_proto::mvccpb::KeyValue;
use tokio::time::{Instant, sleep};

use super::keys::PARTICIPANTS;
use super::participant::Participant;
use super::requests::single;
use super::waiter::Waiter;
use crate::client::Client;
use crate::data::keyspace::end_of_prefix;
use crate::error::{Error, ErrorKind, Result};
use crate::lock::{LockKind, is_queue_entry, older_in_queue};

/// Has a set for each number of permits that a caller has passed.
const PERMITS: &str = "permits/";
/// How many keys below the name of an exclusive lock are read at once. They may belong to longer names.
const PAGE_KEYS: i64 = 300;
/// The bounds of the pause between two looks at a caller that is about to be refused.
const MIN_PAUSE: Duration = Duration::from_millis(5);
const MAX_PAUSE: Duration = Duration::from_millis(500);

/// Returns the set of a semaphore's callers that have passed this number.
pub(super) fn set_of_permits(permits: i64) -> String {
    format!("{PERMITS}{permits}/")
}

/// Fails if an older caller has passed another number of permits.
pub(super) async fn check_permits(
    client: &Client,
    me: &Participant,
    permits: i64,
    wait: Duration,
) -> Result<()> {
    let older = RangeRequest {
        max_create_revision: me.ticket - 1,
        limit: 1,
        ..me.keys.all(PERMITS)
    };
    let own_set = me.keys.all(&set_of_permits(permits));
    let before = RangeRequest {
        range_end: own_set.key.clone(),
        ..older.clone()
    };
    let after = RangeRequest {
        key: own_set.range_end.clone(),
        ..older
    };
    let (mut waiter, since) = (Waiter::new(client, me, wait), Instant::now());
    let other = loop {
        let found = waiter.read([before.clone(), after.clone()]).await?;
        let Some(other) = found.into_iter().flat_map(|range| range.kvs).next() else {
            return Ok(());
        };
        if prevails(&mut waiter, &other, &own_set, since).await? {
            break other;
        }
    };

    let number = other.key.rsplit(|&byte| byte == b'/').nth(1).unwrap_or_default();
    let message = cause!(
        "{}: its present callers use {} permits, not {permits}",
        me.keys.label(),
        number.escape_ascii()
    );
    let hint = "pass the same number, or change it when nobody holds or waits for the semaphore";
    Err(Error::invalid(message.hint(hint)))
}

/// Fails if an older caller uses the name as an exclusive lock, or as the recipe `rival`.
pub(super) async fn check_kind(
    client: &Client,
    me: &Participant,
    rival: LockKind,
    wait: Duration,
) -> Result<()> {
    match find_prevailing_kind(client, me, rival, wait).await {
        Ok(Some(kind)) => Err(Error::invalid(kind.in_use_message()).explained(&me.keys.label())),
        // A permission may cover the keys of only one kind. Such a caller cannot know about the others.
        Err(error) if error.kind != ErrorKind::Denied => Err(error),
        _ => Ok(()),
    }
}

async fn find_prevailing_kind(
    client: &Client,
    me: &Participant,
    rival: LockKind,
    wait: Duration,
) -> Result<Option<LockKind>> {
    let (mut waiter, since) = (Waiter::new(client, me, wait), Instant::now());
    while let Some((kind, other)) = find_other_kind(client, me, rival, &mut waiter).await? {
        if prevails(&mut waiter, &other, &me.keys.all(PARTICIPANTS), since).await? {
            return Ok(Some(kind));
        }
    }
    Ok(None)
}

/// Returns whether the entry `other` is a reason to refuse a caller in `own_set`, whose check began at `since`. If it is
/// not, this pauses, and the caller looks again.
async fn prevails(
    waiter: &mut Waiter<'_>,
    other: &KeyValue,
    own_set: &RangeRequest,
    since: Instant,
) -> Result<bool> {
    let older_peer = RangeRequest {
        max_create_revision: other.create_revision - 1,
        limit: 1,
        ..own_set.clone()
    };
    let [peers, present] = waiter.read([older_peer, single(other.key.clone())]).await?;
    if present.kvs.is_empty() {
        return Ok(false);
    }
    // A caller that stays has stalled, or is one of 0.6.0, which checks nothing.
    if peers.kvs.is_empty() || (waiter.is_over() && since.elapsed() >= LockKind::TIME_TO_LEAVE) {
        return Ok(true);
    }
    sleep(since.elapsed().clamp(MIN_PAUSE, MAX_PAUSE)).await;
    Ok(false)
}

/// Returns the kind and the entry of an older caller that uses the name as an exclusive lock, or as `rival`.
async fn find_other_kind(
    client: &Client,
    me: &Participant,
    rival: LockKind,
    waiter: &mut Waiter<'_>,
) -> Result<Option<(LockKind, KeyValue)>> {
    let name = client.keyspace().lock(&me.keys.name)?;
    let of_rival = older_in_queue(&rival.queue(&name), me.ticket);
    let queue = [&name[..], b"/"].concat();
    let is_older_entry =
        |kv: &&KeyValue| kv.lease != 0 && kv.create_revision < me.ticket && is_queue_entry(&kv.key, &queue);
    // An entry begins with a hexadecimal digit.
    let mut page = RangeRequest {
        key: [&queue[..], b"0"].concat().into(),
        range_end: [&queue[..], b"g"].concat().into(),
        keys_only: true,
        limit: PAGE_KEYS,
        ..Default::default()
    };

    loop {
        let [rivals, exclusive] = waiter.read([of_rival.clone(), page.clone()]).await?;
        if let Some(entry) = rivals.kvs.first() {
            return Ok(Some((rival, entry.clone())));
        }
        if let Some(entry) = exclusive.kvs.iter().find(is_older_entry) {
            return Ok(Some((LockKind::Exclusive, entry.clone())));
        }
        match exclusive.kvs.last() {
            Some(last) if exclusive.more => page.key = start_of_next_page(&last.key, queue.len()),
            _ => return Ok(None),
        }
    }
}

/// Skips the rest of the folder in which a page has ended, because that belongs to a longer name.
fn start_of_next_page(last_key: &[u8], queue_bytes: usize) -> Bytes {
    match last_key[queue_bytes..].iter().position(|&byte| byte == b'/') {
        Some(slash) => end_of_prefix(&last_key[..=queue_bytes + slash]),
        None => [last_key, b"\0"].concat().into(),
    }
}
