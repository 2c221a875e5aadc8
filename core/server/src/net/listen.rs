//! Binds listening sockets and accepts connections.

use std::io;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixStream};

use crate::config::ListenAddress;
use crate::host::rules::{Rules, server_uid};
use crate::net::connection::Connection;
use crate::net::local_stream::LocalStream;
use crate::net::slots::ConnectionSlots;
use crate::start_error::{MAX_SOCKET_PATH_BYTES, StartError};

/// Access to the socket allows changing the configuration, so only the owner and the group have it.
const SOCKET_MODE: u32 = 0o660;
/// Every user may connect to a socket that serves only metrics and health checks.
const MONITORING_SOCKET_MODE: u32 = 0o666;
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

/// A unix socket, removed when dropped.
#[derive(Debug)]
pub(crate) struct UnixSocket {
    listener: Option<UnixListener>,
    path: PathBuf,
    /// The temporary path of the socket until it is renamed to `path`.
    hidden: Option<PathBuf>,
    /// Set for the host's socket, which identifies processes by their unix user.
    pub rules: Option<Rules>,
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
                check_unused(path)
                    .await
                    .map_err(|error| listen_error(address, error))?;
                UnixSocket::bind(path)
                    .map(Listener::Unix)
                    .map_err(|error| listen_error(address, error))
            }
        }
    }

    /// The address, with the port that the system chose.
    pub fn address(&self) -> io::Result<ListenAddress> {
        match self {
            Listener::Tcp(listener) => listener.local_addr().map(ListenAddress::Tcp),
            Listener::Unix(socket) => Ok(ListenAddress::Unix(socket.path.clone())),
        }
    }

    /// Lets every user of the host connect to a unix socket. For addresses that serve nothing but metrics and
    /// health.
    pub fn allow_all_users(&self) -> Result<(), StartError> {
        let Listener::Unix(socket) = self else {
            return Ok(());
        };
        std::fs::set_permissions(
            socket.file(),
            std::fs::Permissions::from_mode(MONITORING_SOCKET_MODE),
        )
        .map_err(|error| StartError::io("change the mode of", socket.file(), error))
    }

    /// Makes this the host's socket, and lets the subjects of `rules` connect to it.
    pub fn admit(&mut self, rules: &Rules, data_dir: &Path) -> Result<(), StartError> {
        let Listener::Unix(socket) = self else {
            return Ok(());
        };
        socket.rules = Some(rules.clone());
        rules.open_paths(data_dir, socket.file())
    }

    /// Starts accepting. A unix socket must already be published. Dropping the returned [`UnixSocket`]
    /// removes its file.
    pub fn into_acceptor(self) -> (Acceptor, Option<UnixSocket>) {
        match self {
            Listener::Tcp(listener) => (Acceptor::Tcp(listener), None),
            Listener::Unix(mut socket) => {
                let listener = socket.listener.take().expect("a listener is taken once");
                // The processes of a host without rules trust each other, and often have one user.
                let limits_users = !socket.rules.as_ref().is_some_and(Rules::is_empty);
                (
                    Acceptor::Unix(UnixAcceptor {
                        listener,
                        limits_users,
                    }),
                    Some(socket),
                )
            }
        }
    }

    /// Moves a unix socket to the path at which clients expect it.
    pub fn publish(&mut self) -> Result<(), StartError> {
        match self {
            Listener::Tcp(_) => Ok(()),
            Listener::Unix(socket) => {
                let address = ListenAddress::Unix(socket.path.clone());
                socket.publish().map_err(|error| listen_error(&address, error))
            }
        }
    }
}

fn listen_error(address: &ListenAddress, source: io::Error) -> StartError {
    let address = address.to_string();
    match source.kind() {
        io::ErrorKind::AddrInUse => StartError::AddressInUse { address },
        _ => StartError::Listen { address, source },
    }
}

/// Fails if another process listens on `path`. A killed process leaves its socket file behind, so this tries
/// to connect.
async fn check_unused(path: &Path) -> io::Result<()> {
    match std::fs::symlink_metadata(path) {
        Ok(file) if file.file_type().is_socket() => {}
        Ok(_) => return Err(io::Error::other("there is a file that is not a socket")),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    }
    match UnixStream::connect(path).await {
        Ok(_) => Err(io::ErrorKind::AddrInUse.into()),
        Err(error)
            if matches!(
                error.kind(),
                io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused
            ) =>
        {
            Ok(())
        }
        Err(error) => Err(error),
    }
}

impl UnixSocket {
    fn bind(path: &Path) -> io::Result<UnixSocket> {
        let hidden = hidden_name(path);
        match std::fs::remove_file(&hidden) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let listener = UnixListener::bind(&hidden)?;
        let socket = UnixSocket {
            listener: Some(listener),
            path: path.to_path_buf(),
            hidden: Some(hidden),
            rules: None,
        };
        std::fs::set_permissions(socket.file(), std::fs::Permissions::from_mode(SOCKET_MODE))?;
        Ok(socket)
    }

    /// Atomically replaces any stale socket file, so that clients never find the path missing.
    fn publish(&mut self) -> io::Result<()> {
        if let Some(hidden) = &self.hidden {
            std::fs::rename(hidden, &self.path)?;
            self.hidden = None;
        }
        Ok(())
    }

    fn file(&self) -> &Path {
        self.hidden.as_deref().unwrap_or(&self.path)
    }
}

impl Drop for UnixSocket {
    fn drop(&mut self) {
        // If removal fails, the next process replaces the stale file.
        let _ = std::fs::remove_file(self.file());
    }
}

/// Returns a temporary name in the same directory that fits in a socket address whenever `path` does.
fn hidden_name(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push("~");
    if name.len() <= MAX_SOCKET_PATH_BYTES {
        name.into()
    } else {
        path.with_file_name("~")
    }
}

/// A socket that accepts connections.
pub(crate) enum Acceptor {
    Tcp(TcpListener),
    Unix(UnixAcceptor),
}

/// A unix socket that accepts connections.
pub(crate) struct UnixAcceptor {
    listener: UnixListener,
    /// Whether the limit [per user](super::per_user) applies. Root and the server's user are always exempt.
    limits_users: bool,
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
            Acceptor::Unix(UnixAcceptor {
                listener,
                limits_users,
            }) => loop {
                let stream = retry(|| async {
                    let (stream, address) = listener.accept().await?;
                    LocalStream::new(stream).map(|stream| (stream, address))
                })
                .await;
                let uid = stream.peer.filter(|_| *limits_users).map(|peer| peer.uid());
                if uid.is_none_or(|uid| [0, server_uid()].contains(&uid) || slot.assign_to(uid)) {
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
        assert_eq!(mode & 0o777, MONITORING_SOCKET_MODE);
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

    #[test]
    fn the_hidden_name_always_fits() {
        let long = PathBuf::from(format!("/{}", "d/".repeat(53)));
        assert_eq!(hidden_name(Path::new("/d/s")), Path::new("/d/s~"));
        assert!(hidden_name(&long).as_os_str().len() <= MAX_SOCKET_PATH_BYTES);
    }
}
