//! TLS versions and cipher suites, under the names that etcd uses.

use std::str::FromStr;
use std::sync::Arc;

use crate::error::SettingsError;
use crate::rustls::crypto::{CryptoProvider, ring};
use crate::rustls::{CipherSuite, SupportedCipherSuite};

/// Suites that etcd can be configured with, but that lack forward secrecy or authenticated encryption.
const OBSOLETE_SUITES: [&str; 16] = [
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_ECDSA_WITH_RC4_128_SHA",
    "TLS_ECDHE_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
    "TLS_ECDHE_RSA_WITH_RC4_128_SHA",
    "TLS_RSA_WITH_3DES_EDE_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA",
    "TLS_RSA_WITH_AES_128_CBC_SHA256",
    "TLS_RSA_WITH_AES_128_GCM_SHA256",
    "TLS_RSA_WITH_AES_256_CBC_SHA",
    "TLS_RSA_WITH_AES_256_GCM_SHA384",
    "TLS_RSA_WITH_RC4_128_SHA",
];

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// Written as `TLS1.2`.
    Tls12,
    /// Written as `TLS1.3`.
    Tls13,
}

impl FromStr for Version {
    type Err = SettingsError;

    fn from_str(text: &str) -> Result<Version, SettingsError> {
        match text {
            "TLS1.2" => Ok(Version::Tls12),
            "TLS1.3" => Ok(Version::Tls13),
            _ => Err(SettingsError::Invalid(format!(
                "unexpected TLS version {text:?} (must be one of: TLS1.2, TLS1.3)"
            ))),
        }
    }
}

/// The allowed versions and cipher suites. The default allows all that are implemented.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protocol {
    /// Each suite belongs to one version, so this list also determines the versions. It is never empty.
    suites: Vec<CipherSuite>,
}

impl Default for Protocol {
    fn default() -> Protocol {
        Protocol {
            suites: ring::DEFAULT_CIPHER_SUITES
                .iter()
                .map(|suite| suite.suite())
                .collect(),
        }
    }
}

impl Protocol {
    /// Allows the versions from `min` to `max`. Unless `cipher_suites` is empty, it restricts TLS 1.2 to the
    /// suites with these IANA names. Obsolete suites may be named, but are never used.
    ///
    /// # Errors
    /// Fails if a name is unknown, or if the settings would allow no connection or have no effect.
    pub fn new(min: Version, max: Version, cipher_suites: &[String]) -> Result<Protocol, SettingsError> {
        let invalid = |reason: &str| Err(SettingsError::Invalid(reason.to_owned()));
        if min > max {
            return invalid("min version (TLS1.3) is greater than max version (TLS1.2)");
        }
        if min == Version::Tls13 && !cipher_suites.is_empty() {
            return invalid("cipher suites cannot be configured when only TLS1.3 is enabled");
        }
        let implemented = ring::DEFAULT_CIPHER_SUITES;
        for name in cipher_suites {
            if !OBSOLETE_SUITES.contains(&name.as_str())
                && !implemented.iter().any(|suite| has_name(suite, name))
            {
                return invalid(&format!("unexpected TLS cipher suite {name:?}"));
            }
        }
        let is_named =
            |suite| cipher_suites.is_empty() || cipher_suites.iter().any(|name| has_name(suite, name));
        let allowed = implemented.iter().filter(|&suite| match suite {
            SupportedCipherSuite::Tls12(_) => min == Version::Tls12 && is_named(suite),
            SupportedCipherSuite::Tls13(_) => max == Version::Tls13,
        });
        let suites: Vec<_> = allowed.map(|suite| suite.suite()).collect();
        if suites.is_empty() {
            return invalid(
                "none of the cipher suites is supported: add an ECDHE suite with GCM or CHACHA20",
            );
        }
        Ok(Protocol { suites })
    }

    pub(crate) fn provider(&self) -> Arc<CryptoProvider> {
        let mut provider = ring::default_provider();
        provider
            .cipher_suites
            .retain(|suite| self.suites.contains(&suite.suite()));
        Arc::new(provider)
    }
}

fn has_name(suite: &SupportedCipherSuite, name: &str) -> bool {
    let iana = suite
        .suite()
        .as_str()
        .unwrap_or_default()
        .replace("TLS13_", "TLS_");
    // Go also knows the ChaCha20 suites without the name of their hash.
    iana == name || (name.ends_with("_POLY1305") && iana.strip_suffix("_SHA256") == Some(name))
}
