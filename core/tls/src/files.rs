//! Reads certificates and keys.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::certificate::{Certificate, Side};
use crate::error::{SettingsError, explain_certificate};
use crate::expiry::Expiry;
use crate::reload::Reloading;
use crate::rustls::SignatureAlgorithm;
use crate::rustls::crypto::ring::sign::any_supported_type;
use crate::rustls::pki_types::pem::PemObject;
use crate::rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use crate::rustls::sign::{CertifiedKey, SingleCertAndKey};
use crate::verifier::AllowedNames;
use cfgstore_common::text::decode_lossy;

const MAX_FILE_BYTES: u64 = 16 << 20;

/// The files with which one side of a connection proves its identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyFiles {
    /// The certificate as PEM, followed by any intermediate certificates.
    pub cert_file: PathBuf,
    /// The unencrypted private key as PEM (PKCS #8, PKCS #1 or SEC 1).
    pub key_file: PathBuf,
}

/// A certificate with its key.
pub(crate) type Identity = SingleCertAndKey;
type Chain = Vec<CertificateDer<'static>>;

impl KeyFiles {
    /// Returns the paths `directory/stem.crt` and `directory/stem.key`.
    pub fn named(directory: &Path, stem: &str) -> KeyFiles {
        KeyFiles {
            cert_file: directory.join(format!("{stem}.crt")),
            key_file: directory.join(format!("{stem}.key")),
        }
    }

    /// Reads the IP addresses and host names for which the certificate is valid. A client's has none.
    ///
    /// # Errors
    /// Fails if the certificate is missing or invalid.
    pub fn hosts(&self) -> Result<Vec<String>, SettingsError> {
        let hosts = Certificate::parse(&certificates(&self.cert_file)?[0])
            .and_then(|certificate| certificate.hosts())
            .map_err(|_| SettingsError::file(&self.cert_file, "its certificate is malformed"))?;
        let addresses = hosts.addresses.iter().map(ToString::to_string);
        Ok(addresses.chain(hosts.names).collect())
    }

    /// Checks that a browser which trusts the issuer would accept `pem`, the content of the two files, for `host`.
    /// Returns a warning if the certificate's renewal is overdue.
    pub fn check_for_browsers(&self, pem: &[String; 2], host: &str) -> Result<Option<String>, SettingsError> {
        let chain = parse_chain(&self.cert_file, pem[0].as_bytes())?;
        if chain.len() != pem[0].matches("END CERTIFICATE-").count()
            || chain.iter().any(|it| Certificate::parse(it).is_err())
        {
            return Err(SettingsError::file(
                &self.cert_file,
                "one of its certificates is damaged; copy them again",
            ));
        }
        let pair = pair(&self.cert_file, chain, &self.key_file, pem[1].as_bytes())?;
        let refuse = |reason| SettingsError::file(&self.cert_file, reason);
        let invalid = |error| refuse(explain_certificate(&error).to_string());
        let own = Certificate::parse(&pair.cert[0]).map_err(invalid)?;
        own.check_time_and_purpose(Side::Server, UnixTime::now())
            .map_err(invalid)?;
        if pair.key.algorithm() == SignatureAlgorithm::ED25519 {
            return Err(refuse("browsers do not accept Ed25519 keys".to_owned()));
        }
        if AllowedNames::Hosts(vec![host.to_owned()]).allow(&pair.cert[0]) != Ok(true) {
            let names = own.hosts().map_err(invalid)?.names;
            return Err(refuse(format!(
                "it is not for {host}, but has the DNS names {names:?}"
            )));
        }
        // ACME clients renew when a third is left.
        let (end, now) = (own.not_after(), SystemTime::now());
        let is_overdue = now + end.duration_since(own.not_before()).unwrap_or_default() / 6 > end;
        Ok(Expiry::of(&own)
            .warning("the certificate", now)
            .filter(|_| is_overdue))
    }

    pub(crate) fn open(&self) -> Result<Reloading<Identity>, SettingsError> {
        Reloading::new(&[&self.cert_file, &self.key_file], |paths| {
            identity(&paths[0], &paths[1])
        })
    }
}

pub(crate) fn identity(cert_file: &Path, key_file: &Path) -> Result<Identity, SettingsError> {
    Ok(pair(
        cert_file,
        certificates(cert_file)?,
        key_file,
        read(key_file)?.as_bytes(),
    )?
    .into())
}

fn pair(cert_file: &Path, chain: Chain, key_file: &Path, key: &[u8]) -> Result<CertifiedKey, SettingsError> {
    let certificate = Certificate::parse(&chain[0])
        .map_err(|_| SettingsError::file(cert_file, "its certificate is malformed"))?;
    let invalid_key = |reason: &str| SettingsError::file(key_file, reason);
    // The parser's own error may quote the file.
    let key = PrivateKeyDer::from_pem_slice(key)
        .map_err(|_| invalid_key("it contains no unencrypted private key in PEM format"))?;
    let key = any_supported_type(&key).map_err(|_| {
        invalid_key("the key must be RSA with 2048, 3072 or 4096 bits, ECDSA P-256 or P-384, or Ed25519")
    })?;
    if !key
        .public_key()
        .is_some_and(|public_key| certificate.has_public_key(&public_key))
    {
        return Err(invalid_key(&format!(
            "the key does not belong to the certificate in {}",
            cert_file.display()
        )));
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Reads at least one certificate.
pub(crate) fn certificates(path: &Path) -> Result<Chain, SettingsError> {
    parse_chain(path, read(path)?.as_bytes())
}

fn parse_chain(path: &Path, pem: &[u8]) -> Result<Chain, SettingsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let found = found.ok().filter(|found| !found.is_empty());
    found.ok_or_else(|| SettingsError::file(path, "it must contain certificates in PEM format"))
}

/// Reads a PEM file, whose comments may be in any encoding.
pub(crate) fn read(path: &Path) -> Result<String, SettingsError> {
    let content = read_bytes(path)?;
    let text = decode_lossy(&content)
        .map_err(|error| SettingsError::file(path, format!("it is not in PEM format: {error}")))?;
    Ok(text.into_owned())
}

pub(crate) fn read_bytes(path: &Path) -> Result<Vec<u8>, SettingsError> {
    let mut content = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut content))
        .map_err(|error| SettingsError::file(path, cfgstore_os::container::explain_unreadable(&error)))?;
    if content.len() as u64 > MAX_FILE_BYTES {
        return Err(SettingsError::file(
            path,
            format!("it is larger than {MAX_FILE_BYTES} bytes"),
        ));
    }
    Ok(content)
}
