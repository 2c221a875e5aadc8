//! Certificate revocation lists, for new and for open connections.

use std::collections::HashSet;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use tokio::sync::oneshot;
use x509_cert::crl::CertificateList;
use x509_cert::der::Decode;

use crate::certificate::Certificate;
use crate::error::SettingsError;
use crate::files;
use crate::reload::Reloading;
use crate::rustls::CertificateError;
use crate::rustls::pki_types::pem::PemObject;
use crate::rustls::pki_types::{CertificateDer, CertificateRevocationListDer};

/// How often open connections are compared with the file.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);

type SerialNumber = Vec<u8>;

/// The revoked serial numbers. As in etcd, the file is trusted like any other setting: its issuer, signature
/// and dates are not examined.
#[derive(Debug)]
pub(crate) struct RevocationList(HashSet<SerialNumber>);

impl RevocationList {
    fn read(path: &Path) -> Result<RevocationList, SettingsError> {
        let invalid = || {
            SettingsError::file(
                path,
                "it must contain a version 2 revocation list in DER or PEM format",
            )
        };
        let content = files::read_bytes(path)?;
        // A file in DER is no text, and so has no PEM sections.
        let pem = cfgstore_common::text::decode_lossy(&content).unwrap_or_default();
        let lists: Result<Vec<_>, _> = CertificateRevocationListDer::pem_slice_iter(pem.as_bytes()).collect();
        let mut lists = lists.map_err(|_| invalid())?;
        if lists.is_empty() {
            lists.push(content.into());
        }
        let mut revoked = HashSet::new();
        for der in lists {
            let list: CertificateList = CertificateList::from_der(&der).map_err(|_| invalid())?;
            let entries = list.tbs_cert_list.revoked_certificates.unwrap_or_default();
            revoked.extend(
                entries
                    .iter()
                    .map(|entry| entry.serial_number.as_bytes().to_vec()),
            );
        }
        Ok(RevocationList(revoked))
    }

    pub fn contains_any(&self, chain: &[SerialNumber]) -> bool {
        chain.iter().any(|number| self.0.contains(number))
    }
}

pub(crate) fn serial_numbers<'a>(
    chain: impl IntoIterator<Item = &'a CertificateDer<'a>>,
) -> Result<Vec<SerialNumber>, CertificateError> {
    chain
        .into_iter()
        .map(|der| Ok(Certificate::parse(der)?.serial_number().to_vec()))
        .collect()
}

/// A revocation file and the open connections that depend on it.
#[derive(Debug)]
pub(crate) struct Revocations {
    list: Reloading<RevocationList>,
    /// Dropping a sender ends its connection.
    open: Mutex<Vec<(Vec<SerialNumber>, oneshot::Sender<()>)>>,
}

impl Revocations {
    pub fn open(path: &Path) -> Result<Arc<Revocations>, SettingsError> {
        Ok(Arc::new(Revocations {
            list: Reloading::new(&[path], |paths| RevocationList::read(&paths[0]))?,
            open: Mutex::default(),
        }))
    }

    /// Fails while the file is invalid, because it may be meant to revoke any certificate.
    pub fn current(&self) -> Result<Arc<RevocationList>, SettingsError> {
        self.list.current()
    }

    /// Returns a channel that closes when a certificate of `chain` is revoked.
    pub fn watch(&self, chain: &[CertificateDer<'_>]) -> Result<oneshot::Receiver<()>, CertificateError> {
        let (sender, receiver) = oneshot::channel();
        let numbers = serial_numbers(chain)?;
        self.open.lock().ignore_poison().push((numbers, sender));
        Ok(receiver)
    }

    /// Ends the connections of revoked certificates. Never returns.
    pub async fn enforce(self: Arc<Revocations>) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let Ok(list) = self.list.last_valid() else {
                continue;
            };
            let mut open = self.open.lock().ignore_poison();
            open.retain(|(_, connection)| !connection.is_closed());
            let connections = open.extract_if(.., |(chain, _)| list.contains_any(chain)).count();
            if connections > 0 {
                tracing::warn!(connections, "closed connections whose certificate was revoked");
            }
        }
    }
}
