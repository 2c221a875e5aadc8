//! Takes this machine out of its cluster, and gives it an empty store.

use cfgstore_client::join_token::VARIABLE;
use cfgstore_client::{Error, ErrorKind, Result, cause};
use cfgstore_join::enroll;
use cfgstore_join::local::{Changed, Leave, commit_leave};

use super::automatic::token_of_environment;
use super::commands::{Commit, invalid, refused};
use super::join::{erase_master_keys, lost_address};
use super::{Host, Running};

pub(super) async fn prepare(
    host: &Host,
    request: Leave,
    running: &Running,
    changed: &mut Changed,
) -> Result<Option<Commit>> {
    let Some(node) = host.node()? else {
        return match running.context().is_some_and(|it| it.config.peer_urls.is_empty()) {
            true => Ok(None),
            false => Err(refused(
                "flags choose this host's cluster; remove them, and restart cfgstored",
            )),
        };
    };
    host.settings(None).map_err(refused)?;
    // A single host does not start with an unusable token.
    let token = token_of_environment()?;
    let mut is_confirmed = false;
    if !request.force {
        if token.is_some() {
            let message = cause!("cfgstored has {VARIABLE}, and would join again at once");
            return Err(invalid(
                message.hint("remove that variable, restart cfgstored, and repeat the command"),
            ));
        }
        if running.context().is_some_and(|it| it.member.members().len() == 1) {
            return Err(invalid(
                cause!("this is the only member, so leaving would end the cluster")
                    .hint("let another member join first, or run `cfgctl backup create` and add --force"),
            ));
        }
        lost_address(&node, Some(running)).await?;
        match enroll::leave(&host.folder(), running.member_id()).await {
            Ok(removed) => (changed.environments, is_confirmed) = (removed.environments, true),
            Err(error) if enroll::is_unregistered(&error) => {}
            Err(error) if error.kind == ErrorKind::InvalidArgument => return Err(error),
            Err(error) if error.kind == ErrorKind::Unsupported => {
                return Err(refused(
                    "the members are too old to let a host leave; upgrade them, or add --force",
                ));
            }
            Err(error) => {
                let message =
                    cause!("the cluster has not let this host go").because(error.without_call().cause);
                return Err(Error::new(
                    error.kind,
                    message.hint("check the members, or add --force to leave without them"),
                ));
            }
        }
    }
    let data_dir = host.data_dir.clone();
    Ok(Some(Box::new(move || {
        commit_leave(&data_dir)?;
        if is_confirmed {
            erase_master_keys(&data_dir);
        }
        Ok(())
    })))
}
