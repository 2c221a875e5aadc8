//! Accepts a client's certificate only while its key is registered under its name.

use std::sync::{Arc, Mutex};

use cfgstore_common::IgnorePoison;
use tokio::sync::oneshot;

use crate::certificate::Certificate;
use crate::cluster::fingerprint;
use crate::revocation::CHECK_INTERVAL;
use crate::rustls::CertificateError;

/// Takes a common name and the fingerprint of a key.
pub(crate) type IsRegistered = Box<dyn Fn(&str, &str) -> bool + Send + Sync>;

pub(crate) struct RegisteredKeys {
    is_registered: IsRegistered,
    /// Dropping a sender ends its connection.
    open: Mutex<Vec<(Holder, oneshot::Sender<()>)>>,
}

pub(crate) struct Holder {
    name: String,
    key: String,
}

impl std::fmt::Debug for RegisteredKeys {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("RegisteredKeys")
    }
}

impl RegisteredKeys {
    pub fn new(is_registered: IsRegistered) -> Arc<RegisteredKeys> {
        let open = Mutex::default();
        Arc::new(RegisteredKeys { is_registered, open })
    }

    pub fn check(&self, der: &[u8]) -> Result<Holder, CertificateError> {
        let certificate = Certificate::parse(der)?;
        let name = certificate.common_name().unwrap_or_default();
        let key = fingerprint(&certificate.public_key()?);
        match (self.is_registered)(&name, &key) {
            true => Ok(Holder { name, key }),
            false => Err(CertificateError::Revoked),
        }
    }

    /// Returns a channel that closes when the registration ends.
    pub fn watch(&self, der: &[u8]) -> Result<oneshot::Receiver<()>, CertificateError> {
        let (holder, (sender, receiver)) = (self.check(der)?, oneshot::channel());
        self.open.lock().ignore_poison().push((holder, sender));
        Ok(receiver)
    }

    /// Never returns.
    pub async fn enforce(self: Arc<RegisteredKeys>) {
        loop {
            tokio::time::sleep(2 * CHECK_INTERVAL).await;
            self.open.lock().ignore_poison().retain(|(holder, connection)| {
                !connection.is_closed() && (self.is_registered)(&holder.name, &holder.key)
            });
        }
    }
}
