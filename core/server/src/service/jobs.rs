//! Admits new jobs to the work queues of cfgstore's clients.

use cfgstore_client::cause;
use cfgstore_store::State;
use tonic::{Code, Status};

/// Checks that there is room for a job.
///
/// Workers write in order to take a job, so they could never drain a backlog that has filled the quota. The
/// other half is left for them, for configuration and for history.
pub(super) fn check_room(state: &State, cost_bytes: usize, quota_bytes: u64) -> Result<(), Status> {
    let live_bytes = state.size_bytes() - state.history_bytes();
    if live_bytes + cost_bytes as u64 <= quota_bytes / 2 {
        return Ok(());
    }
    Err(
        cause!("cfgstore: with this job, live keys would use more than half of the quota")
            .hint("let workers complete jobs, or raise --quota-backend-bytes")
            .into_status(Code::ResourceExhausted),
    )
}
