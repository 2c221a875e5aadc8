//! Tells our systemd units that the server has accepted its settings and ports, so that `systemctl start` can return.
//!
//! The units wait for a file, for a limited time. With `Type=notify`, systemd would kill a working server whose message
//! never arrives, as when a drop-in starts a wrapper that clears the environment.

use std::convert::Infallible;
use std::env;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use cfgstore_client::host::SERVICE_DIR;
use tokio::sync::mpsc::UnboundedReceiver;

/// The runtime directories of `cfgstored.service` and `cfgstore-agent.service`.
const RUNTIME_DIRECTORIES: [&str; 2] = [SERVICE_DIR, "/run/cfgstore"];
/// The file for which a unit waits. It holds systemd's id of the last start that succeeded.
const STARTED_FILE: &str = "started";
/// A few mistakes show only when the store opens. That is usually quick, so a member gets this much time for it.
const STORE_OPEN_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// Writes the file for which the unit waits. It does nothing outside our units, and may be called again.
pub(crate) fn notify_started() {
    let (Ok(directories), Ok(id)) = (env::var("RUNTIME_DIRECTORY"), env::var("INVOCATION_ID")) else {
        return;
    };
    // A drop-in may add further directories.
    for directory in directories
        .split(':')
        .filter(|directory| RUNTIME_DIRECTORIES.contains(directory))
    {
        let file = Path::new(directory).join(STARTED_FILE);
        if let Err(error) = cfgstore_os::replace_file(&file, id.as_bytes(), 0o644) {
            tracing::warn!(target: "cfgstored", directory, %error, "cannot tell systemd that the server has started");
        }
    }
}

/// Reports success for a member that has bound its ports, but still replays its log or waits for other members. `bound`
/// gets a message once the ports are bound. This never returns, and is cancelled when the start completes.
pub(crate) async fn notify_after_slow_start(bound: &mut UnboundedReceiver<Vec<SocketAddr>>) -> Infallible {
    if bound.recv().await.is_some() {
        // Only the first start of the process matters to systemd.
        bound.close();
        tokio::time::sleep(STORE_OPEN_GRACE_PERIOD).await;
        notify_started();
    }
    std::future::pending().await
}
