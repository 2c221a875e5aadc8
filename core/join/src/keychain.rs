//! The cluster's certificate authority (CA), with which members issue certificates, and the CAs that it has replaced.
//!
//! Each CA signs its successor, and every certificate carries these links. So hosts and tokens that know only an
//! earlier CA still verify the members, and a rotation waits for no application host.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use cfgstore_client::Result;
use cfgstore_tls::{CLOCK_TOLERANCE, PrivateKey, PublicKey, Subject, Unverified};
use serde::{Deserialize, Serialize};

use crate::{Address, internal};

/// Only members have this name in their certificates, and the peer port requires it.
pub const MEMBER_HOST: &str = "member.cfgstore.internal";

/// rustls verifies at most six intermediate certificates.
const MAX_AUTHORITIES: usize = 6;

/// The public part of the [`Keychain`], on which the members agree through the store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Authorities {
    /// How long certificates last.
    pub certificate_secs: u64,
    /// Whether some member may still use the previous CA.
    pub is_rotating: bool,
    /// The newest comes first.
    list: Vec<Authority>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Authority {
    /// The fingerprint of its key.
    fingerprint: String,
    /// Its self-signed certificate.
    certificate: String,
    /// A certificate for the same key, signed by the previous CA.
    link: String,
}

impl Authorities {
    /// Returns the fingerprint of the newest CA.
    pub fn newest(&self) -> &str {
        self.list.first().map_or("", |newest| &newest.fingerprint)
    }

    /// Returns all certificates, the newest first.
    pub fn certificates(&self) -> impl DoubleEndedIterator<Item = &str> + ExactSizeIterator {
        self.list.iter().map(|authority| authority.certificate.as_str())
    }

    /// Returns the certificates of the CAs that members may use.
    pub fn trusted(&self) -> impl DoubleEndedIterator<Item = &str> {
        let count = if self.is_rotating { 2 } else { 1 };
        self.certificates().take(count)
    }
}

/// The CAs with their private keys. Only members and backups have it.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Keychain {
    /// The CAs as of the last contact with a leader.
    pub authorities: Authorities,
    /// The private keys in PEM, by fingerprint.
    pub keys: BTreeMap<String, String>,
}

impl Keychain {
    /// Creates the first CA of a cluster.
    pub fn new(certificate_secs: u64) -> Result<Keychain> {
        let mut keychain = Keychain::default();
        let first = keychain.generate(None)?;
        keychain.authorities.list.push(first);
        keychain.authorities.certificate_secs = certificate_secs;
        Ok(keychain)
    }

    /// Adds a key, and returns what the authorities become once the members have agreed on it.
    pub fn prepare_rotation(&mut self) -> Result<Authorities> {
        let (list, key) = self.issuer()?;
        let mut list = list[..list.len().min(MAX_AUTHORITIES - 1)].to_vec();
        list.insert(0, self.generate(Some(&key))?);
        Ok(Authorities {
            list,
            is_rotating: true,
            ..self.authorities
        })
    }

    /// Creates a CA, and keeps its key.
    fn generate(&mut self, previous: Option<&PrivateKey>) -> Result<Authority> {
        let key = PrivateKey::generate().map_err(internal)?;
        let signed_by = |issuer: &PrivateKey| issuer.certify_authority(key.public()).map_err(internal);
        Ok(Authority {
            certificate: signed_by(&key)?,
            link: previous.map(signed_by).transpose()?.unwrap_or_default(),
            fingerprint: self.add_key(&key.pem())?,
        })
    }

    /// Keeps the private key of a CA, and returns its fingerprint.
    pub fn add_key(&mut self, pem: &str) -> Result<String> {
        let fingerprint = PrivateKey::parse(pem).map_err(internal)?.public().fingerprint();
        self.keys.insert(fingerprint.clone(), pem.to_owned());
        Ok(fingerprint)
    }

    /// Takes over what the members have agreed on, and drops the keys of replaced CAs.
    pub fn follow(&mut self, authorities: Authorities) {
        self.authorities = authorities;
        if self.has_newest() && !self.authorities.is_rotating {
            for replaced in self.authorities.list.iter().skip(1) {
                self.keys.remove(&replaced.fingerprint);
            }
        }
    }

    /// Returns whether the newest CA issues the certificates.
    pub fn has_newest(&self) -> bool {
        self.keys.contains_key(self.authorities.newest())
    }

    /// Returns the newest CA whose key is here, followed by its predecessors, and that key.
    fn issuer(&self) -> Result<(&[Authority], PrivateKey)> {
        let list = &self.authorities.list;
        for (index, authority) in list.iter().enumerate() {
            if let Some(key) = self.keys.get(&authority.fingerprint) {
                return Ok((&list[index..], PrivateKey::parse(key).map_err(internal)?));
            }
        }
        Err(internal(
            "this member has no key of the CA; remove it and join again",
        ))
    }

    /// Returns a certificate for a user, or for the member at `address`.
    pub fn issue(&self, user: &str, address: Option<&Address>, key: PublicKey<'_>) -> Result<String> {
        let mut subject = match address {
            Some(address) => Subject::member(user, &[&address.host, MEMBER_HOST]),
            None => Subject::client(user),
        };
        subject.validity.end = SystemTime::now() + Duration::from_secs(self.authorities.certificate_secs);

        let (list, issuer) = self.issuer()?;
        let mut chain = issuer.certify(&subject, key).map_err(internal)?;
        // The links lead back to the oldest CA, whose own link nobody needs.
        for authority in &list[..list.len() - 1] {
            chain.push_str(&authority.link);
        }
        Ok(chain)
    }

    /// Signs a claim with the key of the CA, for [`verify`](crate::enroll::verify).
    pub fn prove(&self, claim: &str) -> Result<crate::pb::KeyProof> {
        let (_, key) = self.issuer()?;
        crate::enroll::prove_key(&key, claim)
    }

    /// Returns whether a certificate should be replaced, because it is getting old or comes from another CA.
    pub fn is_due(&self, pem: &str) -> bool {
        is_half_over(pem) || !self.is_from_present_issuer(pem)
    }

    fn is_from_present_issuer(&self, pem: &str) -> bool {
        let mut list = self.authorities.list.iter();
        let Some(issuer) = list.find(|authority| self.keys.contains_key(&authority.fingerprint)) else {
            return false;
        };
        match (Unverified::parse(pem), Unverified::parse(&issuer.certificate)) {
            (Some(certificate), Some(issuer)) => certificate.is_from(&issuer),
            _ => false,
        }
    }
}

/// Returns whether a certificate is in the second half of its life, or is not valid at all.
pub fn is_half_over(pem: &str) -> bool {
    let Some(certificate) = Unverified::parse(pem) else {
        return true;
    };
    let valid = certificate.validity();
    // A certificate is backdated for clocks that are behind, which does not count as a part of its life.
    let issued = valid.start + CLOCK_TOLERANCE;
    let life = valid.end.duration_since(issued).unwrap_or_default();
    let first_half = valid.start..valid.end - life / 2;
    !first_half.contains(&SystemTime::now())
}
