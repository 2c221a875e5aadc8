//! The queue behind locks and elections, compatible with etcd's services and client libraries.
//!
//! A client joins the queue of lock `name` by writing the key `name/<lease in hexadecimal>`. The key with the
//! lowest create revision holds the lock, and that revision is its fencing token. Each waiter watches only
//! its predecessor, so a release wakes one waiter. In an election, the holder is the leader and the value of
//! the key is its proclamation. In a lock, the value describes the caller, or is empty.
//!
//! A queue entry belongs to the latest call that requested it, because a client may retry at another member.
//! A call that finds an entry for its lease rewrites the key. A call withdraws an entry only if the key still
//! has the mod revision of its own write.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::{LockKind, MAX_HOLDER_BYTES, ReadWriteClaim, sets_of_hold};
use cfgstore_host::grpc::Call;
use cfgstore_host::host::retry::retry_until_stopped;
use cfgstore_proto::etcdserverpb::ResponseHeader;
use cfgstore_server_base::errors::mismatch;
use cfgstore_server_base::{errors, trace};
use cfgstore_store::{
    Caller, Command, Compare, CompareTarget, DeleteRange, KeyRange, LeaseGrant, Outcome, Put, Record, State,
    Txn, TxnOp, TxnOpOutcome, prefix_range_end,
};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use tonic::{Code, Response, Status};

use crate::admission::Guard;
use crate::context::{Context, Done, PUT_COST_BYTES};
use crate::service::session;

/// The pause between two looks at a caller of another kind that is about to be refused.
const REFUSAL_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// An entry in the queue of a lock.
#[derive(Clone, Debug)]
pub(crate) struct QueueEntry {
    /// The key that represents the entry.
    pub key: Bytes,
    /// The create revision of the key, which orders the queue and is the fencing token.
    pub create_revision: i64,
    /// The response header of the write that enqueued the entry.
    pub header: ResponseHeader,
    /// The name of the lock.
    pub name: Bytes,
    /// The mod revision that the key has as long as the entry belongs to this call.
    mod_revision: i64,
}

/// Returns the key of an entry: the name, a slash and the unpadded lease id.
pub(crate) fn key_of(name: &[u8], lease: i64) -> Bytes {
    [name, b"/", format!("{lease:x}").as_bytes()].concat().into()
}

/// Returns the key of an entry, and after it those with which the entry joins the sets of a recipe.
fn keys_of_entry(name: &[u8], key: &Bytes) -> Vec<Bytes> {
    let (mut keys, lease) = (vec![key.clone()], &key[name.len() + 1..]);
    if let Some((sets, base)) = sets_of_hold(name) {
        keys.extend(
            sets.iter()
                .map(|set| Bytes::from([base, set.as_bytes(), lease].concat())),
        );
    }
    keys
}

/// Returns the start and the end of the key range that holds the queue of lock `name`.
pub(crate) fn range_of(name: &[u8]) -> (Bytes, Bytes) {
    let prefix = [name, b"/"].concat();
    let end = prefix_range_end(&prefix);
    (prefix.into(), end)
}

/// Requires the permissions to read the queue of lock `name` and to write the entry of `lease`. A lease that is
/// yet to be granted is given as 0.
pub(crate) async fn guard(
    ctx: &Arc<Context>,
    call: Arc<Call>,
    name: &[u8],
    lease: i64,
) -> Result<Guard, Status> {
    let ((start, end), key) = (range_of(name), key_of(name, lease));
    call.name_keys([KeyRange::Single(name)]);
    Guard::new(ctx, call, move |access| {
        access.check_read(KeyRange::new(&start, &end))?;
        access.check_write(KeyRange::Single(&key))
    })
    .await
}

/// Joins the queue of lock `name` with an entry attached to `lease`, or takes over the existing entry of that
/// lease. If `value` is `None`, an existing key keeps its value.
pub(crate) async fn enqueue(
    ctx: &Context,
    caller: Caller,
    name: &[u8],
    lease: i64,
    value: Option<Bytes>,
) -> Result<QueueEntry, Status> {
    let key = key_of(name, lease);
    ctx.check_quota(PUT_COST_BYTES + key.len() + value.as_ref().map_or(0, Bytes::len))
        .await?;
    let txn = joining(&key, lease, value);
    let done = ctx.propose(caller, Command::Txn(txn)).await?;
    entry_of(name, key, &done)?.ok_or_else(|| mismatch(&done.outcome))
}

/// Returns the transaction of [`enqueue`].
fn joining(key: &Bytes, lease: i64, value: Option<Bytes>) -> Txn {
    let ignore_value = value.is_none();
    let first = Put {
        key: key.clone(),
        value: value.unwrap_or_default(),
        lease,
        prev_kv: true,
        ..Default::default()
    };
    let again = Put {
        ignore_value,
        ..first.clone()
    };
    Txn {
        compare: vec![Compare::equal(key.clone(), CompareTarget::Create(0))],
        success: vec![TxnOp::Put(first)],
        failure: vec![TxnOp::Put(again)],
    }
}

/// Returns the entry that a transaction has put, if any.
fn entry_of(name: &[u8], key: Bytes, done: &Done) -> Result<Option<QueueEntry>, Status> {
    let Outcome::Txn(outcome) = &done.outcome else {
        return Err(mismatch(&done.outcome));
    };
    let Some(TxnOpOutcome::Put(put)) = outcome.responses.first() else {
        return Ok(None);
    };
    Ok(Some(QueueEntry {
        header: done.header,
        name: Bytes::copy_from_slice(name),
        key,
        create_revision: put.prev.as_ref().map_or(put.revision, Record::create_revision),
        mod_revision: put.revision,
    }))
}

/// Grants a lease and joins the queue of lock `name` in one commit. Unless the caller `waits`, it gets an entry only
/// if that holds the lock. A [reader or writer](ReadWriteClaim) that loses a race gets one, and leaves by itself.
///
/// `holder` describes the caller. If it is empty, an entry that exists keeps its value.
///
/// Without an entry, nothing is left to clean up, except after an error whose outcome is unknown.
pub(crate) async fn take(
    ctx: &Arc<Context>,
    caller: &Caller,
    name: &[u8],
    grant: LeaseGrant,
    holder: &Bytes,
    waits: bool,
) -> Result<Option<QueueEntry>, Status> {
    if holder.len() > MAX_HOLDER_BYTES {
        return Err(Status::invalid_argument(format!(
            "cfgstore: the description of a lock's holder has {} bytes; the limit is {MAX_HOLDER_BYTES}",
            holder.len()
        )));
    }
    let obstacles = ReadWriteClaim::parse(name)
        .map(|(claim, base)| [base, claim.waits_for().trim_end_matches('/').as_bytes()].concat());
    let is_held = || {
        ctx.member
            .state()
            .first_in_queue(obstacles.as_deref().unwrap_or(name))
            .is_some()
    };
    if !waits && is_held() {
        // This member may not have applied the release yet.
        ctx.linearizable().await?;
        if is_held() {
            return Ok(None);
        }
    }
    let (lease, key) = (grant.id, key_of(name, grant.id));
    let keys = keys_of_entry(name, &key);
    ctx.check_quota(session::LEASE_COST_BYTES + keys.len() * (PUT_COST_BYTES + key.len()) + holder.len())
        .await?;
    let mut txn = entering(&keys, lease, holder);
    if !waits {
        // The loser of a race writes no entry, which would make the lock look held after the winner's release.
        (txn.compare[0].key, txn.compare[0].range_end) = range_of(name);
        txn.failure.clear();
    }
    let proposed = ctx
        .propose_with_leases(ctx.limits(), caller, &[grant], Command::Txn(txn))
        .await;
    let (is_new, done) = proposed.inspect_err(|status| {
        if errors::is_timed_out(status) {
            undo_later(ctx.clone(), caller.clone(), keys);
        }
    })?;
    let taken = async {
        match entry_of(name, key, &done?)? {
            None if !is_held() => Box::pin(enqueue_if_first(ctx, caller, name, lease, holder)).await,
            entry => Ok(entry),
        }
    };
    let taken = match taken.await {
        Ok(Some(entry)) => refuse_other_kind(ctx, caller, entry).await.map(Some),
        other => other,
    };
    if is_new && !matches!(taken, Ok(Some(_))) {
        session::revoke_later(ctx, caller, lease);
    }
    taken
}

/// Withdraws the entry of an exclusive lock, and fails, if an older caller uses its name for another kind of lock.
async fn refuse_other_kind(ctx: &Context, caller: &Caller, entry: QueueEntry) -> Result<QueueEntry, Status> {
    let Some(kind) = prevailing_kind(ctx, &entry).await else {
        return Ok(entry);
    };
    // If this fails, the revocation of the lease removes the entry.
    let _ = Box::pin(withdraw(ctx, caller.clone(), &entry)).await;
    Err(errors::refusal(Code::InvalidArgument, kind.in_use_message()))
}

/// Returns the other kind of lock as which an older caller uses the name of `entry`.
///
/// A caller behind an exclusive one is about to be refused, so this waits for it to leave. It cannot be ignored, because
/// it is admitted if the exclusive one leaves first.
async fn prevailing_kind(ctx: &Context, entry: &QueueEntry) -> Option<LockKind> {
    let rivals = LockKind::rivals_of_exclusive(&entry.name);
    let deadline = Instant::now() + LockKind::TIME_TO_LEAVE;
    loop {
        let state = ctx.member.state();
        let oldest_in = |queue: &[u8]| state.first_in_queue(queue).map(Record::create_revision);
        let (rival_since, kind) = rivals
            .iter()
            .filter_map(|(kind, queue)| Some((oldest_in(queue)?, *kind)))
            .filter(|(since, _)| *since < entry.create_revision)
            .min()?;
        if oldest_in(&entry.name).is_none_or(|since| rival_since < since) || Instant::now() >= deadline {
            return Some(kind);
        }
        drop(state);
        sleep(REFUSAL_POLL_INTERVAL).await;
    }
}

/// Returns the transaction that writes the [keys of an entry](keys_of_entry). In a recipe, the holder is the value of
/// the participant's key, which comes second.
fn entering(keys: &[Bytes], lease: i64, holder: &Bytes) -> Txn {
    let put = |key: &Bytes, value: Bytes| {
        TxnOp::Put(Put {
            key: key.clone(),
            value,
            lease,
            ..Put::default()
        })
    };
    let [entry, participant, other_sets @ ..] = keys else {
        return joining(&keys[0], lease, value_of(holder));
    };

    let mut txn = joining(entry, lease, None);
    txn.success.push(put(participant, holder.clone()));
    txn.success
        .extend(other_sets.iter().map(|key| put(key, Bytes::new())));
    txn
}

fn value_of(holder: &Bytes) -> Option<Bytes> {
    if holder.is_empty() {
        None
    } else {
        Some(holder.clone())
    }
}

/// Deletes an entry that may still be committed, and would then hold the lock for nobody. Only a committed deletion
/// settles that.
fn undo_later(ctx: Arc<Context>, caller: Caller, keys: Vec<Bytes>) {
    tokio::spawn(async move {
        let delete = || async {
            let delete = Command::Txn(deleting(&keys));
            ctx.propose_cleanup(caller.clone(), delete).await.map(drop)
        };
        retry_until_stopped(&ctx.stop, delete).await
    });
}

fn deleting(keys: &[Bytes]) -> Txn {
    let delete = |key: &Bytes| TxnOp::DeleteRange(DeleteRange::single(key.clone()));
    Txn {
        compare: Vec::new(),
        success: keys.iter().map(delete).collect(),
        failure: Vec::new(),
    }
}

/// Takes a free lock whose range has other keys, such as the entries of longer names.
async fn enqueue_if_first(
    ctx: &Context,
    caller: &Caller,
    name: &[u8],
    lease: i64,
    holder: &Bytes,
) -> Result<Option<QueueEntry>, Status> {
    let entry = enqueue(ctx, caller.clone(), name, lease, value_of(holder)).await?;
    if matches!(position(&ctx.member.state(), &entry), Position::First { .. }) {
        return Ok(Some(entry));
    }
    withdraw(ctx, caller.clone(), &entry).await.map(|()| None)
}

/// Serves a call that joins a queue, like [`enqueue`], and waits. `respond` receives the result of [`turn`].
pub(crate) async fn join<T: Send + 'static>(
    ctx: Arc<Context>,
    caller: Caller,
    guard: Guard,
    name: Bytes,
    lease: i64,
    value: Option<Bytes>,
    respond: impl FnOnce(&Context, &QueueEntry, Option<i64>) -> Result<T, Status> + Send + 'static,
) -> Result<Response<T>, Status> {
    // Use a separate task: this future is dropped when the client disconnects, but the entry must still be
    // withdrawn.
    let (mut reply, waiting) = oneshot::channel();
    tokio::spawn(trace::inherit(async move {
        let entry = match enqueue(&ctx, caller.clone(), &name, lease, value).await {
            Ok(entry) => entry,
            Err(status) => return drop(reply.send(Err(status))),
        };
        let turn = tokio::select! {
            turn = guard.run(turn(&ctx, &entry)) => turn,
            () = reply.closed() => return withdraw_later(ctx, caller, entry),
        };
        let result = match turn {
            Ok(turn) => turn.and_then(|turn| respond(&ctx, &entry, turn)),
            Err(refusal) => {
                withdraw_later(ctx, caller, entry);
                return drop(reply.send(Err(refusal)));
            }
        };
        if reply.send(result).is_err() {
            withdraw_later(ctx, caller, entry);
        }
    }));
    let result = waiting.await.unwrap_or_else(|_| Err(errors::stopped()));
    result.map(Response::new).map_err(errors::without_code)
}

/// Waits until the entry is first in the queue, and returns the revision at which that was observed.
///
/// # Errors
/// Fails if the entry's lease ends, its key is deleted or the server stops.
pub(crate) async fn wait_for_turn(ctx: &Context, entry: &QueueEntry) -> Result<i64, Status> {
    turn(ctx, entry).await?.ok_or_else(errors::session_expired)
}

/// Like [`wait_for_turn`], but returns `None` if the entry was removed.
pub(crate) async fn turn(ctx: &Context, entry: &QueueEntry) -> Result<Option<i64>, Status> {
    // The state is current at first, because the write that enqueued the entry was just applied.
    let mut is_current = true;
    loop {
        let (before, create_revision) = match position(&ctx.member.state(), entry) {
            Position::Gone => return Ok(None),
            Position::First { revision } if is_current => return Ok(Some(revision)),
            Position::First { .. } => {
                // This member may lag, and the lock may already have passed to another client.
                retry_until_stopped(&ctx.stop, || ctx.linearizable()).await?;
                is_current = true;
                continue;
            }
            Position::Behind { key, create_revision } => (key, create_revision),
        };
        is_current = false;
        let before_gone = ctx.hub.deletion(&before);
        let own_gone = ctx.hub.deletion(&entry.key);
        // A deletion between the check and the subscription would not be reported, so check both keys again.
        // Comparing store revisions instead would never succeed under constant writes.
        let both_live = {
            let state = ctx.member.state();
            is_live(&state, &before, create_revision) && exists(&state, entry)
        };
        if !both_live {
            tokio::task::yield_now().await;
            continue;
        }
        tokio::select! {
            () = before_gone => {}
            () = own_gone => {}
            () = ctx.stop.stopped() => return Err(errors::stopped()),
        }
    }
}

/// The position of an entry in its queue. It holds no [`State`], which would keep deleted records in memory
/// during a long wait.
enum Position {
    Gone,
    First {
        revision: i64,
    },
    /// The entry waits for this predecessor.
    Behind {
        key: Bytes,
        create_revision: i64,
    },
}

fn position(state: &State, entry: &QueueEntry) -> Position {
    if !exists(state, entry) {
        return Position::Gone;
    }
    match state.next_before_in_queue(&entry.name, entry.create_revision) {
        None => Position::First {
            revision: state.revision(),
        },
        Some(before) => Position::Behind {
            key: before.key_bytes(),
            create_revision: before.create_revision(),
        },
    }
}

/// Returns whether the entry is still in the queue.
fn exists(state: &State, entry: &QueueEntry) -> bool {
    is_live(state, &entry.key, entry.create_revision)
}

/// Returns whether the key that was created at `create_revision` still exists.
pub(crate) fn is_live(state: &State, key: &[u8], create_revision: i64) -> bool {
    state
        .get(key)
        .is_some_and(|record| record.create_revision() == create_revision)
}

/// Removes the entry, unless it no longer exists or belongs to another call.
pub(crate) async fn withdraw(ctx: &Context, caller: Caller, entry: &QueueEntry) -> Result<(), Status> {
    let txn = Txn {
        compare: vec![Compare::equal(
            entry.key.clone(),
            CompareTarget::Mod(entry.mod_revision),
        )],
        ..deleting(&keys_of_entry(&entry.name, &entry.key))
    };
    let is_taken = |record: &Record| record.mod_revision() == entry.mod_revision;
    match ctx.propose_cleanup(caller, Command::Txn(txn)).await {
        Err(status) if ctx.member.state().get(&entry.key).is_some_and(is_taken) => Err(status),
        _ => Ok(()),
    }
}

/// Removes the entry of a disconnected client in the background, retrying until the server stops.
pub(crate) fn withdraw_later(ctx: Arc<Context>, caller: Caller, entry: QueueEntry) {
    tokio::spawn(async move {
        let withdraw = || withdraw(&ctx, caller.clone(), &entry);
        if retry_until_stopped(&ctx.stop, withdraw).await.is_err() {
            tracing::warn!(key = %entry.key.escape_ascii(), "cannot remove an entry from a lock queue");
        }
    });
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::context::open;

    /// The applied state may be outdated, for example on a partitioned member.
    #[tokio::test]
    async fn a_turn_that_was_waited_for_is_confirmed() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = open(&dir).await;
        let mut entries = Vec::new();
        for _ in 0..2 {
            let lease = session::lease_or_orphan(&ctx, Caller::default(), 0)
                .await
                .unwrap();
            entries.push(enqueue(&ctx, Caller::default(), b"l", lease, None).await.unwrap());
        }
        let mut waiting = Box::pin(wait_for_turn(&ctx, &entries[1]));
        assert!((&mut waiting).now_or_never().is_none());
        withdraw(&ctx, Caller::default(), &entries[0]).await.unwrap();
        ctx.member.shutdown().await.unwrap();
        ctx.hub.dispatch(&ctx.member.state());
        assert!(
            (&mut waiting).now_or_never().is_none(),
            "the turn cannot be confirmed"
        );
    }

    /// The first call may reach the cluster after the second one has completed.
    #[tokio::test]
    async fn only_the_latest_call_can_withdraw_an_entry() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = open(&dir).await;
        let caller = Caller::default();
        let lease = session::lease_or_orphan(&ctx, caller.clone(), 0).await.unwrap();
        let ask = async |value: Option<&'static str>| {
            let value = value.map(Bytes::from);
            enqueue(&ctx, caller.clone(), b"l", lease, value).await.unwrap()
        };
        let first = ask(Some("v")).await;
        let second = ask(None).await;
        assert_eq!(second.create_revision, first.create_revision);
        let state = ctx.member.state();
        let record = state.get(&second.key).unwrap();
        assert_eq!((record.value(), record.lease()), (&b"v"[..], lease));

        withdraw(&ctx, caller.clone(), &first).await.unwrap();
        assert!(exists(&ctx.member.state(), &second));
        withdraw(&ctx, caller.clone(), &second).await.unwrap();
        assert!(!exists(&ctx.member.state(), &second));
        ctx.member.shutdown().await.unwrap();
    }

    #[tokio::test]
    async fn a_withdrawn_writer_leaves_all_its_sets() {
        let dir = tempfile::tempdir().unwrap();
        let (ctx, caller) = (open(&dir).await, Caller::default());
        let write = async |id| {
            let name = format!("l##rwlock/holds/try-write-{id}");
            take(
                &ctx,
                &caller,
                name.as_bytes(),
                LeaseGrant { id, ttl_secs: 600 },
                &Bytes::new(),
                false,
            )
            .await
            .unwrap()
        };
        let first = write(1).await.unwrap();
        assert!(write(2).await.is_none());
        withdraw(&ctx, caller.clone(), &first).await.unwrap();
        assert_eq!(ctx.member.state().lease(1).unwrap().key_count(), 0);
        assert!(write(3).await.is_some());
        ctx.member.shutdown().await.unwrap();
    }

    #[test]
    fn the_key_format_matches_etcd() {
        assert_eq!(key_of(b"deploy", 0x1a2b), "deploy/1a2b");
        assert_eq!(key_of(b"deploy", -1), "deploy/ffffffffffffffff");
    }
}
