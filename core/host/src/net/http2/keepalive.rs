//! Detects clients that have disappeared without closing their connection.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_server_base::config::HostConfig;
use h2::{Ping, PingPong};
use tokio::time::{Instant, sleep, timeout};

/// The time at which a connection last received bytes. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct LastRead(Arc<Mutex<Instant>>);

impl LastRead {
    pub fn now() -> LastRead {
        LastRead(Arc::new(Mutex::new(Instant::now())))
    }

    pub fn update(&self) {
        *self.0.lock().ignore_poison() = Instant::now();
    }

    fn elapsed(&self) -> Duration {
        self.0.lock().ignore_poison().elapsed()
    }
}

/// Pings the client whenever it has been silent for the configured interval. Returns when a ping is not
/// acknowledged in time.
pub(super) async fn unresponsive(last_read: LastRead, mut pings: PingPong, config: &HostConfig) {
    loop {
        while let Some(remaining) = config.grpc_keepalive_interval.checked_sub(last_read.elapsed()) {
            sleep(remaining).await;
        }
        let Ok(Ok(_)) = timeout(config.grpc_keepalive_timeout, pings.ping(Ping::opaque())).await else {
            tracing::debug!("a client did not acknowledge a ping");
            return;
        };
    }
}
