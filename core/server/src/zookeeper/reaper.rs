//! Deletes ZooKeeper's container and TTL nodes once they are unused.
//!
//! The task also runs on members that do not listen for ZooKeeper's clients, because any member may lead.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_os::now_unix_ms;
use cfgstore_server_base::errors;
use cfgstore_store::Caller;
use cfgstore_store::tree::TreeCommand;
use tonic::Status;

use crate::context::Context;
use crate::tasks::{LeaderTask, Term};

/// Number of nodes that one step examines.
const SLICE_NODES: usize = 256;

/// Makes one pass over the nodes in each round.
pub(super) struct Reaper(pub Arc<Context>);

impl LeaderTask for Reaper {
    fn interval(&self) -> Duration {
        self.0.config.zookeeper.reap_interval
    }

    async fn run_round(&mut self, term: &Term) {
        if let Err(status) = reap(&self.0, term).await {
            tracing::warn!(
                error = status.message(),
                "deleting unused container and TTL nodes failed; it will be retried"
            );
        }
    }
}

async fn reap(ctx: &Context, term: &Term) -> Result<(), Status> {
    let mut after: Option<String> = None;
    while term.is_current() {
        let slice = match ctx.member.state().tree() {
            Some(tree) => tree.reap_candidates(now_unix_ms() as i64, after.as_deref(), SLICE_NODES),
            None => break,
        };
        if !slice.paths.is_empty() {
            let reap = TreeCommand::Reap { paths: slice.paths };
            let applied = ctx.propose_unchecked(&Caller::internal(), reap.into()).await;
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
