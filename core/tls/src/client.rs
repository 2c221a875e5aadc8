//! TLS for a client.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;

use crate::ClientStream;
use crate::error::{SettingsError, explained};
use crate::expiry::{Expiries, Expiry};
use crate::files::{Identity, KeyFiles};
use crate::protocol::Protocol;
use crate::reload::Reloading;
use crate::rustls::ClientConfig;
use crate::rustls::client::Resumption;
use crate::rustls::client::danger::ServerCertVerifier;
use crate::rustls::crypto::CryptoProvider;
use crate::rustls::pki_types::ServerName;
use crate::trust::Trust;
use crate::verifier::{AllowedNames, AnyServer, Verifier};

/// Which servers a client trusts, and how it identifies itself. All files are PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ClientSettings {
    /// The trusted authorities. The default is the system's.
    pub ca_file: Option<PathBuf>,
    /// The client's certificate, followed by any intermediate certificates. Requires `key_file`.
    pub cert_file: Option<PathBuf>,
    /// The unencrypted private key of `cert_file`.
    pub key_file: Option<PathBuf>,
    /// The name that the server's certificate must contain. The default is the host of the endpoint.
    pub server_name: Option<String>,
    /// Accepts every server, so that anybody on the network path can read and change the traffic.
    pub skip_verify: bool,
}

impl ClientSettings {
    /// Reads the common name of the client's certificate, which servers take as its user.
    pub fn common_name(&self) -> Option<String> {
        let chain = crate::files::certificates(self.cert_file.as_deref()?).ok()?;
        crate::certificate::Certificate::parse(chain.first()?)
            .ok()?
            .common_name()
    }
}

/// Starts TLS on a client's connections. Clones share the loaded files and can be used from any thread.
#[derive(Clone, Debug)]
pub struct Connector(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    provider: Arc<CryptoProvider>,
    /// `None` if servers are not verified.
    trust: Option<Reloading<Trust>>,
    identity: Option<Reloading<Identity>>,
    server_name: Option<ServerName<'static>>,
}

impl Connector {
    /// Loads the files of `settings`.
    ///
    /// # Errors
    /// Fails if a file or the server name is invalid, or if only one of certificate and key is set.
    pub fn new(settings: &ClientSettings) -> Result<Connector, SettingsError> {
        let identity = match (settings.cert_file.clone(), settings.key_file.clone()) {
            (Some(cert_file), Some(key_file)) => Some(KeyFiles { cert_file, key_file }.open()?),
            (None, None) => None,
            _ => {
                return Err(SettingsError::Invalid(
                    "a client certificate and its key must be set together".to_owned(),
                ));
            }
        };
        let trust = (!settings.skip_verify).then(|| Trust::open(settings.ca_file.as_deref()));
        Ok(Connector(Arc::new(Shared {
            provider: Protocol::default().provider(),
            trust: trust.transpose()?,
            identity,
            server_name: settings.server_name.as_deref().map(server_name).transpose()?,
        })))
    }

    /// Returns when the certificates that the next handshake would use expire.
    pub fn expiries(&self) -> Expiries {
        Expiries {
            identity: Expiry::of_identity(self.0.identity.as_ref()),
            authority: self.0.trust.as_ref().and_then(Expiry::of_trust),
            ..Expiries::default()
        }
    }

    /// Performs the handshake for HTTP/2 with `host`, which is a name or an IP address without a port. The
    /// caller limits the time.
    ///
    /// # Errors
    /// [`HandshakeError::find`](crate::HandshakeError::find) distinguishes a refusal from a network failure.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        socket: S,
    ) -> io::Result<ClientStream<S>> {
        self.connect_for(host, socket, b"h2").await
    }

    /// Like [`Connector::connect`], for the protocol with the name `alpn`. An empty name offers no protocol.
    pub async fn connect_for<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        host: &str,
        socket: S,
        alpn: &[u8],
    ) -> io::Result<ClientStream<S>> {
        let shared = &self.0;
        let name = shared.server_name.clone().map_or_else(|| server_name(host), Ok)?;
        let verifier: Arc<dyn ServerCertVerifier> = match &shared.trust {
            Some(trust) => Arc::new(Verifier {
                provider: shared.provider.clone(),
                trust: trust.last_valid()?,
                revoked: None,
                registered: None,
                allowed: AllowedNames::Any,
            }),
            None => Arc::new(AnyServer),
        };
        let connector = configure(&shared.provider, verifier, shared.identity.as_ref(), alpn)?;
        // The state of a handshake is large, and would otherwise be part of every future that may connect.
        Box::pin(connector.connect(name, socket)).await.map_err(explained)
    }
}

/// Prepares one outgoing handshake.
pub(crate) fn configure(
    provider: &Arc<CryptoProvider>,
    verifier: Arc<dyn ServerCertVerifier>,
    identity: Option<&Reloading<Identity>>,
    alpn: &[u8],
) -> io::Result<TlsConnector> {
    let builder = ClientConfig::builder_with_provider(provider.clone())
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match identity {
        Some(identity) => builder.with_client_cert_resolver(identity.last_valid()?),
        None => builder.with_no_client_auth(),
    };
    if !alpn.is_empty() {
        config.alpn_protocols = vec![alpn.to_vec()];
    }
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config).into())
}

/// Parses a host name or an IP address, which may have the brackets of a URL.
pub(crate) fn server_name(host: &str) -> Result<ServerName<'static>, SettingsError> {
    ServerName::try_from(host.trim_matches(['[', ']']).to_owned()).map_err(|_| {
        SettingsError::Invalid(format!(
            "the TLS server name {host:?} is neither a host name nor an IP address"
        ))
    })
}
