//! Finds out whether a member's cluster has gone on without it.
//!
//! A member that was down does not learn from Raft that it was removed, or that the others were restored from a backup.
//! So it asks them at their client ports, at its start and while it has no leader.

use std::os::unix::fs::MetadataExt;

use cfgstore_join::{Node, enroll};
use cfgstore_os::data_dir::WAL;
use cfgstore_server::Server;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::Host;
use super::automatic::{MAX_RETRY_DELAY, POLL_INTERVAL, is_denied};

/// Returns when the write-ahead log was last written, in Unix seconds, or 0 if there is none or it is unreadable.
fn last_wal_write_secs(host: &Host) -> u64 {
    let entries = host.data_dir.join(WAL).read_dir().into_iter().flatten();
    let files = entries.filter_map(Result::ok);
    let segments = files.filter(|file| {
        file.path()
            .extension()
            .is_some_and(|extension| extension == "wal")
    });
    let times = segments.filter_map(|segment| segment.metadata().ok()?.mtime().try_into().ok());
    times.max().unwrap_or(0)
}

/// Returns whether this member was removed while it was down, or a restore has replaced it. A restore replaces no
/// member that has written since, or whose cluster still has a majority, because acknowledged writes would be lost.
pub(super) async fn was_removed(host: &Host, node: &Node) -> bool {
    let folder = &host.identity_folder();
    // The others compare this time with that of their restore. A member that a restore is already known to have stopped
    // reports no write.
    let last_write = if node.is_superseded {
        0
    } else {
        last_wal_write_secs(host)
    };
    let others = node
        .members
        .iter()
        .filter(|member| Some(*member) != node.address.as_ref());
    let ask_member = |endpoint| async move {
        timeout(
            POLL_INTERVAL,
            enroll::check_registration_as_of(folder, &[endpoint], node.cluster_id, last_write),
        )
        .await
    };
    let replies = join_all(others.map(|other| ask_member(other.endpoint()))).await;

    // Of the members that answer in time, none may accept this one, and at least one must deny it.
    let answers = || replies.iter().filter_map(|reply| reply.as_ref().ok());
    answers().all(Result::is_err) && answers().any(is_denied)
}

/// Checks [`was_removed`] periodically while the member has no leader, and returns once it is true.
pub(super) async fn wait_until_removed(host: &Host, server: &Server) {
    loop {
        sleep(MAX_RETRY_DELAY).await;
        if server.context().is_some_and(|ctx| ctx.is_cut_off())
            && let Ok(Some(node)) = host.node()
            && was_removed(host, &node).await
        {
            return;
        }
    }
}
