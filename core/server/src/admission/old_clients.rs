//! Refuses the agents and clients of releases before [`OLDEST_SUPPORTED_VERSION`], which all name their version in
//! `user-agent`. The programs on the member's own host are exempt, because PHP keeps its extension until it is reloaded.

use std::sync::Mutex;
use std::time::{Duration, Instant};

use cfgstore_client::cause;
use cfgstore_common::IgnorePoison;
use cfgstore_common::version::{OLDEST_SUPPORTED_VERSION, is_too_old};
use cfgstore_host::net::caller::Peer;
use cfgstore_proto::ErrorCode;
use tonic::codegen::http::HeaderMap;
use tonic::codegen::http::header::USER_AGENT;
use tonic::{Code, Status};

/// The shortest time between two refusals in the log.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Limits how often refusals are logged, because a refused agent tries again twice a second.
#[derive(Default)]
pub(crate) struct OldClients {
    logged_at: Mutex<Option<Instant>>,
}

impl OldClients {
    /// Fails if the call comes from an agent or a remote client that is too old.
    pub fn check(&self, headers: &HeaderMap, peer: &Peer) -> Result<(), Status> {
        if peer.is_unix {
            return Ok(());
        }
        let Some(version) = stated_version(headers).filter(|version| is_too_old(version)) else {
            return Ok(());
        };

        let own_version = env!("CARGO_PKG_VERSION");
        let message =
            cause!("cfgstore: a member of {own_version} refuses agents and clients of {version:.16}").hint(
                format!("upgrade that host to {OLDEST_SUPPORTED_VERSION} first, and then to {own_version}"),
            );
        let mut logged_at = self.logged_at.lock().ignore_poison();
        if logged_at.is_none_or(|logged_at| logged_at.elapsed() >= LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            tracing::warn!(host = peer.address.as_deref(), "{message}");
        }

        // An old agent takes this for an outage, logs it, and keeps serving its last copy. After a denial it would empty
        // its mirrors, and after any other final error a container would exit.
        Err(ErrorCode::NotSent.attach(message.into_status(Code::Unavailable)))
    }
}

/// Returns `None` for the clients of other projects, such as etcd's.
fn stated_version(headers: &HeaderMap) -> Option<&str> {
    let version = headers.get(USER_AGENT)?.as_bytes().strip_prefix(b"cfgstore/")?;
    str::from_utf8(version).ok()?.split(' ').next()
}
