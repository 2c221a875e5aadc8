//! A temporary certificate authority, and a TLS proxy on loopback.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;

use cfgstore_tls::{ClientSettings, Issued, KeyFiles, Subject};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufStream, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::oneshot;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};

/// A temporary certificate authority that the system does not trust.
#[derive(Debug)]
pub struct Authority {
    issuer: cfgstore_tls::Authority,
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
        let issuer = cfgstore_tls::Authority::new("test authority").expect("an authority");
        issuer.write_certificate(directory.path()).expect("a file");
        let authority = Authority { issuer, directory };
        authority.issue("server", &Subject::member("", &["127.0.0.1", "localhost"]));
        authority
    }

    /// Returns the path of the root certificate.
    pub fn certificate_file(&self) -> PathBuf {
        cfgstore_tls::Authority::files(self.directory.path()).cert_file
    }

    /// Returns the certificate for 127.0.0.1 and localhost. It has no common name, so it names no user.
    pub fn server(&self) -> KeyFiles {
        KeyFiles::named(self.directory.path(), "server")
    }

    /// Issues a client certificate with this common name, which may be empty.
    pub fn client(&self, common_name: &str) -> KeyFiles {
        self.issue(&format!("client-{common_name}"), &Subject::client(common_name))
    }

    /// Issues a certificate, and replaces the files that have this stem.
    pub fn issue(&self, stem: &str, subject: &Subject) -> KeyFiles {
        let issued = self.issuer.issue(subject).expect("a certificate");
        issued.write(self.directory.path(), stem).expect("its files")
    }

    /// Replaces the revocation list with one that contains these certificates, and returns its path.
    pub fn revoke(&self, revoked: &[&KeyFiles]) -> PathBuf {
        let read = |path: &Path| std::fs::read_to_string(path).expect("an issued file");
        let revoked: Vec<Issued> = revoked
            .iter()
            .map(|files| Issued {
                certificate_pem: read(&files.cert_file),
                key_pem: read(&files.key_file),
            })
            .collect();
        let list = self
            .issuer
            .revocation_list(&Vec::from_iter(&revoked))
            .expect("a list");
        let path = self.directory.path().join("revoked.crl");
        std::fs::write(path.with_extension("new"), list).expect("a file");
        std::fs::rename(path.with_extension("new"), &path).expect("a file");
        path
    }

    /// Returns the flags with which a member serves clients over TLS without asking for their certificates.
    pub fn server_flags(&self) -> Vec<String> {
        let server = self.server();
        vec![
            flag("cert-file", &server.cert_file),
            flag("key-file", &server.key_file),
        ]
    }

    /// Returns the additional flags that require client certificates and take users from them.
    pub fn client_certificate_flags(&self) -> Vec<String> {
        vec![
            flag("trusted-ca-file", &self.certificate_file()),
            "--client-cert-auth".to_owned(),
        ]
    }

    /// Returns the flags with which members verify each other.
    pub fn peer_flags(&self) -> Vec<String> {
        let server = self.server();
        vec![
            flag("peer-cert-file", &server.cert_file),
            flag("peer-key-file", &server.key_file),
            flag("peer-trusted-ca-file", &self.certificate_file()),
            "--peer-client-cert-auth".to_owned(),
        ]
    }

    /// Returns the settings of a client that trusts this authority and presents `identity`.
    pub fn settings(&self, identity: Option<&KeyFiles>) -> ClientSettings {
        ClientSettings {
            ca_file: Some(self.certificate_file()),
            cert_file: identity.map(|files| files.cert_file.clone()),
            key_file: identity.map(|files| files.key_file.clone()),
            ..ClientSettings::default()
        }
    }

    /// Like [`Authority::settings`], as arguments for etcdctl, cfgctl or curl.
    pub fn arguments(&self, identity: Option<&KeyFiles>) -> Vec<String> {
        let settings = self.settings(identity);
        [
            ("--cacert", settings.ca_file),
            ("--cert", settings.cert_file),
            ("--key", settings.key_file),
        ]
        .into_iter()
        .filter_map(|(name, path)| Some([name.to_owned(), path?.display().to_string()]))
        .flatten()
        .collect()
    }

    /// Serves TLS on a free port and forwards the plaintext to the port `backend`.
    pub fn proxy(&self, backend: u16, mode: TlsMode) -> TlsProxy {
        let chain = CertificateDer::from_pem_file(self.server().cert_file);
        let key = PrivateKeyDer::from_pem_file(self.server().key_file);
        let config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("versions")
            .with_no_client_auth()
            .with_single_cert(vec![chain.expect("certificate")], key.expect("key"))
            .expect("a certificate with its key");
        TlsProxy::start(TlsAcceptor::from(Arc::new(config)), backend, mode)
    }
}

fn flag(name: &str, path: &Path) -> String {
    format!("--{name}={}", path.display())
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
