//! Forwards a membership change to the leader and waits until this member has applied it.

use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1::leader_client::LeaderClient;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::runtime::Handle;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout_at};
use tonic::Status;

use super::lead::{ChangeResult, Coordinator};
use super::{Change, wire};
use crate::MemberConfig;
use crate::cluster::MembershipError;
use crate::peer::link::Peers;
use crate::raft::state_machine::Published;
use crate::raft::types::Raft;

/// Maximum delay before a change is retried.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Requests membership changes. Clones share the state.
#[derive(Clone)]
pub(crate) struct Changes {
    pub(crate) lead: Coordinator,
    raft: Raft,
    peers: Peers,
    published: Published,
    /// Runtime of the Raft thread, on which all peer calls must run.
    runtime: Handle,
    timeout: Duration,
}

/// Aborts a task on drop.
struct AbortOnDrop(AbortHandle);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// Result of one attempt.
enum Attempt {
    Finished(ChangeResult),
    /// There was no leader, or contact with it was lost.
    Lost {
        maybe_applied: bool,
    },
}

impl Changes {
    pub(crate) fn new(
        config: &MemberConfig,
        lead: Coordinator,
        raft: Raft,
        peers: Peers,
        published: Published,
        runtime: Handle,
    ) -> Self {
        Self {
            lead,
            raft,
            peers,
            published,
            runtime,
            timeout: Duration::from_millis(config.propose_timeout_ms),
        }
    }

    /// Sends a change to the leader and waits until this member has applied it. Dropping the future cancels a
    /// change that the leader has not started, so the caller can retry with another member id.
    pub(crate) async fn change(&self, change: Change) -> Result<(), MembershipError> {
        let this = self.clone();
        let changing = self.runtime.spawn(async move { this.change_here(change).await });
        let _until_dropped = AbortOnDrop(changing.abort_handle());
        changing.await.unwrap_or(Err(MembershipError::ShuttingDown))
    }

    /// Transfers leadership. Fails unless this member leads.
    pub(crate) async fn move_leader(&self, to: u64) -> Result<(), MembershipError> {
        let lead = self.lead.clone();
        let moving = async move { lead.execute(&Change::MoveLeader { to: Some(to) }).await };
        let moved = self.runtime.spawn(moving).await;
        moved.unwrap_or(Err(MembershipError::ShuttingDown)).map(|_| ())
    }

    async fn change_here(&self, change: Change) -> Result<(), MembershipError> {
        let deadline = Instant::now() + self.timeout;
        let mut maybe_applied = false;
        let mut seen_leader = false;
        let index = loop {
            if Instant::now() >= deadline {
                return Err(if seen_leader {
                    self.timed_out()
                } else {
                    MembershipError::NoLeader
                });
            }
            let leader = self.raft.metrics().borrow_watched().current_leader;
            let attempt = match leader {
                Some(leader) => {
                    seen_leader = true;
                    self.attempt(leader, &change, deadline).await
                }
                None => Attempt::Lost { maybe_applied: false },
            };
            match attempt {
                Attempt::Finished(Ok(index)) => break index,
                Attempt::Finished(Err(error)) if maybe_applied && is_done(&change, &error) => {
                    break self.published.position().index();
                }
                Attempt::Finished(Err(error)) => return Err(error),
                Attempt::Lost { maybe_applied: maybe } => maybe_applied |= maybe,
            }
            // Every request to a former leader updates its metrics, so retry early only if the leader has
            // changed.
            let mut receiver = self.raft.metrics();
            let another = async {
                while receiver.borrow_watched().current_leader == leader {
                    if receiver.changed().await.is_err() {
                        return false;
                    }
                }
                true
            };
            if let Ok(false) = tokio::time::timeout(RETRY_DELAY, another).await {
                return Err(MembershipError::ShuttingDown);
            }
        };
        if change
            == (Change::Remove {
                id: self.peers.own_id(),
            })
        {
            // A removed member does not learn through the log that its removal was committed.
            return Ok(());
        }
        let mut applied = self.published.applied_index();
        match timeout_at(deadline, applied.wait_for(|applied| *applied >= index)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(MembershipError::ShuttingDown),
            Err(_) => Err(self.timed_out()),
        }
    }

    fn timed_out(&self) -> MembershipError {
        MembershipError::Timeout {
            timeout_ms: self.timeout.as_millis() as u64,
        }
    }

    async fn attempt(&self, leader: u64, change: &Change, deadline: Instant) -> Attempt {
        let made = if leader == self.peers.own_id() {
            self.lead.execute(change).await
        } else {
            match self.send_to_leader(leader, change, deadline).await {
                Ok(made) => made,
                Err(_) => return Attempt::Lost { maybe_applied: true },
            }
        };
        match made {
            // This error also occurs when leadership is lost during the change.
            Err(MembershipError::NotLeader) => Attempt::Lost { maybe_applied: true },
            made => Attempt::Finished(made),
        }
    }

    async fn send_to_leader(
        &self,
        leader: u64,
        change: &Change,
        deadline: Instant,
    ) -> Result<ChangeResult, Status> {
        let peer = self.peers.peer(leader, None);
        let (channel, generation) = self.peers.channel(&peer, &peer.leader)?;
        let request = self.peers.request(&peer, wire::from_change(change));
        let mut client = LeaderClient::new(channel);
        match timeout_at(deadline, client.change_membership(request)).await {
            Ok(Ok(response)) => Ok(wire::to_result(response.into_inner())),
            Ok(Err(status)) => {
                self.peers.failed(&peer.leader, generation, &status);
                Err(status)
            }
            Err(_) => Err(Status::unavailable("the leader did not respond in time")),
        }
    }
}

/// Returns whether this error of a retry means that an earlier attempt succeeded.
fn is_done(change: &Change, error: &MembershipError) -> bool {
    matches!(
        (change, error),
        (Change::Remove { .. }, MembershipError::NotFound { .. })
            | (Change::Promote { .. }, MembershipError::NotLearner { .. })
    )
}
