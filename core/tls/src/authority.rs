//! Creates certificates with ECDSA P-384 keys.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyIdMethod, KeyPair, KeyUsagePurpose, RevokedCertParams,
    SerialNumber,
};

use crate::certificate::Certificate;
use crate::client::server_name;
use crate::error::SettingsError;
use crate::files::{self, KeyFiles};
use crate::rustls::pki_types::CertificateDer;
use crate::rustls::pki_types::pem::PemObject;

pub(crate) const DAY: Duration = Duration::from_secs(24 * 3600);
const YEAR: Duration = Duration::from_secs(365 * DAY.as_secs());
const AUTHORITY_YEARS: u32 = 10;
/// Validity starts this much in the past, because another host's clock may be behind.
pub const CLOCK_TOLERANCE: Duration = Duration::from_secs(3600);
/// The end of the year 9999, which is the last time that a certificate can express.
const MAX_TIME: Duration = Duration::from_secs(253_402_300_799);

/// A certificate could not be created or stored.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// A name, or a file of the authority, is invalid.
    #[error(transparent)]
    Settings(#[from] SettingsError),
    /// Generating a key or a signature failed.
    #[error("cannot create a certificate: {0}")]
    Create(#[from] rcgen::Error),
    /// A file could not be written.
    #[error("cannot write {}: {source}", path.display())]
    Write {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

/// What a certificate says about its owner.
#[derive(Clone, Debug)]
pub struct Subject {
    common_name: String,
    /// `None` for a certificate that only clients can use.
    hosts: Option<Vec<String>>,
    /// When the certificate is valid. The default is one year from now.
    pub validity: Range<SystemTime>,
}

impl Subject {
    /// Describes a server at these host names and IP addresses that also connects to other servers.
    pub fn member(common_name: &str, hosts: &[&str]) -> Subject {
        Subject {
            hosts: Some(hosts.iter().map(|&host| host.to_owned()).collect()),
            ..Subject::client(common_name)
        }
    }

    /// Describes a client. The common name is its user, and is omitted if it is empty.
    pub fn client(common_name: &str) -> Subject {
        let now = SystemTime::now();
        Subject {
            common_name: common_name.to_owned(),
            hosts: None,
            validity: now - CLOCK_TOLERANCE..now + YEAR,
        }
    }

    /// Lets the validity end this many years from now.
    pub fn valid_for_years(self, years: u32) -> Subject {
        self.valid_for(YEAR * years)
    }

    /// Lets the validity end this many days from now.
    pub fn valid_for_days(self, days: u32) -> Subject {
        self.valid_for(DAY * days)
    }

    fn valid_for(mut self, span: Duration) -> Subject {
        self.validity.end = SystemTime::now() + span;
        self
    }

    /// Creates a key and a certificate that no authority has signed.
    ///
    /// # Errors
    /// Fails if a host is neither a name nor an IP address.
    pub fn self_signed(&self) -> Result<Issued, IssueError> {
        let key = KeyPair::generate()?;
        Ok(Issued::new(&self.parameters()?.self_signed(&key)?, &key))
    }

    pub(crate) fn parameters(&self) -> Result<CertificateParams, IssueError> {
        let mut hosts = Vec::new();
        for host in self.hosts.iter().flatten() {
            server_name(host.strip_prefix("*.").unwrap_or(host))?;
            hosts.push(host.trim_matches(['[', ']']).to_owned());
        }
        let mut parameters = CertificateParams::new(hosts)?;
        parameters.distinguished_name = DistinguishedName::new();
        parameters
            .distinguished_name
            .push(DnType::OrganizationName, "cfgstore");
        if !self.common_name.is_empty() {
            parameters
                .distinguished_name
                .push(DnType::CommonName, self.common_name.as_str());
        }
        let date = |time| rcgen::date_time_ymd(1970, 1, 1) + since_epoch(time);
        parameters.not_before = date(self.validity.start);
        parameters.not_after = date(self.validity.end);
        parameters.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        parameters.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if self.hosts.is_some() {
            parameters
                .extended_key_usages
                .push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        parameters.use_authority_key_identifier_extension = true;
        Ok(parameters)
    }
}

/// A certificate with its private key.
#[derive(Clone)]
pub struct Issued {
    /// The certificate.
    pub certificate_pem: String,
    /// The private key, as PKCS #8.
    pub key_pem: String,
}

impl std::fmt::Debug for Issued {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter
            .debug_struct("Issued")
            .field("certificate_pem", &self.certificate_pem)
            .finish_non_exhaustive()
    }
}

impl Issued {
    fn new(certificate: &rcgen::Certificate, key: &KeyPair) -> Issued {
        Issued {
            certificate_pem: certificate.pem(),
            key_pem: key.serialize_pem(),
        }
    }

    /// Writes `directory/stem.crt` and `directory/stem.key`, as [`Issued::write_to`] does.
    pub fn write(&self, directory: &Path, stem: &str) -> Result<KeyFiles, IssueError> {
        let files = KeyFiles::named(directory, stem);
        self.write_to(&files)?;
        Ok(files)
    }

    /// Creates or atomically replaces each of the files. Only the owner can read a new key.
    pub fn write_to(&self, files: &KeyFiles) -> Result<(), IssueError> {
        replace(&[
            (&files.key_file, self.key_pem.as_bytes(), 0o600),
            (&files.cert_file, self.certificate_pem.as_bytes(), 0o644),
        ])
    }

    fn serial_number(&self) -> Option<SerialNumber> {
        let der = CertificateDer::from_pem_slice(self.certificate_pem.as_bytes()).ok()?;
        Some(SerialNumber::from_slice(
            Certificate::parse(&der).ok()?.serial_number(),
        ))
    }
}

/// A certificate authority that is valid for ten years.
#[derive(Debug)]
pub struct Authority {
    own: Issued,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    /// Creates an authority with a new key.
    pub fn new(name: &str) -> Result<Authority, IssueError> {
        let (parameters, key) = (
            Authority::parameters(name, AUTHORITY_YEARS)?,
            KeyPair::generate()?,
        );
        Ok(Authority {
            own: Issued::new(&parameters.self_signed(&key)?, &key),
            issuer: Issuer::new(parameters, key),
        })
    }

    /// Reads the files that [`Authority::write`] has written.
    ///
    /// # Errors
    /// Fails if a file is missing or invalid, or was created by another program.
    pub fn read(directory: &Path) -> Result<Authority, IssueError> {
        let KeyFiles { cert_file, key_file } = Authority::files(directory);
        let foreign = || SettingsError::file(&cert_file, "this authority was not created by cfgstore");
        let own = Issued {
            certificate_pem: files::read(&cert_file)?,
            key_pem: files::read(&key_file)?,
        };
        files::identity(&cert_file, &key_file)?;
        let chain = files::certificates(&cert_file)?;
        let certificate = Certificate::parse(&chain[0]).map_err(|_| foreign())?;
        let parameters =
            Authority::parameters(&certificate.common_name().unwrap_or_default(), AUTHORITY_YEARS)?;
        let key = KeyPair::from_pem(&own.key_pem).map_err(|_| foreign())?;
        // The issuer's name is rebuilt from the common name, which is correct only for our own authorities.
        let rebuilt = parameters.self_signed(&key)?;
        if !Certificate::parse(rebuilt.der()).is_ok_and(|rebuilt| rebuilt.names_as_issuer(&certificate)) {
            return Err(foreign().into());
        }
        Ok(Authority {
            own,
            issuer: Issuer::new(parameters, key),
        })
    }

    /// Returns the paths of an authority's files: `ca.crt` and `ca.key` in `directory`.
    pub fn files(directory: &Path) -> KeyFiles {
        KeyFiles::named(directory, "ca")
    }

    pub(crate) fn parameters(name: &str, years: u32) -> Result<CertificateParams, IssueError> {
        let mut parameters = Subject::client(name).valid_for_years(years).parameters()?;
        // OpenSSL would take a certificate with the same name as its authority for a self-signed one.
        parameters
            .distinguished_name
            .push(DnType::OrganizationName, "cfgstore authority");
        parameters.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        parameters.extended_key_usages.clear();
        Ok(parameters)
    }

    /// Returns the certificate that others must trust.
    pub fn certificate_pem(&self) -> &str {
        &self.own.certificate_pem
    }

    /// Returns the authority's own certificate and private key.
    pub fn own(&self) -> &Issued {
        &self.own
    }

    /// Writes the certificate and the private key to [`Authority::files`].
    pub fn write(&self, directory: &Path) -> Result<(), IssueError> {
        self.own.write_to(&Authority::files(directory))
    }

    /// Writes only the certificate, and returns its path.
    pub fn write_certificate(&self, directory: &Path) -> Result<PathBuf, IssueError> {
        let path = Authority::files(directory).cert_file;
        replace(&[(&path, self.certificate_pem().as_bytes(), 0o644)])?;
        Ok(path)
    }

    /// Creates a key and its certificate.
    ///
    /// # Errors
    /// Fails if a host is neither a name nor an IP address.
    pub fn issue(&self, subject: &Subject) -> Result<Issued, IssueError> {
        let key = KeyPair::generate()?;
        Ok(Issued::new(
            &subject.parameters()?.signed_by(&key, &self.issuer)?,
            &key,
        ))
    }

    /// Returns a list, as DER, that revokes these certificates.
    pub fn revocation_list(&self, revoked: &[&Issued]) -> Result<Vec<u8>, IssueError> {
        let elapsed = since_epoch(SystemTime::now());
        let now = rcgen::date_time_ymd(1970, 1, 1) + elapsed;
        let entries = revoked.iter().map(|issued| {
            Some(RevokedCertParams {
                serial_number: issued.serial_number()?,
                revocation_time: now,
                reason_code: None,
                invalidity_date: None,
            })
        });
        let list = CertificateRevocationListParams {
            this_update: now,
            next_update: now + YEAR,
            crl_number: elapsed.as_secs().into(),
            issuing_distribution_point: None,
            revoked_certs: entries
                .collect::<Option<_>>()
                .ok_or(rcgen::Error::CouldNotParseCertificate)?,
            key_identifier_method: KeyIdMethod::Sha256,
        };
        Ok(list.signed_by(&self.issuer)?.der().to_vec())
    }
}

fn since_epoch(time: SystemTime) -> Duration {
    time.duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default()
        .min(MAX_TIME)
}

fn replace(files: &[(&Path, &[u8], u32)]) -> Result<(), IssueError> {
    cfgstore_os::write_files(files.iter().copied()).map_err(|(path, source)| IssueError::Write {
        path: path.to_owned(),
        source,
    })
}
