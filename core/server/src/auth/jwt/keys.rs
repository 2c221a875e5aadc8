//! The signature algorithms of JWTs (RFC 7518 and RFC 8037), and their key files.

use cfgstore_common::text;
use cfgstore_tls::rustls::pki_types::pem::PemObject;
use cfgstore_tls::rustls::pki_types::{CertificateDer, PrivateKeyDer, SubjectPublicKeyInfoDer};
use ring::hmac;
use ring::rand::SystemRandom;
use ring::signature::{self as sig, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaKeyPair};
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::der::asn1::{AnyRef, BitStringRef};
use x509_cert::spki::SubjectPublicKeyInfoRef;

/// The keys for one algorithm.
pub(super) enum Keys {
    Shared(hmac::Key),
    Pair {
        public: sig::UnparsedPublicKey<Vec<u8>>,
        /// `None` if another system issues the tokens.
        private: Option<Box<PrivateKey>>,
    },
}

pub(super) enum PrivateKey {
    Rsa(RsaKeyPair, &'static dyn sig::RsaEncoding),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

enum Signing {
    Rsa(&'static dyn sig::RsaEncoding),
    Ecdsa(&'static sig::EcdsaSigningAlgorithm),
    Ed25519,
}

impl Keys {
    /// Parses the contents of the key files for the algorithm `method`.
    pub fn parse(method: &str, public: Option<&[u8]>, private: Option<&[u8]>) -> Result<Keys, String> {
        use Signing::{Ecdsa, Ed25519, Rsa};
        let shared = |algorithm| match private {
            Some(secret) if !secret.is_empty() => Ok(Keys::Shared(hmac::Key::new(algorithm, secret))),
            _ => Err(format!("{method} needs priv-key=FILE with the shared secret")),
        };
        let (signing, verifying): (_, &'static dyn sig::VerificationAlgorithm) = match method {
            "HS256" => return shared(hmac::HMAC_SHA256),
            "HS384" => return shared(hmac::HMAC_SHA384),
            "HS512" => return shared(hmac::HMAC_SHA512),
            "RS256" => (Rsa(&sig::RSA_PKCS1_SHA256), &sig::RSA_PKCS1_2048_8192_SHA256),
            "RS384" => (Rsa(&sig::RSA_PKCS1_SHA384), &sig::RSA_PKCS1_2048_8192_SHA384),
            "RS512" => (Rsa(&sig::RSA_PKCS1_SHA512), &sig::RSA_PKCS1_2048_8192_SHA512),
            "PS256" => (Rsa(&sig::RSA_PSS_SHA256), &sig::RSA_PSS_2048_8192_SHA256),
            "PS384" => (Rsa(&sig::RSA_PSS_SHA384), &sig::RSA_PSS_2048_8192_SHA384),
            "PS512" => (Rsa(&sig::RSA_PSS_SHA512), &sig::RSA_PSS_2048_8192_SHA512),
            "ES256" => (
                Ecdsa(&sig::ECDSA_P256_SHA256_FIXED_SIGNING),
                &sig::ECDSA_P256_SHA256_FIXED,
            ),
            "ES384" => (
                Ecdsa(&sig::ECDSA_P384_SHA384_FIXED_SIGNING),
                &sig::ECDSA_P384_SHA384_FIXED,
            ),
            "EdDSA" => (Ed25519, &sig::ED25519),
            _ => {
                return Err(format!(
                    "sign-method is {method:?}; use EdDSA, ES256, ES384, or RS, PS or HS with 256, 384 or 512"
                ));
            }
        };
        let unusable =
            || format!("priv-key is not an unencrypted PEM key for {method} (RSA needs 2048 to 4096 bits)");
        let private = private
            .map(text::decode_lossy)
            .transpose()
            .map_err(|error| format!("priv-key: {error}"))?;
        let private = private
            .map(|pem| PrivateKey::parse(signing, pem.as_bytes()).ok_or_else(unusable))
            .transpose()?;
        let public = public
            .map(text::decode_lossy)
            .transpose()
            .map_err(|error| format!("pub-key: {error}"))?;
        let public = public
            .map(|pem| public_key(pem.as_bytes()).ok_or("pub-key is not a PEM public key or certificate"));
        let public = match (public.transpose()?, private.as_ref().map(PrivateKey::public_key)) {
            (Some(given), Some(derived)) if given != derived => {
                return Err("pub-key and priv-key do not belong together".to_owned());
            }
            (given, derived) => given
                .or(derived)
                .ok_or("give priv-key=FILE, pub-key=FILE or both")?,
        };
        Ok(Keys::Pair {
            public: sig::UnparsedPublicKey::new(verifying, public),
            private: private.map(Box::new),
        })
    }

    /// Returns the signature, or `None` without a private key.
    pub fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        match self {
            Keys::Shared(key) => Some(hmac::sign(key, message).as_ref().to_vec()),
            Keys::Pair { private, .. } => private.as_ref()?.sign(message),
        }
    }

    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Keys::Shared(key) => hmac::verify(key, message, signature).is_ok(),
            Keys::Pair { public, .. } => public.verify(message, signature).is_ok(),
        }
    }
}

impl PrivateKey {
    fn parse(signing: Signing, pem: &[u8]) -> Option<PrivateKey> {
        use PrivateKeyDer::{Pkcs1, Sec1};
        let key = PrivateKeyDer::from_pem_slice(pem).ok()?;
        let (der, random) = (key.secret_der(), SystemRandom::new());
        Some(match (signing, &key) {
            (Signing::Rsa(padding), Pkcs1(_)) => PrivateKey::Rsa(RsaKeyPair::from_der(der).ok()?, padding),
            (Signing::Rsa(padding), _) => PrivateKey::Rsa(RsaKeyPair::from_pkcs8(der).ok()?, padding),
            (Signing::Ecdsa(curve), Sec1(_)) => {
                // The fields are the version, the private key, the curve and the public key (RFC 5915).
                let fields = Vec::<AnyRef<'_>>::from_der(der).ok()?;
                let private = fields.get(1)?.value();
                let public = BitStringRef::from_der(fields.last()?.value()).ok()?.raw_bytes();
                let pair = EcdsaKeyPair::from_private_key_and_public_key(curve, private, public, &random);
                PrivateKey::Ecdsa(pair.ok()?)
            }
            (Signing::Ecdsa(curve), _) => {
                PrivateKey::Ecdsa(EcdsaKeyPair::from_pkcs8(curve, der, &random).ok()?)
            }
            (Signing::Ed25519, _) => {
                PrivateKey::Ed25519(Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok()?)
            }
        })
    }

    fn public_key(&self) -> Vec<u8> {
        match self {
            PrivateKey::Rsa(pair, _) => pair.public_key().as_ref().to_vec(),
            PrivateKey::Ecdsa(pair) => pair.public_key().as_ref().to_vec(),
            PrivateKey::Ed25519(pair) => pair.public_key().as_ref().to_vec(),
        }
    }

    fn sign(&self, message: &[u8]) -> Option<Vec<u8>> {
        let random = SystemRandom::new();
        Some(match self {
            PrivateKey::Rsa(pair, padding) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(*padding, &random, message, &mut signature).ok()?;
                signature
            }
            PrivateKey::Ecdsa(pair) => pair.sign(&random, message).ok()?.as_ref().to_vec(),
            PrivateKey::Ed25519(pair) => pair.sign(message).as_ref().to_vec(),
        })
    }
}

/// Extracts the key from a public key file or a certificate.
fn public_key(pem: &[u8]) -> Option<Vec<u8>> {
    if let Ok(der) = SubjectPublicKeyInfoDer::from_pem_slice(pem) {
        let info = SubjectPublicKeyInfoRef::from_der(&der).ok()?;
        return Some(info.subject_public_key.raw_bytes().to_vec());
    }
    let certificate = Certificate::from_der(&CertificateDer::from_pem_slice(pem).ok()?).ok()?;
    let info = certificate.tbs_certificate().subject_public_key_info();
    Some(info.subject_public_key.raw_bytes().to_vec())
}
