//! A server for programs without a runtime of their own.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::thread::JoinHandle;

use cfgstore_client::host::HostPaths;
use cfgstore_host::listeners::Urls;
use cfgstore_server_base::metrics::Registry;
use cfgstore_server_base::placed::TrackedFile;
use cfgstore_server_base::start_error::StartError;
use tokio::sync::oneshot;

use crate::config::Config;
use crate::server::Server;

/// A [`Server`] on a dedicated thread, for programs that embed a member. Usable from any thread.
///
/// Dropping it is equivalent to [`ServerThread::shutdown`]. The thread does not survive `fork`, so a child
/// must neither use nor drop this handle.
#[derive(Debug)]
pub struct ServerThread {
    info: ServerInfo,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

/// The paths and addresses of the server, copied at startup.
#[derive(Debug)]
struct ServerInfo {
    data_dir: PathBuf,
    lock: TrackedFile,
    socket: PathBuf,
    mirror_dir: Option<PathBuf>,
    urls: Urls,
    registry: Registry,
}

impl ServerThread {
    /// Starts a server like [`Server::start`], and blocks until it is serving.
    pub fn start(config: Config) -> Result<ServerThread, StartError> {
        let failed = |source| StartError::Thread {
            what: "the server's thread",
            source,
        };
        let runtime = cfgstore_server_base::runtime::runtime().map_err(failed)?;
        let (started, starting) = mpsc::channel();
        let (stop, stopped) = oneshot::channel::<()>();
        let body = move || {
            // Signals belong to the embedding program. Threads started from here inherit the mask.
            cfgstore_os::block_all_signals();
            runtime.block_on(async {
                match Server::start(config).await {
                    Err(error) => drop(started.send(Err(error))),
                    Ok(server) => {
                        let info = ServerInfo {
                            data_dir: server.data_dir().to_path_buf(),
                            lock: TrackedFile::at(HostPaths::new(server.data_dir()).lock()),
                            socket: server.socket().to_path_buf(),
                            mirror_dir: server.mirror_dir(),
                            urls: server.listening().clone(),
                            registry: server.registry().clone(),
                        };
                        let _ = started.send(Ok(info));
                        tokio::select! {
                            // Dropping the sender requests the shutdown.
                            _ = stopped => {}
                            reason = server.displaced() => tracing::error!("shutting down: {reason}"),
                        }
                        server.shutdown().await;
                    }
                }
            });
        };
        let thread = std::thread::Builder::new()
            .name("cfgstore-server".to_owned())
            .spawn(body)
            .map_err(failed)?;
        let info = starting
            .recv()
            .map_err(|_| failed(std::io::Error::other("it exited during startup")))??;
        Ok(ServerThread {
            info,
            stop: Some(stop),
            thread: Some(thread),
        })
    }

    /// The data directory.
    pub fn data_dir(&self) -> &Path {
        &self.info.data_dir
    }

    /// The host's unix socket.
    pub fn socket(&self) -> &Path {
        &self.info.socket
    }

    /// The mirror directory, if it was created at startup (see [`MirrorUse`](crate::MirrorUse)).
    pub fn mirror_dir(&self) -> Option<&Path> {
        self.info.mirror_dir.as_deref()
    }

    /// The addresses served besides the host's socket, with the ports that the system chose.
    pub fn urls(&self) -> &[String] {
        self.info.urls.of("clients")
    }

    /// See [`Server::listening`].
    pub fn listening(&self) -> &Urls {
        &self.info.urls
    }

    /// The server's metrics.
    pub fn registry(&self) -> &Registry {
        &self.info.registry
    }

    /// Runs [`Server::shutdown`] and waits for it to finish.
    pub fn shutdown(mut self) {
        self.end();
    }

    /// Returns whether the server has lost its data directory, and therefore stops by itself.
    pub(super) fn is_displaced(&self) -> bool {
        self.info.lock.is_displaced() || self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    pub(super) fn end(&mut self) {
        drop(self.stop.take());
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the server's thread panicked");
        }
    }
}

impl Drop for ServerThread {
    fn drop(&mut self) {
        self.end();
    }
}
