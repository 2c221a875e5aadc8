//! Switches to the store that `cfgctl` has restored from a backup, and takes the other members along.
//!
//! `cfgctl` has merged the present access and variables into that store. So the switch is refused if they have changed
//! since. In a working cluster, it has these steps:
//!
//! 1. This member gives notice, and the cluster refuses writes.
//! 2. Each other member derives a token, saves it and answers ([`follow_restore`](super::follow_restore)).
//! 3. This member commits the switch, and starts as the only member of the restored cluster, which accepts the tokens.
//! 4. The others set their stores aside, and join it.
//!
//! Before step 3, a failure or a crash ends in the withdrawal of the notice. After it, each member goes on by itself.

use std::time::Duration;

use cfgstore_backup::kept_hash;
use cfgstore_client::Result;
use cfgstore_join::local::{RestoreRequest, RoleChangeResponse};
use cfgstore_join::{Address, IdentityFolder, Node, ReturningMembers, enroll, pb};
use cfgstore_os::data_dir::{self, ReplaceScope, StagingPurpose};
use cfgstore_server::{Context, RestoreNotice, permanent_records};
use futures_util::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::commands::CommitFn;
use super::wording::{CommandError, RestoreError, flags_error};
use super::{Host, RunningServer};

/// A member that needs longer to respond counts as down.
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// The cluster refuses writes for at most this long, if a member does not answer the notice.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the step that commits the switch once the server has stopped, or `None` if the restored store is outdated.
pub(super) async fn prepare_restore(
    host: &Host,
    request: RestoreRequest,
    running: &RunningServer,
    changed: &mut RoleChangeResponse,
) -> Result<Option<CommitFn>> {
    let staged = StagingPurpose::Restore.path(&host.data_dir);
    let staged_identity = IdentityFolder::of_host(&staged);
    check_startable(host, running, staged_identity.node().ok()).await?;

    let member = running.context().cloned();
    let is_outdated = move || match (&member, request.kept_hash) {
        (Some(ctx), Some(merged)) => kept_hash(&ctx.member.state()) != merged,
        _ => false,
    };
    changed.is_outdated = is_outdated();
    if request.takes_members_along
        && !changed.is_outdated
        && let (Some(ctx), Some(node)) = (running.context(), host.node()?)
    {
        let stopped = stop_cluster(host, ctx, &node, &staged_identity).await;
        changed.is_outdated = is_outdated();
        if stopped.is_err() || changed.is_outdated {
            // If this fails, `follow_restore` tries again.
            let _ = timeout(PROBE_TIMEOUT, ctx.withdraw_restore_notice()).await;
        }
        changed.returning_members = stopped?;
    }
    if changed.is_outdated {
        return Ok(None);
    }

    Ok(Some(Box::new(move || {
        if is_outdated() {
            return Err(RestoreError::ChangedMeanwhile.into());
        }
        Ok(data_dir::commit_staged(&staged, ReplaceScope::Store)?)
    })))
}

/// Fails unless the server could start with the `restored` identity.
async fn check_startable(host: &Host, running: &RunningServer, restored: Option<Node>) -> Result<()> {
    let present = host.node()?;
    if present.is_none() && !running.has_no_peers() {
        return Err(CommandError::RestoreInManualCluster.into());
    }
    host.build_settings(restored.as_ref()).map_err(flags_error)?;

    // Check that the restored member's ports are free, by binding them briefly. Skip that if the running member holds
    // the same ports.
    let present_address = present.and_then(|node| node.address);
    if let Some(wanted) = restored.and_then(|node| node.address)
        && present_address.is_none_or(|address| address.ports() != wanted.ports())
    {
        enroll::bind_member_ports(&wanted).await?;
    }
    Ok(())
}

/// Gives notice, and waits until each member that runs has answered. Notes those members in the `staged` identity, and
/// returns their names.
async fn stop_cluster(
    host: &Host,
    ctx: &Context,
    node: &Node,
    staged: &IdentityFolder,
) -> Result<Vec<String>> {
    let folder = host.identity_folder();
    let (mut others, _) = permanent_records(&ctx.member.state());
    others.retain(|(name, _)| *name != node.name);
    let responses = join_all(
        others
            .iter()
            .map(|(_, address)| is_running(&folder, ctx, address)),
    )
    .await;
    let mut names = Vec::new();
    let mut silent = Vec::new();
    for ((name, _), responds) in others.into_iter().zip(responses) {
        if responds {
            names.push(name)
        } else {
            silent.push(name)
        }
    }

    // This member has a majority, so the silent ones may merely be out of its reach. They must not go on alone.
    let voters = Vec::from_iter(
        ctx.member
            .members()
            .into_iter()
            .filter(|member| !member.is_learner),
    );
    let silent_voters = voters.iter().filter(|voter| silent.contains(&voter.name));
    if silent_voters.count() > voters.len() / 2 {
        return Err(RestoreError::MembersDoNotFollow { names: &silent }.into());
    }

    let endpoint = node.address.as_ref().map(Address::endpoint).unwrap_or_default();
    let notice = match ctx.give_restore_notice(&node.name, endpoint).await {
        Ok(Some(notice)) => notice,
        Ok(None) => return Err(RestoreError::OtherRestore.into()),
        Err(status) => {
            return Err(RestoreError::NoNotice {
                reason: status.message(),
            }
            .into());
        }
    };
    wait_for_answers(&folder, ctx, &notice, &names).await?;
    let returning = ReturningMembers {
        nonce: notice.nonce,
        names: names.clone(),
    };
    staged.save_node(&Node {
        returning_members: Some(returning),
        ..staged.node()?
    })?;
    Ok(names)
}

/// Returns whether a member of this cluster responds at an address.
async fn is_running(folder: &IdentityFolder, ctx: &Context, address: &Address) -> bool {
    let response = discover(folder, &address.endpoint()).await;
    response.is_some_and(|response| response.cluster_id == ctx.member.cluster_id())
}

/// Asks a server with this cluster's CA which store it has.
pub(super) async fn discover(folder: &IdentityFolder, endpoint: &str) -> Option<pb::DiscoverResponse> {
    let asking = async {
        // The client would keep trying a closed port, so a plain connection comes first.
        cfgstore_join::dial(endpoint).await?;
        let client = enroll::anonymous_client(folder, endpoint)?;
        client.discover(&pb::DiscoverRequest::default()).await
    };
    timeout(PROBE_TIMEOUT, asking).await.ok()?.ok()
}

async fn wait_for_answers(
    folder: &IdentityFolder,
    ctx: &Context,
    notice: &RestoreNotice,
    names: &[String],
) -> Result<()> {
    let keychain = folder.keychain()?;
    let mut awaited = Vec::new();
    for name in names {
        let token = keychain.token_after_restore(notice.nonce, name, &notice.endpoint)?;
        awaited.push((name.clone(), token.id()));
    }

    let deadline = Instant::now() + ANSWER_TIMEOUT;
    while Instant::now() < deadline {
        awaited.retain(|(name, token_id)| !ctx.has_answered_restore_notice(name, token_id));
        if awaited.is_empty() {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
    let names = Vec::from_iter(awaited.into_iter().map(|(name, _)| name));
    Err(RestoreError::MembersDoNotFollow { names: &names }.into())
}
