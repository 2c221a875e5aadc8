//! The trusted authorities, and the verification of a certificate against them.
//!
//! The TLS library follows the rules of the public web, which exclude three kinds of certificate that etcd
//! accepts and that `openssl` produces by default: a self-signed certificate that is its own CA file, a
//! version 1 certificate, and a certificate that is marked as an authority. These are accepted if the CA file
//! contains the certificate or its direct issuer. All other chains are left to the library.
//!
//! The library reduces a trusted authority to its name, key and name constraints. Its validity, purposes and
//! path length are therefore checked here.

use std::path::Path;
use std::sync::Arc;

use crate::certificate::{Certificate, Side};
use crate::cluster::AUTHORITY_NAME;
use crate::error::SettingsError;
use crate::expiry::Expiry;
use crate::files;
use crate::reload::Reloading;
use crate::rustls::client::verify_server_cert_signed_by_trust_anchor;
use crate::rustls::crypto::CryptoProvider;
use crate::rustls::pki_types::{CertificateDer, UnixTime};
use crate::rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use crate::rustls::{CertificateError, DistinguishedName, Error, RootCertStore};

/// Further certificates of a presented chain are ignored. The library builds no longer path.
const MAX_INTERMEDIATES: usize = 6;

#[derive(Debug)]
pub(crate) struct Trust {
    /// The system's authorities, if there is no CA file.
    system: Option<Arc<RootCertStore>>,
    /// The certificates in the CA file that may issue others.
    anchors: Vec<Anchor>,
    /// The content of the CA file. Empty for the system's authorities.
    listed: Vec<CertificateDer<'static>>,
    /// The names of the authorities in the CA file, from which a client selects its certificate.
    pub hints: Vec<DistinguishedName>,
    /// The first certificate of the CA file to expire.
    pub expiry: Option<Expiry>,
}

#[derive(Debug)]
struct Anchor {
    certificate: Certificate<'static>,
    /// Contains only this authority.
    roots: Arc<RootCertStore>,
}

/// Returns whether two CA files have a key in common. A file that cannot be read twice, such as a pipe, is
/// compared only by its path.
pub fn share_an_authority(first: &Path, second: &Path) -> bool {
    let keys = |path: &Path| -> Vec<Vec<u8>> {
        let listed = path
            .is_file()
            .then(|| files::certificates(path).unwrap_or_default());
        listed
            .iter()
            .flatten()
            .flat_map(|der| Certificate::parse(der)?.public_key())
            .collect()
    };
    let known = keys(first);
    first == second || keys(second).iter().any(|key| known.contains(key))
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
        // The library always obeys these variables.
        let is_redirected = ["SSL_CERT_FILE", "SSL_CERT_DIR"]
            .iter()
            .any(|name| std::env::var_os(name).is_some());
        if !is_redirected || crate::is_environment_trusted() {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        Trust {
            system: Some(Arc::new(roots)),
            anchors: Vec::new(),
            listed: Vec::new(),
            hints: Vec::new(),
            expiry: None,
        }
    }

    fn read(path: &Path) -> Result<Trust, SettingsError> {
        let listed = files::certificates(path)?;
        let malformed = || SettingsError::file(path, "one of its certificates is malformed");
        let (mut anchors, mut hints) = (Vec::new(), Vec::new());
        for der in &listed {
            let certificate = Certificate::parse(der).map_err(|_| malformed())?.into_owned();
            // The library would let the owner of any listed certificate issue further ones.
            if certificate.may_issue() {
                let mut roots = RootCertStore::empty();
                roots.add(der.clone()).map_err(|_| malformed())?;
                hints.extend(roots.subjects());
                anchors.push(Anchor {
                    certificate,
                    roots: Arc::new(roots),
                });
            }
        }
        // Incomplete hints would keep a client from presenting a certificate that is listed itself.
        if anchors.len() < listed.len() {
            hints.clear();
        }
        Ok(Trust {
            system: None,
            expiry: Expiry::first_of(&listed),
            anchors,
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
        let verify_path = |roots: &Arc<RootCertStore>, intermediates: &[CertificateDer<'_>]| match side {
            Side::Server => {
                let parsed = ParsedCertificate::try_from(der)?;
                verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)
            }
            Side::Client => WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
                .build()
                .map_err(|_no_roots| CertificateError::UnknownIssuer)?
                .verify_client_cert(der, intermediates, now)
                .map(drop),
        };
        let certificate = Certificate::parse(der)?;
        if self.listed.iter().any(|listed| listed == der) {
            return Ok(certificate.check_use(side, now)?);
        }
        let needs_direct_issuer = certificate.is_version_1() || certificate.is_authority();
        if let Some(roots) = self.system.as_ref().filter(|_| !needs_direct_issuer) {
            return verify_path(roots, intermediates);
        }
        let (issuers, intermediates): (Vec<_>, Vec<_>) = intermediates
            .iter()
            .filter(|der| !self.listed.iter().any(|listed| listed == *der))
            .take(MAX_INTERMEDIATES)
            .filter_map(|der| {
                Some((
                    Certificate::parse(der).ok().filter(Certificate::may_issue)?,
                    der.clone(),
                ))
            })
            .unzip();
        let verify_with = |anchor: &Anchor| -> Result<(), Error> {
            let authority = &anchor.certificate;
            if !needs_direct_issuer {
                let allowed = authority.max_intermediates().unwrap_or(MAX_INTERMEDIATES);
                verify_path(&anchor.roots, &intermediates[..allowed.min(intermediates.len())])?;
            } else if authority.has_issued(&certificate, algorithms) {
                certificate.check_use(side, now)?;
            } else {
                return Err(CertificateError::UnknownIssuer.into());
            }
            let is_own = || {
                authority
                    .common_name()
                    .is_some_and(|it| it.starts_with(AUTHORITY_NAME))
            };
            match authority.check_time_and_purpose(side, now) {
                // Version 0.3 dated a cluster's CA by the clock of its first member, which may have been fast.
                Err(CertificateError::NotValidYet) if is_own() => Ok(()),
                checked => Ok(checked?),
            }
        };
        let is_named = |anchor: &&Anchor| {
            let mut chain = issuers.iter().chain([&certificate]);
            chain.any(|link| link.names_as_issuer(&anchor.certificate))
        };
        // During a rotation, several authorities can have the same name.
        let mut refusal = CertificateError::UnknownIssuer.into();
        for anchor in self.anchors.iter().filter(is_named) {
            match verify_with(anchor) {
                Ok(()) => return Ok(()),
                Err(error) => refusal = error,
            }
        }
        Err(refusal)
    }
}
