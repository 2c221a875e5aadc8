//! Takes this machine out of its cluster and gives it an empty store of its own, for `cfgctl leave`.

use cfgstore_client::{ErrorKind, Result};
use cfgstore_join::local::{Changed, Leave, commit_leave};
use cfgstore_join::{Node, enroll};

use super::automatic::token_of_environment;
use super::commands::Commit;
use super::join::{erase_master_keys, lost_address};
use super::wording::{LeaveRefusal, refused};
use super::{Host, Running};

/// Tells the cluster, unless the request forces the step. Returns what remains to be done once the server has stopped,
/// or `None` if the machine is in no cluster.
pub(super) async fn prepare(
    host: &Host,
    request: Leave,
    running: &Running,
    changed: &mut Changed,
) -> Result<Option<Commit>> {
    let Some(node) = host.node()? else {
        if running.has_no_peers() {
            return Ok(None);
        }
        return Err(LeaveRefusal::ClusterOfFlags.into());
    };

    // The server must be able to start as a single host, which it would not with an unusable token in its environment.
    host.settings(None).map_err(refused)?;
    let token = token_of_environment()?;

    let mut is_confirmed = false;
    if !request.force {
        if token.is_some() {
            return Err(LeaveRefusal::TokenInEnvironment.into());
        }
        is_confirmed = ask_cluster(host, running, &node, changed).await?;
    }

    let data_dir = host.data_dir.clone();
    Ok(Some(Box::new(move || {
        commit_leave(&data_dir)?;
        // Only the cluster's consent shows that another member has the master keys.
        if is_confirmed {
            erase_master_keys(&data_dir);
        }
        Ok(())
    })))
}

/// Asks the cluster to remove this machine. Returns `false` if the cluster does not know it any more.
async fn ask_cluster(host: &Host, running: &Running, node: &Node, changed: &mut Changed) -> Result<bool> {
    if running
        .context()
        .is_some_and(|ctx| ctx.member.members().len() == 1)
    {
        return Err(LeaveRefusal::OnlyMember.into());
    }
    // This fails on the copy of a member, which must not remove the original.
    lost_address(node, Some(running)).await?;

    match enroll::leave(&host.folder(), running.member_id()).await {
        Ok(removed) => {
            changed.environments = removed.environments;
            Ok(true)
        }
        Err(error) if enroll::is_unregistered(&error) => Ok(false),
        Err(error) if error.kind == ErrorKind::InvalidArgument => Err(error),
        Err(error) if error.kind == ErrorKind::Unsupported => Err(LeaveRefusal::MembersTooOld.into()),
        Err(error) => Err(LeaveRefusal::NotLetGo(error).into()),
    }
}
