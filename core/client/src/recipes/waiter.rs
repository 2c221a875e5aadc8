//! Alternates between reading a recipe's sets and waiting for a change.

use std::time::Duration;

use cfgstore_proto::etcdserverpb::{RangeRequest, RangeResponse};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use super::participant::Participant;
use super::requests::{Step, single};
use crate::calls::watch::Watch;
use crate::client::Client;
use crate::error::{Error, ErrorKind, Result};
use crate::settings::options::LONGEST_WAIT;

/// Without an event, a waiter reads again after a third of its time to live, within these bounds. It then
/// notices if it was removed, or if it can proceed although a stalled participant has not woken it.
const MIN_RECHECK: Duration = Duration::from_millis(500);
const MAX_RECHECK: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(100);

pub(super) struct Waiter<'a> {
    client: &'a Client,
    me: &'a Participant,
    deadline: Instant,
    /// The revision of the last read.
    pub revision: i64,
    watching: Option<Watching>,
}

struct Watching {
    range: RangeRequest,
    watch: Watch,
}

impl Drop for Watching {
    fn drop(&mut self) {
        // A client without a thread would otherwise keep the connection open until its next call.
        if let Some(connection) = self.watch.connection() {
            connection.socket().shut_down();
        }
    }
}

impl<'a> Waiter<'a> {
    pub fn new(client: &'a Client, me: &'a Participant, wait: Duration) -> Waiter<'a> {
        Waiter {
            client,
            me,
            deadline: Instant::now() + wait.min(LONGEST_WAIT),
            revision: 0,
            watching: None,
        }
    }

    pub fn is_over(&self) -> bool {
        Instant::now() >= self.deadline
    }

    /// Reads at one current revision. An outage ends the wait only at its deadline.
    pub async fn read<const N: usize>(&mut self, reads: [RangeRequest; N]) -> Result<[RangeResponse; N]> {
        loop {
            match self.me.send(self.client, Step::reading(reads.to_vec())).await {
                Ok(mut found) => {
                    self.revision = found.revision;
                    return Ok(std::array::from_fn(|index| {
                        std::mem::take(&mut found.ranges[index])
                    }));
                }
                Err(error) => self.retry_after(error).await?,
            }
        }
    }

    /// Pauses before another attempt, or returns the error if it is final or the wait is over.
    pub async fn retry_after(&mut self, error: Error) -> Result<()> {
        if !error.retryable() || self.is_over() {
            return Err(error);
        }
        sleep(RETRY_DELAY).await;
        Ok(())
    }

    /// Waits until `range` may have changed since the last read. Returns false if the wait is over.
    pub async fn changed(&mut self, range: RangeRequest) -> Result<bool> {
        let now = Instant::now();
        if now >= self.deadline {
            return Ok(false);
        }
        let until = self
            .deadline
            .min(now + (self.me.ttl / 3).clamp(MIN_RECHECK, MAX_RECHECK));
        let mut watching = match self.watching.take() {
            Some(watching) if watching.range == range => watching,
            _ => Watching {
                watch: Watch::as_is(self.client.clone(), &range, self.revision + 1)?,
                range,
            },
        };
        loop {
            match timeout_at(until, watching.watch.next()).await {
                Ok(Ok(batch)) if batch.revision <= self.revision => continue,
                Ok(Ok(_)) | Err(_) => self.watching = Some(watching),
                Ok(Err(error)) if error.kind == ErrorKind::Compacted => {}
                // The next read reports the cause, unless it affects only watches.
                Ok(Err(_)) => sleep_until(until).await,
            }
            return Ok(true);
        }
    }

    /// Like [`Waiter::changed`], for the first key in `ahead`. Only a participant with nobody ahead watches
    /// `set`, so a change there wakes one waiter.
    pub async fn changed_in_turn(&mut self, ahead: &RangeResponse, set: &str) -> Result<bool> {
        let range = match ahead.kvs.first() {
            Some(before) => single(before.key.clone()),
            None => self.me.keys.all(set),
        };
        self.changed(range).await
    }

    /// Waits until `set` has no entry that is older than this participant. Returns `None` on timeout.
    pub async fn none_ahead(mut self, set: &str) -> Result<Option<()>> {
        loop {
            let [ahead] = self.read([self.me.ahead(set, 1)]).await?;
            let Some(before) = ahead.kvs.first() else {
                return Ok(Some(()));
            };
            if !self.changed(single(before.key.clone())).await? {
                return Ok(None);
            }
        }
    }
}
