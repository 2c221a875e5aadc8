//! Creates ZooKeeper's tree from the existing keys when a member first listens for ZooKeeper's clients.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_server_base::start_error::StartError;
use cfgstore_store::Caller;
use cfgstore_store::tree::TreeCommand;

use crate::context::Context;

/// Size of one step, which bounds how long it delays other writes.
const SLICE_KEYS: u32 = 10_000;
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// Fails if this member listens with a prefix other than that of the tree. It then serves no session.
pub fn check_prefix(ctx: &Context) -> Result<(), StartError> {
    let config = &ctx.config.zookeeper;
    match ctx.member.state().tree_prefix() {
        Some(prefix) if config.is_enabled() && prefix != config.prefix.as_bytes() => Err(StartError::config(
            "--zookeeper-prefix",
            format!(
                "is {:?}, but this store keeps its nodes below {:?}, which cannot be changed: use that prefix",
                config.prefix,
                String::from_utf8_lossy(prefix)
            ),
        )),
        _ => Ok(()),
    }
}

/// Proposes slices until the tree is complete. It waits for a leader.
pub(crate) async fn run(ctx: Arc<Context>) {
    ctx.member.ready().await;
    let mut logged = String::new();
    while ctx.member.state().tree().is_none() && check_prefix(&ctx).is_ok() {
        let slice = TreeCommand::Enable {
            prefix: ctx.config.zookeeper.prefix.clone().into(),
            limit: SLICE_KEYS,
        };
        let Err(status) = ctx.propose(Caller::internal(), slice.into()).await else {
            continue;
        };
        if status.message() != logged {
            status.message().clone_into(&mut logged);
            tracing::warn!(reason = logged, "ZooKeeper's clients cannot be served yet");
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
    match check_prefix(&ctx) {
        Ok(()) => tracing::info!("ready to serve ZooKeeper's clients"),
        Err(error) => tracing::error!(%error, "this member refuses ZooKeeper's clients"),
    }
}
