//! Returns memory to the system after history was compacted.
//!
//! This serves a member inside an application, which allocates with glibc. `cfgstored` has its own allocator.

use std::sync::Arc;
use std::time::Duration;

use crate::context::Context;

use cfgstore_server_base::runtime::ticks;
use cfgstore_server_base::sys;

const CHECK_EVERY: Duration = Duration::from_secs(2);
/// The checks after the latest compaction at which memory is released. While compactions follow each other
/// more closely, new writes reuse the memory. The second release covers records that a snapshot or a hash
/// still used at the first.
const RELEASE_AT: [u64; 2] = [1, 30];

/// Releases memory until the task is aborted.
pub(crate) async fn run(ctx: Arc<Context>) {
    let mut ticks = ticks(CHECK_EVERY);
    // The start counts as a compaction, because recovery leaves free memory too.
    let (mut compacted, mut checks) = (None, 0);
    loop {
        ticks.tick().await;
        let revision = ctx.member.state().compact_revision();
        checks = if compacted.replace(revision) == Some(revision) {
            checks + 1
        } else {
            0
        };
        if RELEASE_AT.contains(&checks) {
            // If all workers are busy, the memory stays available for new writes.
            let _ = ctx.long_work.run(sys::release_free_memory).await;
        }
    }
}
