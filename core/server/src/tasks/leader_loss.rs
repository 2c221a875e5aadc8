//! Detects that this member has lacked a leader or its entries for too long, so that streams that require a leader can end.

use std::sync::Arc;
use std::time::Duration;

use cfgstore_server_base::runtime::ticks;
use tokio::sync::watch;

use crate::context::Context;

/// Number of election timeouts without a leader after which these streams end (as in etcd).
const MAX_ELECTION_TIMEOUTS: u32 = 3;

/// Signals that this member has had no leader for [`MAX_ELECTION_TIMEOUTS`] election timeouts.
#[derive(Debug)]
pub(crate) struct LeaderLoss(watch::Sender<bool>);

impl Default for LeaderLoss {
    fn default() -> LeaderLoss {
        LeaderLoss(watch::Sender::new(false))
    }
}

impl LeaderLoss {
    /// Waits until the leader is considered lost.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + 'static {
        let mut receiver = self.0.subscribe();
        async move {
            // An error means that the server was dropped.
            let _ = receiver.wait_for(|lost| *lost).await;
        }
    }
}

/// Updates the signal until the task is aborted.
pub(crate) async fn watch(ctx: Arc<Context>) {
    let mut ticks = ticks(Duration::from_millis(ctx.config.election_timeout_ms));
    let mut without = 0;
    loop {
        ticks.tick().await;
        without = if ctx.member.is_current() { 0 } else { without + 1 };
        let lost = without >= MAX_ELECTION_TIMEOUTS;
        ctx.leader_loss
            .0
            .send_if_modified(|known| std::mem::replace(known, lost) != lost);
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_replica::{Bootstrap, InitialMember, Member};

    use super::*;
    use crate::config::Config;
    use crate::tasks::compaction_hashes::CompactionHashes;

    async fn context(dir: &tempfile::TempDir, others: &[&str]) -> Arc<Context> {
        let mut config = Config::new(dir.path());
        config.heartbeat_interval_ms = 20;
        config.election_timeout_ms = 100;
        if !others.is_empty() {
            config.listen_peers = vec!["127.0.0.1:0".parse().unwrap()];
            let names = std::iter::once("default").chain(others.iter().copied());
            let member = |(number, name): (usize, &str)| InitialMember {
                name: name.to_owned(),
                // Nothing listens on these ports.
                peer_urls: vec![format!("http://127.0.0.1:{}", number + 1)],
            };
            let members: Vec<_> = names.enumerate().map(member).collect();
            config.peer_urls = members[0].peer_urls.clone();
            let token = "leader".to_owned();
            config.bootstrap = Bootstrap::New { members, token };
        }
        let member = Member::open(config.member_config()).await.unwrap();
        Arc::new(Context::new(
            member,
            config,
            CompactionHashes::default(),
            Arc::default(),
        ))
    }

    #[tokio::test]
    async fn a_missing_leader_is_reported_after_a_delay() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = context(&dir, &["b", "c"]).await;
        let watching = tokio::spawn(watch(ctx.clone()));
        let limit = Duration::from_secs(30);
        tokio::time::timeout(limit, ctx.leader_loss.lost()).await.unwrap();
        watching.abort();
        ctx.member.shutdown().await.unwrap();
    }

    #[tokio::test]
    async fn a_member_with_a_leader_reports_no_loss() {
        let dir = tempfile::tempdir().unwrap();
        let ctx = context(&dir, &[]).await;
        let watching = tokio::spawn(watch(ctx.clone()));
        let ticks = Duration::from_millis(100 * u64::from(MAX_ELECTION_TIMEOUTS) * 2);
        let lost = tokio::time::timeout(ticks, ctx.leader_loss.lost());
        assert!(lost.await.is_err(), "the leader was reported as lost");
        watching.abort();
        ctx.member.shutdown().await.unwrap();
    }
}
