//! The shutdown signal, which ends long-running calls.

use std::sync::OnceLock;

use tokio::sync::watch;

/// Notifies waiting tasks that the server is stopping.
#[derive(Debug, Default)]
pub struct Stop {
    stopped: watch::Sender<bool>,
    abandoned: OnceLock<String>,
}

impl Stop {
    /// Completes all current and future calls of [`Stop::stopped`].
    pub fn stop(&self) {
        self.stopped.send_replace(true);
    }

    /// Stops a server that has lost its data directory. Unlike after a restart, its successor may know nothing
    /// of its leases.
    pub fn abandon(&self, reason: String) {
        self.abandoned.get_or_init(|| reason);
        self.stop();
    }

    /// Returns the reason given to [`Stop::abandon`], if that was called.
    pub(crate) fn abandon_reason(&self) -> Option<&str> {
        self.abandoned.get().map(String::as_str)
    }

    /// Waits for [`Stop::abandon`], and returns its reason.
    pub async fn abandoned(&self) -> String {
        self.stopped().await;
        match self.abandon_reason() {
            Some(reason) => reason.to_owned(),
            None => std::future::pending().await,
        }
    }

    /// Waits until the server is stopping.
    pub fn stopped(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut receiver = self.stopped.subscribe();
        async move {
            // An error means that the server was dropped.
            let _ = receiver.wait_for(|stopped| *stopped).await;
        }
    }
}
