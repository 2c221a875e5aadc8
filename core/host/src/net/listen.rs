//! Binds listening sockets and accepts connections.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_client::host::HostPaths;
use cfgstore_common::IgnorePoison;
use cfgstore_os::effective_user_id;
use cfgstore_server_base::config::ListenAddress;
use cfgstore_server_base::placed::{CHECK_INTERVAL, RecreateTimer, TrackedFile};
use cfgstore_server_base::start_error::StartError;
use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream, unix};
use tokio::time::{Instant, timeout_at};

use crate::host::rules::Rules;
use crate::net::connection::Connection;
use crate::net::local_stream::LocalStream;
use crate::net::slots::ConnectionSlots;
use crate::net::socket_file::{PLAIN_SUFFIX, SocketFile};

/// Access to the socket allows changing the configuration, so only the owner and the group have it.
const SOCKET_MODE: u32 = 0o660;
/// Every user may connect to a socket that serves only metrics and health checks.
const OPEN_SOCKET_MODE: u32 = 0o666;
/// Delay after a failed accept, for example when descriptors are exhausted. It avoids a busy loop.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// TCP keepalive settings: the idle time before the first probe, the interval and the number of probes.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
const PROBE_EVERY: Duration = Duration::from_secs(5);
const PROBES: u32 = 4;

/// A bound socket that does not accept connections yet.
#[derive(Debug)]
pub(crate) enum Listener {
    Tcp(TcpListener),
    Unix(UnixSocket),
}

/// A unix socket. Its file is removed when this and its [`Acceptor`] are dropped.
#[derive(Debug)]
pub(crate) struct UnixSocket {
    listener: Option<UnixListener>,
    binding: Binding,
    /// Set for the host's socket, which identifies processes by their unix user.
    pub rules: Option<Rules>,
}

/// All that is needed to bind a unix socket again.
#[derive(Clone, Debug)]
struct Binding {
    path: PathBuf,
    /// The end of the socket's temporary name.
    suffix: &'static str,
    mode: u32,
    file: Arc<Mutex<SocketFile>>,
    /// For the host's socket: the rules, and the lock of the data directory.
    host: Option<(Rules, TrackedFile)>,
}

impl Binding {
    fn file(&self) -> MutexGuard<'_, SocketFile> {
        self.file.lock().ignore_poison()
    }

    fn admit(&self, file: &SocketFile) -> Result<(), StartError> {
        self.host.as_ref().map_or(Ok(()), |(rules, lock)| {
            rules.open_paths(&lock.path().with_file_name("."), file.path())
        })
    }

    async fn bind_again(&self) -> io::Result<UnixListener> {
        let (listener, mut file) = SocketFile::bind(&self.path, self.suffix, self.mode).await?;
        self.admit(&file).map_err(io::Error::other)?;
        file.publish(&self.path)?;
        *self.file() = file;
        Ok(listener)
    }
}

impl Listener {
    /// Binds `address`. A unix socket has a temporary name until [`Listener::publish`].
    pub async fn bind(address: &ListenAddress) -> Result<Listener, StartError> {
        match address {
            ListenAddress::Tcp(at) | ListenAddress::TcpTls(at) => match TcpListener::bind(at).await {
                Ok(listener) => Ok(Listener::Tcp(listener)),
                Err(error) => Err(listen_error(address, error)),
            },
            ListenAddress::Unix(path) | ListenAddress::UnixTls(path) => {
                let bound = Listener::bind_unix(path, PLAIN_SUFFIX).await;
                bound.map_err(|error| listen_error(address, error))
            }
        }
    }

    /// Binds a unix socket under a temporary name that ends in `suffix`.
    pub async fn bind_unix(path: &Path, suffix: &'static str) -> io::Result<Listener> {
        let (listener, file) = SocketFile::bind(path, suffix, SOCKET_MODE).await?;
        Ok(Listener::Unix(UnixSocket {
            listener: Some(listener),
            binding: Binding {
                path: path.to_owned(),
                suffix,
                mode: SOCKET_MODE,
                file: Arc::new(Mutex::new(file)),
                host: None,
            },
            rules: None,
        }))
    }

    /// The address, with the port that the system chose.
    pub fn address(&self) -> io::Result<ListenAddress> {
        match self {
            Listener::Tcp(listener) => listener.local_addr().map(ListenAddress::Tcp),
            Listener::Unix(socket) => Ok(ListenAddress::Unix(socket.binding.path.clone())),
        }
    }

    /// Lets every user who can reach a unix socket connect to it.
    pub fn allow_all_users(&mut self) -> Result<(), StartError> {
        let Listener::Unix(UnixSocket { binding, .. }) = self else {
            return Ok(());
        };
        binding.mode = OPEN_SOCKET_MODE;
        let file = binding.file();
        file.set_mode(binding.mode)
            .map_err(|error| StartError::io("change the mode of", file.path(), error))
    }

    /// Makes this the host's socket, and lets the subjects of `rules` connect to it.
    pub fn admit(&mut self, rules: &Rules, data_dir: &Path) -> Result<(), StartError> {
        let Listener::Unix(socket) = self else {
            return Ok(());
        };
        socket.rules = Some(rules.clone());
        socket.binding.host = Some((rules.clone(), TrackedFile::at(HostPaths::new(data_dir).lock())));
        socket.binding.admit(&socket.binding.file())
    }

    /// Starts accepting. A unix socket must already be published, and keeps its file at least until the
    /// returned [`UnixSocket`] is dropped.
    pub fn into_acceptor(self) -> (Acceptor, Option<UnixSocket>) {
        match self {
            Listener::Tcp(listener) => (Acceptor::Tcp(listener), None),
            Listener::Unix(mut socket) => {
                let listening = Listening {
                    listener: socket.listener.take().expect("a listener is taken once"),
                    binding: socket.binding.clone(),
                    next_check: Instant::now() + CHECK_INTERVAL,
                    repair: RecreateTimer::default(),
                    is_failing: false,
                };
                (
                    Acceptor::Unix(UnixAcceptor {
                        listening: Box::new(listening.into()),
                        rules: socket.rules.clone(),
                    }),
                    Some(socket),
                )
            }
        }
    }

    /// Moves a unix socket to the path at which clients expect it.
    pub fn publish(&mut self) -> Result<(), StartError> {
        let Listener::Unix(UnixSocket { binding, .. }) = self else {
            return Ok(());
        };
        let address = ListenAddress::Unix(binding.path.clone());
        let published = binding.file().publish(&binding.path);
        published.map_err(|error| listen_error(&address, error))
    }
}

pub(super) fn listen_error(address: &ListenAddress, source: io::Error) -> StartError {
    let address = address.to_string();
    match source.kind() {
        io::ErrorKind::AddrInUse => StartError::AddressInUse { address },
        _ => StartError::Listen { address, source },
    }
}

/// A socket that accepts connections.
pub enum Acceptor {
    Tcp(TcpListener),
    Unix(UnixAcceptor),
}

/// A unix socket that accepts connections.
pub struct UnixAcceptor {
    listening: Box<tokio::sync::Mutex<Listening>>,
    rules: Option<Rules>,
}

/// Returns whether the limit [per user](super::per_user) applies. The processes of a host without rules trust each other,
/// and often have one user.
fn is_limited(rules: Option<&Rules>, uid: u32) -> bool {
    ![0, effective_user_id()].contains(&uid)
        && rules.is_none_or(|it| !it.is_empty() || it.sites.has_user(uid))
}

/// A listener that binds its path again if the file is removed, because no new client could reach it.
struct Listening {
    listener: UnixListener,
    binding: Binding,
    next_check: Instant,
    repair: RecreateTimer,
    is_failing: bool,
}

impl Listening {
    /// This is cancel-safe.
    async fn accept(&mut self) -> io::Result<(UnixStream, unix::SocketAddr)> {
        loop {
            if let Ok(accepted) = timeout_at(self.next_check, self.listener.accept()).await {
                return accepted;
            }
            self.next_check = Instant::now() + CHECK_INTERVAL;
            let lock = self.binding.host.as_ref().map(|(_, lock)| lock);
            if self.repair.should_recreate(&self.binding.file().placed, lock) {
                self.bind_again().await;
            }
        }
    }

    async fn bind_again(&mut self) {
        let socket = self.binding.path.display();
        match self.binding.bind_again().await {
            Ok(listener) => {
                tracing::warn!(%socket, "the socket was removed or replaced, and is bound again");
                (self.listener, self.is_failing) = (listener, false);
            }
            Err(_) if self.is_failing => {}
            Err(error) => {
                tracing::error!(%socket, %error, "the socket was removed or replaced, and cannot be bound; it will be retried");
                self.is_failing = true;
            }
        }
    }
}

impl Acceptor {
    /// Waits for a free slot and then for the next connection. A failed accept is logged and retried.
    pub async fn accept(&self, slots: &Arc<ConnectionSlots>) -> Connection {
        let mut slot = slots.next().await;
        let connection = match self {
            Acceptor::Tcp(listener) => loop {
                let stream = retry(|| listener.accept()).await;
                // An error means that the client has already disconnected.
                if let Ok(from) = prepare(&stream).and_then(|()| stream.peer_addr()) {
                    break Connection::tcp(stream, from, slot);
                }
            },
            Acceptor::Unix(UnixAcceptor { listening, rules }) => loop {
                let stream = retry(|| async {
                    let (stream, address) = listening.lock().await.accept().await?;
                    LocalStream::new(stream).map(|stream| (stream, address))
                })
                .await;
                let uid = stream.peer.map(|peer| peer.uid());
                if uid.is_none_or(|uid| !is_limited(rules.as_ref(), uid) || slot.assign_to(uid)) {
                    break Connection::unix(stream, slot);
                }
            },
        };
        // A client slot may have become free in the meantime.
        connection.slot().try_upgrade();
        connection
    }
}

/// Disables Nagle's algorithm and enables TCP keepalive. Over HTTP/1, nothing else detects the dead client of
/// an idle watch.
fn prepare(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    sockopt::set_socket_keepalive(stream, true)?;
    sockopt::set_tcp_keepidle(stream, KEEPALIVE_IDLE)?;
    sockopt::set_tcp_keepintvl(stream, PROBE_EVERY)?;
    Ok(sockopt::set_tcp_keepcnt(stream, PROBES)?)
}

/// Accepts one connection, retrying until it succeeds.
async fn retry<S, A, F>(mut accept: impl FnMut() -> F) -> S
where
    F: Future<Output = io::Result<(S, A)>>,
{
    let mut is_failing = false;
    loop {
        let error = match accept().await {
            Ok((stream, _)) => return stream,
            Err(error) => error,
        };
        if matches!(
            error.kind(),
            io::ErrorKind::ConnectionAborted | io::ErrorKind::Interrupted
        ) {
            continue;
        }
        if !std::mem::replace(&mut is_failing, true) {
            tracing::warn!(%error, "a connection could not be accepted; it will be retried");
        }
        tokio::time::sleep(ACCEPT_PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[tokio::test]
    async fn a_socket_is_seen_once_published_and_replaces_a_stale_one() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("s");
        // A stale socket: its listener is gone, its file is not.
        drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
        let address = ListenAddress::Unix(path.clone());
        let mut listener = Listener::bind(&address).await.unwrap();
        UnixStream::connect(&path).await.unwrap_err();
        listener.publish().unwrap();
        UnixStream::connect(&path).await.unwrap();
        assert_eq!(
            std::fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            SOCKET_MODE
        );

        let error = Listener::bind(&address).await.unwrap_err();
        assert!(matches!(error, StartError::AddressInUse { .. }), "{error}");
        drop(listener);
        assert_eq!(std::fs::read_dir(temp.path()).unwrap().count(), 0);
    }

    #[tokio::test]
    async fn a_regular_file_is_not_replaced() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("s");
        std::fs::write(&path, b"mine").unwrap();
        Listener::bind(&ListenAddress::Unix(path.clone()))
            .await
            .unwrap_err();
        assert_eq!(std::fs::read(&path).unwrap(), b"mine");
    }

    #[tokio::test]
    async fn all_users_can_connect_to_a_metrics_socket() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("m");
        let mut listener = Listener::bind(&ListenAddress::Unix(path.clone())).await.unwrap();
        listener.allow_all_users().unwrap();
        listener.publish().unwrap();
        let mode = std::fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, OPEN_SOCKET_MODE);
    }

    #[tokio::test]
    async fn tcp_keepalive_is_enabled() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (stream, _) = listener.accept().await.unwrap();
        prepare(&stream).unwrap();
        assert!(sockopt::socket_keepalive(&stream).unwrap());
        assert_eq!(sockopt::tcp_keepidle(&stream).unwrap(), KEEPALIVE_IDLE);
    }

    #[tokio::test]
    async fn a_port_in_use_is_reported() {
        let address = ListenAddress::Tcp(([127, 0, 0, 1], 0).into());
        let first = Listener::bind(&address).await.unwrap();
        let error = Listener::bind(&first.address().unwrap()).await.unwrap_err();
        assert!(error.to_string().contains("in use by another process"), "{error}");
    }
}
