//! Admits new jobs to the work queues of cfgstore's clients.

use cfgstore_store::tree::TreeCommand;
use cfgstore_store::{Caller, FeatureLevel, State};
use tonic::Status;

use crate::context::Context;

/// Checks that there is room for a job, and raises the store to the level at which jobs have no history.
pub(super) async fn admit(ctx: &Context, cost_bytes: usize) -> Result<(), Status> {
    check_room(&ctx.member.state(), cost_bytes, ctx.config.quota_backend_bytes)?;
    if ctx.member.state().feature_level() < FeatureLevel::Tree {
        // The job itself cannot raise the level, because an older member would propose it unchecked. This
        // command changes nothing else, and raises the level even though it fails without a tree.
        let raise = TreeCommand::Reap { paths: Vec::new() }.into();
        let _ = ctx.try_propose(ctx.limits(), &Caller::internal(), &raise).await?;
    }
    Ok(())
}

/// Workers write in order to take a job, so they could never drain a backlog that has filled the quota. The
/// other half is left for them, for configuration and for history.
fn check_room(state: &State, cost_bytes: usize, quota_bytes: u64) -> Result<(), Status> {
    let live_bytes = state.size_bytes() - state.history_bytes();
    if live_bytes + cost_bytes as u64 <= quota_bytes / 2 {
        return Ok(());
    }
    Err(Status::resource_exhausted(
        "cfgstore: with this job, live keys would use more than half of the quota; let workers complete jobs, \
         or raise --quota-backend-bytes",
    ))
}
