//! Clients. They run in the process of the member that they use, so they end with it; what they were not told remains open.

use std::cell::Cell;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_store::{
    Caller, Command, Compact, Compare, CompareResult, CompareTarget, DeleteRange, LeaseGrant, LeaseRevoke,
    Outcome, Put, Txn, TxnOp,
};

use super::world::random;
use super::{checks, clock};
use crate::{Member, ProposeError};

const CLIENTS: usize = 2;
const KEYS: u64 = 24;
const LOCKS: u64 = 3;
/// Ids of leases that clients compete for.
const LEASES: u64 = 5;
/// Revisions that are kept when a client compacts.
const HISTORY: i64 = 200;

/// What clients do wrong, so that the checks have something to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Planted {
    /// They take any state for the newest.
    StaleReads,
    /// They repeat writes whose fate is unknown.
    RepeatedWrites,
    /// They count on leases that they don't renew.
    ForgottenRenewals,
}

impl FromStr for Planted {
    type Err = ();

    fn from_str(name: &str) -> Result<Planted, ()> {
        let all = [
            Planted::StaleReads,
            Planted::RepeatedWrites,
            Planted::ForgottenRenewals,
        ];
        all.into_iter()
            .find(|planted| format!("{planted:?}") == name)
            .ok_or(())
    }
}

thread_local! {
    static RESTING: Cell<bool> = const { Cell::new(false) };
    static PLANTED: Cell<Option<Planted>> = const { Cell::new(None) };
}

pub(super) fn plant(planted: Option<Planted>) {
    PLANTED.set(planted);
}

fn is_planted(planted: Planted) -> bool {
    PLANTED.get() == Some(planted)
}

/// Whether clients ask for nothing new.
pub(super) fn rest(resting: bool) {
    RESTING.set(resting);
}

pub(super) fn start(member: &Member) {
    for _ in 0..CLIENTS {
        tokio::spawn(read_and_write(member.clone()));
    }
    tokio::spawn(lock(member.clone()));
    tokio::spawn(lease(member.clone()));
    tokio::spawn(watch(member.clone()));
}

async fn pause(from_ms: u64, to_ms: u64) {
    tokio::time::sleep(Duration::from_millis(random(from_ms, to_ms))).await;
    while RESTING.get() {
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

fn key() -> Bytes {
    format!("key/{}", random(0, KEYS)).into()
}

async fn read_and_write(member: Member) {
    loop {
        pause(50, 1_000).await;
        match random(0, 100) {
            0..45 => write(&member, key()).await,
            45..85 => read(&member).await,
            85..92 => replace(&member, key()).await,
            92..99 => delete(&member, key()).await,
            _ => compact(&member).await,
        }
    }
}

async fn propose(member: &Member, command: Command) -> Result<(Outcome, i64), Option<ProposeError>> {
    match member.propose(Caller::default(), command).await {
        Ok(applied) => applied
            .result
            .map(|outcome| (outcome, applied.revision))
            .map_err(|_| None),
        Err(error) => Err(Some(error)),
    }
}

/// Takes note of a write that failed, unless its fate is unknown.
fn failed(error: Option<ProposeError>, value: Bytes) {
    if error.is_none_or(|error| !error.maybe_committed()) {
        checks::refused(value);
    }
}

/// Writes a key, and says whether that succeeded.
async fn put(member: &Member, key: Bytes) -> bool {
    let len = if random(0, 20) == 0 { 2_000 } else { 40 };
    let value = checks::new_value(len);
    let command = Command::Put(Put {
        key: key.clone(),
        value: value.clone(),
        ..Put::default()
    });
    let asked = checks::asked();
    let mut outcome = propose(member, command.clone()).await;
    if is_planted(Planted::RepeatedWrites)
        && let Err(Some(ProposeError::Timeout { .. } | ProposeError::Unavailable { .. })) = &outcome
    {
        outcome = propose(member, command).await;
    }
    match outcome {
        Ok((_, revision)) => {
            checks::wrote(asked, revision, &key, &value);
            true
        }
        Err(error) => {
            failed(error, value);
            false
        }
    }
}

async fn write(member: &Member, key: Bytes) {
    put(member, key).await;
}

/// Writes through a member once; whether that succeeded.
pub(super) async fn try_once(member: &Member) -> bool {
    put(member, "key/0".into()).await && member.read_barrier().await.is_ok()
}

async fn read(member: &Member) {
    let asked = checks::asked();
    if is_planted(Planted::StaleReads) || member.read_barrier().await.is_ok() {
        checks::read(asked, &member.state());
    }
}

/// Replaces a value by another, if nobody else has meanwhile.
async fn replace(member: &Member, key: Bytes) {
    let state = member.state();
    let Some(record) = state.get(&key) else { return };
    let value = checks::new_value(30);
    let command = Command::Txn(Txn {
        compare: vec![Compare {
            key: key.clone(),
            range_end: Bytes::new(),
            result: CompareResult::Equal,
            target: CompareTarget::Mod(record.mod_revision()),
        }],
        success: vec![TxnOp::Put(Put {
            key: key.clone(),
            value: value.clone(),
            ..Put::default()
        })],
        failure: Vec::new(),
    });
    let asked = checks::asked();
    match propose(member, command).await {
        Ok((Outcome::Txn(txn), revision)) if txn.succeeded => checks::wrote(asked, revision, &key, &value),
        Ok(_) => checks::refused(value),
        Err(error) => failed(error, value),
    }
}

async fn delete(member: &Member, key: Bytes) {
    let delete = DeleteRange {
        key,
        ..DeleteRange::default()
    };
    let _ = propose(member, Command::DeleteRange(delete)).await;
}

async fn compact(member: &Member) {
    let revision = member.state().revision() - HISTORY;
    if revision > 0 {
        let _ = propose(member, Command::Compact(Compact { revision })).await;
    }
}

/// Follows all changes, as the watch hub of a server does. After a restart of the machine, it goes on where it was.
async fn watch(member: Member) {
    let machine = clock::turn().map_or(0, |turn| turn.host);
    let mut applied = member.applied();
    loop {
        checks::watched(machine, &member.state());
        if applied.changed().await.is_err() {
            return;
        }
        if random(0, 50) == 0 {
            pause(100, 3_000).await;
        }
    }
}

/// Takes a lease, and says whether that succeeded.
async fn grant(member: &Member, id: i64, ttl_secs: i64) -> bool {
    let asked_ms = clock::world_ms();
    let granted = propose(member, Command::LeaseGrant(LeaseGrant { id, ttl_secs })).await;
    if granted.is_ok() {
        checks::promised(id, asked_ms, ttl_secs, true);
    }
    granted.is_ok()
}

/// Takes a lease whose id others want too, and lets it end by itself.
async fn lease(member: Member) {
    loop {
        pause(500, 5_000).await;
        grant(&member, random(1, LEASES) as i64, random(2, 6) as i64).await;
    }
}

/// Takes a lock as the client core does, holds it for a while, and gives it back, or forgets it.
async fn lock(member: Member) {
    loop {
        pause(500, 5_000).await;
        let lock = Bytes::from(format!("lock/{}", random(0, LOCKS)));
        let id = random(LEASES, i64::MAX as u64) as i64;
        let ttl_secs = random(3, 8) as i64;
        let mut asked_ms = clock::world_ms();
        if !grant(&member, id, ttl_secs).await {
            continue;
        }
        let take = Command::Txn(Txn {
            compare: vec![Compare {
                key: lock.clone(),
                range_end: Bytes::new(),
                result: CompareResult::Equal,
                target: CompareTarget::Create(0),
            }],
            success: vec![TxnOp::Put(Put {
                key: lock.clone(),
                value: id.to_string().into(),
                lease: id,
                ..Put::default()
            })],
            failure: Vec::new(),
        });
        match propose(&member, take).await {
            Ok((Outcome::Txn(txn), _)) if txn.succeeded => {
                checks::locked(&lock, id, asked_ms, ttl_secs);
                for _ in 0..random(0, 8) {
                    pause(500, ttl_secs as u64 * 500).await;
                    asked_ms = clock::world_ms();
                    let renewed = if is_planted(Planted::ForgottenRenewals) {
                        Ok(ttl_secs)
                    } else {
                        member.lease_keep_alive(id).await
                    };
                    match renewed {
                        Ok(0) => break,
                        Ok(ttl_secs) => {
                            checks::promised(id, asked_ms, ttl_secs, false);
                            checks::locked(&lock, id, asked_ms, ttl_secs);
                        }
                        Err(_) => {}
                    }
                }
                if random(0, 3) == 0 {
                    // It forgets the lock, whose lease ends by itself.
                    continue;
                }
                checks::unlocked(&lock);
            }
            Ok(_) => {}
            // It may hold the lock without knowing.
            Err(_) if random(0, 2) == 0 => continue,
            Err(_) => {}
        }
        checks::returned(id);
        let _ = propose(&member, Command::LeaseRevoke(LeaseRevoke { id })).await;
    }
}
