//! Answers `GET kv/…` of Consul's API, with one call to the store or from the host's cache.
//!
//! The host's watch (the [`Follower`]) tracks a *topic* for each name or prefix that somebody asks for. The first
//! change ends the topic, which wakes its blocking queries and drops its cached answers. So a cached answer is current
//! once the watch has reached the revision that the request must see.
//!
//! A *question* is a parsed read, and a *name* is a key as Consul's clients see it. Sets of readable keys are passed as
//! options, in which `None` allows all keys.
//!
//! A *blocking query* is a long poll. Its client sends the *index* (a revision) of the answer that it has seen, and
//! waits for an answer with a higher one.

use std::sync::Mutex;
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_mirror::KeyRanges;
use hyper::StatusCode;
use tokio::sync::watch;
use tokio::time::sleep;

use super::Kv;
use super::calls::{self, PATIENCE, ReadMode};
use super::entry::check_size;
use super::follower::Follower;
use super::layout::{Pair, pairs, single};
use super::question::{Question, Shape};
use super::snapshot::{Position, Snapshot};
use super::topics::Answer;
use crate::blocking::{self, wait_if_blocking};
use crate::request::Request;
use crate::response::{JSON, Refusal, Response};

/// How long a read waits for the watch to catch up. After that it uses neither the cache nor the watch's knowledge of
/// deletions.
pub(crate) const WATCH_LAG: Duration = Duration::from_secs(1);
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

struct FollowedAnswer {
    answer: Answer,
    /// Whether the next change of the answer will end its topic. Otherwise a blocking query has to poll.
    is_followed: bool,
}

/// The interest of one request in a topic.
struct Subscription<'a> {
    follower: &'a Follower,
    question: &'a Question<'a>,
    /// Present until the drop.
    receiver: Option<watch::Receiver<()>>,
    /// The watch's position when the topic began. Its revision is 0 if the watch was not running.
    since: Position,
}

impl<'a> Subscription<'a> {
    fn new(follower: &'a Follower, question: &'a Question<'a>) -> Subscription<'a> {
        let (receiver, since) = follower.topics().subscribe(question);
        Subscription {
            follower,
            question,
            receiver: Some(receiver),
            since,
        }
    }

    /// Returns whether the topic sees every change after a read. It does if the watch was running when the topic began,
    /// and was not ahead of the read.
    fn follows(&self, read: Position) -> bool {
        self.since.cluster_id == read.cluster_id && (1..=read.revision).contains(&self.since.revision)
    }

    /// Waits until a change ends the topic.
    async fn ended(mut self) {
        if let Some(receiver) = &mut self.receiver {
            let _ = receiver.changed().await;
        }
    }
}

impl Drop for Subscription<'_> {
    fn drop(&mut self) {
        if let Some(receiver) = self.receiver.take() {
            self.follower.topics().unsubscribe(self.question, receiver);
        }
    }
}

impl Kv {
    pub(super) async fn get(&self, request: &Request, name: &str) -> Result<Response, Refusal> {
        let question = Question::parse(name, &request.query)?;
        let answer = match blocking::parse(&request.query)? {
            Some((seen, _)) => Box::pin(self.answer_blocking_query(request, &question, seen)).await?,
            None => self.answer(request, &question).await?.answer,
        };
        let response = match (answer.body, &question.shape) {
            (None, _) => Response::empty().with_status(StatusCode::NOT_FOUND),
            (Some(body), Shape::Raw) => Response::bytes("text/plain", body),
            (Some(body), _) => Response::bytes(JSON, body),
        };
        Ok(Response {
            is_charged: true,
            ..response.with_index(answer.index)
        })
    }

    /// Answers a blocking query whose client has `seen` an index.
    async fn answer_blocking_query(
        &self,
        request: &Request,
        question: &Question<'_>,
        seen: i64,
    ) -> Result<Answer, Refusal> {
        // The last observed answer, if it is newer than `seen`. Keeping it saves a second read.
        let newer_answer = Mutex::new(None);
        let observe = || async {
            let subscription = Subscription::new(&self.follower, question);
            let mut outages = self.follower.outages.subscribe();
            let FollowedAnswer { answer, is_followed } = self.answer(request, question).await?;
            let topics = self.follower.topics();
            // An index above the answer's normally counts as one from the future, and gets only a short wait. But a
            // client may have taken `seen` from another query: the key last changed at 5, `seen` is 8, and the store is
            // at 10. Such a query should wait its full time. So if the watch covers `seen`, the index is raised to it.
            let index = if (topics.floor..=topics.at.revision).contains(&seen) {
                answer.index.max(seen)
            } else {
                answer.index
            };
            *newer_answer.lock().ignore_poison() = (index > seen).then_some(answer);
            Ok((index, async move {
                tokio::select! {
                    () = subscription.ended() => {}
                    _ = outages.changed(), if !request.query.has("stale") => {}
                    () = sleep(POLL_INTERVAL), if !is_followed => {}
                }
            }))
        };

        wait_if_blocking(request, observe).await?;
        match newer_answer.into_inner().ignore_poison() {
            Some(answer) => Ok(answer),
            None => Ok(self.answer(request, question).await?.answer),
        }
    }

    /// Returns the present answer, from the cache if possible.
    async fn answer(&self, request: &Request, question: &Question<'_>) -> Result<FollowedAnswer, Refusal> {
        let caller_readable = request.caller.readable().await?;
        let host_readable = self.follower.readable();
        // All who may read everything that a question is about get the same answer, so only they share the cache.
        let is_shared = self.is_covered(question, caller_readable.as_deref())
            && self.is_covered(question, host_readable.as_deref());
        let permits = if question.shape.is_list() {
            &self.lists
        } else {
            &self.lookups
        };

        let mut cache_attempts_left = if is_shared { MAX_CACHE_ATTEMPTS } else { 0 };
        loop {
            if cache_attempts_left > 0 {
                match self.look_in_cache(request, question).await? {
                    CacheLookup::Current(answer) => {
                        return Ok(FollowedAnswer {
                            answer,
                            is_followed: true,
                        });
                    }
                    CacheLookup::Absent => cache_attempts_left -= 1,
                    CacheLookup::Unconfirmed => cache_attempts_left = 0,
                }
            }
            // An async fn is as large as the largest future that it awaits. Boxing these futures saves that memory in
            // each of the thousands of blocking queries that may be waiting.
            let _permit = Box::pin(self.follower.acquire_permit(permits)).await?;
            // One change wakes many queries, and the first of them may have filled the cache while this one waited for
            // its permit. In that case the loop tries the cache again.
            if cache_attempts_left == 0 || self.follower.topics().answer(question).is_none() {
                return Box::pin(self.fetch(request, question, caller_readable.as_deref(), is_shared)).await;
            }
        }
    }

    /// Returns whether `readable` has all values and records that a question is about.
    fn is_covered(&self, question: &Question, readable: Option<&KeyRanges>) -> bool {
        let Some(ranges) = readable else {
            return true;
        };
        if question.shape.is_list() {
            self.layout.listed(question.name, readable) == self.layout.listed(question.name, None)
        } else {
            ranges.contains(&self.layout.key(question.name))
                && self.layout.may_read_records(question.name, readable)
        }
    }

    /// Returns a cached answer, once the watch has seen every write that the request must see.
    async fn look_in_cache(
        &self,
        request: &Request,
        question: &Question<'_>,
    ) -> Result<CacheLookup, Refusal> {
        // Find the position that the request must see, if that needs no call. A store with one member knows its present
        // revision, and a stale read needs only this host's own writes.
        let known = {
            let topics = self.follower.topics();
            let Some(answer) = topics.answer(question) else {
                return Ok(CacheLookup::Absent);
            };
            let stale = || request.query.has("stale").then_some(topics.written);
            match request.applied_revision.or_else(stale) {
                Some(revision) if revision <= topics.at.revision => {
                    return Ok(CacheLookup::Current(answer.clone()));
                }
                revision => revision.map(|revision| Position {
                    revision,
                    ..topics.at
                }),
            }
        };

        // Otherwise ask the cluster's members for the present revision.
        let wanted = match known {
            Some(known) => known,
            None => {
                let ask = calls::position(&*request.caller, self.layout.side(question.name));
                Box::pin(self.barrier.pass(ask)).await?
            }
        };

        if !Box::pin(self.follower.catch_up_to(wanted, WATCH_LAG)).await {
            return Ok(CacheLookup::Unconfirmed);
        }
        Ok(self
            .follower
            .topics()
            .answer(question)
            .cloned()
            .map_or(CacheLookup::Absent, CacheLookup::Current))
    }

    /// Reads the answer from the store, and caches it if it `is_shared`.
    async fn fetch(
        &self,
        request: &Request,
        question: &Question<'_>,
        caller_readable: Option<&KeyRanges>,
        is_shared: bool,
    ) -> Result<FollowedAnswer, Refusal> {
        let is_list = question.shape.is_list();
        let host_readable = self.follower.readable();
        let ranges = self.ranges(question, caller_readable.or(host_readable.as_deref()));
        let reading = ReadMode {
            is_serializable: request.applied_revision.is_some() || request.query.has("stale"),
            keys_only: matches!(question.shape, Shape::Names(_)),
        };
        // The name is hidden from this API, or the caller may read nothing below the prefix. The answer is "not found",
        // with the lowest valid index.
        if ranges.is_empty() {
            return Ok(FollowedAnswer {
                answer: Answer { body: None, index: 1 },
                is_followed: false,
            });
        }

        // The topic must begin before the read, so that no change lies between them.
        let subscription = Subscription::new(&self.follower, question);
        let (at, stored) = calls::read(&*request.caller, &ranges, reading).await?;
        let snapshot = Snapshot::new(&self.layout, at, stored);
        let entries = if is_list {
            Vec::from_iter(snapshot.entries(question.name))
        } else {
            Vec::from_iter(snapshot.entry(question.name))
        };
        check_size(&entries)?;

        // The host's watch sees changes only of the keys that the host itself may read.
        let is_watched = host_readable.is_none_or(|host_readable| {
            let read = KeyRanges::from_pairs(ranges);
            read.intersection(&host_readable) == read
        });
        let mut index = entries
            .iter()
            .fold(0, |index, entry| entry.modify_index.max(index));
        let mut is_followed = is_watched && subscription.follows(at);
        if is_list || entries.is_empty() {
            // The index of a list or a missing key must include the last deletion, which a read cannot show. Only the
            // watch knows it, so wait for the watch. If it lags, the read's own revision is a safe substitute. That
            // higher index would end a blocking query although nothing has changed, so a blocking query waits longer
            // for the watch.
            let patience = if request.query.has("index") {
                PATIENCE
            } else {
                WATCH_LAG
            };
            is_followed = is_followed && self.follower.catch_up_to(at, patience).await;
            index = if is_followed {
                index.max(self.follower.topics().last_deletion(question).min(at.revision))
            } else {
                at.revision
            };
        }

        let body = question.body(&entries);
        let body = body.map(|body| self.responses.charge(body)).transpose()?;
        let answer = Answer { body, index };
        if is_shared
            && is_followed
            && let Some(receiver) = &subscription.receiver
        {
            self.follower.topics().keep(question, receiver, &answer);
        }
        Ok(FollowedAnswer { answer, is_followed })
    }

    /// Returns the ranges of the store's keys that have to be read for a question.
    fn ranges(&self, question: &Question, readable: Option<&KeyRanges>) -> Vec<Pair> {
        let layout = &self.layout;
        let name = question.name;
        if question.shape.is_list() {
            return pairs(&layout.listed(name, readable));
        }
        if !layout.shows(name) {
            return Vec::new();
        }
        let side = layout.may_read_records(name, readable).then(|| layout.side(name));
        side.into_iter().chain([layout.key(name)]).map(single).collect()
    }
}
