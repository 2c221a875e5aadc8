//! Simulated clients. They run in their member's process and stop with it, which leaves the outcome of their
//! pending requests unknown.

use std::cell::Cell;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_store::{
    AuthCommand, Caller, Command, Compact, Compare, CompareResult, CompareTarget, DeleteRange, LeaseGrant,
    LeaseRevoke, Outcome, Permission, PermissionKind, Put, ROOT, Txn, TxnOp,
};

use super::world::random;
use super::{checks, clock, releases, sessions};
use crate::{Member, ProposeError};

const CLIENTS: usize = 2;
const KEYS: u64 = 24;
const LOCKS: u64 = 3;
/// Ids of leases that clients compete for.
pub(super) const LEASES: u64 = 5;
/// Revisions that are kept when a client compacts.
const HISTORY: i64 = 200;
/// The name of a user and its role, whose rights keep changing. Other clients act as root.
const GUEST: &str = "guest";

/// A deliberate client bug that the checks must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientBug {
    /// Clients read without a read barrier.
    StaleReads,
    /// Clients retry writes whose outcome is unknown.
    RepeatedWrites,
    /// Clients rely on leases that they do not renew.
    ForgottenRenewals,
}

impl FromStr for ClientBug {
    type Err = ();

    fn from_str(name: &str) -> Result<ClientBug, ()> {
        let all = [
            ClientBug::StaleReads,
            ClientBug::RepeatedWrites,
            ClientBug::ForgottenRenewals,
        ];
        all.into_iter().find(|bug| format!("{bug:?}") == name).ok_or(())
    }
}

thread_local! {
    static RESTING: Cell<bool> = const { Cell::new(false) };
    static CLIENT_BUG: Cell<Option<ClientBug>> = const { Cell::new(None) };
}

pub(super) fn inject(bug: Option<ClientBug>) {
    CLIENT_BUG.set(bug);
}

fn is_injected(bug: ClientBug) -> bool {
    CLIENT_BUG.get() == Some(bug)
}

/// Pauses or resumes new client requests.
pub(super) fn rest(resting: bool) {
    RESTING.set(resting);
}

pub(super) fn start(member: &Member) {
    for _ in 0..CLIENTS {
        tokio::spawn(read_and_write(member.clone()));
    }
    tokio::spawn(lock(member.clone()));
    tokio::spawn(lease(member.clone()));
    tokio::spawn(sessions::run(member.clone()));
    tokio::spawn(releases::run(member.clone()));
    tokio::spawn(administer(member.clone()));
    tokio::spawn(watch(member.clone()));
}

pub(super) async fn pause(from_ms: u64, to_ms: u64) {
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
            92..98 => delete(&member, key()).await,
            98 => write(&member, "/_cfgstore/protect/key".into()).await,
            _ => compact(&member).await,
        }
    }
}

async fn propose(member: &Member, command: Command) -> Result<(Outcome, i64), Option<ProposeError>> {
    propose_as(member, ROOT, command).await
}

async fn propose_as(
    member: &Member,
    user: &str,
    command: Command,
) -> Result<(Outcome, i64), Option<ProposeError>> {
    let caller = Caller {
        user: Some(user.to_owned()),
        ..Caller::default()
    };
    match member.propose(caller, command).await {
        Ok(applied) => applied
            .result
            .map(|outcome| (outcome, applied.revision))
            .map_err(|_| None),
        Err(error) => Err(Some(error)),
    }
}

/// Records a failed write as refused, unless its outcome is unknown.
fn failed(error: Option<ProposeError>, value: Bytes) {
    if error.is_none_or(|error| !error.maybe_committed()) {
        checks::refused(value);
    }
}

/// Writes a key and returns whether that succeeded.
async fn put(member: &Member, user: &str, key: Bytes) -> bool {
    let len = if random(0, 20) == 0 { 2_000 } else { 40 };
    put_value(member, user, key, checks::new_value(len)).await
}

async fn put_value(member: &Member, user: &str, key: Bytes, value: Bytes) -> bool {
    let command = Command::Put(Put {
        key: key.clone(),
        value: value.clone(),
        ..Put::default()
    });
    let min_revision = checks::min_revision();
    let mut outcome = propose_as(member, user, command.clone()).await;
    if is_injected(ClientBug::RepeatedWrites)
        && let Err(Some(ProposeError::Timeout { .. } | ProposeError::Unavailable { .. })) = &outcome
    {
        outcome = propose_as(member, user, command).await;
    }
    match outcome {
        Ok((_, revision)) => {
            checks::wrote(min_revision, revision, &key, &value);
            true
        }
        Err(error) => {
            failed(error, value);
            false
        }
    }
}

/// Writes a value that does not fit into one packet.
pub(super) async fn write_large(member: &Member) {
    put_value(member, ROOT, key(), checks::new_value(2_000)).await;
}

async fn write(member: &Member, key: Bytes) {
    let user = if random(0, 8) == 0 { GUEST } else { ROOT };
    put(member, user, key).await;
}

/// Returns whether one write and one read succeed on a member.
pub(super) async fn try_once(member: &Member) -> bool {
    put(member, ROOT, "key/0".into()).await && member.read_barrier().await.is_ok()
}

async fn read(member: &Member) {
    let min_revision = checks::min_revision();
    if is_injected(ClientBug::StaleReads) || member.read_barrier().await.is_ok() {
        checks::read(min_revision, &member.state());
    }
}

/// Replaces a value with a compare-and-swap.
async fn replace(member: &Member, key: Bytes) {
    let state = member.state();
    let Some(record) = state.get(&key) else { return };
    let value = checks::new_value(30);
    let txn = Txn {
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
    };
    let command = match random(0, 8) {
        0 => Command::ServerTxn(txn),
        _ => Command::Txn(txn),
    };
    let min_revision = checks::min_revision();
    match propose(member, command).await {
        Ok((Outcome::Txn(txn), revision)) if txn.succeeded => {
            checks::wrote(min_revision, revision, &key, &value)
        }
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

/// Changes users and roles while writes are in flight. All members must refuse the same writes.
async fn administer(member: Member) {
    loop {
        pause(1_000, 8_000).await;
        let name = if random(0, 2) == 0 { GUEST } else { ROOT }.to_owned();
        let role = name.clone();
        let command = match random(0, 16) {
            0..2 => AuthCommand::UserAdd {
                name,
                password_hash: None,
            },
            2..4 => AuthCommand::RoleAdd { role },
            4..7 => AuthCommand::UserGrantRole { name, role },
            7..10 => AuthCommand::Enable,
            10 => AuthCommand::Disable,
            11 => AuthCommand::UserDelete { name },
            12 => AuthCommand::RoleDelete { role },
            _ => {
                let permission = Permission {
                    kind: PermissionKind::Write,
                    key: key(),
                    range_end: "key0".into(),
                };
                AuthCommand::RoleGrantPermission { role, permission }
            }
        };
        let _ = propose(&member, Command::Auth(command)).await;
    }
}

/// Follows all changes, like a server's watch hub. After a restart it resumes at its last revision.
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

/// Requests a lease and returns whether it was granted.
async fn grant(member: &Member, id: i64, ttl_secs: i64) -> bool {
    let requested_ms = clock::world_ms();
    let granted = propose(member, Command::LeaseGrant(LeaseGrant { id, ttl_secs })).await;
    if granted.is_ok() {
        checks::promised(id, requested_ms, ttl_secs, true);
    }
    granted.is_ok()
}

/// Competes with other clients for lease ids and lets the leases expire.
async fn lease(member: Member) {
    loop {
        pause(500, 5_000).await;
        grant(&member, random(1, LEASES) as i64, random(2, 6) as i64).await;
    }
}

/// Acquires a lock as the client core does, holds it for a while, and then releases or abandons it.
async fn lock(member: Member) {
    loop {
        pause(500, 5_000).await;
        let lock = Bytes::from(format!("lock/{}", random(0, LOCKS)));
        let id = random(LEASES, i64::MAX as u64) as i64;
        let ttl_secs = random(3, 8) as i64;
        let mut requested_ms = clock::world_ms();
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
                checks::locked(&lock, id, requested_ms, ttl_secs);
                for _ in 0..random(0, 8) {
                    pause(500, ttl_secs as u64 * 500).await;
                    requested_ms = clock::world_ms();
                    let renewed = if is_injected(ClientBug::ForgottenRenewals) {
                        Ok(ttl_secs)
                    } else {
                        member.lease_keep_alive(id).await
                    };
                    match renewed {
                        Ok(0) => break,
                        Ok(ttl_secs) => {
                            checks::promised(id, requested_ms, ttl_secs, false);
                            checks::locked(&lock, id, requested_ms, ttl_secs);
                        }
                        Err(_) => {}
                    }
                }
                if random(0, 3) == 0 {
                    // Abandon the lock, so that its lease expires.
                    continue;
                }
                checks::unlocked(&lock);
            }
            Ok(_) => {}
            // The client may hold the lock without knowing it.
            Err(_) if random(0, 2) == 0 => continue,
            Err(_) => {}
        }
        checks::returned(id);
        let _ = propose(&member, Command::LeaseRevoke(LeaseRevoke { id })).await;
    }
}
