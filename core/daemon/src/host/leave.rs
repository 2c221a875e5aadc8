//! Takes this machine out of its cluster and gives it an empty store of its own, for `cfgctl leave`.

use cfgstore_client::{ErrorKind, Result};
use cfgstore_join::local::{LeaveClusterRequest, RoleChangeResponse, commit_leave};
use cfgstore_join::{Node, enroll};

use super::automatic::parse_environment_token;
use super::commands::CommitFn;
use super::join::{erase_master_keys, find_lost_address};
use super::wording::{LeaveError, request_error};
use super::{Host, RunningServer};

/// Asks the cluster to remove this machine, unless the request has `--force`. Returns the step that replaces the store
/// once the server has stopped, or `None` if the machine is in no cluster.
pub(super) async fn prepare_leave(
    host: &Host,
    request: LeaveClusterRequest,
    running: &RunningServer,
    changed: &mut RoleChangeResponse,
) -> Result<Option<CommitFn>> {
    let Some(node) = host.node()? else {
        // A single host has nothing to leave. Any other host without a record of a join is in a cluster by its flags.
        if running.has_no_peers() {
            return Ok(None);
        }
        return Err(LeaveError::ManualCluster.into());
    };

    // The server must be able to start as a single host, which it would not with an unusable token in its environment.
    host.build_settings(None).map_err(request_error)?;
    let token = parse_environment_token()?;

    let mut cluster_has_agreed = false;
    if !request.force {
        if token.is_some() {
            return Err(LeaveError::TokenInEnvironment.into());
        }
        cluster_has_agreed = request_removal(host, running, &node, changed).await?;
    }

    let data_dir = host.data_dir.clone();
    Ok(Some(Box::new(move || {
        commit_leave(&data_dir)?;
        // The master keys decrypt every secret, so a former member should not keep them. But only the cluster's consent
        // shows that another member has them too.
        if cluster_has_agreed {
            erase_master_keys(&data_dir);
        }
        Ok(())
    })))
}

/// Asks the cluster to remove this machine. Returns `false` if the cluster does not know it any more.
async fn request_removal(
    host: &Host,
    running: &RunningServer,
    node: &Node,
    changed: &mut RoleChangeResponse,
) -> Result<bool> {
    if running
        .context()
        .is_some_and(|ctx| ctx.member.members().len() == 1)
    {
        return Err(LeaveError::OnlyMember.into());
    }
    // Only the error matters here. It occurs on a copy of a member's machine, which must not remove the original.
    find_lost_address(node, Some(running)).await?;

    match enroll::leave(&host.identity_folder(), running.member_id()).await {
        Ok(removed) => {
            changed.environments = removed.environments;
            changed.set_rotation(removed.rotation);
            Ok(true)
        }
        Err(error) if enroll::is_unregistered(&error) => Ok(false),
        // The cluster's own refusal is passed on unchanged.
        Err(error) if error.kind == ErrorKind::InvalidArgument => Err(error),
        Err(error) => Err(LeaveError::RequestFailed(error).into()),
    }
}
