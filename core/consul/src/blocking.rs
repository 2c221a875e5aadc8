//! Consul's blocking queries: with `?index=N&wait=T`, a read waits until its result has another index than N.
//!
//! This is long polling. Each response has an index in the header `X-Consul-Index`. The client sends that index back in
//! its next request, and gets the answer as soon as the result has changed, or after T.
//!
//! As in Consul, up to a random sixteenth is added to the wait. When the server stops, each query gets the present
//! result. An index is a revision: a key has its `ModifyIndex`, a prefix that of the last write or deletion below it,
//! and a service that of the last change or removal of an instance or a check.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep_until};

use crate::request::{Query, Request};
use crate::response::ApiError;

pub(crate) const MAX_BLOCKING_QUERIES: usize = 10_000;
const DEFAULT_WAIT: Duration = Duration::from_secs(300);
const MAX_WAIT: Duration = Duration::from_secs(600);
/// The longest wait if the client's index is higher than the present one. The client got it from a host that is a
/// little ahead, or before a backup was restored. After a restore, changes can have lower indexes, and a full wait
/// would hide them.
const MAX_WAIT_FOR_FUTURE_INDEX: Duration = Duration::from_secs(1);

/// The limit and the stop signal for the blocking queries of a connection.
#[derive(Clone)]
pub(crate) struct BlockingLimits {
    /// One permit for each query that may wait at the same time. All connections share them.
    pub permits: Arc<Semaphore>,
    /// Turns true when the server stops.
    pub is_stopping: watch::Receiver<bool>,
}

/// Returns the index that the client has seen and the time that it will wait, or `None` if it does not block.
pub(crate) fn parse(query: &Query) -> Result<Option<(i64, Duration)>, ApiError> {
    let wait = query.duration("wait")?.filter(|wait| !wait.is_zero());
    let index = match query.get("index") {
        Some("") => None,
        _ => query.number("index")?.filter(|index| *index > 0),
    };
    let wait = wait.unwrap_or(DEFAULT_WAIT).min(MAX_WAIT);
    Ok(index.map(|index| (i64::try_from(index).unwrap_or(i64::MAX), wait)))
}

/// Returns at once for an ordinary read. For a blocking query, waits until the result has a higher index than the
/// client has seen, the time is over, or the server stops. The caller reads the result afterwards, so that no waiting
/// query holds one in memory.
///
/// `observe` returns the present index of the result, and a future that ends when that index may have changed.
pub(crate) async fn wait_if_blocking<Observed, Changed>(
    request: &Request,
    observe: impl FnMut() -> Observed,
) -> Result<(), ApiError>
where
    Observed: Future<Output = Result<(i64, Changed), ApiError>>,
    Changed: Future<Output = ()>,
{
    match parse(&request.query)? {
        Some((seen_index, wait)) => request.blocking_limits.wait(seen_index, wait, observe).await,
        None => Ok(()),
    }
}

impl BlockingLimits {
    async fn wait<Observed, Changed>(
        &self,
        seen_index: i64,
        wait: Duration,
        mut observe: impl FnMut() -> Observed,
    ) -> Result<(), ApiError>
    where
        Observed: Future<Output = Result<(i64, Changed), ApiError>>,
        Changed: Future<Output = ()>,
    {
        // The random part keeps clients that started together from asking together for ever.
        let wait = wait.mul_f64(1.0 + rand::random::<f64>() / 16.0);
        let start = Instant::now();
        let mut permit = None;
        let mut is_stopping = self.is_stopping.clone();
        loop {
            let (index, changed) = observe().await?;
            // Clients are never told the index 0, so it counts as 1 here too.
            let deadline = match index.max(1) {
                index if index > seen_index => return Ok(()),
                index if index < seen_index => start + wait.min(MAX_WAIT_FOR_FUTURE_INDEX),
                _ => start + wait,
            };
            // Only a query that really waits takes a permit, and keeps it until it returns.
            if permit.is_none() {
                permit = Some(self.permits.try_acquire().map_err(|_| too_many_queries())?);
            }
            tokio::select! {
                biased;
                _ = is_stopping.wait_for(|is_stopping| *is_stopping) => return Ok(()),
                () = sleep_until(deadline) => return Ok(()),
                () = changed => {}
            }
        }
    }
}

fn too_many_queries() -> ApiError {
    ApiError::too_many_requests(format!(
        "too many blocking queries are waiting; try again later. The limit is {MAX_BLOCKING_QUERIES}, or less if \
         cfgstored may open few files (ulimit -Hn)"
    ))
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn blocking_limits() -> (BlockingLimits, watch::Sender<bool>) {
        let (stop, is_stopping) = watch::channel(false);
        let permits = Arc::new(Semaphore::new(1));
        (BlockingLimits { permits, is_stopping }, stop)
    }

    async fn seconds(
        blocking_limits: &BlockingLimits,
        seen_index: i64,
        index: &watch::Sender<i64>,
    ) -> Result<u64, ApiError> {
        let start = Instant::now();
        let observe = || async {
            let mut changes = index.subscribe();
            let now = *changes.borrow_and_update();
            Ok((now, async move { drop(changes.changed().await) }))
        };
        blocking_limits.wait(seen_index, MINUTE, observe).await?;
        Ok(start.elapsed().as_secs())
    }

    #[test]
    fn only_an_index_blocks_and_the_time_is_limited() {
        let read = |text| parse(&Query::parse(text).unwrap());
        assert_eq!(read("wait=1s").unwrap().or(read("index=0").unwrap()), None);
        assert_eq!(read("index=3").unwrap(), Some((3, DEFAULT_WAIT)));
        assert_eq!(
            read("index=18446744073709551615&wait=9h").unwrap(),
            Some((i64::MAX, MAX_WAIT))
        );
        assert!(read("wait=5").is_err() && read("index=-1").is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn it_waits_for_a_higher_index_but_not_for_one_from_the_future() {
        let (blocking_limits, _stop) = blocking_limits();
        let index = watch::Sender::new(5);
        assert_eq!(seconds(&blocking_limits, 4, &index).await.unwrap(), 0);
        assert!((60..64).contains(&seconds(&blocking_limits, 5, &index).await.unwrap()));
        assert_eq!(seconds(&blocking_limits, 6, &index).await.unwrap(), 1);
        let changes = async {
            for next in [5, 6] {
                tokio::time::sleep(MINUTE / 6).await;
                index.send_replace(next);
            }
        };
        assert_eq!(
            tokio::join!(seconds(&blocking_limits, 5, &index), changes)
                .0
                .unwrap(),
            20
        );
    }

    #[tokio::test(start_paused = true)]
    async fn places_are_limited_and_the_stop_frees_them() {
        let (blocking_limits, stop) = blocking_limits();
        let index = watch::Sender::new(5);
        let mut first = Box::pin(seconds(&blocking_limits, 5, &index));
        assert!((&mut first).now_or_never().is_none());
        assert_eq!(
            seconds(&blocking_limits, 5, &index).await.unwrap_err().status,
            429
        );
        assert_eq!(seconds(&blocking_limits, 4, &index).await.unwrap(), 0);
        stop.send_replace(true);
        assert_eq!(
            (first.await.unwrap(), blocking_limits.permits.available_permits()),
            (0, 1)
        );
    }
}
