//! What a member runs on besides its disk: threads for its workers, threads for work that blocks, and connections to others.
//!
//! A worker is an async function that is handed its work through a queue. Here, a thread of its own drives it, so it may block.
//! Nothing else in this crate starts a thread, calls `spawn_blocking` or opens a socket: so the tests can simulate a whole cluster
//! on one thread, in virtual time (`simulation`).

use std::future::Future;
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use tokio::runtime::Builder;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tonic::transport::server::Router;
use tonic::transport::{Channel, Endpoint};

use crate::peer::accept::arrivals;
#[cfg(test)]
use crate::simulation;

/// How long a thread for work that blocks is kept without work: for ever, as there may be none to be had later, and Raft can't go on without.
const KEEP_THREADS: Duration = Duration::from_secs(100 * 365 * 24 * 3600);
/// How long work that blocks may go on after its worker has ended.
const LEFTOVERS: Duration = Duration::from_secs(1);

/// A worker that was started.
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
            // Nobody may be waiting for the end.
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
            runtime.shutdown_timeout(LEFTOVERS);
        })?;
        Ok(worker)
    }

    /// Waits until the worker has ended and has closed its files; `false` when it panicked. Only the first call waits.
    pub(crate) async fn ended(&self) -> bool {
        let ending = self.0.lock().ignore_poison().take();
        match ending {
            Some(ending) => ending.await.is_ok(),
            None => true,
        }
    }
}

/// Runs work that blocks where it holds up nothing else; an error says that it panicked.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    #[cfg(test)]
    if simulation::is_running() {
        let done = work();
        simulation::disk_time().await;
        return Ok(done);
    }
    tokio::task::spawn_blocking(work).await.map_err(io::Error::other)
}

/// Frees something large where it holds up nothing else.
pub(crate) fn free<T: Send + 'static>(large: T) {
    #[cfg(test)]
    if simulation::is_running() {
        return;
    }
    // Without a thread to be had, it is freed here.
    let _ = std::thread::Builder::new()
        .name("cfgstore-free".to_owned())
        .spawn(move || drop(large));
}

/// Waits for as long as a simulated disk takes to make something durable. A real one has taken its time already.
pub(crate) async fn disk_time() {
    #[cfg(test)]
    simulation::disk_time().await;
}

/// Whether there are checkpoints: sled brings its own threads and files, so the simulation does without.
pub(crate) fn has_checkpoints() -> bool {
    #[cfg(test)]
    return !simulation::is_running();
    #[cfg(not(test))]
    true
}

/// A channel to another member, which connects when it is first used.
pub(crate) fn channel(endpoint: &Endpoint) -> Channel {
    #[cfg(test)]
    if simulation::is_running() {
        return endpoint.connect_with_connector_lazy(simulation::connector());
    }
    endpoint.connect_lazy()
}

/// Connects to another member at once.
pub(crate) async fn connect(endpoint: &Endpoint) -> Result<Channel, tonic::transport::Error> {
    #[cfg(test)]
    if simulation::is_running() {
        return endpoint.connect_with_connector(simulation::connector()).await;
    }
    endpoint.connect().await
}

/// A socket on which other members are answered.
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
        // If it stays, the next start finds nobody behind it.
        let _ = std::fs::remove_file(&self.0);
    }
}

impl Listener {
    /// Takes the address.
    pub(crate) fn bind(address: SocketAddr) -> io::Result<Listener> {
        #[cfg(test)]
        if simulation::is_running() {
            return Ok(Listener::Simulated(simulation::listen(address)?, address));
        }
        let listener = TcpListener::bind(address)?;
        listener.set_nonblocking(true)?;
        let address = listener.local_addr()?;
        Ok(Listener::Tcp(listener, address))
    }

    /// Takes the path for a unix socket. One that nobody listens on any more is replaced.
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
        listener.set_nonblocking(true)?;
        Ok(Listener::Unix(listener, SocketFile(path.to_path_buf())))
    }

    /// The address taken, with the port that the system chose where it was left to it; `None` for a unix socket.
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        match self {
            Listener::Tcp(_, address) => Some(*address),
            Listener::Unix(..) => None,
            #[cfg(test)]
            Listener::Simulated(_, address) => Some(*address),
        }
    }

    /// Answers until the task is aborted.
    pub(crate) fn serve(self, router: Router) -> io::Result<JoinHandle<()>> {
        let report = |result: Result<(), tonic::transport::Error>| {
            if let Err(error) = result {
                tracing::error!(%error, "other members are no longer answered");
            }
        };
        match self {
            Listener::Tcp(listener, _) => {
                let listener = tokio::net::TcpListener::from_std(listener)?;
                let serving = router.serve_with_incoming(arrivals(listener));
                Ok(tokio::spawn(async move { report(serving.await) }))
            }
            Listener::Unix(listener, file) => {
                let listener = tokio::net::UnixListener::from_std(listener)?;
                let serving = router.serve_with_incoming(arrivals(listener));
                Ok(tokio::spawn(async move {
                    let _file = file;
                    report(serving.await);
                }))
            }
            #[cfg(test)]
            Listener::Simulated(incoming, _) => {
                let serving = router.serve_with_incoming(incoming);
                Ok(tokio::spawn(async move { report(serving.await) }))
            }
        }
    }
}
