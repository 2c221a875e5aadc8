//! The first packet of a connection, which opens a session or moves one to this connection.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_host::listeners::Stream;
use cfgstore_replica::ReadError;
use cfgstore_server::Context;
use cfgstore_server::zookeeper::Identity;
use cfgstore_store::Caller;
use cfgstore_store::tree::{Session, TreeCommand};
use cfgstore_zookeeper::{ConnectRequest, ConnectResponse, LENGTH_BYTES, frame_length};
use ring::digest::{SHA256, digest};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::ZooKeeper;
use super::end::End;
use super::link::Link;
use super::words;

const MAX_CONNECT_BYTES: usize = 1_024;
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Clients interpret the highest byte of an ephemeral node's owner as the kind of the node.
const SESSION_IDS: std::ops::Range<i64> = 1..1 << 55;

/// The result of a successful handshake.
pub(super) struct Accepted {
    pub link: Arc<Link>,
    /// The zxid below which the connection must not read.
    pub zxid: i64,
    /// The response, which has not been sent yet.
    pub response: Vec<u8>,
}

/// Reads and runs the request that starts with the bytes `first`.
pub(super) async fn accept(
    zk: &ZooKeeper,
    socket: &mut Box<dyn Stream>,
    first: [u8; LENGTH_BYTES],
    identity: &Identity,
) -> Result<Accepted, End> {
    let mut frame = vec![0; frame_length(&first, MAX_CONNECT_BYTES)?.unwrap_or_default()];
    let read = tokio::time::timeout(zk.ctx.config.handshake_timeout, socket.read_exact(&mut frame));
    read.await.map_err(|_| End::Silent)??;
    let request = ConnectRequest::decode(&frame)?;
    zk.ctx.check_open(identity.closed_reason())?;
    // A client has little time to find a member that works, so it must not wait here.
    if !words::is_serving(&zk.ctx) {
        return Err(End::NotServing);
    }
    // Only a current state proves that a session has ended or that a zxid does not exist.
    if newest_zxid(&zk.ctx)? < request.last_zxid_seen || request.session_id != 0 {
        ask_leader(&zk.ctx, zk.ctx.member.read_barrier()).await?;
    }
    let mut response = Vec::new();
    let session = find_session(&zk.ctx, &request);
    if session.is_none() && request.session_id != 0 {
        ConnectResponse::expired(&request).encode(&mut response);
        socket.write_all(&response).await?;
        socket.shutdown().await?;
        return Err(End::SessionLost);
    }
    let (seen, current) = (request.last_zxid_seen, newest_zxid(&zk.ctx)?);
    if seen > current {
        return Err(End::FutureZxid { seen, current });
    }
    let new_password: [u8; 16] = rand::random();
    let (link, password) = match session {
        Some(session) => (
            resume(zk, request.session_id, session, identity).await?,
            request.password,
        ),
        None => (
            open(zk, request.timeout_ms, &new_password, identity).await?,
            &new_password[..],
        ),
    };
    let granted = ConnectResponse {
        timeout_ms: link.timeout.as_millis() as i32,
        session_id: link.session_id,
        password,
        read_only: request.read_only.map(|_| false),
    };
    granted.encode(&mut response);
    Ok(Accepted {
        link: Arc::new(link),
        zxid: newest_zxid(&zk.ctx)?,
        response,
    })
}

/// Abandons `call` when this member loses its leader, so that the client can try another member in time.
async fn ask_leader<T>(ctx: &Context, call: impl Future<Output = Result<T, ReadError>>) -> Result<T, End> {
    let mut call = std::pin::pin!(call);
    while ctx.member.has_leader() {
        if let Ok(result) = tokio::time::timeout(LEADER_CHECK_INTERVAL, &mut call).await {
            return result.map_err(End::cluster);
        }
    }
    Err(End::NotServing)
}

/// Returns the zxid that this member has applied. Its events may not be dispatched yet.
pub(super) fn newest_zxid(ctx: &Context) -> Result<i64, End> {
    ctx.member
        .state()
        .tree()
        .map(|tree| tree.zxid())
        .ok_or(End::NotServing)
}

fn hash(password: &[u8]) -> [u8; 32] {
    digest(&SHA256, password)
        .as_ref()
        .try_into()
        .expect("SHA-256 has 32 bytes")
}

/// Returns the session of the request, if it exists and the password is correct.
fn find_session(ctx: &Context, request: &ConnectRequest<'_>) -> Option<Session> {
    let session = *ctx.member.state().tree()?.session(request.session_id)?;
    // The time of this comparison can reveal only the hash, which is useless for a random password.
    (session.password_hash == hash(request.password)).then_some(session)
}

async fn open(zk: &ZooKeeper, asked_ms: i32, password: &[u8], identity: &Identity) -> Result<Link, End> {
    if !identity.may_open_session(&zk.ctx) {
        return Err(End::TooManySessions);
    }
    let config = &zk.ctx.config.zookeeper;
    let asked = Duration::from_millis(asked_ms.try_into().unwrap_or(0));
    let timeout_ms = asked
        .clamp(config.min_session_timeout, config.max_session_timeout)
        .as_millis() as u32;
    let id = rand::random_range(SESSION_IDS);
    let link = Link::new(zk, id, timeout_ms, identity.clone());
    let session = Session {
        owner: link.id,
        timeout_ms,
        password_hash: hash(password),
    };
    propose(&zk.ctx, TreeCommand::SessionOpen { id, session }).await?;
    Ok(link)
}

/// Takes a session over. This needs a command even at the same member, because a write of the previous
/// connection may still be in flight, and must not be applied after a request of the new one.
async fn resume(zk: &ZooKeeper, id: i64, session: Session, identity: &Identity) -> Result<Link, End> {
    let link = Link::new(zk, id, session.timeout_ms, identity.clone());
    if ask_leader(&zk.ctx, zk.ctx.member.lease_keep_alive(id)).await? == 0 {
        // The expiry is not certain until it is committed. The client learns of it at its next attempt.
        return Err(End::SessionLost);
    }
    propose(&zk.ctx, TreeCommand::SessionMove { id, owner: link.id }).await?;
    zk.hub.close(session.owner, End::SessionLost);
    Ok(link)
}

/// Runs a command that opens, moves or closes a session.
pub(super) async fn propose(ctx: &Context, command: TreeCommand) -> Result<(), End> {
    match ctx.propose(Caller::internal(), command.into()).await {
        Ok(_) => Ok(()),
        Err(status) => Err(End::cluster(status.message())),
    }
}
