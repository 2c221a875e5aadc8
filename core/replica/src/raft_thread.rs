//! The thread for Raft and peer traffic. It serves no clients and applies only short, light entries, so
//! client load cannot delay a heartbeat.
//!
//! A member that can have no peers sends no heartbeats. Its Raft runs among the callers' tasks instead, which spares each
//! write two changes of thread. Other threads write and sync the files, so a hanging disk still delays no read or renewal.

use std::ops::Deref;
use std::sync::{Arc, Mutex};

use cfgstore_common::IgnorePoison;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;

use crate::MemberConfig;
use crate::disk::Disk;
use crate::error::{OpenError, ShutdownError};
use crate::member::Inner;
use crate::platform::Worker;
use crate::proposal::deliver::Deliver;

type Ended = oneshot::Sender<Result<(), ShutdownError>>;

/// A running member, which stops when this is dropped.
pub(crate) struct Running {
    inner: Arc<Inner>,
    end: Mutex<Option<oneshot::Sender<Ended>>>,
}

impl Deref for Running {
    type Target = Inner;

    fn deref(&self) -> &Inner {
        &self.inner
    }
}

impl Running {
    /// Opens a member on a thread of its own, or on this one if it can have no peers.
    pub(crate) async fn start(disk: Arc<dyn Disk>, config: MemberConfig) -> Result<Running, OpenError> {
        let deliver = Deliver::to_this_runtime();
        let (opened, opening) = oneshot::channel();
        let (end, ending) = oneshot::channel();
        let dir = config.data_dir.clone();
        // Raft's tasks rely on running one at a time.
        let is_single_threaded = Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread;
        let shares_thread = config.has_no_peers() && is_single_threaded;

        let work = Box::pin(run(disk, config, deliver, opened, ending));
        if shares_thread {
            tokio::spawn(work);
        } else {
            Worker::start_with_network("cfgstore-raft", work)
                .map_err(OpenError::io("start the Raft thread for", &dir))?;
        }

        let inner = opening
            .await
            .unwrap_or_else(|_| Err(OpenError::Raft("the Raft thread panicked".to_owned())))?;
        Ok(Running {
            inner,
            end: Mutex::new(Some(end)),
        })
    }

    /// Stops the member and waits for it.
    pub(crate) async fn end(&self) -> Result<(), ShutdownError> {
        let gone = || Err(ShutdownError::Task("the Raft thread panicked".to_owned()));
        let end = self.end.lock().ignore_poison().take();
        let (ended, ending) = oneshot::channel();
        match end.map(|end| end.send(ended)) {
            Some(Ok(())) => ending.await.unwrap_or_else(|_| gone()),
            Some(Err(_)) | None => gone(),
        }
    }
}

async fn run(
    disk: Arc<dyn Disk>,
    config: MemberConfig,
    deliver: Deliver,
    opened: oneshot::Sender<Result<Arc<Inner>, OpenError>>,
    ending: oneshot::Receiver<Ended>,
) {
    let inner = match crate::open::open(disk, config, deliver).await {
        Ok(inner) => inner,
        Err(error) => {
            // The caller may have cancelled.
            let _ = opened.send(Err(error));
            return;
        }
    };
    let _ = opened.send(Ok(inner.clone()));
    // An error means that all handles were dropped, so no caller waits for the result.
    let ended = ending.await;
    let result = inner.end().await;
    match ended {
        Ok(ended) => drop(ended.send(result)),
        Err(_) => {
            if let Err(error) = result {
                tracing::warn!(%error, "a dropped member did not stop cleanly");
            }
        }
    }
}
