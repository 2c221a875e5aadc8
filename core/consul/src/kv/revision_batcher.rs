//! Asks the members for the store's present revision, once for all reads that are waiting.
//!
//! A consistent read may be answered from the host's cache once that has reached the present revision. The request to
//! the members for that revision is expensive, so concurrent reads share one. Each read gets a number when it arrives,
//! and may use the answer to any request that was sent after that.
//!
//! For example, reads 1 to 3 arrive, and read 1 sends a request, whose answer serves all three. Read 4 arrives while
//! that request is under way. Its answer might miss a write that finished just before read 4, so read 4 sends the next
//! request.

use std::time::Duration;

use cfgstore_client::StoreRevision;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout_at};

use crate::response::ApiError;

/// The longest time for which a request is delayed so that more reads can share it.
///
/// A request costs more than ten cached reads, and busy clients read again as soon as they have an answer. So the next
/// request waits briefly for the clients that the last one served. A single client never waits, and neither does a read
/// after a pause.
const MAX_BATCH_DELAY: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct RevisionBatcher {
    /// The number of the newest read.
    newest_read: watch::Sender<u64>,
    /// The last request. Its lock is held while the next one is in progress.
    last: Mutex<Option<LastRequest>>,
}

struct LastRequest {
    result: Result<StoreRevision, ApiError>,
    /// The number of the newest read that had arrived before the request. All reads up to it may use `result`.
    last_covered_read: u64,
    /// The value that `newest_read` will have once each client that the request served has sent its next read.
    expected_newest_read: u64,
    /// Until this time, the next request waits for `newest_read` to reach `expected_newest_read`.
    batch_deadline: Instant,
}

impl RevisionBatcher {
    /// Returns the result of a request that began after this call. An earlier one could miss an acknowledged write.
    pub async fn current_revision(
        &self,
        fetch_revision: impl Future<Output = Result<StoreRevision, ApiError>>,
    ) -> Result<StoreRevision, ApiError> {
        self.newest_read.send_modify(|newest_read| *newest_read += 1);
        let own_number = *self.newest_read.borrow();

        let mut last = self.last.lock().await;
        match &*last {
            Some(last) if last.last_covered_read >= own_number => return last.result.clone(),
            // Give the clients of the last request a moment to come back. The timeout is no error.
            Some(last) if Instant::now() < last.batch_deadline => {
                let mut newest_read = self.newest_read.subscribe();
                let _ = timeout_at(
                    last.batch_deadline,
                    newest_read.wait_for(|newest_read| *newest_read >= last.expected_newest_read),
                )
                .await;
            }
            _ => {}
        }

        // Let the tasks of other connections run, so that their reads get numbers in time to share this request.
        tokio::task::yield_now().await;
        let last_covered_read = *self.newest_read.borrow();
        let result = fetch_revision.await;

        // The request was sent with this caller's rights. A 4xx error, such as a missing permission, is not shared with
        // the other reads, which then ask for themselves.
        let is_callers_fault = result.as_ref().is_err_and(|error| error.status.is_client_error());
        if !is_callers_fault {
            // This request serves the reads from `own_number` to `last_covered_read`.
            let served_reads = last_covered_read - own_number + 1;
            *last = Some(LastRequest {
                result: result.clone(),
                last_covered_read,
                expected_newest_read: *self.newest_read.borrow() + served_reads,
                batch_deadline: Instant::now() + MAX_BATCH_DELAY,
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
    async fn reads_share_only_a_request_that_began_after_them() {
        let revision_batcher = RevisionBatcher::default();
        let requests = Cell::new(0);
        let fetch_revision = || async {
            requests.set(requests.get() + 1);
            let cluster_id = 1;
            let revision = requests.get();
            sleep(Duration::from_secs(10)).await;
            match revision {
                3 => Err(ApiError::bad_request("only for this caller")),
                _ => Ok(StoreRevision { cluster_id, revision }),
            }
        };
        let read_at = async |secs| {
            sleep(Duration::from_secs(secs)).await;
            revision_batcher
                .current_revision(fetch_revision())
                .await
                .map_or(0, |at| at.revision)
        };
        assert_eq!(
            join_all([0, 1, 2, 9, 11, 12].map(read_at)).await,
            [1, 2, 2, 2, 0, 4]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn busy_clients_come_to_share_each_request_and_a_single_one_never_waits() {
        let revision_batcher = RevisionBatcher::default();
        let requests = Cell::new(0);
        let step = Duration::from_secs(10);
        let fetch_revision = || async {
            requests.set(requests.get() + 1);
            sleep(step).await;
            Ok(StoreRevision::default())
        };
        let client = async |start_secs| {
            sleep(Duration::from_secs(start_secs)).await;
            for _ in 0..10 {
                assert!(revision_batcher.current_revision(fetch_revision()).await.is_ok());
                // These turns stand for the way of the response and of the next request.
                for _ in 0..5 {
                    tokio::task::yield_now().await;
                }
            }
        };
        let began = Instant::now();
        client(0).await;
        assert_eq!((requests.take(), began.elapsed()), (10, 10 * step));
        join_all([0, 1, 2].map(client)).await;
        assert_eq!(requests.get(), 11);
    }
}
