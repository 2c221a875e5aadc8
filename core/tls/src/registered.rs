//! Identifies the other side of a TLS connection by its key, so that a host which is removed from the cluster loses its
//! access, including the connections that it has open.

use std::sync::{Arc, Mutex};

use cfgstore_common::IgnorePoison;
use tokio::sync::oneshot;

use crate::certificate::Certificate;
use crate::cluster::fingerprint;

/// The identity in a certificate that the other side has presented.
#[derive(Debug)]
pub struct PeerIdentity {
    /// The common name.
    pub name: String,
    /// The fingerprint of the key.
    pub key: String,
}

impl PeerIdentity {
    pub(crate) fn of(der: &[u8]) -> Option<PeerIdentity> {
        let certificate = Certificate::parse(der).ok()?;
        let key = fingerprint(&certificate.public_key().ok()?);
        certificate.common_name().map(|name| PeerIdentity { name, key })
    }
}

/// A callback that says whether the peer with a valid certificate is still admitted.
#[derive(Clone)]
pub(crate) struct IsRegistered(pub Arc<dyn Fn(&PeerIdentity) -> bool + Send + Sync>);

impl std::fmt::Debug for IsRegistered {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("IsRegistered")
    }
}

/// The open connections, each with the identity in its certificate, or `None` if it has no certificate that names one.
/// Dropping a sender ends its connection.
#[derive(Debug, Default)]
pub(crate) struct Connections(Mutex<Vec<(Option<PeerIdentity>, oneshot::Sender<()>)>>);

impl Connections {
    /// Registers a connection, which must end when the returned receiver completes.
    pub fn add(&self, peer: Option<PeerIdentity>) -> oneshot::Receiver<()> {
        let mut open = self.0.lock().ignore_poison();
        let (sender, receiver) = oneshot::channel();
        // Closed connections are dropped whenever the list would have to grow.
        if open.len() == open.capacity() {
            open.retain(|(_, connection)| !connection.is_closed());
        }
        open.push((peer, sender));
        receiver
    }

    /// Ends every connection whose peer `keep` rejects.
    pub fn close_unless(&self, keep: impl Fn(Option<&PeerIdentity>) -> bool) {
        let mut open = self.0.lock().ignore_poison();
        open.retain(|(peer, connection)| !connection.is_closed() && keep(peer.as_ref()));
    }
}
