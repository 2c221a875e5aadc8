//! Which cluster a client talks to, so that it never mixes two.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use cfgstore_common::IgnorePoison;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::cluster_client::ClusterClient;
use tonic::metadata::MetadataMap;

use crate::call::on;
use crate::connection::Connection;
use crate::fork::SocketFd;

/// Names the response metadata in which a member lists the stores that its own continues, since it was restored from a backup:
/// their ids in hexadecimal, separated by commas. It comes with the answer to `MemberList`.
pub const ANCESTORS_HEADER: &str = "cfgstore-ancestors";

/// The one cluster that clients stay with: the one given, or else the first they reach. Clones are the same one.
///
/// Revisions of two clusters have nothing to do with each other, so a copy of one must not go on with the changes of
/// another that has taken its addresses. Only a cluster that was restored from a backup of this one takes its place: it can name it.
/// The clients then stay with that one, and never return; connections to members of the old one, which may still run, are ended.
#[derive(Debug, Clone, Default)]
pub struct ClusterPin(Arc<Mutex<Pinned>>);

#[derive(Debug, Default)]
struct Pinned {
    /// 0: none was reached yet.
    id: u64,
    /// Of the connections to its members.
    sockets: Vec<Weak<SocketFd>>,
}

impl ClusterPin {
    /// The cluster with this id; 0: the first one reached.
    pub fn new(id: u64) -> ClusterPin {
        let sockets = Vec::new();
        ClusterPin(Arc::new(Mutex::new(Pinned { id, sockets })))
    }

    /// Its id; 0: none was reached yet.
    pub fn id(&self) -> u64 {
        self.pinned().id
    }

    /// The cluster is this one, unless one is known already.
    pub fn learn(&self, id: u64) {
        let mut pinned = self.pinned();
        if pinned.id == 0 {
            pinned.id = id;
        }
    }

    fn pinned(&self) -> MutexGuard<'_, Pinned> {
        // Nothing panics while it is held.
        self.0.lock().ignore_poison()
    }

    /// An error unless the server is a member of this cluster, or of one that was restored from a backup of it.
    pub(crate) async fn check(&self, connection: &Connection) -> io::Result<()> {
        let request = pb::MemberListRequest::default();
        let answer = on!(ClusterClient, connection.clone())
            .member_list(request)
            .await
            .map_err(|status| io::Error::other(status.message().to_owned()))?;
        let ancestors = ancestors(answer.metadata());
        let found = answer.into_inner().header.map_or(0, |header| header.cluster_id);
        self.accept(found, &ancestors, connection.socket())
    }

    fn accept(&self, found: u64, ancestors: &[u64], socket: &Arc<SocketFd>) -> io::Result<()> {
        let mut pinned = self.pinned();
        let known = pinned.id;
        if known != found {
            if known != 0 && !ancestors.contains(&known) {
                return Err(io::Error::other(format!(
                    "it belongs to cluster {found:016x}, which was not restored from a backup of cluster {known:016x}, of which this \
                     host has a copy: another store; name that one's members, or end the agent and remove its folder to follow the \
                     other store"
                )));
            }
            pinned.id = found;
            for old in pinned.sockets.drain(..).filter_map(|old| old.upgrade()) {
                old.shut_down();
            }
        }
        pinned.sockets.retain(|socket| socket.strong_count() > 0);
        pinned.sockets.push(Arc::downgrade(socket));
        Ok(())
    }
}

/// The stores that a member's own continues; none, if it is an etcd's.
fn ancestors(metadata: &MetadataMap) -> Vec<u64> {
    let listed = metadata
        .get(ANCESTORS_HEADER)
        .and_then(|value| value.to_str().ok());
    let ids = listed.unwrap_or_default().split(',');
    // A backup need not say which store it is of: that one is 0.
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
    fn only_a_successor_takes_the_place_of_a_cluster() {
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
        assert_eq!(old_end.read(&mut [0]).unwrap(), 0, "it is ended");
        // A member of the old cluster that still runs is left alone.
        pin.accept(1, &[], &old).unwrap_err();
        assert_eq!(pin.id(), 3);
        let still_open = new_end.read(&mut [0]).unwrap_err();
        assert_eq!(still_open.kind(), io::ErrorKind::WouldBlock);
    }

    #[test]
    fn ancestors_are_read_from_metadata() {
        let mut metadata = MetadataMap::new();
        assert!(ancestors(&metadata).is_empty());
        metadata.insert(ANCESTORS_HEADER, "0,1f,x,ffffffffffffffff".parse().unwrap());
        assert_eq!(ancestors(&metadata), [0x1f, u64::MAX]);
    }
}
