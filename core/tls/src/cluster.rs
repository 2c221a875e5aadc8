//! The keys and certificates of a cluster that is its own certificate authority (CA).
//!
//! Each host makes its own [`PrivateKey`], which never leaves it. The CA's key certifies only the [`PublicKey`].

use std::ops::Range;
use std::time::SystemTime;

use data_encoding::HEXLOWER;
use rcgen::{
    BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData,
    SignatureAlgorithm, SigningKey,
};
use ring::signature::{ECDSA_P256_SHA256_ASN1, UnparsedPublicKey};

use crate::authority::{Authority, IssueError, Subject};
use crate::certificate::Certificate;
use crate::rustls::pki_types::CertificateDer;
use crate::rustls::pki_types::pem::PemObject;

const AUTHORITY_VALIDITY_YEARS: u32 = 50;
/// The beginning of a CA's common name. A part of its key's fingerprint follows.
pub(crate) const AUTHORITY_NAME: &str = "cfgstore cluster ";

/// Returns the SHA-256 hash in hexadecimal.
pub fn fingerprint(bytes: &[u8]) -> String {
    let hash = ring::digest::digest(&ring::digest::SHA256, bytes);
    HEXLOWER.encode(hash.as_ref())
}

/// An ECDSA P-256 key.
pub struct PrivateKey(KeyPair);

impl PrivateKey {
    /// Creates a key.
    pub fn generate() -> Result<PrivateKey, IssueError> {
        Ok(PrivateKey(KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?))
    }

    /// Reads the result of [`PrivateKey::pem`].
    pub fn parse(pem: &str) -> Result<PrivateKey, IssueError> {
        Ok(PrivateKey(KeyPair::from_pem(pem)?))
    }

    /// Returns the key as PKCS #8.
    pub fn pem(&self) -> String {
        self.0.serialize_pem()
    }

    /// Returns the public half.
    pub fn public(&self) -> PublicKey<'_> {
        PublicKey(self.0.public_key_raw())
    }

    /// Returns a signature for [`PublicKey::has_signed`].
    pub fn sign(&self, message: &[u8]) -> Result<Vec<u8>, IssueError> {
        Ok(self.0.sign(message)?)
    }

    /// Acts as a CA, and returns a certificate as PEM.
    pub fn certify(&self, subject: &Subject, key: PublicKey<'_>) -> Result<String, IssueError> {
        self.issue(subject.parameters()?, key)
    }

    /// Returns a CA certificate for this key itself, or for its successor.
    pub fn certify_authority(&self, key: PublicKey<'_>) -> Result<String, IssueError> {
        self.issue(key.authority_parameters()?, key)
    }

    fn issue(&self, mut parameters: CertificateParams, key: PublicKey<'_>) -> Result<String, IssueError> {
        // The default serial number depends on the key alone, and browsers refuse a renewal with the same number.
        let random = ring::rand::generate::<[u8; 16]>(&ring::rand::SystemRandom::new());
        let number = random.map_err(|_| rcgen::Error::RingUnspecified)?.expose();
        parameters.serial_number = Some(number.to_vec().into());
        let issuer = Issuer::new(self.public().authority_parameters()?, &self.0);
        Ok(parameters.signed_by(&key, &issuer)?.pem())
    }
}

/// An uncompressed P-256 point.
#[derive(Clone, Copy)]
pub struct PublicKey<'a>(pub &'a [u8]);

impl PublicKey<'_> {
    /// Returns whether the private half made `signature` for `message`.
    pub fn has_signed(self, message: &[u8], signature: &[u8]) -> bool {
        let key = UnparsedPublicKey::new(&ECDSA_P256_SHA256_ASN1, self.0);
        key.verify(message, signature).is_ok()
    }

    /// Returns the hash of the SubjectPublicKeyInfo.
    pub fn fingerprint(self) -> String {
        fingerprint(&self.subject_public_key_info())
    }

    /// Returns the parameters of a CA certificate for this key.
    fn authority_parameters(self) -> Result<CertificateParams, IssueError> {
        let name = format!("{AUTHORITY_NAME}{}", &self.fingerprint()[..16]);
        let mut parameters = Authority::parameters(&name, AUTHORITY_VALIDITY_YEARS)?;
        // The tokens with which hosts join the cluster pin this exact certificate, so it cannot be reissued if it was
        // made with a wrong clock. It is therefore valid from 1970 until at least 2070, whatever the clock says.
        parameters.not_before = rcgen::date_time_ymd(1970, 1, 2);
        parameters.not_after = parameters.not_after.max(rcgen::date_time_ymd(2070, 1, 1));
        // The length of the chain is unlimited. Each CA signs its successor, and a host that has missed rotations
        // verifies all later CAs as intermediates.
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        Ok(parameters)
    }
}

impl PublicKeyData for PublicKey<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

/// The first certificate of a PEM text, which is not verified.
pub struct UnverifiedCertificate(Certificate<'static>);

impl UnverifiedCertificate {
    /// Parses the first certificate. Returns `None` if it is missing or malformed.
    pub fn parse(pem: &str) -> Option<UnverifiedCertificate> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
        Some(UnverifiedCertificate(Certificate::parse(&der).ok()?.into_owned()))
    }

    /// Returns when it is valid.
    pub fn validity(&self) -> Range<SystemTime> {
        self.0.not_before()..self.0.not_after()
    }

    /// Returns whether it names `authority` as its issuer.
    pub fn is_issued_by(&self, authority: &UnverifiedCertificate) -> bool {
        self.0.names_as_issuer(&authority.0)
    }

    /// Returns whether it is for `key`.
    pub fn has_key(&self, key: PublicKey<'_>) -> bool {
        self.0.has_public_key(&key.subject_public_key_info())
    }
}
