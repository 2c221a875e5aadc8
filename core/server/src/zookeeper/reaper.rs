//! Deletes ZooKeeper's container and TTL nodes once they are unused.
//!
//! The task also runs on members that do not listen for ZooKeeper's clients, because any member may lead.

use std::sync::Arc;

use cfgstore_os::now_unix_ms;
use cfgstore_store::tree::TreeCommand;
use tonic::Status;

use crate::context::Context;
use crate::errors;
use crate::runtime::ticks;

/// Number of nodes that one step examines.
const SLICE_NODES: usize = 256;

/// Makes one pass in each interval until the task is aborted.
pub(crate) async fn run(ctx: Arc<Context>) {
    let mut ticks = ticks(ctx.config.zookeeper.reap_interval);
    loop {
        ticks.tick().await;
        if let Err(status) = reap(&ctx).await {
            tracing::warn!(
                error = status.message(),
                "deleting unused container and TTL nodes failed; it will be retried"
            );
        }
    }
}

async fn reap(ctx: &Context) -> Result<(), Status> {
    let mut after: Option<String> = None;
    while let Some(mandate) = ctx.member.mandate() {
        let slice = match ctx.member.state().tree() {
            Some(tree) => tree.reap_candidates(now_unix_ms() as i64, after.as_deref(), SLICE_NODES),
            None => break,
        };
        if !slice.paths.is_empty() {
            let reap = TreeCommand::Reap { paths: slice.paths };
            let applied = ctx.member.propose_as_leader(mandate, reap.into()).await;
            applied
                .map_err(errors::of_propose)?
                .result
                .map_err(errors::of_command)?;
        }
        after = slice.resume_after;
        if after.is_none() {
            break;
        }
        tokio::task::yield_now().await;
    }
    Ok(())
}
