//! Asks the members for the store's present revision, once for all reads that are waiting.
//!
//! A consistent read may be answered from the host's cache once that has reached the present revision. The *question*,
//! which is the request to the cluster's members for that revision, is expensive, so concurrent reads share one. Each
//! read gets a number when it arrives, and may use the answer to any question that was sent after that.
//!
//! For example, reads 1 to 3 arrive, and read 1 sends a question, whose answer serves all three. Read 4 arrives while
//! that question is under way. Its answer might miss a write that finished just before read 4, so read 4 sends the next
//! question.

use std::time::Duration;

use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout_at};

use super::snapshot::Position;
use crate::response::Refusal;

/// The longest time for which a question is delayed so that more reads can share it.
///
/// A question costs more than ten cached reads, and busy clients read again as soon as they have an answer. So the next
/// question waits briefly for the clients that the last one served. A single client never waits, and neither does a
/// read after a pause.
const GATHER: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct Barrier {
    /// The number of the newest read.
    arrived: watch::Sender<u64>,
    /// The last question. Its lock is held while the next one is asked.
    last: Mutex<Option<LastQuestion>>,
}

struct LastQuestion {
    result: Result<Position, Refusal>,
    /// The number of the newest read that had arrived before the question. All reads up to it may use `result`.
    covered: u64,
    /// The value that `arrived` will have once each client that the question served has sent its next read.
    expected: u64,
    /// Until this time, the next question waits for `arrived` to reach `expected`.
    gather_until: Instant,
}

impl Barrier {
    /// Returns the result of a question that began after this call. An earlier one could miss an acknowledged write.
    pub async fn pass(
        &self,
        ask: impl Future<Output = Result<Position, Refusal>>,
    ) -> Result<Position, Refusal> {
        self.arrived.send_modify(|arrived| *arrived += 1);
        let own_number = *self.arrived.borrow();

        let mut last = self.last.lock().await;
        match &*last {
            Some(last) if last.covered >= own_number => return last.result.clone(),
            // Give the clients of the last question a moment to come back. The timeout is no error.
            Some(last) if Instant::now() < last.gather_until => {
                let mut arrived = self.arrived.subscribe();
                let _ = timeout_at(
                    last.gather_until,
                    arrived.wait_for(|arrived| *arrived >= last.expected),
                )
                .await;
            }
            _ => {}
        }

        // Let the tasks of other connections run, so that their reads get numbers in time to share this question.
        tokio::task::yield_now().await;
        let covered = *self.arrived.borrow();
        let result = ask.await;

        // The question was sent with this caller's rights. A 4xx error, such as a missing permission, is not shared
        // with the other reads, which then ask for themselves.
        let is_callers_fault = result
            .as_ref()
            .is_err_and(|refusal| refusal.status.is_client_error());
        if !is_callers_fault {
            // This question serves the reads from `own_number` to `covered`.
            let served_reads = covered - own_number + 1;
            *last = Some(LastQuestion {
                result: result.clone(),
                covered,
                expected: *self.arrived.borrow() + served_reads,
                gather_until: Instant::now() + GATHER,
            });
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reads_share_only_a_question_that_began_after_them() {
        let barrier = Barrier::default();
        let questions = Cell::new(0);
        let ask = || async {
            questions.set(questions.get() + 1);
            let cluster_id = 1;
            let revision = questions.get();
            sleep(Duration::from_secs(10)).await;
            match revision {
                3 => Err(Refusal::bad("only for this caller")),
                _ => Ok(Position { cluster_id, revision }),
            }
        };
        let read_at = async |secs| {
            sleep(Duration::from_secs(secs)).await;
            barrier.pass(ask()).await.map_or(0, |at| at.revision)
        };
        assert_eq!(
            join_all([0, 1, 2, 9, 11, 12].map(read_at)).await,
            [1, 2, 2, 2, 0, 4]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn busy_clients_come_to_share_each_question_and_a_single_one_never_waits() {
        let barrier = Barrier::default();
        let questions = Cell::new(0);
        let step = Duration::from_secs(10);
        let ask = || async {
            questions.set(questions.get() + 1);
            sleep(step).await;
            Ok(Position::default())
        };
        let client = async |start_secs| {
            sleep(Duration::from_secs(start_secs)).await;
            for _ in 0..10 {
                assert!(barrier.pass(ask()).await.is_ok());
                // These turns stand for the way of the response and of the next request.
                for _ in 0..5 {
                    tokio::task::yield_now().await;
                }
            }
        };
        let began = Instant::now();
        client(0).await;
        assert_eq!((questions.take(), began.elapsed()), (10, 10 * step));
        join_all([0, 1, 2].map(client)).await;
        assert_eq!(questions.get(), 11);
    }
}
