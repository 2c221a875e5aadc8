//! Tries the client port of another joined member. Those of a manual cluster may be closed to members on purpose.

use cfgstore_client::TlsOptions;
use cfgstore_join::{Folder, dial, enroll, now, pb};
use cfgstore_replica::MemberInfo;
use cfgstore_tls::CLOCK_TOLERANCE;
use tokio::time::{Instant, timeout, timeout_at};

use super::probe::PATIENCE;
use crate::context::Context;

#[derive(Clone, PartialEq)]
pub(super) enum Fault {
    /// This `host:port` accepts no connection.
    Unreachable(String),
    /// The other member has a leader, and a CA that this one does not know.
    NewerAuthority,
    /// The clocks differ by so many seconds, so that one member refuses the other's certificate.
    Clock(u64),
}

pub(super) async fn check(ctx: &Context, member: &MemberInfo) -> Option<Fault> {
    ctx.config.node.as_ref()?;
    let (folder, deadline) = (Folder::of_host(&ctx.config.data_dir), Instant::now() + PATIENCE);
    let mut addresses = folder.node().ok()?.members.into_iter();
    let endpoint = addresses
        .find(|it| member.peer_urls.contains(&it.peer_url()))?
        .endpoint();
    if dial(&endpoint).await.is_err() {
        return Some(Fault::Unreachable(endpoint));
    }
    if ctx.member.has_leader() {
        return None;
    }
    // Unlike the peer port, this one still serves a member with a replaced CA.
    let (client, request) = (
        enroll::anonymous(&folder, &endpoint).ok()?,
        pb::DiscoverRequest::default(),
    );
    let other = timeout_at(deadline, client.discover(&request)).await.ok()?.ok()?;
    let newest = other.authorities.first()?;
    let is_known = folder
        .keychain()
        .ok()?
        .authorities
        .certificates()
        .any(|it| it == newest);
    (other.is_writable && other.cluster_id == ctx.cluster_id() && !is_known).then_some(Fault::NewerAuthority)
}

/// Asks a silent member for its time. The answer cannot be verified, and so only chooses a message.
pub(super) async fn check_clock(ctx: &Context, member: &MemberInfo) -> Option<Fault> {
    ctx.config.node.as_ref()?;
    let tls = TlsOptions {
        skip_verify: true,
        ..TlsOptions::default()
    };
    let client = enroll::client(member.client_urls.first()?.strip_prefix("https://")?, tls).ok()?;
    let other = timeout(PATIENCE / 2, client.discover(&pb::DiscoverRequest::default()))
        .await
        .ok()?
        .ok()?;
    let secs = now().abs_diff(other.time);
    (secs > CLOCK_TOLERANCE.as_secs()).then_some(Fault::Clock(secs))
}
