//! The trusted authorities, and the verification of a certificate against them.
//!
//! The TLS library follows the rules of the public web, which exclude three kinds of certificate that etcd
//! accepts and that `openssl` produces by default: a self-signed certificate that is its own CA file, a
//! version 1 certificate, and a certificate that is marked as an authority. These are accepted if the CA file
//! contains the certificate or its direct issuer. All other chains are left to the library.

use std::path::Path;
use std::sync::Arc;

use crate::certificate::{Certificate, Side};
use crate::error::SettingsError;
use crate::files;
use crate::reload::Reloading;
use crate::rustls::client::verify_server_cert_signed_by_trust_anchor;
use crate::rustls::crypto::CryptoProvider;
use crate::rustls::pki_types::{CertificateDer, UnixTime};
use crate::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use crate::rustls::{CertificateError, DistinguishedName, Error, RootCertStore};

#[derive(Debug)]
pub(crate) struct Trust {
    roots: Arc<RootCertStore>,
    /// The content of the CA file. Empty for the system's authorities.
    listed: Vec<CertificateDer<'static>>,
    /// The names of the authorities in the CA file, from which a client selects its certificate.
    pub hints: Vec<DistinguishedName>,
}

impl Trust {
    /// Loads `ca_file`, or else the system's authorities.
    pub fn open(ca_file: Option<&Path>) -> Result<Reloading<Trust>, SettingsError> {
        match ca_file {
            Some(path) => Reloading::new(&[path], |paths| Trust::read(&paths[0])),
            None => Reloading::new(&[], |_| Ok(Trust::system())),
        }
    }

    fn system() -> Trust {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        Trust {
            roots: Arc::new(roots),
            listed: Vec::new(),
            hints: Vec::new(),
        }
    }

    fn read(path: &Path) -> Result<Trust, SettingsError> {
        let listed = files::certificates(path)?;
        let malformed = || SettingsError::file(path, "one of its certificates is malformed");
        let mut roots = RootCertStore::empty();
        for der in &listed {
            // The library would let the owner of any listed certificate issue further ones.
            if Certificate::parse(der).map_err(|_| malformed())?.may_issue() {
                roots.add(der.clone()).map_err(|_| malformed())?;
            }
        }
        // Incomplete hints would keep a client from presenting a certificate that is listed itself.
        let hints = if roots.len() == listed.len() {
            roots.subjects()
        } else {
            Vec::new()
        };
        Ok(Trust {
            roots: Arc::new(roots),
            listed,
            hints,
        })
    }

    /// Checks that `der` is trusted and may be used by `side` now. It does not check any name.
    pub fn verify(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
        provider: &Arc<CryptoProvider>,
    ) -> Result<(), Error> {
        let algorithms = provider.signature_verification_algorithms.all;
        let certificate = Certificate::parse(der)?;
        if self.listed.iter().any(|listed| listed == der) {
            return Ok(certificate.check_use(side, now)?);
        }
        if certificate.is_version_1() || certificate.is_authority() {
            let mut issuers = self.listed.iter().flat_map(|listed| Certificate::parse(listed));
            if !issuers.any(|issuer| issuer.has_issued(&certificate, algorithms)) {
                return Err(CertificateError::UnknownIssuer.into());
            }
            return Ok(certificate.check_use(side, now)?);
        }
        match side {
            Side::Server => {
                let parsed = ParsedCertificate::try_from(der)?;
                verify_server_cert_signed_by_trust_anchor(
                    &parsed,
                    &self.roots,
                    intermediates,
                    now,
                    algorithms,
                )
            }
            Side::Client => WebPkiClientVerifier::builder_with_provider(self.roots.clone(), provider.clone())
                .build()
                .map_err(|_no_roots| CertificateError::UnknownIssuer)?
                .verify_client_cert(der, intermediates, now)
                .map(drop),
        }
    }
}
