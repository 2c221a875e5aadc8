//! Revokes the leases of callers that have given a lock up, for as long as that takes.
//!
//! It is not enough to stop renewing such a lease. It would block the lock for its time to live, and every new leader
//! starts that time again.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use cfgstore_proto::etcdserverpb::LeaseRevokeRequest;
use cfgstore_proto::etcdserverpb::lease_client::LeaseClient;
use tokio::time::{sleep, timeout_at};

use crate::client::Client;
use crate::error::ErrorKind;
use crate::transport::call::{Call, on};
use crate::transport::connection::Connection;
use crate::transport::refusal::Failure;

/// While a client has this many revocations under way, a further one gets a single attempt.
const MAX_REPEATED_REVOCATIONS: usize = 10_000;
const RETRY_DELAY: Duration = Duration::from_millis(250);

impl Client {
    /// Waits until the store has confirmed the end of all locks and waits that this client has given up, for at most
    /// [`call_timeout`](crate::Options::call_timeout). A program without an agent calls it before it exits.
    pub async fn finish_releases(&self) {
        // After the timeout, the leases expire.
        let _ = timeout_at(self.deadline(), self.revocations().closed()).await;
    }
}

/// Revokes a lease in the background. Outside a runtime, the lease expires instead.
pub(super) fn revoke_later(client: &Client, lease: i64) {
    let Ok(runtime) = tokio::runtime::Handle::try_current() else {
        return;
    };
    let may_repeat = client.revocations().receiver_count() < MAX_REPEATED_REVOCATIONS;
    let under_way = client.revocations().subscribe();
    let client = client.clone();
    runtime.spawn(async move {
        while !try_to_revoke(&client, lease).await && may_repeat {
            sleep(RETRY_DELAY).await;
        }
        drop(under_way);
    });
}

/// Returns `false` if the lease may still exist, and another attempt may succeed.
async fn try_to_revoke(client: &Client, lease: i64) -> bool {
    // An agent cannot renew the login token of its caller, so a token that is rejected to the last stays so.
    let is_token_rejected = &AtomicBool::new(false);
    let attempt = |connection: Connection| async move {
        let mut leases = on!(LeaseClient, connection);
        let response = leases.lease_revoke(LeaseRevokeRequest { id: lease }).await;
        if let Err(status) = &response {
            is_token_rejected.store(Failure::of(status).needs_login(), Relaxed);
        }
        response
    };

    // A revocation is safe to repeat, so it moves on from a member that hangs, as a read does.
    let Err(error) = client.call(Call::read("lease revoke", b""), attempt).await else {
        return true;
    };
    is_token_rejected.load(Relaxed)
        || matches!(
            error.kind,
            ErrorKind::NotFound | ErrorKind::Denied | ErrorKind::Unauthenticated
        )
}
