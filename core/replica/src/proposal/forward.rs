//! Takes proposals from the queue to the leader: this member, or another.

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
use crate::raft::codec::BatchBuilder;
use crate::raft::state_machine::Published;

/// How often the leader looks whether the store's time has passed.
const LOOK_AT_TIME: Duration = Duration::from_secs(3600);
/// How far the store's time may fall behind the clock, in milliseconds.
const BEHIND_MS: i64 = 23 * 3600 * 1000;

/// The task.
pub(crate) struct Forward {
    pub(crate) leadership: Leadership,
    pub(crate) peers: Peers,
    pub(crate) proposer: Proposer,
    pub(crate) appender: Appender,
    pub(crate) pending: Pending,
    pub(crate) published: Published,
    pub(crate) deliver: Deliver,
    /// How long a proposal waits for a leader that takes it.
    pub(crate) patience: Duration,
    /// How long to wait after a refusal.
    pub(crate) backoff: Duration,
}

/// What the task knows from one turn to the next.
struct Progress {
    stream: Option<ProposeStream>,
    /// A leader that refused, or could not be reached, is left alone until then.
    hold: Option<(Leader, Instant)>,
}

impl Forward {
    /// Runs until Raft ends.
    pub(crate) async fn run(self) {
        let mut changes = self.leadership.raft().server_metrics();
        let (refused, mut refusals) = tokio::sync::mpsc::unbounded_channel::<(Leader, u64)>();
        let mut progress = Progress {
            stream: None,
            hold: None,
        };
        let mut looks_at_time = tokio::time::interval(LOOK_AT_TIME);
        looks_at_time.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let leader = self.leadership.newest();
            let routed = match leader {
                Some(leader) if progress.is_held(leader) => false,
                Some(leader) if leader.id == self.leadership.own_id() => {
                    progress.stream = None;
                    self.append_all(leader, &refused);
                    true
                }
                Some(leader) => self.send_all(leader, &mut progress),
                None => {
                    progress.stream = None;
                    false
                }
            };
            let again = if routed { None } else { self.give_up() };
            let held = progress.hold.map(|(_, until)| until);
            tokio::select! {
                () = self.proposer.woken() => {}
                changed = changes.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
                Some((leader, sequence)) = refusals.recv() => {
                    self.pending.refused(sequence);
                    progress.hold = Some((leader, Instant::now() + self.backoff));
                }
                event = next_event(&mut progress.stream) => self.obey(event, &mut progress),
                _ = looks_at_time.tick() => self.pass_time(),
                () = sleep_until(again) => {}
                () = sleep_until(held) => progress.hold = None,
            }
        }
    }

    /// The next proposal for this leader. What was decided by another one is void, and answered so.
    fn take(&self, leader: Leader) -> Option<(Proposal, InFlight)> {
        loop {
            let (proposal, place) = self.proposer.take()?;
            if proposal.is_valid_under(leader) {
                return Some((proposal, place));
            }
            let error = ProposeError::NoLeader {
                leader_id: Some(leader.id),
            };
            self.deliver.run(move || proposal.answer(Err(error)));
        }
    }

    /// This member leads.
    fn append_all(&self, leader: Leader, refused: &tokio::sync::mpsc::UnboundedSender<(Leader, u64)>) {
        while let Some((proposal, place)) = self.take(leader) {
            let (sequence, batch) = self.pending.send(leader.term, proposal, place);
            let refused = refused.clone();
            self.appender.offer(leader, batch, move |appended| {
                if appended == Appended::Refused {
                    // The task may have ended.
                    let _ = refused.send((leader, sequence));
                }
            });
        }
    }

    /// Appends a batch without commands if nobody has written for a day, and this member leads. The store takes its time from what is
    /// written, and does not believe a clock that is too far ahead of it ([`cfgstore_store::StoreTime`]).
    fn pass_time(&self) {
        let now = self.proposer.clock.unix_ms();
        let behind_ms = now.saturating_sub(self.published.state().time().unix_ms);
        if behind_ms >= BEHIND_MS
            && let Some(Mandate(leader)) = self.leadership.mandate()
        {
            let batch = BatchBuilder::new().finish(now, self.pending.next_origin());
            self.appender.offer(leader, batch, |_| {});
        }
    }

    /// Another member leads. False while it can't be reached.
    fn send_all(&self, leader: Leader, progress: &mut Progress) -> bool {
        if progress
            .stream
            .as_ref()
            .is_some_and(|stream| stream.leader != leader)
        {
            progress.stream = None;
        }
        let Some(stream) = &progress.stream else {
            if self.proposer.oldest().is_some() || self.pending.is_open(leader.term) {
                progress.stream = Some(ProposeStream::start(&self.peers, leader));
            }
            return false;
        };
        if !stream.is_open {
            return false;
        }
        while let Some((proposal, place)) = self.take(leader) {
            let (sequence, batch) = self.pending.send(leader.term, proposal, place);
            stream.send(pb::ProposeRequest {
                sequence,
                term: leader.term,
                batch: batch.0.encoded.clone(),
            });
        }
        true
    }

    fn obey(&self, event: StreamEvent, progress: &mut Progress) {
        let Some(stream) = &mut progress.stream else {
            return;
        };
        let leader = stream.leader;
        match event {
            StreamEvent::Open => {
                stream.is_open = true;
                if self.pending.is_open(leader.term) {
                    // Something was sent on a stream that broke. Nothing of that is appended any more once this is: so
                    // when it is applied, what has not been applied before is lost.
                    let origin = self.pending.next_origin();
                    let batch = BatchBuilder::new().finish(self.proposer.clock.unix_ms(), origin);
                    stream.send(pb::ProposeRequest {
                        sequence: origin.sequence,
                        term: leader.term,
                        batch: batch.0.encoded.clone(),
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
                                "the leader cannot read what this member sends: run the same version on all"
                                    .to_owned(),
                        },
                    ),
                    Reason::NotLeader | Reason::TooManyRequests | Reason::ShuttingDown => {
                        self.pending.refused(sequence);
                    }
                }
                progress.hold = Some((leader, Instant::now() + self.backoff));
                if !is_proposal {
                    // It asked after what was lost with an earlier stream, whose places are taken until that is known: another
                    // stream asks again. A leader refuses until a majority answers it, and goes on in the same term.
                    progress.stream = None;
                }
            }
            StreamEvent::Closed => {
                progress.stream = None;
                progress.hold = Some((leader, Instant::now() + self.backoff));
            }
        }
    }

    /// There is nobody to write. Answers those who have waited for too long; says when to look again.
    fn give_up(&self) -> Option<Instant> {
        if self.proposer.is_closed() {
            self.proposer.fail_queued();
            return None;
        }
        let now = std::time::Instant::now();
        let expired = now
            .checked_sub(self.patience)
            .map(|limit| self.proposer.expired(limit));
        let leader_id = self.leadership.present();
        for proposal in expired.into_iter().flatten() {
            self.deliver
                .run(move || proposal.answer(Err(ProposeError::NoLeader { leader_id })));
        }
        self.proposer
            .oldest()
            .map(|oldest| Instant::from_std(oldest + self.patience))
    }
}

impl Progress {
    fn is_held(&self, leader: Leader) -> bool {
        self.hold.is_some_and(|(held, _)| held == leader)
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
