//! Background tasks that react to refusals, Raft failures and leader changes.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use tokio::sync::{mpsc, watch};

use crate::fatal::FatalHook;
use crate::leadership::Leadership;
use crate::peer::handshake::Refused;
use crate::raft::types::Raft;
use crate::stats::Counters;

/// Handles permanent refusals from peers: reports a removal, and aborts on an incarnation mismatch.
pub(super) async fn handle_refusals(
    mut refusals: mpsc::UnboundedReceiver<Refused>,
    removed: watch::Sender<bool>,
    fatal: FatalHook,
) {
    while let Some(refused) = refusals.recv().await {
        match refused {
            Refused::Removed => {
                if !removed.send_replace(true) {
                    tracing::warn!("this member was removed from the cluster");
                }
            }
            Refused::OtherIncarnation(reason) => return fatal.call(&reason),
        }
    }
}

/// Aborts the process if Raft stops because of a broken invariant or a storage failure.
pub(super) async fn watch_raft(raft: Raft, fatal: FatalHook) {
    // This channel closes when Raft stops. Unlike the full metrics, it does not change with every message.
    let mut changes = raft.server_metrics();
    while changes.changed().await.is_ok() {}
    let state = raft.metrics().borrow_watched().running_state.clone();
    match state {
        Ok(()) | Err(Fatal::Stopped) => {}
        Err(error) => fatal.call(&format!("Raft cannot continue: {error}")),
    }
}

/// Counts leader changes for the metrics.
pub(super) async fn count_leaders(leadership: Leadership, counters: Arc<Counters>) {
    let mut changes = leadership.raft().server_metrics();
    let mut last = None;
    loop {
        let newest = leadership.newest();
        if newest.is_some() && newest != last {
            last = newest;
            counters.leader_changes.fetch_add(1, Relaxed);
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}
