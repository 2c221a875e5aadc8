//! The `Observe` stream, which reports each leader of an election and each of its proclamations.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_proto::v3electionpb::LeaderResponse;
use cfgstore_server_base::errors;
use cfgstore_store::{Record, State};
use futures_util::{Stream, stream};
use tonic::{Code, Status};

use crate::context::Context;
use crate::convert;
use crate::service::lock_queue;
use crate::watch::Interest;

pub(super) type Observed = Pin<Box<dyn Stream<Item = Result<LeaderResponse, Status>> + Send>>;

/// Limits on the records scanned before yielding and on the buffered responses. They are checked between
/// revisions.
const MAX_SCANNED: usize = 4_096;
const MAX_WAITING: usize = 256;
const MAX_WAITING_BYTES: usize = 1 << 20;

/// Starts a stream that begins with the current leader, if there is one.
pub(super) fn observe(ctx: Arc<Context>, name: Bytes) -> Result<Observed, Status> {
    let (start, end) = lock_queue::range_of(&name);
    let interest = ctx.hub.interest(&start, &end);
    let observer = Observer {
        interest: interest
            .map_err(|limit| errors::too_many_watches(limit).into_status(Code::ResourceExhausted))?,
        stopped: Box::pin(ctx.stop.stopped()),
        ctx,
        name,
        leadership: Leadership::Unknown,
        next_revision: 0,
        waiting: VecDeque::new(),
        waiting_bytes: 0,
    };
    Ok(Box::pin(stream::unfold(Some(observer), |observer| async move {
        let mut observer = observer?;
        let response = observer.next().await;
        // An error ends the stream.
        let rest = response.is_ok().then_some(observer);
        Some((response, rest))
    })))
}

struct Observer {
    ctx: Arc<Context>,
    name: Bytes,
    interest: Interest,
    stopped: Pin<Box<dyn Future<Output = ()> + Send>>,
    leadership: Leadership,
    /// The first revision that has not been scanned.
    next_revision: i64,
    waiting: VecDeque<LeaderResponse>,
    waiting_bytes: usize,
}

/// The state of the election just before `next_revision`.
enum Leadership {
    Unknown,
    NoLeader,
    Leader { key: Bytes, create_revision: i64 },
}

impl Observer {
    async fn next(&mut self) -> Result<LeaderResponse, Status> {
        loop {
            if let Some(response) = self.waiting.pop_front() {
                return Ok(response);
            }
            self.waiting_bytes = 0;
            let has_more = {
                let state = self.ctx.member.state();
                self.scan(&state)
            };
            if !self.waiting.is_empty() {
                continue;
            }
            if has_more {
                tokio::task::yield_now().await;
                continue;
            }
            tokio::select! {
                changed = self.interest.changed() => self.next_revision = self.next_revision.max(changed),
                () = &mut self.stopped => return Err(errors::stopped()),
            }
        }
    }

    /// Scans a bounded number of new records. Returns `true` if more may remain.
    fn scan(&mut self, state: &State) -> bool {
        if let Leadership::Unknown = self.leadership {
            self.next_revision = state.revision() + 1;
            match state.first_in_queue(&self.name) {
                Some(leader) => self.found(leader, state.revision()),
                None => self.leadership = Leadership::NoLeader,
            }
            return false;
        }
        let Ok(changes) = state.changes(self.next_revision) else {
            // The intermediate proclamations were compacted, so continue with the current leader.
            self.leadership = Leadership::Unknown;
            return true;
        };
        let mut revision = self.next_revision;
        for (scanned, record) in changes.enumerate() {
            if record.mod_revision() != revision {
                revision = record.mod_revision();
                if scanned >= MAX_SCANNED || self.is_full() {
                    self.next_revision = revision;
                    return true;
                }
            }
            match &self.leadership {
                // Report this leader even if it has resigned since.
                Leadership::NoLeader if !record.is_tombstone() && record.is_in_queue(&self.name) => {
                    self.found(&record, revision);
                }
                Leadership::Leader { key, create_revision } if record.key() == &key[..] => {
                    if record.is_tombstone() || record.create_revision() != *create_revision {
                        self.leadership = Leadership::Unknown;
                        return true;
                    }
                    self.push(&record, revision);
                }
                _ => {}
            }
        }
        self.next_revision = state.revision() + 1;
        false
    }

    fn found(&mut self, leader: &Record, revision: i64) {
        self.leadership = Leadership::Leader {
            key: leader.key_bytes(),
            create_revision: leader.create_revision(),
        };
        self.push(leader, revision);
    }

    fn push(&mut self, leader: &Record, revision: i64) {
        self.waiting_bytes += leader.value().len();
        self.waiting.push_back(LeaderResponse {
            header: Some(self.ctx.header(revision)),
            kv: Some(convert::key_value(leader)),
        });
    }

    fn is_full(&self) -> bool {
        self.waiting.len() >= MAX_WAITING || self.waiting_bytes >= MAX_WAITING_BYTES
    }
}
