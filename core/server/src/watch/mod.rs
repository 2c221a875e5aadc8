//! Watches: delivers the store's history to client streams.
//!
//! A watch is either *synced* or *behind*. The [`Hub`] scans new history once, finds the matching synced
//! watches in an index, and adds each event to the bounded queue of their streams. If a queue is full, the
//! watch falls behind. Its stream then reads history at the client's pace, and returns the watch to the hub
//! once it has caught up. Synced watches share each event and its encoding.
//!
//! Invariants:
//! - A watch receives every matching event once and in order, or else a compaction notice.
//! - All events up to the hub's `dispatched` revision have been queued for every synced watch.
//! - The events of one revision are in one response (or in its fragments, if the client allows them).

mod backlog;
mod catch_up;
mod event;
mod hub;
#[cfg(test)]
mod hub_tests;
mod index;
mod interest;
mod queue;
mod range_tree;
mod response;
mod rights;
mod service;
mod spec;
mod stream;
mod wake_flag;

pub(crate) use hub::Hub;
pub(crate) use interest::Interest;
pub(crate) use service::WatchService;

use std::sync::Arc;

use crate::context::Context;

/// Dispatches events until the task is aborted.
pub(crate) async fn run(ctx: Arc<Context>) {
    let mut applied = ctx.member.applied();
    loop {
        while ctx.hub.dispatch(&ctx.member.state()) {
            tokio::task::yield_now().await;
        }
        if !ctx.hub.wait(&mut applied).await {
            return;
        }
    }
}
