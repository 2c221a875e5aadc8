//! Locks and elections, as etcd's services and its client packages make them.
//!
//! Whoever wants the lock `name` puts the key `name/<lease in hexadecimal>`. The key with the lowest create
//! revision has the lock, and that revision is its fencing token. Each one waiting watches only the key next
//! before its own, so a release wakes one waiter. An election is the same queue: who has the lock leads, and the key's
//! value is what it proclaims.
//!
//! A place belongs to the call that asked for it last. A call that finds a place of its lease writes the key again, and a call gives a place up
//! only while the key has the mod revision that the call made: its client may have asked again at another member.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::ResponseHeader;
use cfgstore_store::{
    Caller, Command, Compare, CompareResult, CompareTarget, Outcome, Put, Record, State, Txn, TxnOp,
    TxnOpOutcome,
};
use tonic::Status;

use crate::context::{Context, Done, PUT_COST_BYTES};
use crate::errors;
use crate::service::mismatch;
use crate::service::session;

/// A place in the queue for a lock, first or not.
#[derive(Clone, Debug)]
pub(crate) struct QueueEntry {
    /// The key that holds the place as long as it exists.
    pub key: Bytes,
    /// The key's create revision: order in the queue, and fencing token.
    pub create_revision: i64,
    /// The header of the answer to the write that took the place.
    pub header: ResponseHeader,
    /// Of the lock.
    name: Bytes,
    /// The key's mod revision for as long as the place belongs to this call.
    mod_revision: i64,
}

/// The key of a place: the name, a slash, and the lease without padding.
fn key_of(name: &[u8], lease: i64) -> Bytes {
    [name, b"/", format!("{lease:x}").as_bytes()].concat().into()
}

/// Takes a place in the queue for the lock `name`, bound to the life of `lease`. With a lease that has one already, that place is taken
/// over. The key gets the `value`; without one, it keeps what it has.
pub(crate) async fn enqueue(
    ctx: &Context,
    caller: Caller,
    name: &[u8],
    lease: i64,
    value: Option<Bytes>,
) -> Result<QueueEntry, Status> {
    let key = key_of(name, lease);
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
    ctx.check_quota(PUT_COST_BYTES + key.len() + first.value.len())
        .await?;
    let txn = Txn {
        compare: vec![is_equal(&key, CompareTarget::Create(0))],
        success: vec![TxnOp::Put(first)],
        failure: vec![TxnOp::Put(again)],
    };
    let Done { outcome, header } = ctx.propose(caller, Command::Txn(txn)).await?;
    let Outcome::Txn(outcome) = outcome else {
        return Err(mismatch(&outcome));
    };
    let Some(TxnOpOutcome::Put(put)) = outcome.responses.first() else {
        return Err(mismatch(&Outcome::Txn(outcome)));
    };
    Ok(QueueEntry {
        header,
        name: Bytes::copy_from_slice(name),
        key,
        create_revision: put.prev.as_ref().map_or(put.revision, Record::create_revision),
        mod_revision: put.revision,
    })
}

fn is_equal(key: &Bytes, target: CompareTarget) -> Compare {
    Compare {
        key: key.clone(),
        range_end: Bytes::new(),
        result: CompareResult::Equal,
        target,
    }
}

/// Waits until the place is the first one, and answers the revision at which it was seen to be.
///
/// # Errors
/// When the place itself is gone: its lease has ended, or somebody deleted the key. When the server stops.
pub(crate) async fn wait_for_turn(ctx: &Context, entry: &QueueEntry) -> Result<i64, Status> {
    turn(ctx, entry).await?.ok_or_else(errors::session_expired)
}

/// As [`wait_for_turn`]; `None` says that the place is gone.
pub(crate) async fn turn(ctx: &Context, entry: &QueueEntry) -> Result<Option<i64>, Status> {
    // To begin with, the state holds the entry that took the place.
    let mut is_current = true;
    loop {
        let (before, create_revision) = match position(&ctx.member.state(), entry) {
            Position::Gone => return Ok(None),
            Position::First { revision } if is_current => return Ok(Some(revision)),
            Position::First { .. } => {
                // This member may be behind: the turn may have come and gone, and be another's now.
                session::retry_until_stopped(&ctx.stop, || ctx.linearizable()).await?;
                is_current = true;
                continue;
            }
            Position::Behind { key, create_revision } => (key, create_revision),
        };
        is_current = false;
        let before_gone = ctx.hub.deletion(&before);
        let own_gone = ctx.hub.deletion(&entry.key);
        // A deletion between the look and the watch is in the state by now, and would not be reported. Other changes do not
        // matter: with many writes there is always one.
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

/// What a look at the queue shows. It keeps no state: a wait may be long, and would keep the memory of all that is deleted
/// meanwhile.
enum Position {
    Gone,
    First {
        revision: i64,
    },
    /// The place next before it.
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

/// Whether the place is still in the queue.
pub(crate) fn exists(state: &State, entry: &QueueEntry) -> bool {
    is_live(state, &entry.key, entry.create_revision)
}

fn is_live(state: &State, key: &[u8], create_revision: i64) -> bool {
    state
        .get(key)
        .is_some_and(|record| record.create_revision() == create_revision)
}

/// Gives the place up, unless it is gone or belongs to another call.
pub(crate) async fn withdraw(ctx: &Context, caller: Caller, entry: &QueueEntry) -> Result<(), Status> {
    let txn = Txn {
        compare: vec![is_equal(&entry.key, CompareTarget::Mod(entry.mod_revision))],
        success: vec![TxnOp::DeleteRange(cfgstore_store::DeleteRange {
            key: entry.key.clone(),
            ..Default::default()
        })],
        failure: Vec::new(),
    };
    let is_taken = |record: &Record| record.mod_revision() == entry.mod_revision;
    match ctx.propose(caller, Command::Txn(txn)).await {
        Err(status) if ctx.member.state().get(&entry.key).is_some_and(is_taken) => Err(status),
        _ => Ok(()),
    }
}

/// Gives the place up for a client that is gone, however often that has to be tried.
pub(crate) fn withdraw_later(ctx: Arc<Context>, caller: Caller, entry: QueueEntry) {
    tokio::spawn(async move {
        let withdraw = || withdraw(&ctx, caller.clone(), &entry);
        if session::retry_until_stopped(&ctx.stop, withdraw).await.is_err() {
            tracing::warn!(key = %entry.key.escape_ascii(), "a place in a lock's queue was not given up");
        }
    });
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::context::open;

    /// What was applied may be old news, as on a member that was cut off.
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
            "nobody can say whose turn it is"
        );
    }

    /// The first may reach the cluster again after the second was answered.
    #[tokio::test]
    async fn a_place_is_given_up_only_by_the_call_that_asked_for_it_last() {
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

    #[test]
    fn the_key_is_spelled_as_etcd_spells_it() {
        assert_eq!(key_of(b"deploy", 0x1a2b), "deploy/1a2b");
        assert_eq!(key_of(b"deploy", -1), "deploy/ffffffffffffffff");
    }
}
