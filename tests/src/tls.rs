//! A TLS proxy on loopback, with a certificate from a temporary certificate authority.

use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::thread::JoinHandle;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufStream, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};

/// Creates a certificate authority and a certificate for 127.0.0.1.
const CREATE_CERTIFICATES: &str = "
    new='-newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes'
    openssl req -x509 $new -keyout ca.key -out ca.pem -days 2 -subj /CN=authority -addext keyUsage=keyCertSign &&
    openssl req $new -keyout key.pem -out request.pem -subj /CN=server &&
    printf 'subjectAltName=IP:127.0.0.1\\nbasicConstraints=CA:FALSE\\n' >extensions &&
    openssl x509 -req -in request.pem -CA ca.pem -CAkey ca.key -CAcreateserial -days 2 -extfile extensions -out certificate.pem";

/// A temporary certificate authority that the system does not trust.
#[derive(Debug)]
pub struct Authority {
    directory: tempfile::TempDir,
}

/// The point at which a client starts TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsMode {
    /// Immediately after connecting.
    Implicit,
    /// After the command STARTTLS of SMTP.
    StartTls,
}

impl Authority {
    /// Creates the authority and its server certificate.
    pub fn new() -> Authority {
        let directory = tempfile::tempdir().expect("directory");
        let made = Command::new("sh")
            .args(["-c", CREATE_CERTIFICATES])
            .current_dir(directory.path())
            .output()
            .expect("sh");
        assert!(made.status.success(), "certificates need openssl: {made:?}");
        Authority { directory }
    }

    /// Returns the path of the root certificate.
    pub fn certificate_file(&self) -> PathBuf {
        self.directory.path().join("ca.pem")
    }

    /// Serves TLS on a free port and forwards the plaintext to the port `backend`.
    pub fn proxy(&self, backend: u16, mode: TlsMode) -> TlsProxy {
        let chain = CertificateDer::from_pem_file(self.directory.path().join("certificate.pem"));
        let key = PrivateKeyDer::from_pem_file(self.directory.path().join("key.pem"));
        let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(vec![chain.expect("certificate")], key.expect("key"))
            .expect("a certificate with its key");
        TlsProxy::start(TlsAcceptor::from(Arc::new(config)), backend, mode)
    }
}

impl Default for Authority {
    fn default() -> Authority {
        Authority::new()
    }
}

/// A running TLS proxy that stops on drop.
#[derive(Debug)]
pub struct TlsProxy {
    port: u16,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl TlsProxy {
    fn start(acceptor: TlsAcceptor, backend: u16, mode: TlsMode) -> TlsProxy {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("runtime");
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).expect("port");
        let port = listener.local_addr().expect("address").port();
        let (stop, stopped) = oneshot::channel();
        let accept = async move {
            while let Ok((client, _)) = listener.accept().await {
                // Errors are expected: a client that does not trust the certificate disconnects.
                tokio::spawn(serve(client, acceptor.clone(), backend, mode));
            }
        };
        let thread = std::thread::spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    () = accept => {}
                    _ = stopped => {}
                }
            });
        });
        TlsProxy {
            port,
            stop: Some(stop),
            thread: Some(thread),
        }
    }

    /// Returns the port.
    pub fn port(&self) -> u16 {
        self.port
    }
}

impl Drop for TlsProxy {
    fn drop(&mut self) {
        self.stop = None;
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

async fn serve(mut client: TcpStream, acceptor: TlsAcceptor, backend: u16, mode: TlsMode) -> io::Result<()> {
    if mode == TlsMode::StartTls {
        client = until_starttls(client).await?;
    }
    let mut client = acceptor.accept(client).await?;
    let mut server = BufStream::new(TcpStream::connect(("127.0.0.1", backend)).await?);
    if mode == TlsMode::StartTls {
        // Skip the server's greeting, because the client has already received one.
        server.read_line(&mut String::new()).await?;
    }
    copy_bidirectional(&mut client, &mut server).await?;
    Ok(())
}

/// Handles the plaintext part of an SMTP session, up to STARTTLS.
async fn until_starttls(client: TcpStream) -> io::Result<TcpStream> {
    let mut client = BufStream::new(client);
    let mut response = "220 front\r\n";
    loop {
        client.write_all(response.as_bytes()).await?;
        client.flush().await?;
        if response.ends_with("begin\r\n") {
            return Ok(client.into_inner());
        }
        let mut line = String::new();
        if client.read_line(&mut line).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        response = match line.split_whitespace().next() {
            Some("EHLO") => "250-front\r\n250 STARTTLS\r\n",
            Some("STARTTLS") => "220 begin\r\n",
            _ => "530 only after STARTTLS\r\n",
        };
    }
}
