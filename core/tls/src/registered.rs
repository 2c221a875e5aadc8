//! Identifies the other side by its key, and ends the connections of keys that are no longer wanted.

use std::sync::{Arc, Mutex};

use cfgstore_common::IgnorePoison;
use tokio::sync::oneshot;

use crate::certificate::Certificate;
use crate::cluster::fingerprint;

/// Who has presented a certificate.
#[derive(Debug)]
pub struct Holder {
    /// The common name.
    pub name: String,
    /// The fingerprint of the key.
    pub key: String,
}

impl Holder {
    pub(crate) fn of(der: &[u8]) -> Option<Holder> {
        let certificate = Certificate::parse(der).ok()?;
        let key = fingerprint(&certificate.public_key().ok()?);
        certificate.common_name().map(|name| Holder { name, key })
    }
}

#[derive(Clone)]
pub(crate) struct IsRegistered(pub Arc<dyn Fn(&Holder) -> bool + Send + Sync>);

impl std::fmt::Debug for IsRegistered {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("IsRegistered")
    }
}

/// Dropping a sender ends its connection.
#[derive(Debug, Default)]
pub(crate) struct Connections(Mutex<Vec<(Option<Holder>, oneshot::Sender<()>)>>);

impl Connections {
    pub fn add(&self, holder: Option<Holder>) -> oneshot::Receiver<()> {
        let (mut open, (sender, receiver)) = (self.0.lock().ignore_poison(), oneshot::channel());
        if open.len() == open.capacity() {
            open.retain(|(_, connection)| !connection.is_closed());
        }
        open.push((holder, sender));
        receiver
    }

    pub fn close_unless(&self, keep: impl Fn(Option<&Holder>) -> bool) {
        let mut open = self.0.lock().ignore_poison();
        open.retain(|(holder, connection)| !connection.is_closed() && keep(holder.as_ref()));
    }
}
