//! Tries the client port of another member, to find faults for the status that its peer port does not show.
//!
//! This is done only in a cluster that uses join tokens, in which `config.node` is set. In a cluster that is set up by
//! hand, the client ports may be closed to members on purpose.

use cfgstore_client::TlsOptions;
use cfgstore_join::{IdentityFolder, dial, enroll, now, pb};
use cfgstore_replica::MemberInfo;
use cfgstore_tls::CLOCK_TOLERANCE;
use tokio::time::{Instant, timeout, timeout_at};

use super::probe::PROBE_TIMEOUT;
use crate::context::Context;

#[derive(Clone, PartialEq)]
pub(super) enum PortFault {
    /// This `host:port` accepts no connection.
    Unreachable(String),
    /// The other member has a leader, and a CA that this one does not know.
    NewerAuthority,
    /// The clocks differ by so many seconds, so that one member refuses the other's certificate.
    ClockSkew(u64),
}

/// Returns a fault if the port is closed, or if the member there shows why this one has no leader. `None` means that no
/// fault was found, also if a step of the check fails.
pub(super) async fn check_client_port(ctx: &Context, member: &MemberInfo) -> Option<PortFault> {
    ctx.config.node.as_ref()?;
    let folder = IdentityFolder::of_host(&ctx.config.data_dir);
    let deadline = Instant::now() + PROBE_TIMEOUT;
    let mut addresses = folder.node().ok()?.members.into_iter();
    let address = addresses.find(|address| member.peer_urls.contains(&address.peer_url()))?;
    let endpoint = address.endpoint();
    if dial(&endpoint).await.is_err() {
        return Some(PortFault::Unreachable(endpoint));
    }
    if ctx.member.has_leader() {
        return None;
    }

    // This member may have missed a rotation of the CA. Unlike the peer port, the client port still serves it then.
    let client = enroll::anonymous_client(&folder, &endpoint).ok()?;
    let request = pb::DiscoverRequest::default();
    let other = timeout_at(deadline, client.discover(&request)).await.ok()?.ok()?;
    let newest_ca = other.authorities.first()?;
    let keychain = folder.keychain().ok()?;
    let is_known = keychain
        .authorities
        .certificates()
        .any(|known| known == newest_ca);
    let is_own_working_cluster = other.is_writable && other.cluster_id == ctx.cluster_id();
    if is_own_working_cluster && !is_known {
        return Some(PortFault::NewerAuthority);
    }
    None
}

/// Asks a silent member for its time, and returns a fault if that differs too much from this member's.
pub(super) async fn check_clock(ctx: &Context, member: &MemberInfo) -> Option<PortFault> {
    ctx.config.node.as_ref()?;
    // With a wrong clock, the certificate would be rejected, so it is not verified. That is safe because no credentials
    // are sent, and the answer only chooses a message.
    let tls = TlsOptions {
        skip_verify: true,
        ..TlsOptions::default()
    };
    let endpoint = member.client_urls.first()?.strip_prefix("https://")?;
    let client = enroll::member_client(endpoint, tls).ok()?;
    let other = timeout(
        PROBE_TIMEOUT / 2,
        client.discover(&pb::DiscoverRequest::default()),
    )
    .await
    .ok()?
    .ok()?;

    let secs = now().abs_diff(other.time);
    (secs > CLOCK_TOLERANCE.as_secs()).then_some(PortFault::ClockSkew(secs))
}
