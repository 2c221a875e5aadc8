//! Asks the members for the store's present revision, once for all reads that are waiting.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::SeqCst;

use tokio::sync::Mutex;

use super::snapshot::Position;
use crate::response::Refusal;

#[derive(Default)]
pub(super) struct Barrier {
    started: AtomicU64,
    /// The number and the result of the last question. Its lock is held while the next one is asked.
    last: Mutex<Option<(u64, Result<Position, Refusal>)>>,
}

impl Barrier {
    /// Returns the result of a question that began after this call. An earlier one could miss an acknowledged write.
    pub async fn pass(
        &self,
        ask: impl Future<Output = Result<Position, Refusal>>,
    ) -> Result<Position, Refusal> {
        let too_early = self.started.load(SeqCst);
        let mut last = self.last.lock().await;
        if let Some((_, result)) = last.as_ref().filter(|(number, _)| *number > too_early) {
            return result.clone();
        }
        // Requests that have arrived on other connections can then share this question.
        tokio::task::yield_now().await;
        let number = self.started.fetch_add(1, SeqCst) + 1;
        let result = ask.await;
        // The refusal of one caller says nothing about the others.
        if !result
            .as_ref()
            .is_err_and(|refusal| refusal.status.is_client_error())
        {
            *last = Some((number, result.clone()));
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use futures_util::future::join_all;
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn reads_share_only_a_question_that_began_after_them() {
        let (barrier, questions) = (Barrier::default(), Cell::new(0));
        let ask = || async {
            questions.set(questions.get() + 1);
            let (cluster_id, revision) = (1, questions.get());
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
}
