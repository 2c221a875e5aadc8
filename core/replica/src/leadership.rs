//! This member's view of the leader.
//!
//! A leader expires leases, compacts history, records notifications and promotes learners based on its own
//! clock and state. It may have been paused or partitioned while another member led. Each such decision is
//! therefore bound to its term ([`Mandate`]): the command is appended in that term or dropped, and is never
//! forwarded to another leader.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cfgstore_common::IgnorePoison;
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::Fatal;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use tokio::sync::Notify;
use tokio::time::MissedTickBehavior;
use tonic::Status;

use crate::raft::types::{Raft, TypeConfig};
use crate::stats::Counters;

/// A leader of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leader {
    pub(crate) term: u64,
    pub(crate) id: u64,
}

/// This member's leadership of one term. It binds commands to that term in
/// [`Member::propose_in_order_as_leader`](crate::Member::propose_in_order_as_leader).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mandate(pub(crate) Leader);

/// A follower receives its leader's messages, but its own calls get no response.
#[derive(Clone, Copy)]
pub(crate) struct Blocked {
    pub(crate) leader: Leader,
    /// Whether the follower can call a majority of the voters, so that it could lead.
    pub(crate) reaches_majority: bool,
}

/// Time of the last message from the leader. Raft itself reports a dead leader until a new one is elected.
#[derive(Clone)]
pub(crate) struct Contact {
    started: Instant,
    /// Milliseconds after `started`, plus one. 0 means that no message has arrived.
    last_message: Arc<AtomicU64>,
}

impl Contact {
    pub(crate) fn new() -> Self {
        Self {
            started: Instant::now(),
            last_message: Arc::default(),
        }
    }

    /// Records a message from the leader.
    pub(crate) fn note(&self) {
        self.last_message
            .store(self.started.elapsed().as_millis() as u64 + 1, Relaxed);
    }

    fn within(&self, limit: Duration) -> bool {
        let last_message = self.last_message.load(Relaxed);
        last_message > 0
            && self.started.elapsed().as_millis() as u64 + 1 - last_message <= limit.as_millis() as u64
    }
}

/// This member's view of the leader. Clones share it.
#[derive(Clone)]
pub(crate) struct Leadership {
    raft: Raft,
    /// Raft's vote and leader. Subscribing for each response would cost more than reading them.
    server: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    own_id: u64,
    contact: Contact,
    /// A leader that is silent for this long is considered lost.
    contact_timeout: Duration,
    suspicion: Arc<Notify>,
    /// The newest term in which this member has asked another one to take over.
    resigned_term: Arc<AtomicU64>,
    blocked: Arc<Mutex<Option<Blocked>>>,
    /// The term and the membership's log index for which this member awaits its first majority, and since when.
    unconfirmed: Arc<Mutex<([u64; 2], Instant)>>,
}

impl Leadership {
    pub(crate) fn new(raft: Raft, own_id: u64, contact: Contact, contact_timeout: Duration) -> Self {
        Self {
            server: raft.server_metrics(),
            raft,
            own_id,
            contact,
            contact_timeout,
            suspicion: Arc::default(),
            resigned_term: Arc::default(),
            blocked: Arc::default(),
            unconfirmed: Arc::new(Mutex::new(([0; 2], Instant::now()))),
        }
    }

    pub(crate) fn raft(&self) -> &Raft {
        &self.raft
    }

    pub(crate) fn own_id(&self) -> u64 {
        self.own_id
    }

    pub(crate) fn term(&self) -> u64 {
        self.server.borrow_watched().vote.leader_id.term
    }

    /// Returns the leader of the newest term, even if it is unreachable.
    pub(crate) fn newest(&self) -> Option<Leader> {
        let metrics = self.server.borrow_watched();
        let term = metrics.vote.leader_id.term;
        metrics.current_leader.map(|id| Leader { term, id })
    }

    /// Returns the leader if it is alive: either this member with a responding quorum, or another member that
    /// was recently in contact.
    pub(crate) fn present(&self) -> Option<u64> {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        let leader = metrics.current_leader?;
        let present = if leader == self.own_id {
            let alone = metrics.membership_config.voter_ids().take(2).count() < 2;
            let silence = || match &metrics.last_quorum_acked {
                Some(at) => at.elapsed(),
                None => {
                    let membership = metrics.membership_config.log_id().map_or(0, |it| it.index);
                    self.unconfirmed_for([metrics.current_term, membership])
                }
            };
            alone || silence() <= self.contact_timeout
        } else {
            self.contact.within(self.contact_timeout)
        };
        present.then_some(leader)
    }

    /// Raft does not count votes as responses, so a leader whose voters die right after its election never has one.
    fn unconfirmed_for(&self, term_and_membership: [u64; 2]) -> Duration {
        let mut unconfirmed = self.unconfirmed.lock().ignore_poison();
        if unconfirmed.0 != term_and_membership {
            *unconfirmed = (term_and_membership, Instant::now());
        }
        unconfirmed.1.elapsed()
    }

    /// Asks member `to` to take over. Raft then accepts no writes and sends no heartbeats for the rest of the
    /// term, so a transfer that fails ends with the followers' election timeout.
    pub(crate) async fn resign(&self, to: u64) -> Result<(), Fatal<TypeConfig>> {
        if let Some(leader) = self.newest().filter(|leader| leader.id == self.own_id) {
            self.raft.trigger().transfer_leader(to).await?;
            // If the caller cancels before Raft has the request, this member still leads.
            self.resigned_term.fetch_max(leader.term, Relaxed);
        }
        Ok(())
    }

    /// Returns whether this member has resigned in `term`. It must then send nothing that postpones an election.
    pub(crate) fn has_resigned(&self, term: u64) -> bool {
        self.resigned_term.load(Relaxed) == term
    }

    pub(crate) fn set_blocked(&self, blocked: Option<Blocked>) {
        *self.blocked.lock().ignore_poison() = blocked;
    }

    /// Returns `None` unless this member cannot call the newest leader.
    pub(crate) fn blocked(&self) -> Option<Blocked> {
        let blocked = *self.blocked.lock().ignore_poison();
        blocked.filter(|it| Some(it.leader) == self.newest())
    }

    /// Reports a sign that the leader may have died, which [`crate::failover`] then checks.
    pub(crate) fn suspect(&self) {
        self.suspicion.notify_one();
    }

    /// Waits for a call of [`Leadership::suspect`].
    pub(crate) async fn suspected(&self) {
        self.suspicion.notified().await;
    }

    /// Waits for the leader's response. Fails after `limit` or when the leader changes.
    pub(crate) async fn await_response<T>(
        &self,
        limit: Duration,
        response: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        tokio::select! {
            response = response => response,
            () = self.changed(self.newest(), limit) => Err(Status::unavailable("the leader did not respond in time")),
        }
    }

    /// Sends heartbeats while this member leads. Runs as a task. The interval of openraft is too long for
    /// this, because it is also the heartbeat timeout and must allow for high-latency links.
    ///
    /// A heartbeat that is sent more than one interval late, for example under CPU overload, is counted as a
    /// failure. Whether it arrives does not affect the count.
    ///
    /// With each heartbeat, `note_quorum` receives whether a majority has responded recently.
    pub(crate) async fn send_heartbeats(
        self,
        interval: Duration,
        counters: Arc<Counters>,
        note_quorum: impl Fn(bool),
    ) {
        let mut ticks = tokio::time::interval(interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let due = ticks.tick().await;
            let leads = self.newest().is_some_and(|leader| leader.id == self.own_id);
            if leads {
                note_quorum(self.present() == Some(self.own_id));
            }
            if leads && due.elapsed() > interval {
                counters.heartbeat_send_failures.fetch_add(1, Relaxed);
            }
            if leads && self.raft.trigger().heartbeat().await.is_err() {
                // Raft has stopped.
                return;
            }
        }
    }

    /// Returns a mandate if this member leads and a majority responds to it.
    pub(crate) fn mandate(&self) -> Option<Mandate> {
        // The term is read first. If the leader changes before the second check, the mandate is already
        // invalid, which is safe.
        let leader = self.newest().filter(|leader| leader.id == self.own_id)?;
        (self.present() == Some(self.own_id)).then_some(Mandate(leader))
    }

    /// Waits until the leader differs from `before` or `limit` has passed.
    pub(crate) async fn changed(&self, before: Option<Leader>, limit: Duration) {
        let mut receiver = self.raft.server_metrics();
        let change = async {
            while self.newest() == before {
                if receiver.changed().await.is_err() {
                    // Raft has stopped, so the leader will not change.
                    return std::future::pending().await;
                }
            }
        };
        // The caller checks again in both cases.
        let _ = tokio::time::timeout(limit, change).await;
    }
}
