//! Decides during a handshake whether the other side's certificate is accepted.

use std::sync::Arc;

use crate::certificate::{Certificate, Side};
use crate::client::server_name;
use crate::registered::{IsRegistered, PeerIdentity};
use crate::revocation::{RevocationList, serial_numbers};
use crate::rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use crate::rustls::client::verify_server_name;
use crate::rustls::crypto::{self, CryptoProvider, WebPkiSupportedAlgorithms};
use crate::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use crate::rustls::server::ParsedCertificate;
use crate::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use crate::rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use crate::trust::Trust;

/// The error for a certificate outside [`AllowedNames`]. It causes the alert that etcd sends, and the library
/// reports a wrong server name with a different variant.
pub(crate) const NAME_NOT_ALLOWED: CertificateError = CertificateError::NotValidForName;

/// Restricts which of the trusted certificates are accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AllowedNames {
    /// Every trusted certificate is accepted.
    #[default]
    Any,
    /// The common name must be one of these.
    CommonNames(Vec<String>),
    /// The certificate must be valid for one of these host names or IP addresses.
    Hosts(Vec<String>),
}

impl AllowedNames {
    pub(crate) fn allow(&self, der: &CertificateDer<'_>) -> Result<bool, Error> {
        Ok(match self {
            AllowedNames::Any => true,
            AllowedNames::CommonNames(names) => Certificate::parse(der)?
                .common_name()
                .is_some_and(|name| names.contains(&name)),
            AllowedNames::Hosts(hosts) => {
                let certificate = ParsedCertificate::try_from(der)?;
                let mut names = hosts.iter().flat_map(|host| server_name(host));
                names.any(|name| verify_server_name(&certificate, &name).is_ok())
            }
        })
    }
}

/// The rules for one handshake.
#[derive(Debug)]
pub(crate) struct Verifier {
    pub provider: Arc<CryptoProvider>,
    pub trust: Arc<Trust>,
    pub revoked: Option<Arc<RevocationList>>,
    pub registered: Option<IsRegistered>,
    pub allowed: AllowedNames,
}

impl Verifier {
    fn verify(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
    ) -> Result<(), Error> {
        self.trust.verify(der, intermediates, side, now, &self.provider)?;
        if let Some(revoked) = &self.revoked
            && revoked.contains_any(&serial_numbers(intermediates.iter().chain([der]))?)
        {
            return Err(CertificateError::Revoked.into());
        }
        if let Some(IsRegistered(check)) = &self.registered
            && !PeerIdentity::of(der).as_ref().is_some_and(&**check)
        {
            return Err(CertificateError::Revoked.into());
        }
        if !self.allowed.allow(der)? {
            return Err(NAME_NOT_ALLOWED.into());
        }
        Ok(())
    }

    fn algorithms(&self) -> &WebPkiSupportedAlgorithms {
        &self.provider.signature_verification_algorithms
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(der, intermediates, Side::Server, now)?;
        verify_server_name(&ParsedCertificate::try_from(der)?, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, der, signed, self.algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, der, signed, self.algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms().supported_schemes()
    }
}

/// Signatures are checked against the bare public key, because the library cannot parse a version 1
/// certificate. Servers never have one: it cannot contain their names.
impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.registered.is_none()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.hints
    }

    fn verify_client_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(der, intermediates, Side::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let certificate = Certificate::parse(der)?;
        self.algorithms()
            .mapping
            .iter()
            .filter(|(scheme, _)| *scheme == signed.scheme)
            .flat_map(|(_, algorithms)| *algorithms)
            .any(|algorithm| certificate.has_signed(*algorithm, message, signed.signature()))
            .then(HandshakeSignatureValid::assertion)
            .ok_or(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = Certificate::parse(der)?.public_key()?;
        crypto::verify_tls13_signature_with_raw_key(message, &key.into(), signed, self.algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms().supported_schemes()
    }
}

/// Accepts every server. A signature proves nothing without a trusted certificate, so it is not checked
/// either.
#[derive(Debug)]
pub(crate) struct AnyServer;

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = crypto::ring::default_provider()
            .signature_verification_algorithms
            .supported_schemes();
        // etcd's `--auto-tls` creates such keys.
        schemes.push(SignatureScheme::ECDSA_NISTP521_SHA512);
        schemes
    }
}
