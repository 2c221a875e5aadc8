//! What is asked about leases: the leader alone knows their deadlines, so questions go there, all that queued at once.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_proto::cfgstore::peer::v1 as pb;
use tokio::sync::{Notify, oneshot};
use tonic::Status;

use crate::barrier::Barrier;
use crate::error::ReadError;
use crate::leadership::{Leader, Leadership};
use crate::lease::lessor::Lessor;
use crate::peer::leader;
use crate::peer::link::Peers;
use crate::proposal::deliver::Deliver;
use crate::raft::state_machine::Published;
use crate::stats::Counters;

/// Questions that may wait at once.
const MAX_WAITING: usize = 65_536;

/// What is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Question {
    /// Gives leases their full time again; the answer is that time in seconds, or 0 for one that does not exist.
    Renew,
    /// Seconds that leases have left, -1 for one that does not exist.
    Times,
}

struct Asked {
    question: Question,
    ids: Vec<i64>,
    reply: oneshot::Sender<Result<Vec<i64>, ReadError>>,
}

#[derive(Default)]
struct Queue {
    asked: Vec<Asked>,
    closed: bool,
}

/// The queue of questions. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct LeaseCalls {
    queue: Arc<Mutex<Queue>>,
    wake: Arc<Notify>,
}

/// Answers, where this member leads.
#[derive(Clone)]
pub(crate) struct LeaseDesk {
    pub(crate) barrier: Barrier,
    pub(crate) lessor: Lessor,
    pub(crate) published: Published,
    pub(crate) counters: Arc<Counters>,
}

/// How often leases are looked up for one question, at most.
const LOOKS: usize = 4;

impl LeaseDesk {
    /// Answers as the leader, or not at all.
    ///
    /// Leadership is confirmed after the leases were looked up, and renewed: the process may have been paused before, while
    /// another member led and ended them. Whoever leads after the confirmation gives them their full time, so a client that was
    /// promised it keeps the lease for as long.
    pub(crate) async fn answer(&self, question: Question, ids: &[i64]) -> Result<Vec<i64>, ReadError> {
        let mut before = self.look(question, ids);
        for _ in 1..LOOKS {
            self.confirm().await?;
            // Only now does the state hold every revocation that was acknowledged before the question.
            let is_known = |id: &i64| self.lessor.remaining_secs(*id).is_some();
            let all_known = before.1.iter().all(Option::is_some) && ids.iter().all(is_known);
            if all_known && self.lessor.leader() == before.0 {
                return Ok(self.answered(question, before.1));
            }
            // A lease may have been granted just before the question, and applied here only now.
            let after = self.look(question, ids);
            if after == before && after.0.is_some() {
                return Ok(self.answered(question, after.1));
            }
            before = after;
        }
        Err(ReadError::Unavailable {
            reason: "the leader, or the leases, changed again and again".to_owned(),
        })
    }

    /// What is known of leases, and under which leadership.
    fn look(&self, question: Question, ids: &[i64]) -> (Option<Leader>, Vec<Option<i64>>) {
        let leader = self.lessor.leader();
        let look = |id: &i64| match question {
            Question::Renew => self.lessor.renew(*id),
            Question::Times => self.lessor.remaining_secs(*id),
        };
        (leader, ids.iter().map(look).collect())
    }

    /// Waits until a majority has confirmed, after this call, that this member leads, and until the state holds every entry
    /// before that.
    async fn confirm(&self) -> Result<(), ReadError> {
        let log_id = self.barrier.ask()?.await.map_err(|_| ReadError::ShuttingDown)??;
        let mut applied = self.published.applied_index();
        applied
            .wait_for(|applied| *applied >= log_id.index)
            .await
            .map_err(|_| ReadError::ShuttingDown)?;
        Ok(())
    }

    fn answered(&self, question: Question, leases: Vec<Option<i64>>) -> Vec<i64> {
        let unknown = match question {
            Question::Renew => {
                let renewed = leases.iter().flatten().count() as u64;
                self.counters.leases_renewed.fetch_add(renewed, Relaxed);
                0
            }
            Question::Times => -1,
        };
        leases.into_iter().map(|lease| lease.unwrap_or(unknown)).collect()
    }
}

/// What the task works with.
pub(crate) struct Asking {
    pub(crate) leadership: Leadership,
    pub(crate) peers: Peers,
    pub(crate) desk: LeaseDesk,
    pub(crate) deliver: Deliver,
    /// How long another member may take to answer.
    pub(crate) limit: Duration,
    /// How long to wait after a failure.
    pub(crate) backoff: Duration,
}

impl LeaseCalls {
    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().ignore_poison()
    }

    /// Queues a question. Without a leader it waits.
    pub(crate) fn ask(
        &self,
        question: Question,
        ids: Vec<i64>,
    ) -> Result<oneshot::Receiver<Result<Vec<i64>, ReadError>>, ReadError> {
        let (reply, receiver) = oneshot::channel();
        let mut queue = self.lock();
        if queue.closed {
            return Err(ReadError::ShuttingDown);
        }
        if queue.asked.len() >= MAX_WAITING {
            return Err(ReadError::TooManyRequests);
        }
        queue.asked.push(Asked { question, ids, reply });
        let first = queue.asked.len() == 1;
        drop(queue);
        if first {
            self.wake.notify_one();
        }
        Ok(receiver)
    }

    /// Takes no further questions and answers those waiting.
    pub(crate) fn close(&self) {
        let asked = {
            let mut queue = self.lock();
            queue.closed = true;
            std::mem::take(&mut queue.asked)
        };
        for Asked { reply, .. } in asked {
            // The caller may have given up waiting, here and below.
            let _ = reply.send(Err(ReadError::ShuttingDown));
        }
    }

    /// Asks until the task is dropped.
    pub(crate) async fn run(self, asking: Asking) {
        loop {
            let wake = self.wake.notified();
            let asked = std::mem::take(&mut self.lock().asked);
            if asked.is_empty() {
                wake.await;
                continue;
            }
            let (renewals, times): (Vec<_>, Vec<_>) = asked
                .into_iter()
                .partition(|asked| asked.question == Question::Renew);
            for (question, asked) in [(Question::Renew, renewals), (Question::Times, times)] {
                if asked.is_empty() {
                    continue;
                }
                let ids: Vec<i64> = asked.iter().flat_map(|asked| asked.ids.iter().copied()).collect();
                match asking.ask(question, &ids).await {
                    Ok(answers) if answers.len() == ids.len() => {
                        asking.deliver.run(move || hand_out(asked, answers))
                    }
                    outcome => {
                        tracing::debug!(?outcome, "leases are asked for again");
                        self.put_back(asked);
                        asking.leadership.changed(asking.backoff).await;
                    }
                }
            }
        }
    }

    /// They are asked again, in front: each question may be asked twice.
    fn put_back(&self, mut asked: Vec<Asked>) {
        asked.retain(|asked| !asked.reply.is_closed());
        let mut queue = self.lock();
        if queue.closed {
            return;
        }
        asked.append(&mut queue.asked);
        queue.asked = asked;
    }
}

fn hand_out(asked: Vec<Asked>, answers: Vec<i64>) {
    let mut answers = answers.into_iter();
    for Asked { ids, reply, .. } in asked {
        let _ = reply.send(Ok(answers.by_ref().take(ids.len()).collect()));
    }
}

impl Asking {
    async fn ask(&self, question: Question, ids: &[i64]) -> Result<Vec<i64>, ReadError> {
        let leader = self.leadership.newest().map(|leader| leader.id);
        let Some(leader) = leader.filter(|leader| *leader != self.leadership.own_id()) else {
            return self.desk.answer(question, ids).await;
        };
        let ids = ids.to_vec();
        let answered = match question {
            Question::Renew => {
                let ask =
                    |mut client: leader::Client, request| async move { client.renew_leases(request).await };
                let request = pb::RenewLeasesRequest { ids };
                let answered = leader::call(&self.peers, leader, self.limit, request, ask);
                let answered = self.leadership.answer(self.limit, answered).await;
                answered.map(|response| response.ttl_secs)
            }
            Question::Times => {
                let ask =
                    |mut client: leader::Client, request| async move { client.lease_times(request).await };
                let request = pb::LeaseTimesRequest { ids };
                let answered = leader::call(&self.peers, leader, self.limit, request, ask);
                let answered = self.leadership.answer(self.limit, answered).await;
                answered.map(|response| response.remaining_secs)
            }
        };
        answered.map_err(|status: Status| ReadError::Unavailable {
            reason: status.message().to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_store::Store;

    use super::*;
    use crate::position::Position;
    use crate::raft::types::from_wal_id;
    use crate::wal::format::LogId;

    const OWN: Leader = Leader { term: 3, id: 1 };

    /// A leader with lease 7, whose leadership is confirmed by the test.
    fn desk() -> LeaseDesk {
        let lessor = Lessor::new(OWN.id);
        lessor.follow(OWN, || Store::new().state());
        lessor.granted(7, 10);
        LeaseDesk {
            barrier: Barrier::default(),
            lessor,
            published: Published::new(Position::initial(Store::new().state())),
            counters: Arc::default(),
        }
    }

    async fn confirm(desk: &LeaseDesk) {
        let nothing = LogId {
            term: 3,
            leader: 1,
            index: 0,
        };
        loop {
            let askers = desk.barrier.take_askers();
            if !askers.is_empty() {
                askers
                    .into_iter()
                    .for_each(|asker| drop(asker.send(Ok(from_wal_id(nothing)))));
                return;
            }
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_lease_is_renewed_before_leadership_is_confirmed() {
        let desk = desk();
        tokio::time::advance(Duration::from_secs(6)).await;
        let answer = tokio::spawn({
            let desk = desk.clone();
            async move { desk.answer(Question::Renew, &[7]).await }
        });
        // Without a confirmation there is no answer, but the lease has its time already.
        tokio::task::yield_now().await;
        assert_eq!(desk.lessor.remaining_secs(7), Some(10));
        confirm(&desk).await;
        assert_eq!(answer.await.unwrap(), Ok(vec![10]));
    }

    /// Another member has applied the revocation already, and told its client.
    #[tokio::test(start_paused = true)]
    async fn a_lease_whose_revocation_is_applied_meanwhile_is_not_promised() {
        for question in [Question::Renew, Question::Times] {
            let desk = desk();
            let answer = tokio::spawn({
                let desk = desk.clone();
                async move { desk.answer(question, &[7]).await }
            });
            tokio::task::yield_now().await;
            desk.lessor.revoked(7);
            let confirming = async {
                loop {
                    confirm(&desk).await;
                }
            };
            let answer = tokio::select! {
                answer = answer => answer.unwrap(),
                () = confirming => unreachable!("it never ends"),
            };
            let unknown = if question == Question::Renew { 0 } else { -1 };
            assert_eq!(answer, Ok(vec![unknown]));
        }
    }

    /// The process was paused; meanwhile another member led and ended the lease, and then this one was elected again.
    #[tokio::test(start_paused = true)]
    async fn what_was_renewed_under_one_leadership_is_not_promised_under_another() {
        let desk = desk();
        let answer = tokio::spawn({
            let desk = desk.clone();
            async move { desk.answer(Question::Renew, &[7]).await }
        });
        tokio::task::yield_now().await;
        let again = Leader { term: 5, ..OWN };
        desk.lessor.follow(again, || Store::new().state());
        confirm(&desk).await;
        confirm(&desk).await;
        assert_eq!(answer.await.unwrap(), Ok(vec![0]));
    }
}
