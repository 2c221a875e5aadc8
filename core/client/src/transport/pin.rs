//! Pins clients to one cluster, so that they never mix data from two.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::auth_client::AuthClient;
use cfgstore_proto::etcdserverpb::cluster_client::ClusterClient;
use cfgstore_proto::mvccpb::KeyValue;
use tokio::sync::watch;
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::error::ErrorKind;
use crate::fork::SocketFd;
use crate::settings::address::MemberAddress;
use crate::transport::call::{Call, on};
use crate::transport::connection::Connection;
use crate::transport::endpoint::Endpoint;
use crate::transport::{etcd, listed_members, version};

/// Metadata key of the `MemberList` response that lists the cluster's ancestors: the clusters from whose
/// backups it was restored. The value is a comma-separated list of hexadecimal ids.
pub const ANCESTORS_HEADER: &str = "cfgstore-ancestors";

/// Metadata key of the `MemberList` response with the hexadecimal id of the leader. A leader that serves many watches
/// leaves it out, so that no further agent [moves](crate::Client::move_to_leader) to it.
pub const LEADER_HEADER: &str = "cfgstore-leader";

/// For this long, the clients do not return to a leader that has failed them. Its link may be half broken.
const AVOID_FAILED_LEADER: Duration = Duration::from_secs(600);

/// Restricts clients to the first cluster that they reach. Clones share their state.
///
/// Revisions of different clusters are unrelated, so a copy of one cluster must not receive changes from
/// another at the same addresses. The cluster id of every connection is checked before use. The pin moves
/// only to a cluster that was restored from a backup of the pinned one, or of one of its ancestors. It never
/// moves back, and connections to the old cluster are closed.
///
/// The clients also use the members that the cluster lists, so they outlast the replacement of all others.
#[derive(Debug, Clone, Default)]
pub struct ClusterPin(Arc<Mutex<Pinned>>);

#[derive(Debug, Default)]
struct Pinned {
    /// 0 until a cluster is known.
    id: u64,
    /// Sockets connected to members of the pinned cluster.
    sockets: Vec<Weak<SocketFd>>,
    /// The addresses in the newest member list.
    members: Vec<MemberAddress>,
    /// See [`ClusterPin::set_oldest_key`].
    oldest_key: Option<KeyValue>,
    /// The clusters from which the pin has moved away.
    left: Vec<u64>,
    /// Those of the pinned cluster. If a restore took the wrong backup, the next one descends from them.
    ancestors: Vec<u64>,
    /// See [`ClusterPin::silent_members`].
    silent: watch::Sender<String>,
    /// The leader's address, as of the newest member list.
    leader: Option<Endpoint>,
    /// The member that the clients use instead of their endpoints, until it fails.
    favourite: Option<Endpoint>,
    /// The last favourite that has failed, and when.
    failed_favourite: Option<(Endpoint, Instant)>,
    /// See [`ClusterPin::moves`].
    moves: watch::Sender<()>,
}

impl Pinned {
    fn move_to(&mut self, id: u64) {
        let known = std::mem::replace(&mut self.id, id);
        if known != 0 {
            self.left.push(known);
            self.members.clear();
            self.oldest_key = None;
            self.leader = None;
            self.favourite = None;
        }
        for old in self.sockets.drain(..).filter_map(|old| old.upgrade()) {
            old.shut_down();
        }
    }
}

impl ClusterPin {
    /// Returns the pinned cluster id, or 0 if no cluster is known yet.
    pub fn id(&self) -> u64 {
        self.pinned().id
    }

    /// Pins the cluster `id` unless one is already pinned.
    pub fn learn(&self, id: u64) {
        let mut pinned = self.pinned();
        if pinned.id == 0 {
            pinned.id = id;
        }
    }

    /// Moves to the restored cluster `id` although the pinned one still responds. It never moves back.
    pub fn follow_restore(&self, id: u64) {
        let mut pinned = self.pinned();
        if id != pinned.id && !pinned.left.contains(&id) && !pinned.ancestors.contains(&id) {
            pinned.move_to(id);
        }
    }

    /// Returns the addresses that the cluster has listed. It is empty if the members are reached through a proxy.
    pub fn members(&self) -> Vec<MemberAddress> {
        self.pinned().members.clone()
    }

    /// Sets the addresses that are used until a member sends its list.
    pub fn set_members(&self, members: Vec<MemberAddress>) {
        self.pinned().members = members;
    }

    /// Sets the oldest key of a pinned etcd. etcd names no ancestors, so a restored one is recognised by it.
    pub fn set_oldest_key(&self, oldest: Option<KeyValue>) {
        self.pinned().oldest_key = oldest;
    }

    /// Subscribes to the addresses of members that writes have left because they did not respond.
    pub fn silent_members(&self) -> watch::Receiver<String> {
        self.pinned().silent.subscribe()
    }

    pub(crate) fn report_silent(&self, endpoint: &Endpoint) {
        self.pinned().silent.send_replace(endpoint.to_string());
    }

    /// Subscribes to the [moves](crate::Client::move_to_leader) of the clients. Open streams stay where they are,
    /// unless their owners open them again.
    pub fn moves(&self) -> watch::Receiver<()> {
        self.pinned().moves.subscribe()
    }

    /// Returns the leader, unless the clients have no reason to move to it.
    pub(crate) fn leader_to_move_to(&self) -> Option<Endpoint> {
        let pinned = self.pinned();
        let leader = pinned.leader.as_ref()?;
        if pinned.members.len() < 2 || pinned.favourite.as_ref() == Some(leader) {
            return None;
        }
        if let Some((failed, since)) = &pinned.failed_favourite
            && failed == leader
            && since.elapsed() < AVOID_FAILED_LEADER
        {
            return None;
        }
        Some(leader.clone())
    }

    pub(crate) fn favourite(&self) -> Option<Endpoint> {
        self.pinned().favourite.clone()
    }

    /// Returns whether the clients should use another member than this one.
    pub(crate) fn favours_other_than(&self, member: &Endpoint) -> bool {
        let pinned = self.pinned();
        pinned
            .favourite
            .as_ref()
            .is_some_and(|favourite| favourite != member)
    }

    pub(crate) fn favour(&self, member: Endpoint) {
        let mut pinned = self.pinned();
        pinned.favourite = Some(member);
        pinned.moves.send_replace(());
    }

    pub(crate) fn stop_favouring(&self, member: &Endpoint) {
        let mut pinned = self.pinned();
        if pinned.favourite.as_ref() == Some(member) {
            pinned.favourite = None;
            pinned.failed_favourite = Some((member.clone(), Instant::now()));
        }
    }

    fn pinned(&self) -> MutexGuard<'_, Pinned> {
        self.0.lock().ignore_poison()
    }

    /// Fails unless the server belongs to the pinned cluster or to one restored from its backup, and if it is too old.
    pub(crate) async fn check(&self, connection: &Connection) -> io::Result<()> {
        let mut cluster = on!(ClusterClient, connection.clone());
        let listing = cluster.member_list(pb::MemberListRequest::default());
        let (checked, listed) = tokio::join!(version::check(connection), listing);
        let response = checked
            .and(listed)
            .map_err(|status| list_failed(connection, &status))?;
        let mut ancestors = ancestors(response.metadata());
        let leader_id = leader_id(response.metadata());
        let list = response.into_inner();
        let (found, known) = (list.header.map_or(0, |header| header.cluster_id), self.id());
        if known != 0 && known != found && !ancestors.contains(&known) {
            let oldest = self.pinned().oldest_key.clone();
            if let Some(oldest) = oldest
                && etcd::is_restored(connection, &oldest).await.unwrap_or(false)
            {
                ancestors.push(known);
            }
        }
        self.accept(found, &ancestors, connection.socket())?;
        if let Endpoint::Tcp(reached) = connection.endpoint()
            && let Some(members) = listed_members::usable_addresses(reached, &list.members)
        {
            self.set_members(members);
            let leader = leader_id.and_then(|id| listed_members::address_of(id, reached, &list.members));
            self.pinned().leader = leader.map(Endpoint::Tcp);
        }
        Ok(())
    }

    /// Fails if a server that has refused the client belongs to another cluster. Such a refusal is not a
    /// withdrawal of permissions, and must not make an agent discard its data.
    pub(crate) async fn check_refusal(&self, connection: &Connection) -> io::Result<()> {
        let known = self.id();
        match id_without_login(connection).await {
            Some(found) if known != 0 && found != known => Err(io::Error::other(
                cause!("it belongs to cluster {found:016x} instead of {known:016x}, and refuses this agent")
                    .hint("check the endpoints and the agent's credentials"),
            )),
            _ => Ok(()),
        }
    }

    fn accept(&self, found: u64, ancestors: &[u64], socket: &Arc<SocketFd>) -> io::Result<()> {
        let mut pinned = self.pinned();
        let known = pinned.id;
        if known != found {
            if pinned.left.contains(&found) {
                return Err(io::Error::other(
                    cause!(
                        "it belongs to cluster {found:016x}, which the restored cluster {known:016x} has \
                         replaced"
                    )
                    .hint("stop that server, or stop the agent and remove its directory to return to it"),
                ));
            }
            let is_related = |id: &u64| *id == known || pinned.ancestors.contains(id);
            if known != 0 && !ancestors.iter().any(is_related) {
                return Err(io::Error::other(
                    cause!(
                        "it belongs to cluster {found:016x}, which was not restored from a backup of \
                         cluster {known:016x}, of which this host has a copy"
                    )
                    .hint(
                        "use the members of the original cluster, or stop the agent and remove its \
                         directory to switch to another store",
                    ),
                ));
            }
            pinned.move_to(found);
        }
        pinned.ancestors = ancestors.to_vec();
        let socket = Arc::downgrade(socket);
        pinned
            .sockets
            .retain(|other| other.strong_count() > 0 && !other.ptr_eq(&socket));
        pinned.sockets.push(socket);
        Ok(())
    }
}

/// Returns the server's cluster id, if it tells a client that has not logged in.
pub(crate) async fn id_without_login(connection: &Connection) -> Option<u64> {
    let mut auth = on!(AuthClient, connection.clone());
    let header = match auth.auth_status(pb::AuthStatusRequest {}).await {
        Ok(response) => response.into_inner().header,
        // Older releases of etcd list their members without a login instead.
        Err(_) => on!(ClusterClient, connection.clone())
            .member_list(pb::MemberListRequest::default())
            .await
            .ok()
            .and_then(|response| response.into_inner().header),
    };
    header.map(|header| header.cluster_id)
}

/// Keeps the type of an error that concerns the client's identity, because all members would repeat it.
fn list_failed(connection: &Connection, status: &Status) -> io::Error {
    let failure = connection.failure(status);
    if matches!(failure.kind, ErrorKind::Unauthenticated | ErrorKind::Denied) && !failure.needs_login() {
        io::Error::other(Call::read("member list", b"").error(connection, &failure))
    } else {
        io::Error::other(failure)
    }
}

fn leader_id(metadata: &MetadataMap) -> Option<u64> {
    let text = metadata.get(LEADER_HEADER)?.to_str().ok()?;
    u64::from_str_radix(text, 16).ok()
}

/// Parses the ancestor ids. etcd sends none.
fn ancestors(metadata: &MetadataMap) -> Vec<u64> {
    let listed = metadata
        .get(ANCESTORS_HEADER)
        .and_then(|value| value.to_str().ok());
    let ids = listed.unwrap_or_default().split(',');
    // 0 stands for a backup that did not record its cluster id.
    ids.filter_map(|id| u64::from_str_radix(id, 16).ok())
        .filter(|id| *id != 0)
        .collect()
}

#[cfg(test)]
mod tests {
    use std::io::Read;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixStream;

    use super::*;

    /// A connection's socket, and its other end.
    fn socket() -> (Arc<SocketFd>, UnixStream) {
        let (near, far) = UnixStream::pair().unwrap();
        far.set_nonblocking(true).unwrap();
        (Arc::new(SocketFd::duplicate(near.as_fd()).unwrap()), far)
    }

    #[test]
    fn only_a_restored_cluster_replaces_the_pinned_one() {
        let pin = ClusterPin::default();
        let (old, mut old_end) = socket();
        let (new, mut new_end) = socket();
        pin.accept(1, &[], &old).unwrap();
        pin.accept(1, &[], &old).unwrap();
        let error = pin.accept(2, &[], &new).unwrap_err().to_string();
        assert!(error.contains("belongs to cluster 0000000000000002"), "{error}");
        pin.accept(3, &[7], &new).unwrap_err();
        assert_eq!(pin.id(), 1);
        let still_open = old_end.read(&mut [0]).unwrap_err();
        assert_eq!(still_open.kind(), io::ErrorKind::WouldBlock);
        pin.accept(3, &[7, 1], &new).unwrap();
        assert_eq!(
            old_end.read(&mut [0]).unwrap(),
            0,
            "the old connection should be closed"
        );
        // A member of the old cluster is now rejected.
        pin.accept(1, &[], &old).unwrap_err();
        pin.accept(1, &[3], &old).unwrap_err();
        assert_eq!(pin.id(), 3);
        let still_open = new_end.read(&mut [0]).unwrap_err();
        assert_eq!(still_open.kind(), io::ErrorKind::WouldBlock);
        // A second restore takes another backup of the first cluster.
        pin.accept(4, &[9], &old).unwrap_err();
        pin.accept(4, &[7, 1], &old).unwrap();
        pin.accept(3, &[7, 1], &new).unwrap_err();
    }

    #[test]
    fn ancestors_are_read_from_metadata() {
        let mut metadata = MetadataMap::new();
        assert!(ancestors(&metadata).is_empty());
        metadata.insert(ANCESTORS_HEADER, "0,1f,x,ffffffffffffffff".parse().unwrap());
        assert_eq!(ancestors(&metadata), [0x1f, u64::MAX]);
    }
}
