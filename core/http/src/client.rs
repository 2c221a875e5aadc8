//! A minimal HTTP client, for health checks, webhooks and the like. It sends one request on a connection of its own,
//! and follows no redirect.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_tls::Connector;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper::header::{HeaderValue, USER_AGENT};
use hyper::{Request, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, ToSocketAddrs, lookup_host};
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{InvalidDnsNameError, ServerName};
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

use crate::addresses::try_each;

/// The time that a connection to one address has before the next address is tried too.
pub const HEAD_START: Duration = Duration::from_millis(250);
/// Limits of the head of an HTTP/1 response.
const MAX_HEAD_BYTES: usize = 256 << 10;
const MAX_HEADERS: usize = 2_048;

/// The step at which a request failed.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "the messages describe the variants")]
pub enum Error {
    #[error("can't connect: {0}")]
    Connect(io::Error),
    #[error("invalid TLS server name: {0}")]
    ServerName(#[from] InvalidDnsNameError),
    #[error("TLS failed: {0}")]
    Tls(io::Error),
    #[error("no response: {0}")]
    Exchange(#[from] hyper::Error),
}

/// How a server is verified.
#[derive(Clone, Copy)]
pub enum Tls<'a> {
    /// With the host's root certificates, as for a public web server. This offers no protocol in the handshake (ALPN),
    /// so it suits only HTTP/1.
    System(&'a SystemRoots),
    /// With the TLS settings that an operator has given.
    Settings(&'a Connector),
}

/// The host's root certificates, which are loaded on first use. `SSL_CERT_FILE` and `SSL_CERT_DIR` override their
/// location.
#[derive(Default)]
pub struct SystemRoots(OnceLock<TlsConnector>);

fn system_connector() -> TlsConnector {
    let mut roots = RootCertStore::empty();
    // Unreadable certificates are skipped. Without any roots, no server is trusted.
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    let config = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring has the ciphers of TLS 1.2 and 1.3")
        .with_root_certificates(roots)
        .with_no_client_auth();
    Arc::new(config).into()
}

/// A response whose body has not been read.
pub struct Response {
    /// The status and the headers.
    pub head: hyper::http::response::Parts,
    /// The body, which has no limit.
    pub body: Incoming,
    /// Dropping the set closes the connection.
    _connection: JoinSet<hyper::Result<()>>,
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A connection on which nothing has been requested yet.
pub struct Connection {
    stream: Box<dyn Stream>,
    is_http2: bool,
}

/// Sends `request`, in its version of HTTP, after [`connect`]. The caller limits the time.
pub async fn send(
    addresses: impl ToSocketAddrs,
    host: &str,
    tls: Option<Tls<'_>>,
    request: Request<Full<Bytes>>,
) -> Result<Response, Error> {
    let addresses = Vec::from_iter(lookup_host(addresses).await.map_err(Error::Connect)?);
    let connection = connect(&addresses, host, tls, request.version()).await?;
    connection.send(request).await
}

/// Connects to whichever of `addresses` first accepts a connection and completes the handshake of `tls`, for which its
/// certificate must be valid for `host`. The caller limits the time.
pub async fn connect(
    addresses: &[SocketAddr],
    host: &str,
    tls: Option<Tls<'_>>,
    version: Version,
) -> Result<Connection, Error> {
    let is_http2 = version == Version::HTTP_2;
    let opened = try_each(addresses, HEAD_START, |address| {
        open(address, host, tls, is_http2)
    })
    .await;
    opened.unwrap_or_else(|| Err(Error::Connect(io::Error::other("the name has no address"))))
}

async fn open(
    address: SocketAddr,
    host: &str,
    tls: Option<Tls<'_>>,
    is_http2: bool,
) -> Result<Connection, Error> {
    let socket = TcpStream::connect(address).await.map_err(Error::Connect)?;
    socket.set_nodelay(true).map_err(Error::Connect)?;
    let stream: Box<dyn Stream> = match tls {
        None => Box::new(socket),
        Some(Tls::System(roots)) => {
            let name = ServerName::try_from(host.to_owned())?;
            let handshake = roots.0.get_or_init(system_connector).connect(name, socket);
            Box::new(handshake.await.map_err(Error::Tls)?)
        }
        Some(Tls::Settings(tls)) => {
            let alpn = if is_http2 { "h2" } else { "http/1.1" };
            Box::new(
                tls.connect_for(host, socket, alpn.as_bytes())
                    .await
                    .map_err(Error::Tls)?,
            )
        }
    };
    Ok(Connection { stream, is_http2 })
}

impl Connection {
    /// Sends `request`, and returns once the head of the response has arrived. The caller limits the time.
    pub async fn send(self, mut request: Request<Full<Bytes>>) -> Result<Response, Error> {
        let agent = HeaderValue::from_static(concat!("cfgstore/", env!("CARGO_PKG_VERSION")));
        request.headers_mut().entry(USER_AGENT).or_insert(agent);

        // Nobody awaits the connection's task, because the response also reports its errors.
        let stream = TokioIo::new(self.stream);
        let mut tasks = JoinSet::new();
        let response = if self.is_http2 {
            let (mut sender, connection) = http2::handshake(TokioExecutor::new(), stream).await?;
            tasks.spawn(connection);
            sender.send_request(request).await?
        } else {
            let (mut sender, connection) = http1::Builder::new()
                .max_buf_size(MAX_HEAD_BYTES)
                .max_headers(MAX_HEADERS)
                // Tolerate malformed headers, because the callers mainly need the status.
                .allow_obsolete_multiline_headers_in_responses(true)
                .allow_spaces_after_header_name_in_responses(true)
                .ignore_invalid_headers_in_responses(true)
                .handshake(stream)
                .await?;
            tasks.spawn(connection);
            sender.send_request(request).await?
        };

        let (head, body) = response.into_parts();
        Ok(Response {
            head,
            body,
            _connection: tasks,
        })
    }
}
