//! Threads and sockets of a member.
//!
//! A worker is an async function that receives its work through a queue. It runs on its own thread, so it may
//! block. No other module of this crate starts a thread, calls `spawn_blocking` or opens a socket. Tests can
//! therefore run a whole cluster deterministically on one thread, in virtual time (`simulation`).

use std::error::Error;
use std::future::Future;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_tls::{ServerTls, Stream};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::{Channel, Endpoint, Server, Uri};
use tower::service_fn;

use crate::peer::accept::arrivals;
use crate::peer::routes::Routes;
#[cfg(test)]
use crate::simulation;

/// Idle blocking threads are kept forever. Raft needs them, and creating a thread may fail later.
const KEEP_THREADS: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// How long a stopped worker waits for its remaining blocking tasks.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Handle to a running worker.
pub(crate) struct Worker(Mutex<Option<oneshot::Receiver<()>>>);

impl Worker {
    /// Starts a worker that uses queues, timers and files.
    pub(crate) fn start(name: &str, work: impl Future<Output = ()> + Send + 'static) -> io::Result<Worker> {
        Self::drive(name, Builder::new_current_thread().enable_time(), work)
    }

    /// Starts a worker that uses the network too.
    pub(crate) fn start_with_network(
        name: &str,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Worker> {
        Self::drive(name, Builder::new_current_thread().enable_all(), work)
    }

    fn drive(
        name: &str,
        runtime: &mut Builder,
        work: impl Future<Output = ()> + Send + 'static,
    ) -> io::Result<Worker> {
        let (ended, ending) = oneshot::channel();
        let work = async move {
            work.await;
            // The handle may have been dropped.
            let _ = ended.send(());
        };
        let worker = Worker(Mutex::new(Some(ending)));
        #[cfg(test)]
        if simulation::is_running() {
            tokio::spawn(work);
            return Ok(worker);
        }
        let runtime = runtime.thread_keep_alive(KEEP_THREADS).build()?;
        std::thread::Builder::new().name(name.to_owned()).spawn(move || {
            runtime.block_on(work);
            runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
        })?;
        Ok(worker)
    }

    /// Waits until the worker has stopped and closed its files. Returns `false` if it panicked. Only the
    /// first call waits.
    pub(crate) async fn ended(&self) -> bool {
        let ending = self.0.lock().ignore_poison().take();
        match ending {
            Some(ending) => ending.await.is_ok(),
            None => true,
        }
    }
}

/// Runs blocking work on a separate thread. Returns an error if the work panicked.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    #[cfg(test)]
    if simulation::is_running() {
        let done = work();
        simulation::disk_time().await;
        return Ok(done);
    }
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

/// Drops a large value on a separate thread.
pub(crate) fn free<T: Send + 'static>(large: T) {
    #[cfg(test)]
    if simulation::is_running() {
        return;
    }
    // If no thread can be created, the value is dropped here.
    let _ = std::thread::Builder::new()
        .name("cfgstore-free".to_owned())
        .spawn(move || drop(large));
}

/// Waits for the sync latency of a simulated disk. Does nothing outside the simulation.
pub(crate) async fn disk_time() {
    #[cfg(test)]
    simulation::disk_time().await;
}

/// Returns whether checkpoints are enabled. The simulation disables them, because sled uses its own threads
/// and files.
pub(crate) fn has_checkpoints() -> bool {
    #[cfg(test)]
    return !simulation::is_running();
    #[cfg(not(test))]
    true
}

/// Creates a channel to another member that connects on first use.
pub(crate) fn channel(endpoint: &Endpoint, tls: Option<&ServerTls>) -> Channel {
    #[cfg(test)]
    if simulation::is_running() {
        return endpoint.connect_with_connector_lazy(simulation::connector());
    }
    if uses_tls(endpoint) {
        let tls = tls.cloned();
        return endpoint.connect_with_connector_lazy(service_fn(move |url| connect_tls(url, tls.clone())));
    }
    endpoint.connect_lazy()
}

/// Connects to another member immediately.
pub(crate) async fn connect(
    endpoint: &Endpoint,
    tls: Option<&ServerTls>,
) -> Result<Channel, tonic::transport::Error> {
    #[cfg(test)]
    if simulation::is_running() {
        return endpoint.connect_with_connector(simulation::connector()).await;
    }
    if uses_tls(endpoint) {
        let tls = tls.cloned();
        return endpoint
            .connect_with_connector(service_fn(move |url| connect_tls(url, tls.clone())))
            .await;
    }
    endpoint.connect().await
}

/// Returns whether a connection fails because no process listens, as opposed to any other failure.
pub(crate) async fn is_refused(endpoint: &Endpoint, tls: Option<&ServerTls>) -> bool {
    let Err(error) = connect(endpoint, tls).await else {
        return false;
    };
    std::iter::successors(error.source(), |&cause| cause.source())
        .filter_map(|cause| cause.downcast_ref::<io::Error>())
        .any(|cause| cause.kind() == ErrorKind::ConnectionRefused)
}

fn uses_tls(endpoint: &Endpoint) -> bool {
    endpoint.uri().scheme_str() == Some("https")
}

async fn connect_tls(url: Uri, tls: Option<ServerTls>) -> io::Result<TokioIo<Stream<TcpStream>>> {
    let (Some(tls), Some(address)) = (tls, url.authority()) else {
        return Err(io::Error::other(format!(
            "{url} requires TLS: start this member with --peer-cert-file, --peer-key-file and --peer-trusted-ca-file"
        )));
    };
    let socket = TcpStream::connect(address.as_str()).await?;
    socket.set_nodelay(true)?;
    tls.connect(address.host(), socket).await.map(TokioIo::new)
}

/// A socket that accepts connections from other members.
pub(crate) enum Listener {
    Tcp(TcpListener, SocketAddr),
    Unix(UnixListener, SocketFile),
    #[cfg(test)]
    Simulated(simulation::Incoming, SocketAddr),
}

/// The file of a unix socket, removed when dropped.
pub(crate) struct SocketFile(PathBuf);

impl Drop for SocketFile {
    fn drop(&mut self) {
        // If this fails, the next start replaces the stale file.
        let _ = std::fs::remove_file(&self.0);
    }
}

impl Listener {
    /// Binds a TCP address. With `ahead`, no interface needs to have it yet.
    pub(crate) fn bind(address: SocketAddr, ahead: bool) -> io::Result<Listener> {
        #[cfg(test)]
        if simulation::is_running() {
            return Ok(Listener::Simulated(simulation::listen(address)?, address));
        }
        let listener = if ahead {
            cfgstore_os::listen_with_freebind(address)?
        } else {
            TcpListener::bind(address)?
        };
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        Ok(Listener::Tcp(listener, address))
    }

    /// Binds a Unix socket, replacing a stale socket file.
    pub(crate) fn bind_unix(path: &Path) -> io::Result<Listener> {
        let is_left_behind = || {
            let refused =
                UnixStream::connect(path).is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused);
            refused && std::fs::symlink_metadata(path).is_ok_and(|found| found.file_type().is_socket())
        };
        let listener = match UnixListener::bind(path) {
            Err(error) if error.kind() == ErrorKind::AddrInUse && is_left_behind() => {
                std::fs::remove_file(path)?;
                UnixListener::bind(path)?
            }
            bound => bound?,
        };
        // A peer has full access, so the mode must not depend on the umask.
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o660))?;
        listener.set_nonblocking(true)?;
        Ok(Listener::Unix(listener, SocketFile(path.to_path_buf())))
    }

    /// Returns the bound address, or `None` for a Unix socket.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        match self {
            Listener::Tcp(_, address) => Some(*address),
            Listener::Unix(..) => None,
            #[cfg(test)]
            Listener::Simulated(_, address) => Some(*address),
        }
    }

    /// Serves peers until the returned task is aborted.
    pub(crate) fn serve(
        self,
        server: Server,
        routes: Routes,
        tls: Option<ServerTls>,
    ) -> io::Result<JoinHandle<()>> {
        let report = |result: Result<(), tonic::transport::Error>| {
            if let Err(error) = result {
                tracing::error!(%error, "the peer server has stopped");
            }
        };
        match self {
            Listener::Tcp(listener, _) => {
                let listener = tokio::net::TcpListener::from_std(listener)?;
                let serving = server.serve_with_incoming(routes, arrivals(listener, tls));
                Ok(tokio::spawn(async move { report(serving.await) }))
            }
            Listener::Unix(listener, file) => {
                let listener = tokio::net::UnixListener::from_std(listener)?;
                let serving = server.serve_with_incoming(routes, arrivals(listener, tls));
                Ok(tokio::spawn(async move {
                    let _file = file;
                    report(serving.await);
                }))
            }
            #[cfg(test)]
            Listener::Simulated(incoming, _) => {
                let serving = server.serve_with_incoming(routes, incoming);
                Ok(tokio::spawn(async move { report(serving.await) }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_port_without_a_listener_counts_as_refusing() {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        let endpoint = |scheme| Endpoint::from_shared(format!("{scheme}://{address}")).unwrap();
        assert!(is_refused(&endpoint("http"), None).await);
        let _listener = socket.listen(8).unwrap();
        assert!(!is_refused(&endpoint("http"), None).await);
        assert!(
            !is_refused(&endpoint("https"), None).await,
            "a certificate is missing"
        );
    }
}
