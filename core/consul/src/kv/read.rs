//! Answers `GET kv/…` of Consul's API, with one call to the store or from the host's cache.
//!
//! The host's watch (the [`StoreWatcher`]) has a cache entry for each name or prefix that somebody asks for. The first
//! change invalidates the entry, which wakes its blocking queries and drops its cached answers. So a cached answer is
//! current once the watch has reached the revision that the request must see.
//!
//! Sets of readable keys are passed as options, in which `None` allows all keys.
//!
//! A *blocking query* is a long poll. Its client sends the *index* (a revision) of the answer that it has seen, and
//! waits for an answer with a higher one.

use std::sync::Mutex;
use std::time::Duration;

use cfgstore_client::StoreRevision;
use cfgstore_common::IgnorePoison;
use cfgstore_mirror::KeyRanges;
use hyper::StatusCode;
use tokio::sync::watch;
use tokio::time::sleep;

use super::Kv;
use super::calls::{self, CALL_TIMEOUT, ReadMode};
use super::entry::check_result_size;
use super::layout::{KeyRange, single_key_range, to_range_list};
use super::query::{KvQuery, ResponseFormat};
use super::query_cache::Answer;
use super::snapshot::Snapshot;
use super::store_watcher::StoreWatcher;
use crate::blocking::{self, wait_if_blocking};
use crate::request::Request;
use crate::response::{ApiError, JSON, Response};

/// How long a read waits for the watch to catch up. After that it uses neither the cache nor the watch's knowledge of
/// deletions.
pub(crate) const MAX_WATCH_LAG: Duration = Duration::from_secs(1);
/// The interval of a blocking query whose changes the watch does not see.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often a read looks in the cache before it asks the store in any case. Keys that keep changing must not starve
/// it.
const MAX_CACHE_ATTEMPTS: u32 = 3;

enum CacheLookup {
    Current(Answer),
    Absent,
    /// The watch is too far behind to tell.
    Unconfirmed,
}

struct WatchedAnswer {
    answer: Answer,
    /// Whether the next change of the answer will invalidate its cache entry. Otherwise a blocking query has to poll.
    is_watched: bool,
}

/// One request's subscription to a cache entry.
struct Subscription<'a> {
    watcher: &'a StoreWatcher,
    query: &'a KvQuery<'a>,
    /// Present until the drop.
    receiver: Option<watch::Receiver<()>>,
    /// The watch's position when the cache entry was created. Its revision is 0 if the watch was not running.
    subscribed_since: StoreRevision,
}

impl<'a> Subscription<'a> {
    fn new(watcher: &'a StoreWatcher, query: &'a KvQuery<'a>) -> Subscription<'a> {
        let (receiver, subscribed_since) = watcher.query_cache().subscribe(query);
        Subscription {
            watcher,
            query,
            receiver: Some(receiver),
            subscribed_since,
        }
    }

    /// Returns whether the cache entry sees every change after a read. It does if the watch was running when the cache
    /// entry was created, and was not ahead of the read.
    fn sees_changes_after(&self, read: StoreRevision) -> bool {
        self.subscribed_since.cluster_id == read.cluster_id
            && (1..=read.revision).contains(&self.subscribed_since.revision)
    }

    /// Waits until a change invalidates the cache entry.
    async fn invalidated(mut self) {
        if let Some(receiver) = &mut self.receiver {
            let _ = receiver.changed().await;
        }
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        if let Some(receiver) = self.receiver.take() {
            self.watcher.query_cache().unsubscribe(self.query, receiver);
        }
    }
}

impl Kv {
    pub(super) async fn handle_get(&self, request: &Request, name: &str) -> Result<Response, ApiError> {
        let query = KvQuery::parse(name, &request.query)?;
        let answer = match blocking::parse(&request.query)? {
            Some((seen, _)) => Box::pin(self.answer_blocking_query(request, &query, seen)).await?,
            None => self.current_answer(request, &query).await?.answer,
        };
        let response = match (answer.body, &query.format) {
            (None, _) => Response::empty().with_status(StatusCode::NOT_FOUND),
            (Some(body), ResponseFormat::Raw) => Response::bytes("text/plain", body),
            (Some(body), _) => Response::bytes(JSON, body),
        };
        Ok(Response {
            is_tracked: true,
            ..response.with_index(answer.index)
        })
    }

    /// Answers a blocking query whose client has `seen` an index.
    async fn answer_blocking_query(
        &self,
        request: &Request,
        query: &KvQuery<'_>,
        seen: i64,
    ) -> Result<Answer, ApiError> {
        // The last observed answer, if it is newer than `seen`. Keeping it saves a second read.
        let newer_answer = Mutex::new(None);
        let observe = || async {
            let subscription = Subscription::new(&self.watcher, query);
            let mut outages = self.watcher.outages.subscribe();
            let WatchedAnswer { answer, is_watched } = self.current_answer(request, query).await?;
            let query_cache = self.watcher.query_cache();
            // An index above the answer's normally counts as one from the future, and gets only a short wait. But a
            // client may have taken `seen` from another query: the key last changed at 5, `seen` is 8, and the store is
            // at 10. Such a query should wait its full time. So if the watch covers `seen`, the index is raised to it.
            let index = if (query_cache.deletions_known_after..=query_cache.at.revision).contains(&seen) {
                answer.index.max(seen)
            } else {
                answer.index
            };
            *newer_answer.lock().ignore_poison() = (index > seen).then_some(answer);
            Ok((index, async move {
                tokio::select! {
                    () = subscription.invalidated() => {}
                    _ = outages.changed(), if !request.query.has("stale") => {}
                    () = sleep(POLL_INTERVAL), if !is_watched => {}
                }
            }))
        };

        wait_if_blocking(request, observe).await?;
        match newer_answer.into_inner().ignore_poison() {
            Some(answer) => Ok(answer),
            None => Ok(self.current_answer(request, query).await?.answer),
        }
    }

    /// Returns the present answer, from the cache if possible.
    async fn current_answer(
        &self,
        request: &Request,
        query: &KvQuery<'_>,
    ) -> Result<WatchedAnswer, ApiError> {
        let caller_readable = request.caller.readable().await?;
        let host_readable = self.watcher.readable();
        // All who may read everything that a query is about get the same answer, so only they share the cache.
        let is_shared = self.may_read_all(query, caller_readable.as_deref())
            && self.may_read_all(query, host_readable.as_deref());
        let permits = if query.format.is_list() {
            &self.list_permits
        } else {
            &self.lookup_permits
        };

        let mut cache_attempts_left = if is_shared { MAX_CACHE_ATTEMPTS } else { 0 };
        loop {
            if cache_attempts_left > 0 {
                match self.check_cache(request, query).await? {
                    CacheLookup::Current(answer) => {
                        return Ok(WatchedAnswer {
                            answer,
                            is_watched: true,
                        });
                    }
                    CacheLookup::Absent => cache_attempts_left -= 1,
                    CacheLookup::Unconfirmed => cache_attempts_left = 0,
                }
            }
            // An async fn is as large as the largest future that it awaits. Boxing these futures saves that memory in
            // each of the thousands of blocking queries that may be waiting.
            let _permit = Box::pin(self.watcher.acquire_permit(permits)).await?;
            // One change wakes many queries, and the first of them may have filled the cache while this one waited for
            // its permit. In that case the loop tries the cache again.
            if cache_attempts_left == 0 || self.watcher.query_cache().cached_answer(query).is_none() {
                return Box::pin(self.fetch_answer(request, query, caller_readable.as_deref(), is_shared))
                    .await;
            }
        }
    }

    /// Returns whether `readable` has all values and records that a query is about.
    fn may_read_all(&self, query: &KvQuery, readable: Option<&KeyRanges>) -> bool {
        let Some(ranges) = readable else {
            return true;
        };
        if query.format.is_list() {
            self.layout.list_ranges(query.name, readable) == self.layout.list_ranges(query.name, None)
        } else {
            ranges.contains(&self.layout.key(query.name))
                && self.layout.may_read_records(query.name, readable)
        }
    }

    /// Returns a cached answer, once the watch has seen every write that the request must see.
    async fn check_cache(&self, request: &Request, query: &KvQuery<'_>) -> Result<CacheLookup, ApiError> {
        // Find the position that the request must see, if that needs no call. A store with one member knows its present
        // revision, and a stale read needs only this host's own writes.
        let known = {
            let query_cache = self.watcher.query_cache();
            let Some(answer) = query_cache.cached_answer(query) else {
                return Ok(CacheLookup::Absent);
            };
            let stale = || request.query.has("stale").then_some(query_cache.last_own_write);
            match request.applied_revision.or_else(stale) {
                Some(revision) if revision <= query_cache.at.revision => {
                    return Ok(CacheLookup::Current(answer.clone()));
                }
                revision => revision.map(|revision| StoreRevision {
                    revision,
                    ..query_cache.at
                }),
            }
        };

        // Otherwise ask the cluster's members for the present revision.
        let wanted = match known {
            Some(known) => known,
            None => {
                let fetch_revision =
                    calls::fetch_position(&*request.caller, self.layout.side_record_key(query.name));
                Box::pin(self.revision_batcher.current_revision(fetch_revision)).await?
            }
        };

        if !Box::pin(self.watcher.catch_up_to(wanted, MAX_WATCH_LAG)).await {
            return Ok(CacheLookup::Unconfirmed);
        }
        Ok(self
            .watcher
            .query_cache()
            .cached_answer(query)
            .cloned()
            .map_or(CacheLookup::Absent, CacheLookup::Current))
    }

    /// Reads the answer from the store, and caches it if it `is_shared`.
    async fn fetch_answer(
        &self,
        request: &Request,
        query: &KvQuery<'_>,
        caller_readable: Option<&KeyRanges>,
        is_shared: bool,
    ) -> Result<WatchedAnswer, ApiError> {
        let is_list = query.format.is_list();
        let host_readable = self.watcher.readable();
        let ranges = self.ranges_to_read(query, caller_readable.or(host_readable.as_deref()));
        let read_mode = ReadMode {
            is_serializable: request.applied_revision.is_some() || request.query.has("stale"),
            keys_only: matches!(query.format, ResponseFormat::Names(_)),
        };
        // The name is hidden from this API, or the caller may read nothing below the prefix. The answer is "not found",
        // with the lowest valid index.
        if ranges.is_empty() {
            return Ok(WatchedAnswer {
                answer: Answer { body: None, index: 1 },
                is_watched: false,
            });
        }

        // The subscription must begin before the read, so that no change lies between them.
        let subscription = Subscription::new(&self.watcher, query);
        let (at, stored) = calls::read(&*request.caller, &ranges, read_mode).await?;
        let snapshot = Snapshot::new(&self.layout, at, stored);
        let entries = if is_list {
            Vec::from_iter(snapshot.entries(query.name))
        } else {
            Vec::from_iter(snapshot.entry(query.name))
        };
        check_result_size(&entries)?;

        // The host's watch sees changes only of the keys that the host itself may read.
        let host_may_read = host_readable.is_none_or(|host_readable| {
            let read = KeyRanges::from_pairs(ranges);
            read.intersection(&host_readable) == read
        });
        let mut index = entries
            .iter()
            .fold(0, |index, entry| entry.modify_index.max(index));
        let mut is_watched = host_may_read && subscription.sees_changes_after(at);
        if is_list || entries.is_empty() {
            // The index of a list or a missing key must include the last deletion, which a read cannot show. Only the
            // watch knows it, so wait for the watch. If it lags, the read's own revision is a safe substitute. That
            // higher index would end a blocking query although nothing has changed, so a blocking query waits longer
            // for the watch.
            let max_lag = if request.query.has("index") {
                CALL_TIMEOUT
            } else {
                MAX_WATCH_LAG
            };
            is_watched = is_watched && self.watcher.catch_up_to(at, max_lag).await;
            index = if is_watched {
                index.max(self.watcher.query_cache().last_deletion(query).min(at.revision))
            } else {
                at.revision
            };
        }

        let body = query.render_body(&entries);
        let body = body
            .map(|body| self.response_budget.track_body(body))
            .transpose()?;
        let answer = Answer { body, index };
        if is_shared
            && is_watched
            && let Some(receiver) = &subscription.receiver
        {
            self.watcher.query_cache().insert_answer(query, receiver, &answer);
        }
        Ok(WatchedAnswer { answer, is_watched })
    }

    /// Returns the ranges of the store's keys that have to be read for a query.
    fn ranges_to_read(&self, query: &KvQuery, readable: Option<&KeyRanges>) -> Vec<KeyRange> {
        let layout = &self.layout;
        let name = query.name;
        if query.format.is_list() {
            return to_range_list(&layout.list_ranges(name, readable));
        }
        if !layout.is_visible(name) {
            return Vec::new();
        }
        let side = layout
            .may_read_records(name, readable)
            .then(|| layout.side_record_key(name));
        side.into_iter()
            .chain([layout.key(name)])
            .map(single_key_range)
            .collect()
    }
}
