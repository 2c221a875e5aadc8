//! Watches a changing set of keys and prefixes on one stream, for callers who read the state after each change.
//!
//! Each member of the set is one watch of the server, which starts when the server confirms it. No history is needed, so
//! compactions and restores cannot break it. Only the latest change of each member is kept.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_common::{IgnorePoison, prefix_range_end};
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::watch_request::RequestUnion;
use cfgstore_proto::mvccpb::event::EventType;
use futures_util::stream::{self, StreamExt};
use tokio::sync::{Notify, mpsc};
use tonic::Status;

use super::merge::Responses;
use super::quiet::{ALL_WATCHES, progress_request};
use crate::transport::refusal::Failure;

/// The pause after the server has refused a member, usually for a missing permission. That seldom changes.
const RETRY_AFTER_REFUSAL: Duration = Duration::from_secs(60);

/// A key or a prefix, which includes the client's prefix.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct WatchedKeys {
    /// The key or prefix, which is not empty.
    pub start: Bytes,
    /// Whether all keys that begin with `start` are meant.
    pub is_prefix: bool,
}

/// What a [`WatchSet`] knows about one of its members.
#[derive(Debug, Clone, Default)]
pub struct KeyNews {
    /// The revision after which every change is announced, or `None` while the server does not watch the keys.
    pub watched_after: Option<i64>,
    /// The revision of the latest announced change, or 0.
    pub changed_at: i64,
    /// For a single key, the stored bytes that this change has written.
    pub written: Option<Bytes>,
}

/// The stream from which all [`KeyNews`] come.
#[derive(Debug, Clone, Copy, Default)]
pub struct SetProgress {
    /// Counts the streams. The store may have been replaced between two of them.
    pub stream_number: u64,
    /// The id of the store, or 0 if it is not known yet.
    pub cluster_id: u64,
    /// All changes up to this revision have been announced. It advances on [request](WatchSet::request_progress).
    pub passed: i64,
}

/// The keys of a watch from [`WatchOptions::of_set`](super::WatchOptions::of_set). That watch delivers an empty batch
/// whenever the set may have news. Clones share their members, and a forked child must not use an inherited set.
#[derive(Debug, Clone, Default)]
pub struct WatchSet(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    has_requests: Notify,
}

#[derive(Debug, Default)]
struct State {
    members: BTreeMap<WatchedKeys, Member>,
    /// The members that have news which the caller has not taken.
    touched: BTreeSet<WatchedKeys>,
    progress: SetProgress,
    /// The members for which no request has been sent on the present stream.
    unrequested: BTreeSet<WatchedKeys>,
    /// The server's watches that are no longer needed.
    unwanted: Vec<i64>,
    wants_progress: bool,
    /// The members that the server has refused, each with the time of its next attempt, in that order.
    refused: VecDeque<(Instant, WatchedKeys)>,
}

#[derive(Debug, Default)]
struct Member {
    watch_id: Option<i64>,
    news: KeyNews,
}

impl PartialEq for WatchSet {
    fn eq(&self, other: &WatchSet) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for WatchSet {}

impl WatchSet {
    /// Adds a member, which must not be in the set.
    pub fn insert(&self, keys: WatchedKeys) {
        let mut state = self.lock();
        state.members.insert(keys.clone(), Member::default());
        state.unrequested.insert(keys);
        self.0.has_requests.notify_one();
    }

    /// Removes a member.
    pub fn remove(&self, keys: &WatchedKeys) {
        let mut state = self.lock();
        let watch_id = state.members.remove(keys).and_then(|member| member.watch_id);
        state.unwanted.extend(watch_id);
        state.unrequested.remove(keys);
        state.touched.remove(keys);
        state.refused.retain(|(_, refused)| refused != keys);
        self.0.has_requests.notify_one();
    }

    /// Asks the server how far it has announced all changes. It may never answer.
    pub fn request_progress(&self) {
        self.lock().wants_progress = true;
        self.0.has_requests.notify_one();
    }

    /// Returns the members that have had news since the last call. It also repeats the refused requests that are due.
    pub fn take_touched(&self) -> BTreeSet<WatchedKeys> {
        let mut state = self.lock();
        while let Some((retry_at, keys)) = state.refused.front().cloned()
            && retry_at <= Instant::now()
        {
            state.refused.pop_front();
            state.unrequested.insert(keys);
            self.0.has_requests.notify_one();
        }
        std::mem::take(&mut state.touched)
    }

    /// Returns the news of some members, in their order.
    pub fn news(&self, members: &[WatchedKeys]) -> (SetProgress, Vec<KeyNews>) {
        let state = self.lock();
        let news_of = |keys| state.members.get(keys).map(|member| member.news.clone());
        let news = members.iter().map(|keys| news_of(keys).unwrap_or_default());
        (state.progress, news.collect())
    }

    /// Discards all news. Call it after dropping the set's watch, whose task may end only later.
    pub fn forget_stream(&self) {
        self.lock().forget_stream();
    }

    pub(super) fn has_requests(&self) -> bool {
        let state = self.lock();
        state.wants_progress || !state.unrequested.is_empty() || !state.unwanted.is_empty()
    }

    /// Prepares a new stream.
    pub(super) fn begin_stream(&self) -> NewStream {
        let mut state = self.lock();
        state.forget_stream();
        NewStream {
            set: self.clone(),
            stream_number: state.progress.stream_number,
            first_member: state.unrequested.pop_first(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock().ignore_poison()
    }
}

/// A stream of a set for which the server has not sent its headers yet.
pub(super) struct NewStream {
    set: WatchSet,
    stream_number: u64,
    first_member: Option<WatchedKeys>,
}

impl NewStream {
    /// Returns the request that opens the stream. etcd sends its headers only with a response, and from 3.5.8 on it
    /// ignores a progress request while the stream has no watch. So the stream of an empty set may not open.
    pub fn first_request(&self) -> Option<pb::WatchCreateRequest> {
        self.first_member.as_ref().map(create_request)
    }

    /// Keeps the server's watches equal to the set. The result yields a confirmation, and then an empty response for
    /// each step, which has a header if the step has handled a response.
    pub fn follow(self, requests: mpsc::Sender<pb::WatchRequest>, responses: Responses) -> Responses {
        let follower = Follower {
            set: self.set,
            stream_number: self.stream_number,
            requests,
            responses,
            unconfirmed: self.first_member.into_iter().collect(),
            confirmed: HashMap::new(),
        };
        let confirmation = pb::WatchResponse {
            created: true,
            ..Default::default()
        };
        let steps = stream::unfold(follower, |mut follower| async {
            Some((follower.step().await?, follower))
        });
        stream::iter([Ok(confirmation)]).chain(steps).boxed()
    }
}

impl State {
    fn forget_stream(&mut self) {
        for member in self.members.values_mut() {
            *member = Member::default();
        }
        self.unrequested = self.members.keys().cloned().collect();
        self.unwanted.clear();
        self.refused.clear();
        self.progress = SetProgress {
            stream_number: self.progress.stream_number + 1,
            ..SetProgress::default()
        };
    }
}

/// One stream of a set.
struct Follower {
    set: WatchSet,
    stream_number: u64,
    requests: mpsc::Sender<pb::WatchRequest>,
    responses: Responses,
    /// The requested members. A server responds in that order, and a refusal has no id.
    unconfirmed: VecDeque<WatchedKeys>,
    confirmed: HashMap<i64, WatchedKeys>,
}

impl Follower {
    /// Sends a request or handles a response. Returns `None` when the stream has ended.
    async fn step(&mut self) -> Option<Result<pb::WatchResponse, Status>> {
        let (set, requests) = (self.set.clone(), self.requests.clone());
        let room_for_request = async {
            while !set.has_requests() {
                set.0.has_requests.notified().await;
            }
            requests.reserve().await
        };
        let mut notice = pb::WatchResponse::default();
        tokio::select! {
            biased;
            Ok(room) = room_for_request => {
                if let Some(request) = self.next_request() {
                    room.send(request);
                }
            }
            response = self.responses.next() => match response? {
                // The watch logs in again, and opens another stream.
                Ok(response) if needs_login(&response) => return Some(Ok(response)),
                Ok(response) => {
                    notice.header = Some(response.header.unwrap_or_default());
                    self.handle(response);
                }
                Err(status) => return Some(Err(status)),
            }
        }
        Some(Ok(notice))
    }

    fn next_request(&mut self) -> Option<pb::WatchRequest> {
        let mut state = self.set.lock();
        let request = if let Some(watch_id) = state.unwanted.pop() {
            self.confirmed.remove(&watch_id);
            RequestUnion::CancelRequest(pb::WatchCancelRequest { watch_id })
        } else if let Some(keys) = state.unrequested.pop_first() {
            self.unconfirmed.push_back(keys.clone());
            RequestUnion::CreateRequest(create_request(&keys))
        } else if std::mem::take(&mut state.wants_progress) {
            return Some(progress_request());
        } else {
            return None;
        };
        Some(pb::WatchRequest {
            request_union: Some(request),
        })
    }

    fn handle(&mut self, mut response: pb::WatchResponse) {
        let header = response.header.unwrap_or_default();
        let state = &mut *self.set.lock();
        if state.progress.stream_number != self.stream_number {
            return;
        }
        let keys = if response.created {
            self.unconfirmed.pop_front()
        } else if response.canceled {
            self.confirmed.remove(&response.watch_id)
        } else if response.watch_id == ALL_WATCHES {
            state.progress.passed = state.progress.passed.max(header.revision);
            return;
        } else {
            self.confirmed.get(&response.watch_id).cloned()
        };
        let Some(keys) = keys else {
            return;
        };

        // A member may have been removed since its request, and even been added again.
        let expected_id = (!response.created).then_some(response.watch_id);
        let member = state.members.get_mut(&keys);
        let Some(member) = member.filter(|member| member.watch_id == expected_id) else {
            if response.created && !response.canceled {
                state.unwanted.push(response.watch_id);
            }
            return;
        };

        if response.canceled {
            *member = Member::default();
            if response.compact_revision == 0 {
                let retry_at = Instant::now() + RETRY_AFTER_REFUSAL;
                state.refused.push_back((retry_at, keys.clone()));
            } else {
                state.unrequested.insert(keys.clone());
            }
        } else if response.created {
            member.watch_id = Some(response.watch_id);
            member.news.watched_after = Some(header.revision);
            state.progress.cluster_id = header.cluster_id;
            self.confirmed.insert(response.watch_id, keys.clone());
        } else if let Some(event) = response.events.pop() {
            let is_write_of_key = event.r#type() == EventType::Put && !keys.is_prefix;
            let kv = event.kv.unwrap_or_default();
            member.news.changed_at = kv.mod_revision;
            member.news.written = is_write_of_key.then_some(kv.value);
        }
        state.touched.insert(keys);
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        let mut state = self.set.lock();
        if state.progress.stream_number == self.stream_number {
            state.forget_stream();
        }
    }
}

fn create_request(keys: &WatchedKeys) -> pb::WatchCreateRequest {
    pb::WatchCreateRequest {
        key: keys.start.clone(),
        range_end: if keys.is_prefix {
            prefix_range_end(&keys.start)
        } else {
            Bytes::new()
        },
        ..Default::default()
    }
}

fn needs_login(response: &pb::WatchResponse) -> bool {
    response.canceled && Failure::of_watch_reason(&response.cancel_reason).needs_login()
}
