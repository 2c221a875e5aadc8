//! TLS for a member: towards its clients, or towards the other members.

use std::fmt::Arguments;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, SystemTime};

use cfgstore_common::IgnorePoison;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio_rustls::{TlsAcceptor, TlsStream};

use crate::certificate::Certificate;
use crate::error::{SettingsError, explained};
use crate::expiry::{Expiries, Expiry, PeerExpiries};
use crate::files::{Identity, KeyFiles};
use crate::protocol::Protocol;
use crate::refusals::RefusalLog;
use crate::registered::{Connections, IsRegistered, PeerIdentity};
use crate::reload::Reloading;
use crate::revocation::Revocations;
use crate::rustls::client::danger::ServerCertVerifier;
use crate::rustls::crypto::CryptoProvider;
use crate::rustls::server::NoServerSessionStorage;
use crate::rustls::{self, CertificateError, ServerConfig};
use crate::stream::Stream;
use crate::thread::{HandshakeThread, Turns};
use crate::trust::Trust;
use crate::verifier::{AllowedNames, AnyServer, Verifier};
use crate::{address, client};

/// Without a buffer, the TLS library makes a system call for every 4 KiB that it reads.
const READ_BUFFER_BYTES: usize = 16 << 10;
/// Time that a refused client has to read the alert.
const ALERT_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection that can be moved to the thread for handshakes.
pub trait Socket: AsyncRead + AsyncWrite + Unpin + Send + 'static {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> Socket for S {}

/// The TLS settings of a member for either its clients or its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ServerSettings {
    /// The member's certificate. Without it, no connection can be accepted.
    pub identity: Option<KeyFiles>,
    /// The certificate for outgoing connections, if it differs from `identity`.
    pub client_identity: Option<KeyFiles>,
    /// The trusted authorities. If set, every client must present a certificate. Otherwise no client is asked
    /// for one, and outgoing connections trust the system's authorities.
    pub ca_file: Option<PathBuf>,
    /// The revoked certificates, as DER or PEM. Applies to both directions and to open connections.
    pub crl_file: Option<PathBuf>,
    /// Restricts the verified certificates of both directions.
    pub allowed: AllowedNames,
    /// Requires a client whose certificate names hosts to connect from one of them.
    pub verify_client_address: bool,
    /// Accepts every server on outgoing connections.
    pub skip_server_verification: bool,
    /// The versions and cipher suites.
    pub protocol: Protocol,
}

/// The application protocols that a listener offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alpn {
    /// No protocol is negotiated.
    None,
    /// Only HTTP/1.
    Http1,
    /// HTTP/2 if the client supports it, and otherwise HTTP/1.
    PreferHttp2,
}

/// Performs a member's handshakes on a separate thread, which ends with the last clone and connection.
#[derive(Clone, Debug)]
pub struct ServerTls {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    endpoint: &'static str,
    thread: Arc<HandshakeThread>,
    turns: Turns,
    settings: ServerSettings,
    provider: Arc<CryptoProvider>,
    identity: Option<Reloading<Identity>>,
    client_identity: Option<Reloading<Identity>>,
    trust: Reloading<Trust>,
    revocations: Option<Arc<Revocations>>,
    registered: OnceLock<IsRegistered>,
    open: Arc<Connections>,
    refusals: Mutex<RefusalLog>,
    presented: Mutex<PeerExpiries>,
}

impl ServerTls {
    /// Loads the files and starts the thread. `endpoint` is `client` or `peer`, and appears in the log.
    ///
    /// # Errors
    /// Fails if a file is invalid or if no thread can be created.
    pub fn start(endpoint: &'static str, settings: ServerSettings) -> io::Result<ServerTls> {
        let shared = Arc::new(Shared {
            endpoint,
            turns: Turns::new(),
            provider: settings.protocol.provider(),
            identity: settings.identity.as_ref().map(KeyFiles::open).transpose()?,
            client_identity: settings
                .client_identity
                .as_ref()
                .map(KeyFiles::open)
                .transpose()?,
            trust: Trust::open(settings.ca_file.as_deref())?,
            revocations: settings.crl_file.as_deref().map(Revocations::open).transpose()?,
            registered: OnceLock::new(),
            open: Arc::default(),
            refusals: Mutex::default(),
            presented: Mutex::default(),
            thread: Arc::new(HandshakeThread::start()?),
            settings,
        });
        if let Some(revocations) = &shared.revocations {
            shared.thread.spawn(revocations.clone().enforce());
        }
        Ok(ServerTls { shared })
    }

    /// Accepts a certificate only while its holder is registered, and also accepts clients without one. Call it once,
    /// before the first handshake.
    pub fn accept_only(&self, is_registered: impl Fn(&PeerIdentity) -> bool + Send + Sync + 'static) {
        let (check, open) = (Arc::new(is_registered), self.shared.open.clone());
        self.shared.registered.get_or_init(|| IsRegistered(check.clone()));
        self.shared.thread.spawn(async move {
            loop {
                tokio::time::sleep(Duration::from_secs(1)).await;
                open.close_unless(|holder| holder.is_none_or(&*check));
            }
        });
    }

    /// Ends the other open connections, in both directions. It does not apply to those that a CRL governs.
    pub fn close_unless(&self, keep: impl Fn(Option<&PeerIdentity>) -> bool) {
        self.shared.open.close_unless(keep);
    }

    /// Returns when the certificates that the next handshake would use expire, and those of recent clients.
    pub fn expiries(&self) -> Expiries {
        let shared = &self.shared;
        let presented = shared.presented.lock().ignore_poison().first(SystemTime::now());
        Expiries {
            identity: Expiry::of_identity(shared.identity.as_ref()),
            client_identity: Expiry::of_identity(shared.client_identity.as_ref()),
            authority: Expiry::of_trust(&shared.trust),
            // Registered clients renew their certificates by themselves.
            presented: presented.filter(|_| shared.registered.get().is_none()),
        }
    }

    /// Performs the handshake with a client. `from` is `None` for a unix socket. The caller limits the time.
    ///
    /// # Errors
    /// Fails if either side refuses the other or if the connection is lost. A refusal has been logged.
    pub async fn accept<S: Socket>(
        &self,
        socket: S,
        from: Option<IpAddr>,
        alpn: Alpn,
    ) -> io::Result<Stream<S>> {
        let shared = self.shared.clone();
        self.shared
            .thread
            .run(async move {
                let accepted = shared.turns.run(from, shared.accept(socket, from, alpn)).await;
                accepted.map_err(explained).inspect_err(|error| {
                    let host = from.map_or_else(|| "unix".to_owned(), |from| from.to_string());
                    shared.log(
                        format_args!("rejected connection on {} endpoint", shared.endpoint),
                        &host,
                        error,
                    );
                })
            })
            .await
    }

    /// Performs the handshake for HTTP/2 with the member at `host`. The caller limits the time.
    ///
    /// # Errors
    /// Fails if either side refuses the other or if the connection is lost.
    pub async fn connect<S: Socket>(&self, host: &str, socket: S) -> io::Result<Stream<S>> {
        let (shared, host) = (self.shared.clone(), host.to_owned());
        self.shared
            .thread
            .run(async move {
                let connected = shared.connect(&host, socket).await.map_err(explained);
                connected.inspect_err(|error| {
                    shared.log(
                        format_args!("the TLS handshake with a member failed"),
                        &host,
                        error,
                    )
                })
            })
            .await
    }
}

impl Shared {
    async fn accept<S: Socket>(&self, socket: S, from: Option<IpAddr>, alpn: Alpn) -> io::Result<Stream<S>> {
        let socket = BufReader::with_capacity(READ_BUFFER_BYTES, socket);
        let tls = match self.acceptor(alpn)?.accept(socket).into_fallible().await {
            Ok(tls) => tls,
            Err((error, socket)) => {
                // The connection is closed in any case.
                let _ = tokio::time::timeout(ALERT_TIMEOUT, close(socket)).await;
                return Err(error);
            }
        };
        let mut common_name = None;
        if let Some([der, ..]) = tls.get_ref().1.peer_certificates() {
            let certificate = Certificate::parse(der).map_err(invalid)?;
            if let Some(from) = from.filter(|_| self.settings.verify_client_address) {
                address::check(certificate.hosts().map_err(invalid)?, from).await?;
            }
            common_name = certificate.common_name();
            let expiry = Expiry::of(&certificate);
            self.presented
                .lock()
                .ignore_poison()
                .record(expiry, SystemTime::now());
        }
        self.stream(tls.into(), common_name)
    }

    async fn connect<S: Socket>(&self, host: &str, socket: S) -> io::Result<Stream<S>> {
        let verifier: Arc<dyn ServerCertVerifier> = match self.settings.skip_server_verification {
            true => Arc::new(AnyServer),
            false => self.verifier()?,
        };
        let identity = self.client_identity.as_ref().or(self.identity.as_ref());
        let connector = client::configure(&self.provider, verifier, identity, b"h2")?;
        let socket = BufReader::with_capacity(READ_BUFFER_BYTES, socket);
        let tls = connector.connect(client::server_name(host)?, socket).await?;
        self.stream(tls.into(), None)
    }

    fn log(&self, message: Arguments<'_>, host: &str, error: &io::Error) {
        self.refusals.lock().ignore_poison().record(message, host, error);
    }

    /// Prepares one incoming handshake.
    fn acceptor(&self, alpn: Alpn) -> io::Result<TlsAcceptor> {
        let identity = self
            .identity
            .as_ref()
            .ok_or_else(|| io::Error::other("this member has no certificate"))?;
        let builder = ServerConfig::builder_with_provider(self.provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?;
        let builder = match self.settings.ca_file {
            Some(_) => builder.with_client_cert_verifier(self.verifier()?),
            None => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(identity.last_valid()?);
        if alpn == Alpn::PreferHttp2 {
            config.alpn_protocols.push(b"h2".to_vec());
        }
        if alpn != Alpn::None {
            config
                .alpn_protocols
                .extend([b"http/1.1".to_vec(), b"http/1.0".to_vec()]);
        }
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config).into())
    }

    fn verifier(&self) -> Result<Arc<Verifier>, SettingsError> {
        Ok(Arc::new(Verifier {
            provider: self.provider.clone(),
            trust: self.trust.last_valid()?,
            revoked: self
                .revocations
                .as_deref()
                .map(Revocations::current)
                .transpose()?,
            registered: self.registered.get().cloned(),
            allowed: self.settings.allowed.clone(),
        }))
    }

    fn stream<S>(&self, tls: TlsStream<BufReader<S>>, common_name: Option<String>) -> io::Result<Stream<S>> {
        let valid = match (&self.revocations, tls.get_ref().1.peer_certificates()) {
            (Some(revocations), Some(chain)) => revocations.watch(chain).map_err(invalid)?,
            (_, chain) => self
                .open
                .add(chain.and_then(|chain| PeerIdentity::of(chain.first()?))),
        };
        Ok(Stream {
            tls: Box::new(tls),
            common_name,
            valid,
            _senders: (self.thread.clone(), self.open.clone()),
        })
    }
}

/// Waits for the client to close. Closing with unread data would reset the connection, and the client might
/// miss the alert that says why it was refused.
async fn close(mut socket: impl Socket) -> io::Result<u64> {
    socket.shutdown().await?;
    tokio::io::copy(&mut socket, &mut tokio::io::sink()).await
}

fn invalid(error: CertificateError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, rustls::Error::from(error))
}
