//! Raises the store to the feature level of the [`WebRole`] as soon as a host has a web server's user.
//!
//! That needs an answer from every member. If it waited for the user's first write, a member that is down at that time
//! would make the write fail. A store whose hosts have no such user keeps its level.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_host::host::mirror::Mirror;
use cfgstore_host::host::rules::Rules;
use cfgstore_store::{Caller, Command, FeatureLevel, Txn, WebRole};

use crate::context::Context;
use crate::tasks::Tasks;

/// The pause after an attempt that has failed, for example because a member is down or runs an older version.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

pub(super) fn start(ctx: &Arc<Context>, mirror: &Mirror, tasks: &mut Tasks) {
    tasks.spawn(raise_level(ctx.clone(), mirror.rules().clone()));
}

async fn raise_level(ctx: Arc<Context>, rules: Rules) {
    let mut site_changes = rules.sites.changes.subscribe();
    while WebRole::find(&rules.roles_with_sites()).is_none() {
        tokio::select! {
            () = ctx.web_role_wanted.notified() => break,
            Ok(()) = site_changes.changed() => {}
        }
    }

    let caller = Caller {
        roles: Some(vec![WebRole::NAME.to_owned()]),
        ..Caller::internal()
    };
    while ctx.member.state().feature_level() < FeatureLevel::Subtrees {
        let no_change = Command::Txn(Txn::default());
        if let Err(error) = ctx.propose_unchecked(&caller, no_change).await {
            tracing::debug!(%error, "the users of web servers get no ordinary keys yet");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }
}
