//! The cluster's certificate authority (CA), with which members issue certificates, and the CAs that it has replaced.
//!
//! A *rotation* replaces the CA. The old CA then cross-signs the new one, and every issued certificate comes with the
//! chain of these cross-certificates. So hosts and tokens that know only an earlier CA still verify the members, which
//! are the cluster's servers, and a rotation waits for no application host.
//!
//! A rotation begins with [`Keychain::prepare_rotation`] on one member. The members agree on the new [`Authorities`]
//! through the store, and each applies them with [`Keychain::adopt_authorities`]. All certificates and keys are in PEM.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use cfgstore_client::{Error, ErrorKind, Result, cause};
use cfgstore_tls::{CLOCK_TOLERANCE, PrivateKey, PublicKey, Subject, UnverifiedCertificate};
use serde::{Deserialize, Serialize};

use crate::{Address, Kind, Token, internal};

/// A host name that only members have in their certificates. A member's peer port accepts only certificates with this
/// name.
pub const MEMBER_HOST: &str = "member.cfgstore.internal";

/// How many CAs are kept. rustls verifies at most six intermediate certificates.
const MAX_AUTHORITIES: usize = 6;

/// The public part of the [`Keychain`], on which the members agree through the store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Authorities {
    /// How long certificates last.
    pub certificate_secs: u64,
    /// Whether some member may still use the previous CA.
    pub is_rotating: bool,
    /// The present CA, followed by those that it has replaced, the newest first.
    list: Vec<Authority>,
}

/// The public part of one CA.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Authority {
    /// The fingerprint of its key.
    fingerprint: String,
    /// Its self-signed certificate.
    certificate: String,
    /// The cross-certificate: a certificate for the same key, signed by the previous CA. It is empty for a cluster's
    /// first CA.
    link: String,
}

impl Authorities {
    /// Returns the fingerprint of the newest CA. It is empty only for the default value, which has no CA.
    pub fn newest_fingerprint(&self) -> &str {
        self.list.first().map_or("", |newest| &newest.fingerprint)
    }

    /// Returns all certificates, the newest first.
    pub fn certificates(&self) -> impl DoubleEndedIterator<Item = &str> + ExactSizeIterator {
        self.list.iter().map(|authority| authority.certificate.as_str())
    }

    /// Returns the certificates of the CAs that members may use: the newest, and during a rotation also the previous
    /// one.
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
    /// The private keys of the CAs, by fingerprint. A new CA's key may arrive later than its entry in `authorities`.
    pub keys: BTreeMap<String, String>,
}

impl Keychain {
    /// Creates the first CA of a cluster.
    pub fn new(certificate_secs: u64) -> Result<Keychain> {
        let mut keychain = Keychain::default();
        let first = keychain.generate_authority(None)?;
        keychain.authorities.list.push(first);
        keychain.authorities.certificate_secs = certificate_secs;
        Ok(keychain)
    }

    /// Creates a new CA, keeps its private key, and returns the list of CAs with the new one first.
    ///
    /// `self.authorities` does not change yet. The caller proposes the returned list to the other members.
    pub fn prepare_rotation(&mut self) -> Result<Authorities> {
        let (list, key) = self.issuing_authority()?;
        let mut list = list[..list.len().min(MAX_AUTHORITIES - 1)].to_vec();
        list.insert(0, self.generate_authority(Some(&key))?);
        Ok(Authorities {
            list,
            is_rotating: true,
            ..self.authorities
        })
    }

    /// Creates a CA, and keeps its private key. `previous` is the key that cross-signs it, or `None` for the first CA.
    fn generate_authority(&mut self, previous: Option<&PrivateKey>) -> Result<Authority> {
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

    /// Adopts the CAs on which the members have agreed. Once a rotation is over, and the new CA's key is here, it drops
    /// the private keys of the replaced CAs.
    pub fn adopt_authorities(&mut self, authorities: Authorities) {
        self.authorities = authorities;
        if self.has_newest_key() && !self.authorities.is_rotating {
            for replaced in self.authorities.list.iter().skip(1) {
                self.keys.remove(&replaced.fingerprint);
            }
        }
    }

    /// Returns whether this keychain has the newest CA's private key, and so issues certificates with that CA.
    pub fn has_newest_key(&self) -> bool {
        self.keys.contains_key(self.authorities.newest_fingerprint())
    }

    /// Finds the issuing CA, which is the newest one whose private key is here. Returns the list of CAs from that one
    /// on, and its key.
    fn issuing_authority(&self) -> Result<(&[Authority], PrivateKey)> {
        let list = &self.authorities.list;
        for (index, authority) in list.iter().enumerate() {
            if let Some(key) = self.keys.get(&authority.fingerprint) {
                return Ok((&list[index..], PrivateKey::parse(key).map_err(internal)?));
            }
        }
        let message = cause!("this member has no key of the CA").hint("remove it and join again");
        Err(Error::new(ErrorKind::Internal, message))
    }

    /// Issues a certificate for `key`, followed by its chain. With an `address` it is for the member there, and
    /// otherwise for a client.
    pub fn issue(&self, user: &str, address: Option<&Address>, key: PublicKey<'_>) -> Result<String> {
        let mut subject = match address {
            Some(address) => Subject::member(user, &[&address.host, MEMBER_HOST]),
            None => Subject::client(user),
        };
        subject.validity.end = SystemTime::now() + Duration::from_secs(self.authorities.certificate_secs);

        let (list, issuer) = self.issuing_authority()?;
        let mut chain = issuer.certify(&subject, key).map_err(internal)?;
        // Append the cross-certificates, which lead back to the oldest CA in the list. The oldest CA's own
        // cross-certificate is left out, because the CA that signed it is not kept.
        for authority in &list[..list.len() - 1] {
            chain.push_str(&authority.link);
        }
        Ok(chain)
    }

    /// Signs the text `claim` and the present time with the issuing CA's private key. A restored cluster uses this to
    /// prove that its announcement comes from a holder of that key. [`verify_proof`](crate::enroll::verify_proof) checks
    /// the proof.
    pub fn sign_claim(&self, claim: &str) -> Result<crate::pb::KeyProof> {
        let (_, key) = self.issuing_authority()?;
        crate::enroll::sign_proof_with_key(&key, claim)
    }

    /// Returns the token with which the member `name` joins the cluster that is restored at `endpoint`. Every member can
    /// derive it from the CA's private key and the restore's `nonce`, so it is never sent or stored.
    pub fn token_after_restore(&self, nonce: u64, name: &str, endpoint: &str) -> Result<Token> {
        let (_, key) = self.issuing_authority()?;
        let input = format!("cfgstore token after restore {nonce} {name} {}", key.pem());
        let hash = cfgstore_tls::fingerprint(input.as_bytes());
        let byte_at =
            |index: usize| u8::from_str_radix(&hash[2 * index..][..2], 16).expect("it is hexadecimal");
        // During a rotation, only the previous CA verifies every member.
        let authority = self.authorities.trusted().next_back().unwrap_or_default();
        Ok(Token::new(
            Kind::Member,
            vec![endpoint.to_owned()],
            authority,
            std::array::from_fn(byte_at),
        ))
    }

    /// Returns whether a certificate needs renewal, because half of its life is over, or it is not from the issuing CA.
    pub fn needs_renewal(&self, pem: &str) -> bool {
        is_past_half_lifetime(pem) || !self.is_from_current_issuer(pem)
    }

    fn is_from_current_issuer(&self, pem: &str) -> bool {
        let mut list = self.authorities.list.iter();
        let Some(issuer) = list.find(|authority| self.keys.contains_key(&authority.fingerprint)) else {
            return false;
        };
        match (
            UnverifiedCertificate::parse(pem),
            UnverifiedCertificate::parse(&issuer.certificate),
        ) {
            (Some(certificate), Some(issuer)) => certificate.is_issued_by(&issuer),
            _ => false,
        }
    }
}

/// Returns whether a certificate is in the second half of its life, or is not valid at all.
pub fn is_past_half_lifetime(pem: &str) -> bool {
    let Some(certificate) = UnverifiedCertificate::parse(pem) else {
        return true;
    };
    let valid = certificate.validity();
    // A certificate's start is backdated by `CLOCK_TOLERANCE`, for hosts whose clocks are behind. That time does not
    // count as a part of its life.
    let issued = valid.start + CLOCK_TOLERANCE;
    let lifetime = valid.end.duration_since(issued).unwrap_or_default();
    let first_half = valid.start..valid.end - lifetime / 2;
    !first_half.contains(&SystemTime::now())
}
