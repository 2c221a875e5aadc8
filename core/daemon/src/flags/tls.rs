//! The flags for TLS, with etcd's names and meanings.

use std::path::PathBuf;

use cfgstore_server_base::config::{ListenAddress, TlsConfig};
use cfgstore_server_base::start_error::StartError;
use cfgstore_tls::{AllowedNames, KeyFiles, Protocol, ServerSettings, SettingsError, Version};
use clap::Args;

use super::values::{Switch, given, listed};

#[derive(Debug, Args)]
pub(super) struct TlsFlags {
    /// Certificate for the https and unixs URLs of clients and metrics. Changed TLS files are reloaded
    ///
    /// The file is PEM, with any intermediate certificates after the certificate. The server's names and
    /// addresses must be subject alternative names. An address that is listed with both http and https serves both.
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    cert_file: Option<String>,
    /// Private key of --cert-file, as unencrypted PEM: RSA with 2048, 3072 or 4096 bits, ECDSA P-256 or P-384,
    /// or Ed25519
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    key_file: Option<String>,
    /// Require client certificates signed by these CAs. Probes without one can use --listen-metrics-urls
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    trusted_ca_file: Option<String>,
    /// Treat the common name of a client's certificate as its user
    #[arg(long, switch = false, help_heading = "TLS")]
    client_cert_auth: bool,
    /// List of revoked client certificates (version 2, DER or PEM). Only its serial numbers count
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    client_crl_file: Option<String>,
    /// Accept only client certificates with one of these common names; cannot be combined with
    /// --client-cert-allowed-hostname
    #[arg(long, value_delimiter = ',', value_name = "NAMES", help_heading = "TLS")]
    client_cert_allowed_cn: Vec<String>,
    /// Accept only client certificates that are valid for one of these hosts
    #[arg(long, value_delimiter = ',', value_name = "HOSTS", help_heading = "TLS")]
    client_cert_allowed_hostname: Vec<String>,
    /// Create a self-signed certificate if --cert-file is not set
    ///
    /// It is kept in the folder fixtures of the data directory, like that of --peer-auto-tls. To renew it, delete
    /// that folder and restart the member.
    #[arg(long, switch = false, help_heading = "TLS")]
    auto_tls: bool,
    /// Certificate for --listen-console-urls alone, such as one that browsers trust [default: --cert-file]
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    console_cert_file: Option<String>,
    /// Private key of --console-cert-file
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    console_key_file: Option<String>,

    /// Certificate for the connections between members. It must allow both server and client authentication
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    peer_cert_file: Option<String>,
    /// Private key of --peer-cert-file
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    peer_key_file: Option<String>,
    /// Certificate for outgoing connections to members [default: --peer-cert-file]
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    peer_client_cert_file: Option<String>,
    /// Private key of --peer-client-cert-file
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    peer_client_key_file: Option<String>,
    /// Require other members to present a certificate signed by these CAs
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    peer_trusted_ca_file: Option<String>,
    /// Require other members to present a certificate; --peer-trusted-ca-file implies it
    #[arg(long, switch = false, help_heading = "TLS")]
    peer_client_cert_auth: bool,
    /// List of revoked member certificates
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    peer_crl_file: Option<String>,
    /// Accept only member certificates with one of these common names; cannot be combined with
    /// --peer-cert-allowed-hostname
    #[arg(long, value_delimiter = ',', value_name = "NAMES", help_heading = "TLS")]
    peer_cert_allowed_cn: Vec<String>,
    /// Accept only member certificates that are valid for one of these hosts
    #[arg(long, value_delimiter = ',', value_name = "HOSTS", help_heading = "TLS")]
    peer_cert_allowed_hostname: Vec<String>,
    /// Accept a member that connects from an address that its certificate does not name
    ///
    /// Otherwise, if a certificate names hosts, the address must be in it, or a name in it must resolve to the
    /// address, or the reverse lookup must match a name or a wildcard. Set this option behind NAT, and for members
    /// that share a machine without using loopback addresses.
    #[arg(long, switch = false, help_heading = "TLS")]
    peer_skip_client_san_verification: bool,
    /// Create a self-signed certificate and do not verify members, if --peer-cert-file is not set
    #[arg(long, switch = false, help_heading = "TLS")]
    peer_auto_tls: bool,

    /// Validity of self-signed certificates
    #[arg(long, default_value_t = 1, value_name = "YEARS", help_heading = "TLS")]
    self_signed_cert_validity: u32,
    /// Cipher suites for TLS 1.2, with clients and members. Those with CBC, RC4, 3DES or RSA key exchange may be
    /// listed, but are never used [default: all ECDHE suites with AES-GCM or ChaCha20]
    #[arg(long, value_delimiter = ',', value_name = "NAMES", help_heading = "TLS")]
    cipher_suites: Vec<String>,
    /// Minimum TLS version for clients and members, TLS1.2 or TLS1.3 [default: TLS1.2]
    #[arg(long, value_name = "VERSION", help_heading = "TLS")]
    tls_min_version: Option<String>,
    /// Maximum TLS version for clients and members, TLS1.2 or TLS1.3 [default: TLS1.3]
    #[arg(long, value_name = "VERSION", help_heading = "TLS")]
    tls_max_version: Option<String>,
}

impl TlsFlags {
    pub fn for_clients(&self) -> Result<TlsConfig, StartError> {
        Ok(TlsConfig {
            settings: ServerSettings {
                identity: key_files("--cert-file and --key-file", &self.cert_file, &self.key_file)?,
                ca_file: given(&self.trusted_ca_file).map(PathBuf::from),
                crl_file: given(&self.client_crl_file).map(PathBuf::from),
                allowed: allowed(
                    "--client-cert-allowed-cn and --client-cert-allowed-hostname",
                    &self.client_cert_allowed_cn,
                    &self.client_cert_allowed_hostname,
                )?,
                protocol: self.protocol()?,
                ..ServerSettings::default()
            },
            cert_auth: self.client_cert_auth,
            self_signed_years: self.self_signed_years(self.auto_tls)?,
        })
    }

    pub fn for_console(&self, urls: &[ListenAddress]) -> Result<Option<KeyFiles>, StartError> {
        let flags = "--console-cert-file and --console-key-file";
        let files = key_files(flags, &self.console_cert_file, &self.console_key_file)?;
        if files.is_some() && !urls.iter().any(ListenAddress::is_tls) {
            return Err(StartError::config(
                flags,
                "need an https:// address in --listen-console-urls",
            ));
        }
        Ok(files)
    }

    pub fn for_peers(&self) -> Result<TlsConfig, StartError> {
        Ok(TlsConfig {
            settings: ServerSettings {
                identity: key_files(
                    "--peer-cert-file and --peer-key-file",
                    &self.peer_cert_file,
                    &self.peer_key_file,
                )?,
                client_identity: key_files(
                    "--peer-client-cert-file and --peer-client-key-file",
                    &self.peer_client_cert_file,
                    &self.peer_client_key_file,
                )?,
                ca_file: given(&self.peer_trusted_ca_file).map(PathBuf::from),
                crl_file: given(&self.peer_crl_file).map(PathBuf::from),
                allowed: allowed(
                    "--peer-cert-allowed-cn and --peer-cert-allowed-hostname",
                    &self.peer_cert_allowed_cn,
                    &self.peer_cert_allowed_hostname,
                )?,
                verify_client_address: !self.peer_skip_client_san_verification,
                skip_server_verification: false,
                protocol: self.protocol()?,
            },
            cert_auth: self.peer_client_cert_auth,
            self_signed_years: self.self_signed_years(self.peer_auto_tls)?,
        })
    }

    /// Returns the settings for the ports of an agent. Fails for flags that would have no effect.
    pub fn for_agent(&self, ports: &[ListenAddress]) -> Result<TlsConfig, StartError> {
        let config = self.for_clients()?;
        let is_unused = config.is_set() && !ports.iter().any(ListenAddress::is_tls);
        if is_unused || self.for_peers()?.is_set() {
            return Err(StartError::config(
                "--endpoints",
                "starts an agent, which takes --cacert, --cert and --key instead of a member's TLS flags",
            ));
        }
        Ok(config)
    }

    fn protocol(&self) -> Result<Protocol, StartError> {
        let invalid = |setting| move |error: SettingsError| StartError::config(setting, error.to_string());
        let min = given(&self.tls_min_version).map_or(Ok(Version::Tls12), str::parse);
        let max = given(&self.tls_max_version).map_or(Ok(Version::Tls13), str::parse);
        Protocol::new(
            min.map_err(invalid("--tls-min-version"))?,
            max.map_err(invalid("--tls-max-version"))?,
            &listed(&self.cipher_suites),
        )
        .map_err(invalid(
            "--tls-min-version, --tls-max-version and --cipher-suites",
        ))
    }

    fn self_signed_years(&self, is_automatic: bool) -> Result<Option<u32>, StartError> {
        match is_automatic.then_some(self.self_signed_cert_validity) {
            Some(0) => Err(StartError::config(
                "--self-signed-cert-validity",
                "must be at least 1",
            )),
            years => Ok(years),
        }
    }
}

fn key_files(
    flags: &'static str,
    cert: &Option<String>,
    key: &Option<String>,
) -> Result<Option<KeyFiles>, StartError> {
    match (given(cert), given(key)) {
        (Some(cert), Some(key)) => Ok(Some(KeyFiles {
            cert_file: cert.into(),
            key_file: key.into(),
        })),
        (None, None) => Ok(None),
        _ => Err(StartError::config(flags, "must be set together")),
    }
}

fn allowed(
    flags: &'static str,
    common_names: &[String],
    hosts: &[String],
) -> Result<AllowedNames, StartError> {
    let (common_names, hosts) = (listed(common_names), listed(hosts));
    match (common_names.is_empty(), hosts.is_empty()) {
        (true, true) => Ok(AllowedNames::Any),
        (false, true) => Ok(AllowedNames::CommonNames(common_names)),
        (true, false) => Ok(AllowedNames::Hosts(hosts)),
        (false, false) => Err(StartError::config(
            flags,
            "are mutually exclusive: remove one of them",
        )),
    }
}
