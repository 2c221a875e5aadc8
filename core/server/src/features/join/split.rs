//! Notices when old members run beside a restored cluster.
//!
//! Whoever has a backup has the CA, and a drill looks like a real restore. So nothing that a cluster is told stops it.
//! It stops only if it calls one of its own present members, and finds a store that was restored there. No clock takes
//! part in that decision. Any other split is reported on both sides, and the operator chooses.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_join::{Address, Node, enroll, now, pb};
use cfgstore_store::{Put, Txn, TxnOp};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::Join;
use super::records::{Records, key_of};
use super::tokens::DAY_SECS;
use crate::context::split::{SUCCESSOR_KEY, Successor};

/// Longer than an election or a restart, which are no reason to search.
const SEARCH_SECS: u64 = 6;
const PATIENCE: Duration = Duration::from_secs(3);
/// In time, the former members' addresses go to other machines.
const FORMER_MEMBERS_SECS: u64 = 30 * DAY_SECS;
const MAX_ENDPOINT_BYTES: usize = 300;

fn claim(request: &pb::DiscoverRequest) -> String {
    format!("{} {}", request.cluster_id, request.restored_at)
}

impl Join {
    /// Searches at the start, and while a member is missing. Never returns.
    pub(super) async fn watch_for_successor(self: Arc<Self>) {
        let (ctx, mut missing_secs) = (&self.ctx, SEARCH_SECS);
        loop {
            if missing_secs == SEARCH_SECS && ctx.successor().is_none() {
                let found = self.find_successor().await;
                ctx.split.lock().ignore_poison().successor = found;
            }
            if let (Some(seen), None) = (ctx.successor(), ctx.stored_successor()) {
                let (value, mut txn) = (serde_json::to_vec(&seen).unwrap_or_default(), Txn::default());
                txn.success
                    .push(TxnOp::Put(Put::new(SUCCESSOR_KEY.into(), value.into())));
                if self.commit(txn, 0).await.is_ok() {
                    tracing::error!(
                        restored = seen.name,
                        "a restore has superseded this cluster, so writes stop"
                    );
                }
            }
            sleep(Duration::from_secs(1)).await;
            // Each member searches if there is no leader, or if an alarm keeps the leader from storing what it finds.
            let lacks_one = ctx
                .member
                .stats()
                .peers()
                .values()
                .any(|it| !it.active.load(Relaxed));
            let is_alone = !ctx.member.has_leader() || !ctx.member.state().alarms().is_empty();
            let searches = is_alone || lacks_one && ctx.member.status().is_leader;
            missing_secs = if searches {
                missing_secs % SEARCH_SECS + 1
            } else {
                0
            };
        }
    }

    async fn find_successor(&self) -> Option<Successor> {
        let state = self.ctx.member.state();
        let ancestors = &state.ancestors().to_vec();
        let records = self.ctx.short_work.run(move || Records::of(&state)).await.ok()?;
        // A machine that is joining still runs its previous store.
        let started = &self.members();
        let answers = records.nodes().map(|(key, it)| async move {
            let address = it.address.as_ref().filter(|at| started.contains(at))?;
            let other = self.other_cluster(address, &Default::default()).await?;
            let is_older = ancestors.iter().any(|it| it.cluster_id == other.cluster_id);
            (other.is_restored && other.is_writable && !is_older).then(|| Successor {
                name: it.name.clone(),
                record: String::from_utf8_lossy(&key_of("key/", key)).into_owned(),
            })
        });
        join_all(answers).await.into_iter().flatten().next()
    }

    /// Announces a restored member to the members that it has replaced, and notes those that answer. Never returns.
    pub(super) async fn watch_former_members(self: Arc<Self>, node: Node) {
        loop {
            let (present, mut former) = (self.members(), node.former_members.clone());
            former.retain(|it| !present.contains(it) && now() < node.founded + FORMER_MEMBERS_SECS);
            let request = former
                .first()
                .and_then(|_| self.announcement(&node))
                .unwrap_or_default();
            let answers = join_all(former.iter().map(|at| self.other_cluster(at, &request))).await;
            let running = former.iter().zip(answers).filter(|it| it.1.is_some());
            self.ctx.split.lock().ignore_poison().remnants = running.map(|it| it.0.endpoint()).collect();
            sleep(Duration::from_secs(SEARCH_SECS)).await;
        }
    }

    fn announcement(&self, node: &Node) -> Option<pb::DiscoverRequest> {
        let mut request = pb::DiscoverRequest {
            restored_at: node.address.as_ref()?.endpoint(),
            cluster_id: self.ctx.cluster_id(),
            proof: None,
        };
        request.proof = self.keychain().ok()?.prove(&claim(&request)).ok();
        Some(request)
    }

    /// Ignores a caller that lacks the key of the CA.
    pub(super) fn note_announcement(&self, request: &pb::DiscoverRequest) -> Option<()> {
        let at = Some(&request.restored_at).filter(|it| it.len() < MAX_ENDPOINT_BYTES)?;
        let signer = enroll::verify(request.proof.as_ref(), &claim(request)).ok()?;
        self.keychain().ok()?.keys.get(&signer.fingerprint())?;
        if request.cluster_id != self.ctx.cluster_id() && self.members().iter().all(|it| it.endpoint() != *at)
        {
            self.ctx.split.lock().ignore_poison().copy =
                Some((at.escape_default().to_string(), Instant::now()));
        }
        Some(())
    }

    /// Returns the answer of a member that has this cluster's CA, but another store.
    async fn other_cluster(
        &self,
        at: &Address,
        request: &pb::DiscoverRequest,
    ) -> Option<pb::DiscoverResponse> {
        let asking = async {
            // The client would keep trying a closed port.
            cfgstore_join::dial(&at.endpoint()).await?;
            enroll::anonymous(&self.folder, &at.endpoint())?
                .discover(request)
                .await
        };
        let answer = timeout(PATIENCE, asking).await.ok()?.ok();
        answer.filter(|it| ![0, self.ctx.cluster_id()].contains(&it.cluster_id))
    }
}
