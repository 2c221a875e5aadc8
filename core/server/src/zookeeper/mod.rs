//! What every member does for ZooKeeper's tree, and what it offers to the listener of `cfgstored`.
//!
//! Any member may lead or receive an import, so that work is here. This module knows none of ZooKeeper's messages.

mod enable_tree;
mod identity;
pub(crate) mod import;
mod port;
mod reaper;

use std::sync::Arc;

pub use enable_tree::check_prefix;
pub use identity::{AuthFailure, Identity};
pub use port::{IncomingConnection, accept};

use crate::context::Context;
use crate::tasks::Tasks;

/// Starts the tasks that maintain the tree.
pub(crate) fn start(ctx: &Arc<Context>, tasks: &mut Tasks) {
    tasks.lead(ctx, reaper::Reaper);
    if ctx.config.zookeeper.is_enabled() {
        tasks.spawn(enable_tree::run(ctx.clone()));
    } else if ctx.member.state().tree_prefix().is_some() {
        tracing::warn!(
            "this store has served ZooKeeper's clients, but this member runs without --listen-zookeeper-urls"
        );
    }
}
