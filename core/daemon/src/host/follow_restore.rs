//! Takes a member into the cluster that another member restores. [`restore`](super::restore) lists the steps.
//!
//! The member saves its token in a file before it answers. It thus also follows after a restart, when its old cluster
//! is gone and it has become an agent.

use std::time::Duration;

use cfgstore_client::Result;
use cfgstore_join::local::JoinClusterRequest;
use cfgstore_join::{Address, Node, enroll};
use cfgstore_os::data_dir::{self, RESTORE_TOKEN};
use cfgstore_server::Context;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::commands::CommitFn;
use super::wording::request_error;
use super::{Host, LOG, RunningServer, join, restore};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const VERSION: u32 = 1;

/// The content of [`RESTORE_TOKEN`].
#[derive(Serialize, Deserialize)]
struct SavedToken {
    version: u32,
    /// The cluster that is replaced. The file is outdated once this host is in another one.
    cluster_id: u64,
    /// The client port of the member that restores.
    endpoint: String,
    token: String,
    /// This member's own address, which it forgets as an agent.
    address: Option<Address>,
}

/// Returns the step that switches to the restored cluster, once this host has joined that.
pub(super) async fn run(host: &Host, running: &RunningServer) -> CommitFn {
    let mut saved = load(host);
    let is_cluster_member = running.context().is_some_and(|ctx| ctx.config.node.is_some());
    let mut last_failure = String::new();
    while is_cluster_member || saved.is_some() {
        sleep(POLL_INTERVAL).await;
        if saved.is_none() && running.context().is_none_or(|ctx| ctx.restore_notice().is_none()) {
            continue;
        }
        // This member's own restore has the lock for as long as it needs its notice.
        let _join_guard = host.join_lock.lock().await;
        match take_next_step(host, running, &mut saved).await {
            Ok(Some(commit)) => return commit,
            Ok(None) => {}
            Err(error) if error.message == last_failure => {}
            Err(error) => {
                tracing::warn!(target: LOG, reason = error.message, "cannot follow the restore yet");
                last_failure = error.message;
            }
        }
    }
    std::future::pending().await
}

fn load(host: &Host) -> Option<SavedToken> {
    let json = std::fs::read(host.data_dir.join(RESTORE_TOKEN)).ok()?;
    let saved = serde_json::from_slice::<SavedToken>(&json).ok();
    saved.filter(|saved| saved.version == VERSION)
}

fn forget(host: &Host, saved: &mut Option<SavedToken>) {
    let _ = std::fs::remove_file(host.data_dir.join(RESTORE_TOKEN));
    *saved = None;
}

async fn take_next_step(
    host: &Host,
    running: &RunningServer,
    saved: &mut Option<SavedToken>,
) -> Result<Option<CommitFn>> {
    let Some(node) = host.node()? else {
        forget(host, saved);
        return Ok(None);
    };
    if let Some(token) = saved.as_ref() {
        let cluster_id = running
            .context()
            .map_or(node.cluster_id, |ctx| ctx.member.cluster_id());
        // A member that has just joined learns the id of its cluster with the data.
        let has_moved = cluster_id != token.cluster_id && node.cluster_id != token.cluster_id;
        // Without the notice, the cluster takes writes again, which this member must not set aside.
        let is_given_up = running
            .context()
            .is_some_and(|ctx| ctx.member.is_current() && ctx.restore_notice().is_none());
        if has_moved || is_given_up {
            forget(host, saved);
            return Ok(None);
        }
        let other = restore::discover(&host.identity_folder(), &token.endpoint).await;
        if other.is_some_and(|other| other.is_restored && other.cluster_id != token.cluster_id) {
            return join_restored_cluster(host, &node, saved).await;
        }
    }
    if let Some(ctx) = running.context().filter(|ctx| ctx.member.is_current()) {
        answer_notice(host, ctx, &node, saved).await?;
    }
    Ok(None)
}

/// Saves the token for another member's notice and answers it, or withdraws a notice of this member.
async fn answer_notice(
    host: &Host,
    ctx: &Context,
    node: &Node,
    saved: &mut Option<SavedToken>,
) -> Result<()> {
    let Some(notice) = ctx.restore_notice() else {
        return Ok(());
    };
    if notice.member_id == ctx.member.status().member_id {
        let withdrawn = ctx.withdraw_restore_notice().await;
        return withdrawn.map_err(|status| request_error(status.message()));
    }

    let keychain = host.identity_folder().keychain()?;
    let token = keychain.token_after_restore(notice.nonce, &node.name, &notice.endpoint)?;
    if saved.is_some() && ctx.has_answered_restore_notice(&node.name, &token.id()) {
        return Ok(());
    }
    let new = SavedToken {
        version: VERSION,
        cluster_id: ctx.member.cluster_id(),
        endpoint: notice.endpoint,
        token: token.expose(),
        address: node.address.clone(),
    };
    let file = host.data_dir.join(RESTORE_TOKEN);
    let json = serde_json::to_vec(&new).map_err(request_error)?;
    cfgstore_os::replace_file(&file, &json, 0o600).map_err(|error| data_dir::Error(file, error))?;
    *saved = Some(new);
    let answered = ctx.answer_restore_notice(&node.name, token.id()).await;
    answered.map_err(|status| request_error(status.message()))
}

async fn join_restored_cluster(
    host: &Host,
    node: &Node,
    saved: &mut Option<SavedToken>,
) -> Result<Option<CommitFn>> {
    let Some(SavedToken { token, address, .. }) = saved.as_ref() else {
        return Ok(None);
    };
    let request = JoinClusterRequest {
        token: token.clone(),
        name: Some(node.name.clone()),
        address: address.clone(),
        set_aside: true,
        keep_rights: false,
    };
    let joined = join::prepare_new_identity(host, request).await;
    // The token has expired, or is for a restore that was given up.
    if joined.as_ref().is_err_and(enroll::is_unregistered) {
        forget(host, saved);
    }
    joined.map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_format_opens() {
        let stored = r#"{"version":1,"cluster_id":7,"endpoint":"a:2379","token":"cfg1_x","address":{"host":"b","client_port":2379,"peer_port":2380}}"#;
        let saved: SavedToken = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&saved).unwrap(), stored);
    }
}
