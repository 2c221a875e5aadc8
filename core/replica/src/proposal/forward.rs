//! Sends queued proposals to the leader, which may be this member.

use std::time::Duration;

use cfgstore_proto::cfgstore::peer::v1 as pb;
use cfgstore_proto::cfgstore::peer::v1::refusal::Reason;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, MissedTickBehavior};

use crate::error::ProposeError;
use crate::leadership::{Leader, Leadership, Mandate};
use crate::peer::leader::{ProposeStream, StreamEvent};
use crate::peer::link::Peers;
use crate::proposal::append::{Appended, Appender};
use crate::proposal::deliver::Deliver;
use crate::proposal::pending::Pending;
use crate::proposal::queue::{InFlight, Proposal, Proposer};
use crate::raft::codec::{BatchBuilder, decode_batch};
use crate::raft::state_machine::Published;

/// How often the leader checks whether the store's time lags behind the clock.
const TIME_CHECK_INTERVAL: Duration = Duration::from_secs(3600);
/// How far the store's time may fall behind the clock, in milliseconds.
const BEHIND_MS: i64 = 23 * 3600 * 1000;

/// Dependencies and settings of the forwarding task.
pub(crate) struct Forward {
    pub(crate) leadership: Leadership,
    pub(crate) peers: Peers,
    pub(crate) proposer: Proposer,
    pub(crate) appender: Appender,
    pub(crate) pending: Pending,
    pub(crate) published: Published,
    pub(crate) deliver: Deliver,
    /// How long a proposal waits for a leader that accepts it.
    pub(crate) leader_timeout: Duration,
    /// How long to wait after a refusal.
    pub(crate) backoff: Duration,
}

/// State that the task keeps between iterations.
struct ForwardState {
    stream: Option<ProposeStream>,
    /// A leader that refused a proposal or was unreachable, and the time of the next attempt.
    backoff_until: Option<(Leader, Instant)>,
}

impl Forward {
    /// Forwards proposals until Raft stops.
    pub(crate) async fn run(self) {
        let mut changes = self.leadership.raft().server_metrics();
        let (refused, mut refusals) = tokio::sync::mpsc::unbounded_channel::<(Leader, u64)>();
        let mut state = ForwardState {
            stream: None,
            backoff_until: None,
        };
        let mut time_checks = tokio::time::interval(TIME_CHECK_INTERVAL);
        time_checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let leader = self.leadership.newest();
            let routed = match leader {
                Some(leader) if state.is_backing_off(leader) => false,
                Some(leader) if leader.id == self.leadership.own_id() => {
                    state.stream = None;
                    self.append_all(leader, &refused);
                    true
                }
                Some(leader) => self.send_all(leader, &mut state),
                None => {
                    state.stream = None;
                    false
                }
            };
            let again = if routed { None } else { self.fail_expired() };
            let delayed = state.backoff_until.map(|(_, until)| until);
            tokio::select! {
                () = self.proposer.woken() => {}
                changed = changes.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                Some((leader, sequence)) = refusals.recv() => {
                    self.pending.refused(sequence);
                    state.backoff_until = Some((leader, Instant::now() + self.backoff));
                }
                event = next_event(&mut state.stream) => self.handle_event(event, &mut state),
                _ = time_checks.tick() => self.pass_time(),
                () = sleep_until(again) => {}
                () = sleep_until(delayed) => state.backoff_until = None,
            }
        }
    }

    /// Takes the next proposal for this leader. Fails the proposals that are bound to another term.
    fn take(&self, leader: Leader) -> Option<(Proposal, InFlight)> {
        loop {
            let (proposal, slot) = self.proposer.take()?;
            if proposal.is_valid_under(leader) {
                return Some((proposal, slot));
            }
            let error = ProposeError::NoLeader {
                leader_id: Some(leader.id),
            };
            self.deliver.run(move || proposal.respond(Err(error)));
        }
    }

    /// Offers the queued proposals to the local appender while this member leads.
    fn append_all(&self, leader: Leader, refused: &tokio::sync::mpsc::UnboundedSender<(Leader, u64)>) {
        while let Some((proposal, slot)) = self.take(leader) {
            let (sequence, batch) = self.pending.send(leader.term, proposal, slot);
            let batch = match decode_batch(batch) {
                Ok(batch) => batch,
                Err(error) => {
                    let reason = format!("the proposal was not written: {error}");
                    self.pending
                        .failed(sequence, ProposeError::Unavailable { reason });
                    continue;
                }
            };
            let refused = refused.clone();
            self.appender.offer(leader, batch, move |appended| {
                if appended == Appended::Refused {
                    // The task may have stopped.
                    let _ = refused.send((leader, sequence));
                }
            });
        }
    }

    /// Appends an empty batch if this member leads and nothing was written for about a day. The store takes
    /// its time from batches, and ignores a clock that is too far ahead of that time
    /// ([`cfgstore_store::StoreTime`]).
    fn pass_time(&self) {
        let now = self.proposer.clock.unix_ms();
        let behind_ms = now.saturating_sub(self.published.state().time().unix_ms);
        if behind_ms >= BEHIND_MS
            && let Some(Mandate(leader)) = self.leadership.mandate()
        {
            let batch = BatchBuilder::new().finish(now, self.pending.next_origin());
            let batch = decode_batch(batch).expect("an empty batch is valid");
            self.appender.offer(leader, batch, |_| {});
        }
    }

    /// Sends the queued proposals to a remote leader. Returns `false` while the stream is not open.
    fn send_all(&self, leader: Leader, state: &mut ForwardState) -> bool {
        if state
            .stream
            .as_ref()
            .is_some_and(|stream| stream.leader != leader)
        {
            state.stream = None;
        }
        let Some(stream) = &state.stream else {
            if self.proposer.oldest().is_some() || self.pending.is_open(leader.term) {
                state.stream = Some(ProposeStream::start(&self.peers, leader));
            }
            return false;
        };
        if !stream.is_open {
            return false;
        }
        while let Some((proposal, slot)) = self.take(leader) {
            let (sequence, batch) = self.pending.send(leader.term, proposal, slot);
            stream.send(pb::ProposeRequest {
                sequence,
                term: leader.term,
                batch,
            });
        }
        true
    }

    fn handle_event(&self, event: StreamEvent, state: &mut ForwardState) {
        let Some(stream) = &mut state.stream else {
            return;
        };
        let leader = stream.leader;
        match event {
            StreamEvent::Open => {
                stream.is_open = true;
                if self.pending.is_open(leader.term) {
                    // Proposals were sent on a stream that broke. The leader appends nothing from that stream
                    // after this empty probe batch. Once the probe is applied, all proposals still pending
                    // are known to be lost.
                    let origin = self.pending.next_origin();
                    let batch = BatchBuilder::new().finish(self.proposer.clock.unix_ms(), origin);
                    stream.send(pb::ProposeRequest {
                        sequence: origin.sequence,
                        term: leader.term,
                        batch,
                    });
                }
            }
            StreamEvent::Refused(sequence, refusal) => {
                let is_proposal = self.pending.has(sequence);
                match refusal.reason() {
                    Reason::NoSpace => self.pending.failed(sequence, ProposeError::NoSpace),
                    Reason::Unreadable => self.pending.failed(
                        sequence,
                        ProposeError::Unavailable {
                            reason:
                                "the leader cannot decode this member's proposal: run the same version on \
                                 all members"
                                    .to_owned(),
                        },
                    ),
                    Reason::NotLeader | Reason::TooManyRequests | Reason::ShuttingDown => {
                        self.pending.refused(sequence);
                    }
                }
                state.backoff_until = Some((leader, Instant::now() + self.backoff));
                if !is_proposal {
                    // The probe was refused, and the lost proposals keep their slots until a probe is
                    // applied. A new stream sends a new probe. Waiting for a new term is not enough: a leader
                    // refuses proposals while it lacks a quorum and then continues in the same term.
                    state.stream = None;
                }
            }
            StreamEvent::Closed => {
                self.leadership.suspect();
                state.stream = None;
                state.backoff_until = Some((leader, Instant::now() + self.backoff));
            }
        }
    }

    /// Fails the proposals that have waited too long for a leader. Returns when the next proposal expires.
    fn fail_expired(&self) -> Option<Instant> {
        if self.proposer.is_closed() {
            self.proposer.fail_queued();
            return None;
        }
        let now = std::time::Instant::now();
        let expired = now
            .checked_sub(self.leader_timeout)
            .map(|limit| self.proposer.expired(limit));
        let leader_id = self.leadership.present();
        for proposal in expired.into_iter().flatten() {
            self.deliver
                .run(move || proposal.respond(Err(ProposeError::NoLeader { leader_id })));
        }
        self.proposer
            .oldest()
            .map(|oldest| Instant::from_std(oldest + self.leader_timeout))
    }
}

impl ForwardState {
    fn is_backing_off(&self, leader: Leader) -> bool {
        self.backoff_until.is_some_and(|(delayed, _)| delayed == leader)
    }
}

async fn next_event(stream: &mut Option<ProposeStream>) -> StreamEvent {
    match stream {
        Some(stream) => stream.event().await,
        None => std::future::pending().await,
    }
}

async fn sleep_until(until: Option<Instant>) {
    match until {
        Some(until) => tokio::time::sleep_until(until).await,
        None => std::future::pending().await,
    }
}
