//! The shutdown signal, which ends long-running calls.

use tokio::sync::watch;

/// Notifies waiting tasks that the server is stopping.
#[derive(Debug)]
pub(crate) struct Stop(watch::Sender<bool>);

impl Default for Stop {
    fn default() -> Stop {
        Stop(watch::Sender::new(false))
    }
}

impl Stop {
    /// Completes all current and future calls of [`Stop::stopped`].
    pub fn stop(&self) {
        self.0.send_replace(true);
    }

    /// Waits until the server is stopping.
    pub fn stopped(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut receiver = self.0.subscribe();
        async move {
            // An error means that the server was dropped.
            let _ = receiver.wait_for(|stopped| *stopped).await;
        }
    }
}
