//! The fields of a certificate that the TLS library does not expose.

use std::borrow::Cow;
use std::net::IpAddr;
use std::time::SystemTime;

use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::oid::db::{rfc4519, rfc5280};
use x509_cert::der::{Decode, Encode, Reader, SliceReader};
use x509_cert::ext::pkix::name::{DirectoryString, GeneralName};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints, SubjectAltName};
use x509_cert::{AlgorithmIdentifier, TbsCertificate, Version};

use crate::rustls::CertificateError;
use crate::rustls::pki_types::{SignatureVerificationAlgorithm, UnixTime};

/// The extensions whose meaning [`Certificate::check_use`] or its callers take into account.
const UNDERSTOOD_EXTENSIONS: [ObjectIdentifier; 4] = [
    BasicConstraints::OID,
    ExtendedKeyUsage::OID,
    KeyUsage::OID,
    SubjectAltName::OID,
];

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Side {
    Client,
    Server,
}

/// A certificate that is well-formed, but not necessarily trusted.
#[derive(Debug)]
pub(crate) struct Certificate<'a> {
    der: Cow<'a, [u8]>,
    parsed: x509_cert::Certificate,
}

/// The subject alternative names of a certificate.
#[derive(Debug, Default)]
pub(crate) struct Hosts {
    pub addresses: Vec<IpAddr>,
    pub names: Vec<String>,
}

impl<'a> Certificate<'a> {
    pub fn parse(der: &'a [u8]) -> Result<Certificate<'a>, CertificateError> {
        let parsed = x509_cert::Certificate::from_der(der).map_err(|_| CertificateError::BadEncoding)?;
        Ok(Certificate {
            der: der.into(),
            parsed,
        })
    }

    pub fn into_owned(self) -> Certificate<'static> {
        Certificate {
            der: self.der.into_owned().into(),
            parsed: self.parsed,
        }
    }

    fn fields(&self) -> &TbsCertificate {
        self.parsed.tbs_certificate()
    }

    fn extension<'b, T: Decode<'b> + AssociatedOid>(&'b self) -> Result<Option<T>, CertificateError> {
        let found = self
            .fields()
            .get_extension::<T>()
            .map_err(|_| CertificateError::BadEncoding)?;
        Ok(found.map(|(_critical, extension)| extension))
    }

    pub fn serial_number(&self) -> &[u8] {
        self.fields().serial_number().as_bytes()
    }

    /// Returns the subject's common name unless it is empty. Of several, the last one counts, as in etcd.
    pub fn common_name(&self) -> Option<String> {
        let subject = self.fields().subject();
        let last = subject
            .iter()
            .filter(|part| part.oid == rfc4519::COMMON_NAME)
            .last()?;
        let name = String::from(DirectoryString::try_from(&last.value).ok()?);
        (!name.is_empty()).then_some(name)
    }

    pub fn subject_text(&self) -> String {
        self.fields().subject().to_string()
    }

    pub fn not_before(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + self.fields().validity().not_before.to_unix_duration()
    }

    pub fn not_after(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + self.fields().validity().not_after.to_unix_duration()
    }

    pub fn hosts(&self) -> Result<Hosts, CertificateError> {
        let mut hosts = Hosts::default();
        for name in self
            .extension::<SubjectAltName>()?
            .into_iter()
            .flat_map(|names| names.0)
        {
            match name {
                GeneralName::DnsName(name) => hosts.names.push(name.as_str().to_ascii_lowercase()),
                GeneralName::IpAddress(octets) => {
                    let address = <[u8; 4]>::try_from(octets.as_bytes())
                        .map(IpAddr::from)
                        .or_else(|_| <[u8; 16]>::try_from(octets.as_bytes()).map(IpAddr::from))
                        .map_err(|_| CertificateError::BadEncoding)?;
                    hosts.addresses.push(address.to_canonical());
                }
                _ => {}
            }
        }
        Ok(hosts)
    }

    /// Returns the encoded SubjectPublicKeyInfo.
    pub fn public_key(&self) -> Result<Vec<u8>, CertificateError> {
        self.fields()
            .subject_public_key_info()
            .to_der()
            .map_err(|_| CertificateError::BadEncoding)
    }

    pub fn has_public_key(&self, public_key: &[u8]) -> bool {
        self.public_key().is_ok_and(|own| own == public_key)
    }

    pub fn is_version_1(&self) -> bool {
        self.fields().version() == Version::V1
    }

    pub fn is_authority(&self) -> bool {
        matches!(self.extension::<BasicConstraints>(), Ok(Some(constraints)) if constraints.ca)
    }

    /// Returns whether the key may sign other certificates. Version 1 has no way to say so, and is taken for an
    /// authority only if it is its own issuer.
    pub fn may_issue(&self) -> bool {
        let usage = self.extension::<KeyUsage>();
        (self.is_authority() || (self.is_version_1() && self.names_as_issuer(self)))
            && usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.key_cert_sign()))
    }

    /// Returns how many intermediate authorities may follow this one, or `None` without a limit.
    pub fn max_intermediates(&self) -> Option<usize> {
        self.extension::<BasicConstraints>()
            .ok()??
            .path_len_constraint
            .map(usize::from)
    }

    /// Checks the restrictions that the certificate puts on its own use.
    pub fn check_use(&self, side: Side, now: UnixTime) -> Result<(), CertificateError> {
        let mut extensions = self.fields().extensions().into_iter().flatten();
        if extensions
            .any(|extension| extension.critical && !UNDERSTOOD_EXTENSIONS.contains(&extension.extn_id))
        {
            return Err(CertificateError::UnhandledCriticalExtension);
        }
        self.check_time_and_purpose(side, now)
    }

    /// Checks the restrictions that also apply to the certificates that this one has issued.
    pub fn check_time_and_purpose(&self, side: Side, now: UnixTime) -> Result<(), CertificateError> {
        let validity = self.fields().validity();
        if now.as_secs() < validity.not_before.to_unix_duration().as_secs() {
            return Err(CertificateError::NotValidYet);
        }
        if now.as_secs() > validity.not_after.to_unix_duration().as_secs() {
            return Err(CertificateError::Expired);
        }
        let purpose = match side {
            Side::Client => rfc5280::ID_KP_CLIENT_AUTH,
            Side::Server => rfc5280::ID_KP_SERVER_AUTH,
        };
        let matching = [purpose, rfc5280::ANY_EXTENDED_KEY_USAGE];
        match self.extension::<ExtendedKeyUsage>()? {
            Some(purposes) if !purposes.0.iter().any(|listed| matching.contains(listed)) => {
                Err(CertificateError::InvalidPurpose)
            }
            _ => Ok(()),
        }
    }

    pub fn names_as_issuer(&self, authority: &Certificate<'_>) -> bool {
        self.fields().issuer() == authority.fields().subject()
    }

    /// Returns whether this authority has signed `other` and may do so for any name.
    pub fn has_issued(
        &self,
        other: &Certificate<'_>,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        let signed =
            AnyRef::from_der(&other.der).and_then(|whole| SliceReader::new(whole.value())?.tlv_bytes());
        let (Ok(signed), Some(signature)) = (signed, other.parsed.signature().as_bytes()) else {
            return false;
        };
        other.names_as_issuer(self)
            && self.may_issue()
            && matches!(self.extension::<NameConstraints>(), Ok(None))
            && algorithms.iter().any(|algorithm| {
                is_algorithm(other.fields().signature(), &algorithm.signature_alg_id())
                    && self.has_signed(*algorithm, signed, signature)
            })
    }

    /// Returns whether `signature` was made for `message` with the key of this certificate.
    pub fn has_signed(
        &self,
        algorithm: &dyn SignatureVerificationAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        let key = self.fields().subject_public_key_info();
        let verify = |key| algorithm.verify_signature(key, message, signature).is_ok();
        is_algorithm(&key.algorithm, &algorithm.public_key_alg_id())
            && key.subject_public_key.as_bytes().is_some_and(verify)
    }
}

/// Compares with an identifier of the TLS library, which omits the enclosing sequence.
fn is_algorithm(identifier: &AlgorithmIdentifier, expected: &[u8]) -> bool {
    identifier
        .to_der()
        .is_ok_and(|der| AnyRef::from_der(&der).is_ok_and(|sequence| sequence.value() == expected))
}
