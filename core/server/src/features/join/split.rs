//! Notices a *split*: members of the old cluster still run beside a cluster that was restored from its backup.
//!
//! The old cluster should then stop its writes, but a message from the restored one must not make it stop. Whoever has
//! a backup has the key of the certificate authority (CA), and a practice restore looks like a real one. So the old
//! cluster stops only if it calls the address of one of its own members, and finds a restored store there, its
//! *successor*. No clock takes part in that decision.
//!
//! For any other split, the restored cluster sends an *announcement* to the former members. Both sides then report the
//! split in their status, and the operator chooses.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use cfgstore_join::{Address, Node, enroll, now, pb};
use cfgstore_store::{Put, Txn, TxnOp};
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::Join;
use super::records::{JoinRecords, record_key};
use super::tokens::DAY_SECS;
use crate::context::split::{SUCCESSOR_KEY, Successor};

/// The time between two searches. It is longer than an election or a restart, which are no reason to search.
const SEARCH_INTERVAL_SECS: u64 = 6;
const DISCOVER_TIMEOUT: Duration = Duration::from_secs(3);
/// A restored cluster calls the former members only for this long, because their addresses go to other machines in
/// time.
const ANNOUNCE_DURATION_SECS: u64 = 30 * DAY_SECS;
const MAX_ENDPOINT_BYTES: usize = 300;

/// Returns the text that the proof of an announcement signs.
fn text_to_sign(request: &pb::DiscoverRequest) -> String {
    format!("{} {}", request.cluster_id, request.restored_at)
}

impl Join {
    /// Searches for a successor at the start, and again while a member is missing. Never returns.
    pub(super) async fn watch_for_successor(self: Arc<Self>) {
        let ctx = &self.ctx;
        // This counts the consecutive seconds with a reason to search: 1, 2, ..., `SEARCH_INTERVAL_SECS`, and then 1
        // again. A search runs each time it reaches `SEARCH_INTERVAL_SECS`. It starts there, so that the first search
        // is immediate.
        let mut suspicious_secs = SEARCH_INTERVAL_SECS;
        loop {
            if suspicious_secs == SEARCH_INTERVAL_SECS && ctx.successor().is_none() {
                let successor = self.find_successor().await;
                ctx.split.lock().ignore_poison().successor = successor;
            }
            // A successor that only this member knows is stored, with a retry each second.
            if let (Some(successor), None) = (ctx.successor(), ctx.stored_successor()) {
                self.store_successor(successor).await;
            }

            sleep(Duration::from_secs(1)).await;
            suspicious_secs = if self.has_reason_to_search() {
                suspicious_secs % SEARCH_INTERVAL_SECS + 1
            } else {
                0
            };
        }
    }

    /// Tells the other members of a successor, by writing it to the store.
    async fn store_successor(&self, successor: Successor) {
        let json = serde_json::to_vec(&successor).unwrap_or_default();
        let txn = Txn {
            success: vec![TxnOp::Put(Put::new(SUCCESSOR_KEY.into(), json.into()))],
            ..Txn::default()
        };
        let first_attempt = 0;
        if self.commit(txn, first_attempt).await.is_ok() {
            tracing::error!(
                restored = successor.name,
                "a restore has superseded this cluster, so writes stop"
            );
        }
    }

    /// Returns whether this member should search for a successor. The leader searches while a member is missing. Each
    /// member searches for itself if there is no leader, or if an alarm keeps the leader from storing what it finds.
    fn has_reason_to_search(&self) -> bool {
        let member = &self.ctx.member;
        let is_peer_missing = member
            .stats()
            .peers()
            .values()
            .any(|peer| !peer.active.load(Relaxed));
        let is_on_its_own = !member.has_leader() || !member.state().alarms().is_empty();
        is_on_its_own || (is_peer_missing && member.status().is_leader)
    }

    /// Calls each of this cluster's members, and returns the first at whose address a restored store takes writes.
    async fn find_successor(&self) -> Option<Successor> {
        let state = self.ctx.member.state();
        let ancestors = &state.ancestors().to_vec();
        let records = self
            .ctx
            .short_work
            .run(move || JoinRecords::of(&state))
            .await
            .ok()?;

        // Only members that have started are called, because a machine that is joining still runs its previous store.
        let started = &self.members();
        let responses = records.nodes().map(|(key, identity)| async move {
            let address = identity
                .address
                .as_ref()
                .filter(|address| started.contains(address))?;
            let no_announcement = pb::DiscoverRequest::default();
            let other = self.probe_other_cluster(address, &no_announcement).await?;
            // The other cluster may be the one from whose backup this one was restored. It is then no successor, even
            // if it says that it was restored too, as it does after an earlier restore.
            let is_ancestor = ancestors
                .iter()
                .any(|ancestor| ancestor.cluster_id == other.cluster_id);
            if !other.is_restored || !other.is_writable || is_ancestor {
                return None;
            }
            Some(Successor {
                name: identity.name.clone(),
                // This is the key of that member's identity. Writes resume once the member, and so this key, is
                // removed.
                record: String::from_utf8_lossy(&record_key("key/", key)).into_owned(),
            })
        });
        join_all(responses).await.into_iter().flatten().next()
    }

    /// Announces a restored member to the members that it has replaced, and notes those that answer. Never returns.
    pub(super) async fn announce_to_former_members(self: Arc<Self>, node: Node) {
        loop {
            let present = self.members();
            let mut former = node.former_members.clone();
            former.retain(|address| {
                !present.contains(address) && now() < node.founded + ANNOUNCE_DURATION_SECS
            });

            // Signing is skipped if there is nobody to call.
            let request = if former.is_empty() {
                pb::DiscoverRequest::default()
            } else {
                self.signed_announcement(&node).unwrap_or_default()
            };
            let responses = join_all(
                former
                    .iter()
                    .map(|address| self.probe_other_cluster(address, &request)),
            )
            .await;

            // `remnants` are the former members that still run, which the cluster's status reports.
            let running = former
                .iter()
                .zip(responses)
                .filter(|(_, response)| response.is_some());
            self.ctx.split.lock().ignore_poison().remnants =
                running.map(|(address, _)| address.endpoint()).collect();
            sleep(Duration::from_secs(SEARCH_INTERVAL_SECS)).await;
        }
    }

    /// Returns the request that says where this restored cluster runs, signed with the key of the CA.
    fn signed_announcement(&self, node: &Node) -> Option<pb::DiscoverRequest> {
        let mut request = pb::DiscoverRequest {
            restored_at: node.address.as_ref()?.endpoint(),
            cluster_id: self.ctx.cluster_id(),
            proof: None,
        };
        request.proof = self.keychain().ok()?.sign_claim(&text_to_sign(&request)).ok();
        Some(request)
    }

    /// Remembers, for the cluster's status, that a restored copy has announced itself from outside of the membership.
    pub(super) fn record_announcement(&self, request: &pb::DiscoverRequest) {
        let endpoint = &request.restored_at;
        if endpoint.len() >= MAX_ENDPOINT_BYTES || !self.is_signed_by_ca(request) {
            return;
        }

        let is_other_cluster = request.cluster_id != self.ctx.cluster_id();
        if is_other_cluster && self.members().iter().all(|member| member.endpoint() != *endpoint) {
            self.ctx.split.lock().ignore_poison().copy =
                Some((endpoint.escape_default().to_string(), Instant::now()));
        }
    }

    fn is_signed_by_ca(&self, request: &pb::DiscoverRequest) -> bool {
        let Ok(signer) = enroll::verify_proof(request.proof.as_ref(), &text_to_sign(request)) else {
            return false;
        };
        self.keychain()
            .is_ok_and(|keychain| keychain.keys.contains_key(&signer.fingerprint()))
    }

    /// Calls an address. Returns the answer only if a server there has this cluster's CA, but another cluster id.
    async fn probe_other_cluster(
        &self,
        address: &Address,
        request: &pb::DiscoverRequest,
    ) -> Option<pb::DiscoverResponse> {
        let discovering = async {
            // The client would keep trying a closed port, so a plain connection comes first.
            cfgstore_join::dial(&address.endpoint()).await?;
            enroll::anonymous_client(&self.folder, &address.endpoint())?
                .discover(request)
                .await
        };
        let response = timeout(DISCOVER_TIMEOUT, discovering).await.ok()?.ok();
        response.filter(|response| response.cluster_id != 0 && response.cluster_id != self.ctx.cluster_id())
    }
}
