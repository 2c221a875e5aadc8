//! Joins a cluster with the token in the server's environment, and renews an agent's certificate. Neither needs a
//! command.
//!
//! Containers and machines from an image get a join token as an environment variable. The server acts on each such
//! token once, at its start or while it runs, and records the token's id. It must also start during an outage of the
//! cluster, so it retries a transient failure, and exits only on a permanent one.

use std::sync::LazyLock;
use std::time::Duration;

use cfgstore_client::container::EXPORTED_FROM_VARIABLE;
use cfgstore_client::host::HostPaths;
use cfgstore_client::join_token::{self, VARIABLE as TOKEN_VARIABLE};
use cfgstore_client::{Error, ErrorCode, ErrorKind, Result, Secret, cause};
use cfgstore_host::agent::Agent;
use cfgstore_host::host::mirror_writer::remove_mirrors;
use cfgstore_join::{IdentityFolder, Kind, Node, Token, enroll, is_past_half_lifetime, local};
use cfgstore_mirror::Snapshot;
use cfgstore_os::data_dir;
use cfgstore_replica::{Member, MemberConfig};
use tokio::time::{Instant, sleep};

use super::join::{self, describe_store_content};
use super::settings::{is_autostarted, is_started_by_entrypoint};
use super::wording::{JoinWarning, StartupError, request_error_with_hint, token_rejected_error};
use super::{Host, LOG, ServeResult};
use crate::readiness;

/// This is also the first delay of a retry.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often a healthy host asks for new members and CAs, and thereby shows that it still exists.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(20);
pub(super) const MAX_RETRY_DELAY: Duration = Duration::from_secs(8);

/// The token on stdin, if a client or the entrypoint has started this server and passes the token that way. The server
/// reads it early in its start, so that the secret does not stay in the pipe.
pub(super) static PIPED_TOKEN: LazyLock<Option<Secret>> = LazyLock::new(|| {
    let has_starter = is_autostarted() || is_started_by_entrypoint();
    if !has_starter || std::env::var_os(join_token::FILE_VARIABLE)? != join_token::PIPED {
        return None;
    }
    Some(Secret::new(
        std::io::read_to_string(std::io::stdin()).unwrap_or_default(),
    ))
});

/// Returns the text of the token that this server was given, if there is one.
fn read_token_text() -> Option<Result<Secret>> {
    PIPED_TOKEN.clone().map(Ok).or_else(join_token::read)
}

/// Parses the token that this server was given. `Ok(None)` means that there is none, and an error that it is unreadable
/// or malformed.
pub(super) fn parse_environment_token() -> Result<Option<Token>> {
    let Some(text) = read_token_text().transpose()? else {
        return Ok(None);
    };
    Token::parse(text.expose().as_bytes())
        .map(Some)
        .map_err(|error| request_error_with_hint(cause!("{TOKEN_VARIABLE}").because(error.exact())))
}

/// Returns the id of the environment's token, or `None` if there is no usable token.
pub(super) fn environment_token_id() -> Option<String> {
    Some(parse_environment_token().ok()??.id())
}

/// Returns the token of the environment, if the host has not acted on it yet.
fn unused_environment_token(node: &Node) -> Option<Token> {
    let token = parse_environment_token().ok()?;
    token.filter(|token| token.id() != node.environment_token)
}

/// Joins the token's cluster, and commits the change at once. The caller must hold the host's `join_lock`.
async fn join_automatically(host: &Host, token: &Token) -> Result<()> {
    // A permanent host has joined by a command, with rights that an administrator chose. A token must not change them.
    let keep_rights = host.node()?.is_some_and(|node| !node.is_ephemeral);
    let request = local::JoinClusterRequest {
        token: token.expose(),
        keep_rights,
        ..Default::default()
    };
    let mut changed = local::RoleChangeResponse::default();
    let no_server = None;
    if let Some(commit) = join::prepare_join(host, request, no_server, &mut changed).await? {
        commit()?;
    }

    if keep_rights {
        changed.warnings.push(JoinWarning::KeepsChosenRights.to_string());
    }
    for warning in &changed.warnings {
        tracing::warn!(target: LOG, "{TOKEN_VARIABLE}: {warning}");
    }
    Ok(())
}

async fn lock_and_join(host: &Host, token: &Token) -> Result<()> {
    let _join_guard = host.join_lock.lock().await;
    join_automatically(host, token).await
}

/// Returns whether a token is for another cluster than the host's own.
async fn is_token_for_other_cluster(host: &Host, node: &Node, token: &Token) -> bool {
    let folder = host.identity_folder();
    let own_endpoints = node.endpoints();
    let shares_ca = folder.trusts(token);
    let shares_address = token
        .endpoints
        .iter()
        .any(|endpoint| own_endpoints.contains(endpoint));
    if shares_ca && shares_address {
        return false;
    }

    if let Ok(cluster) = enroll::discover(token).await
        && let Ok(relation) = join::query_cluster_relation(&folder, node, &cluster).await
    {
        return relation.is_foreign;
    }

    // The token's cluster does not answer. A host must start during an outage, so it judges by the CA and the
    // addresses.
    if shares_ca {
        return false;
    }
    // The token's CA is unknown here, but the host's own cluster may have rotated its CA. So ask that cluster.
    match enroll::fetch_authorities(&folder, &own_endpoints).await {
        Ok(authorities) => !authorities.iter().any(|pem| token.names_authority(pem)),
        Err(_) => !shares_address,
    }
}

/// Fails if a host that has joined is started with the token of another cluster. That keeps a copied disk from serving
/// its old cluster to the programs of another.
pub(super) async fn check_token_at_start(host: &Host) -> ServeResult<()> {
    let Some(node) = host.node()? else { return Ok(()) };
    if let Err(error) = parse_environment_token() {
        // A joined host no longer needs its token, so a missing or unreadable one is only a warning. But text that
        // looks like a damaged token may have been meant for another cluster, and stops the start.
        let is_damaged = matches!(read_token_text(), Some(Ok(text)) if text.expose().contains(Token::PREFIX));
        if is_damaged {
            lock_and_remove_mirrors(host)?;
            return Err(error.message.into());
        }
        tracing::warn!(target: LOG, reason = error.message, "the join token is unusable, so this host stays in its cluster");
    }
    let Some(token) = unused_environment_token(&node) else {
        return Ok(());
    };
    if !is_token_for_other_cluster(host, &node, &token).await {
        return Ok(());
    }

    // The token is foreign, but `cfgctl join` may since have moved the host out of the token's cluster on purpose. An
    // identity from release 0.3.0 does not record that. The evidence is then a set-aside identity that trusts the
    // token.
    let folder = host.identity_folder();
    if folder.lacks_environment_token()
        && IdentityFolder::set_aside_identities(&host.data_dir).any(|former| former.trusts(&token))
    {
        tracing::warn!(target: LOG, "{TOKEN_VARIABLE} is for a cluster that this host has left, and is ignored");
        host.lock_data_dir()?;
        return Ok(folder.save_node(&Node {
            environment_token: token.id(),
            ..node
        })?);
    }

    // Programs must find the old cluster's values neither in the mirrors nor in the saved copies.
    lock_and_remove_mirrors(host)?;
    for copies in cfgstore_link_values::disk::SavedFolder::list_all(&HostPaths::new(&host.data_dir)) {
        copies.remove_all()?;
    }
    Err(StartupError::ForeignToken {
        token: &token,
        node: &node,
    }
    .into())
}

/// Locks the data directory and removes the mirrors, so that programs stop reading their data.
fn lock_and_remove_mirrors(host: &Host) -> ServeResult<()> {
    host.lock_data_dir()?;
    Ok(remove_mirrors(
        &HostPaths::new(&host.data_dir),
        host.flags.mirror_dir.as_deref(),
    )?)
}

/// Joins with the token in the environment, if there is one, on a host that is in no cluster.
///
/// Until the host has joined, it serves no store of its own, which would give wrong answers. It may only serve a
/// *seed*, a file with a copy of the cluster's data.
///
/// Returns `true` if the join is not complete, and the caller must serve the seed meanwhile. `false` means that the
/// host has joined, or has no token.
pub(super) async fn join_at_start(host: &Host) -> ServeResult<bool> {
    let Some(token) = parse_environment_token()? else {
        return Ok(false);
    };
    host.check_flags_before_join(token.kind)?;
    host.lock_data_dir()?;

    if data_dir::read_host_role(&host.data_dir).has_store {
        check_store_is_empty(host).await?;
        // Programs would read the empty store until the cluster's first copy arrives.
        lock_and_remove_mirrors(host)?;
    } else if host.data_dir.join(data_dir::LEFT).exists() {
        // The host has left a cluster, whose data may still be in the mirrors.
        lock_and_remove_mirrors(host)?;
    }

    // An entrypoint may have supplied the saved data of another container with this token, which serves like a seed.
    let entrypoint_copy = is_started_by_entrypoint().then(|| host.data_dir.join(data_dir::LAST_COPY));
    let has_seed = host
        .flags
        .seed()
        .into_iter()
        .chain(entrypoint_copy)
        .any(|file| file.exists());
    if has_seed && token.kind == Kind::Host && !data_dir::read_host_role(&host.data_dir).has_store {
        // With a seed to serve, the start waits only briefly for the cluster. The join then goes on beside the agent.
        let may_retry = true;
        let Ok(joined) = tokio::time::timeout(POLL_INTERVAL, join_with_retries(host, may_retry)).await else {
            return Ok(true);
        };
        joined?;
        return Ok(false);
    }

    // If a client has started this server, fail at the first error. The client shows the reason only if the server
    // exits, and does the retrying itself.
    let may_retry = !is_autostarted();
    join_with_retries(host, may_retry).await?;
    Ok(false)
}

/// Opens the host's own store, and fails if joining would leave some of its content behind.
async fn check_store_is_empty(host: &Host) -> ServeResult<()> {
    let mut config = MemberConfig::new(&host.data_dir);
    config.refuse_cluster = true;
    let member = Member::open(config).await?;
    let content = describe_store_content(&member.state());
    member.shutdown().await?;
    match content {
        Some(content) => Err(StartupError::StoreNotEmpty { content }.into()),
        None => Ok(()),
    }
}

/// Returns the ids of the clusters whose data a container has without reaching them: as a copy in its volume, or as
/// exported values. Outside a container, the list is empty.
fn cluster_ids_of_copies(host: &Host) -> Vec<u64> {
    let last_copy = host.data_dir.join(data_dir::LAST_COPY);
    let in_volume = Snapshot::open_file(&last_copy).map(|copy| copy.cluster_id());
    let exported = std::env::var(EXPORTED_FROM_VARIABLE)
        .ok()
        .and_then(|id| id.parse().ok());
    if !is_started_by_entrypoint() {
        return Vec::new();
    }
    in_volume.into_iter().chain(exported).collect()
}

/// Returns whether a failed join is permanent, which ends the server and with it a container.
async fn is_permanent_failure(host: &Host, error: &Error) -> bool {
    if enroll::is_transient(error) {
        return false;
    }

    // A container with a copy of the data keeps running on it, unless the very cluster of that copy refuses it.
    let copied_clusters = cluster_ids_of_copies(host);
    match (error.kind, parse_environment_token()) {
        _ if copied_clusters.is_empty() => true,
        // A failure in TLS may come from an unrelated server at the members' addresses.
        (ErrorKind::Tls, _) => false,
        // The cluster does not know the token. That is final only if it is the cluster of the copy. A cluster that was
        // restored from a backup has another id, and has merely lost the tokens that are younger than the backup.
        (ErrorKind::Denied, Ok(Some(token))) if error.code == Some(ErrorCode::TokenUnknown) => {
            let answering = enroll::discover(&token).await;
            answering.is_ok_and(|cluster| copied_clusters.contains(&cluster.id))
        }
        _ => true,
    }
}

/// Tries to join until that succeeds or is refused, or only once unless `may_retry` is set. It is safe to cancel this,
/// and to call it again.
pub(super) async fn join_with_retries(host: &Host, may_retry: bool) -> ServeResult<()> {
    let mut delay = POLL_INTERVAL;
    while let Some(token) = parse_environment_token()?
        && let Err(error) = lock_and_join(host, &token).await
    {
        if !may_retry || is_permanent_failure(host, &error).await {
            return Err(token_rejected_error(&error).into());
        }
        tracing::warn!(target: LOG, reason = error.message, "cannot join the cluster yet; retrying");
        // `systemctl start` must not wait for the end of the outage.
        readiness::notify_started();
        sleep(delay).await;
        delay = MAX_RETRY_DELAY.min(2 * delay);
    }
    Ok(())
}

pub(super) fn is_denied<T>(result: &Result<T>) -> bool {
    result
        .as_ref()
        .is_err_and(|error| error.kind == ErrorKind::Denied)
}

/// Keeps an agent's certificate current. Returns when the agent must restart with other members or another identity.
pub(super) async fn renew_registration(host: &Host, agent: &Agent) -> ServeResult<()> {
    let folder = host.identity_folder();
    // The error of the previous round, so that it is logged only once. It is empty at first and after a success.
    let mut logged_reason = String::new();
    // The id of the last token that was refused, or empty.
    let mut refused_token = String::new();
    let mut delay = POLL_INTERVAL;
    loop {
        let must_restart = apply_new_token(host, &mut refused_token).await;
        if must_restart {
            return Ok(());
        }

        let renewed = enroll::renew(&folder).await;
        if let Ok(node) = &renewed {
            host.is_new_container.set(false);
            agent.follow_restore(node.cluster_id);
        }
        // "Unregistered" means that the cluster has forgotten or removed this host.
        let is_unregistered = renewed.as_ref().is_err_and(enroll::is_unregistered);
        let may_rejoin = |error: &Error| folder.node().is_ok_and(|node| host.may_rejoin(&node, error.kind));
        let result = match (renewed, parse_environment_token()) {
            (Ok(node), _) if has_only_unknown_members(agent, &node) => return Ok(()),
            // A host that the cluster has forgotten joins again with its token.
            (Err(error), Ok(Some(token))) if token.kind == Kind::Host && may_rejoin(&error) => {
                lock_and_join(host, &token).await
            }
            (renewed, _) => renewed.map(drop),
        };

        if is_unregistered && let Err(error) = &result {
            clear_mirrors_if_removed(&folder, agent, error).await;
        }
        // Joining again has committed a new identity, which takes effect at the restart.
        if data_dir::is_switch_pending(&host.data_dir) {
            return Ok(());
        }
        // A new container may have started from the identity and the data that another container left in its volume.
        // That is meant to bridge an outage, so the server exits if the cluster answers with a refusal.
        let is_first_failure = logged_reason.is_empty();
        if is_unregistered
            && is_first_failure
            && host.is_new_container.get()
            && let Err(error) = &result
            && is_permanent_failure(host, error).await
        {
            return Err(token_rejected_error(error).into());
        }

        delay = if result.is_ok() && agent.is_following() {
            POLL_INTERVAL
        } else {
            MAX_RETRY_DELAY.min(2 * delay)
        };
        let reason = result.err().map(|error| error.message).unwrap_or_default();
        if !reason.is_empty() && reason != logged_reason {
            tracing::warn!(target: LOG, reason, "cannot renew this host's registration; retrying");
        }
        logged_reason = reason;
        wait_for_next_renewal(&folder, agent, delay).await;
    }
}

/// Acts on a token that has appeared in the environment, and returns whether the agent must restart. `refused_token`
/// keeps the id of one that has failed for good, so that it is not tried again.
async fn apply_new_token(host: &Host, refused_token: &mut String) -> bool {
    let Ok(node) = host.identity_folder().node() else {
        return false;
    };
    let Some(token) = unused_environment_token(&node) else {
        return false;
    };
    if token.id() == *refused_token {
        return false;
    }

    let _join_guard = host.join_lock.lock().await;
    match join_automatically(host, &token).await {
        Ok(()) => true,
        Err(error) if enroll::is_transient(&error) => false,
        // The token is for another cluster. Restart, so that `check_token_at_start` refuses it and removes the mirrors.
        Err(_) if is_token_for_other_cluster(host, &node, &token).await => true,
        Err(error) => {
            tracing::warn!(target: LOG, reason = error.message, "cannot use {TOKEN_VARIABLE}, so this host stays as it is");
            *refused_token = token.id();
            false
        }
    }
}

/// Returns whether the cluster is only at addresses that the agent never used, as it may be after a restore.
fn has_only_unknown_members(agent: &Agent, renewed: &Node) -> bool {
    let is_known = |url: &str| agent.endpoints().iter().any(|known| known == url);
    !agent.is_following() && !renewed.urls().split(',').any(is_known)
}

/// Empties the mirrors if the cluster has removed this host. A restored cluster has not removed a host that it never
/// knew, so that host keeps its values.
async fn clear_mirrors_if_removed(folder: &IdentityFolder, agent: &Agent, error: &Error) {
    // Ask again, to tell a removal from a restore. With 0 as the time of the last write, the answer is `Denied` only if
    // the cluster still has the id that this host has recorded.
    let no_last_write = 0;
    if let Ok(node) = folder.node()
        && is_denied(
            &enroll::check_registration_as_of(folder, &node.endpoints(), node.cluster_id, no_last_write)
                .await,
        )
    {
        agent.withdraw(error.message.clone());
    }
}

/// Waits for `delay`, and then for the rest of [`RENEWAL_INTERVAL`] as long as all is well.
async fn wait_for_next_renewal(folder: &IdentityFolder, agent: &Agent, delay: Duration) {
    let due = Instant::now() + RENEWAL_INTERVAL;
    sleep(delay).await;
    // The timer stands still while a machine is suspended. So also compare the certificate with the wall clock, and
    // renew as soon as half of its lifetime is over.
    while Instant::now() < due && agent.is_following() && !is_past_half_lifetime(&folder.certificate()) {
        sleep(POLL_INTERVAL).await;
    }
}
