//! The TLS settings of a server, and its self-signed certificates.

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use cfgstore_tls::{AllowedNames, KeyFiles, ServerSettings, ServerTls, Subject};

use super::{HostConfig, ListenAddress, host_of};
use crate::start_error::StartError;

/// TLS towards either the clients or the other members. It applies only to `https` and `unixs` URLs.
#[derive(Clone, Debug, Default)]
pub struct TlsConfig {
    /// The certificates and the rules for verification.
    pub settings: ServerSettings,
    /// Whether certificates authenticate their owners: the common name of a client's certificate is its user.
    /// Requires a CA file.
    pub cert_auth: bool,
    /// If `settings` has no certificate, creates a self-signed one that is valid for this many years. Other
    /// members are then not verified.
    pub self_signed_years: Option<u32>,
}

impl TlsConfig {
    /// Returns whether there is a certificate to serve with, or one will be created.
    pub fn has_certificate(&self) -> bool {
        self.settings.identity.is_some() || self.self_signed_years.is_some()
    }

    /// Returns whether a certificate or an authority is configured.
    pub fn is_set(&self) -> bool {
        self.has_certificate() || self.settings.client_identity.is_some() || self.settings.ca_file.is_some()
    }

    /// Returns whether a check of certificates is requested that could not be made.
    pub fn lacks_authority(&self) -> bool {
        let settings = &self.settings;
        settings.ca_file.is_none()
            && (self.cert_auth || settings.crl_file.is_some() || settings.allowed != AllowedNames::Any)
    }

    /// Loads the certificates, after creating a self-signed one for `urls` if that is wanted.
    pub fn start(
        &self,
        endpoint: &'static str,
        data_dir: &Path,
        urls: &[String],
    ) -> Result<ServerTls, StartError> {
        let mut settings = self.settings.clone();
        if let (None, Some(years)) = (&settings.identity, self.self_signed_years) {
            // Scripts expect the files where etcd puts them.
            settings.identity = Some(self_signed(
                &data_dir.join(cfgstore_os::data_dir::SELF_SIGNED).join(endpoint),
                urls,
                years,
            )?);
            settings.skip_server_verification = true;
        }
        ServerTls::start(endpoint, settings).map_err(|error| StartError::Tls(error.into()))
    }
}

/// The reason to refuse settings that [lack an authority](TlsConfig::lacks_authority).
pub const NO_AUTHORITY: &str = "is missing, but other flags require that certificates are verified: set it to the \
                            certificate of the authority that issues them";

impl HostConfig {
    pub(super) fn client_addresses(&self) -> impl Iterator<Item = &ListenAddress> {
        self.listen
            .iter()
            .chain(&self.listen_http)
            .chain(&self.listen_metrics)
            .chain(&self.zookeeper.listen)
    }

    pub(super) fn validate_client_tls<'a>(
        &self,
        mut urls: impl Iterator<Item = &'a ListenAddress>,
    ) -> Result<(), StartError> {
        let Some(url) = urls.find(|address| address.is_tls()) else {
            return Ok(());
        };
        if !self.client_tls.has_certificate() {
            let (setting, kind) = match self.listen_metrics.contains(url) {
                true => ("--listen-metrics-urls", "metrics secure"),
                false if self.zookeeper.listen.contains(url) => ("--listen-zookeeper-urls", "ZooKeeper"),
                false => ("--listen-client-urls", "client"),
            };
            let reason = format!(
                "client TLS key/cert (--cert-file, --key-file) must be provided for {kind} url {url}"
            );
            return Err(StartError::config(setting, reason));
        }
        // etcd would accept every certificate of a public authority.
        if self.client_tls.lacks_authority() {
            return Err(StartError::config("--trusted-ca-file", NO_AUTHORITY));
        }
        Ok(())
    }

    /// Loads the certificates for clients, if an address needs them. The data directory must be locked.
    pub fn start_client_tls(&self, addresses: &[ListenAddress]) -> Result<Option<ServerTls>, StartError> {
        if !addresses.iter().any(ListenAddress::is_tls) {
            if self.client_tls.is_set() || self.client_tls.cert_auth {
                tracing::warn!(
                    "the TLS flags for clients have no effect, because no client URL starts with https://"
                );
            }
            return Ok(None);
        }
        self.validate_client_tls(addresses.iter())?;
        let mut urls = self.advertise_client_urls.clone();
        urls.extend(addresses.iter().map(ToString::to_string));
        self.client_tls.start("client", &self.data_dir, &urls).map(Some)
    }

    /// Loads `identity`, or else the certificate for clients, if an address needs one. The handshakes ask for no client
    /// certificate.
    pub fn start_browser_tls(
        &mut self,
        setting: &'static str,
        addresses: &[ListenAddress],
        identity: Option<&KeyFiles>,
    ) -> Result<Option<ServerTls>, StartError> {
        let Some(url) = addresses.iter().find(|address| address.is_tls()) else {
            return Ok(None);
        };
        let own = &self.client_tls.settings;
        // Nobody can verify the certificate of --auto-tls, so it would not protect a password.
        if own.identity.is_none() && identity.is_none() {
            let reason = format!(
                "{url} needs a certificate: set --console-cert-file and --console-key-file, or --cert-file and --key-file"
            );
            return Err(StartError::config(setting, reason));
        }
        let settings = ServerSettings {
            identity: identity.or(own.identity.as_ref()).cloned(),
            protocol: own.protocol.clone(),
            ..ServerSettings::default()
        };
        let tls = ServerTls::start("console", settings).map_err(|error| StartError::Tls(error.into()))?;
        self.console_tls = identity.map(|_| tls.clone());
        Ok(Some(tls))
    }
}

/// Returns the certificate in `directory`, which is created for the hosts of `urls` if it is missing.
fn self_signed(directory: &Path, urls: &[String], years: u32) -> Result<KeyFiles, StartError> {
    let files = KeyFiles {
        cert_file: directory.join("cert.pem"),
        key_file: directory.join("key.pem"),
    };
    if files.cert_file.exists() && files.key_file.exists() {
        return Ok(files);
    }
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)
        .map_err(|error| StartError::io("create", directory, error))?;
    let mut hosts: Vec<&str> = urls
        .iter()
        .filter_map(|url| host_of(url))
        .chain(["localhost"])
        .collect();
    hosts.sort_unstable();
    hosts.dedup();
    Subject::member("", &hosts)
        .valid_for_years(years)
        .self_signed()
        .and_then(|issued| issued.write_to(&files))
        .map_err(|error| StartError::Tls(error.into()))?;
    tracing::info!(file = %files.cert_file.display(), "created a self-signed certificate");
    Ok(files)
}
