//! Answers `GET kv/…` of Consul's API, with one call to the store or from the host's cache.
//!
//! The host's watch (the [`Follower`]) tracks a *topic* for each name or prefix that somebody asks for. The first change
//! ends the topic, which wakes its blocking queries and drops its cached answers. So a cached answer is current once the
//! watch has reached the revision that the request must see.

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
use crate::blocking::{self, until_due};
use crate::request::Request;
use crate::response::{JSON, Refusal, Response};

/// How long a read waits for the watch, before it does without.
pub(crate) const WATCH_LAG: Duration = Duration::from_secs(1);
/// The interval of a blocking query whose changes the watch does not see.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How often a read looks in the cache before it asks the store in any case. Keys that keep changing must not starve it.
const CHANCES_OF_CACHE: u32 = 3;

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

    /// Returns whether the topic sees every change after a read.
    fn follows(&self, read: Position) -> bool {
        self.since.cluster_id == read.cluster_id && (1..=read.revision).contains(&self.since.revision)
    }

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
            Some((seen, _)) => Box::pin(self.answer_when_due(request, &question, seen)).await?,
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
    async fn answer_when_due(
        &self,
        request: &Request,
        question: &Question<'_>,
        seen: i64,
    ) -> Result<Answer, Refusal> {
        let due = Mutex::new(None);
        let observe = || async {
            let subscription = Subscription::new(&self.follower, question);
            let mut outages = self.follower.outages.subscribe();
            let FollowedAnswer { answer, is_followed } = self.answer(request, question).await?;
            let topics = self.follower.topics();
            // A client may send the index of another query. Only one that this store has not reached is from the future.
            let index = if (topics.floor..=topics.at.revision).contains(&seen) {
                answer.index.max(seen)
            } else {
                answer.index
            };
            *due.lock().ignore_poison() = (index > seen).then_some(answer);
            Ok((index, async move {
                tokio::select! {
                    () = subscription.ended() => {}
                    _ = outages.changed(), if !request.query.has("stale") => {}
                    () = sleep(POLL_INTERVAL), if !is_followed => {}
                }
            }))
        };

        until_due(request, observe).await?;
        match due.into_inner().ignore_poison() {
            Some(answer) => Ok(answer),
            None => Ok(self.answer(request, question).await?.answer),
        }
    }

    /// Returns the present answer, from the cache if possible.
    async fn answer(&self, request: &Request, question: &Question<'_>) -> Result<FollowedAnswer, Refusal> {
        let own = request.caller.readable().await?;
        let of_host = self.follower.readable();
        // All who may read everything that a question is about get the same answer, so only they share the cache.
        let is_shared =
            self.is_covered(question, own.as_deref()) && self.is_covered(question, of_host.as_deref());
        let places = if question.shape.is_list() {
            &self.lists
        } else {
            &self.lookups
        };

        let mut chances = if is_shared { CHANCES_OF_CACHE } else { 0 };
        loop {
            if chances > 0 {
                match self.look_in_cache(request, question).await? {
                    CacheLookup::Current(answer) => {
                        return Ok(FollowedAnswer {
                            answer,
                            is_followed: true,
                        });
                    }
                    CacheLookup::Absent => chances -= 1,
                    CacheLookup::Unconfirmed => chances = 0,
                }
            }
            // The boxes keep a waiting query small.
            let _turn = Box::pin(self.follower.turn(places)).await?;
            // One change wakes many queries, and the first of them may have read for all.
            if chances == 0 || self.follower.topics().answer(question).is_none() {
                return Box::pin(self.fetch(request, question, own.as_deref(), is_shared)).await;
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
                && self.layout.has_records(question.name, readable)
        }
    }

    /// Returns a cached answer, once the watch has seen every write that the request must see.
    async fn look_in_cache(
        &self,
        request: &Request,
        question: &Question<'_>,
    ) -> Result<CacheLookup, Refusal> {
        // A store with one member knows its present revision, and a stale read needs only this host's own writes.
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

        // Otherwise the members have to tell it.
        let wanted = match known {
            Some(known) => known,
            None => {
                let ask = calls::position(&*request.caller, self.layout.side(question.name));
                Box::pin(self.barrier.pass(ask)).await?
            }
        };

        if !Box::pin(self.follower.reach(wanted, WATCH_LAG)).await {
            return Ok(CacheLookup::Unconfirmed);
        }
        Ok(self
            .follower
            .topics()
            .answer(question)
            .cloned()
            .map_or(CacheLookup::Absent, CacheLookup::Current))
    }

    /// Reads the answer from the store, and caches it if it `is_shared`. `own` are the keys that the caller may read.
    async fn fetch(
        &self,
        request: &Request,
        question: &Question<'_>,
        own: Option<&KeyRanges>,
        is_shared: bool,
    ) -> Result<FollowedAnswer, Refusal> {
        let is_list = question.shape.is_list();
        let of_host = self.follower.readable();
        let ranges = self.ranges(question, own.or(of_host.as_deref()));
        let reading = ReadMode {
            is_serializable: request.applied_revision.is_some() || request.query.has("stale"),
            keys_only: matches!(question.shape, Shape::Names(_)),
        };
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

        let is_watched = of_host.is_none_or(|of_host| {
            let read = KeyRanges::from_pairs(ranges);
            read.intersection(&of_host) == read
        });
        let mut index = entries
            .iter()
            .fold(0, |index, entry| entry.modify_index.max(index));
        let mut is_followed = is_watched && subscription.follows(at);
        if is_list || entries.is_empty() {
            // A deletion leaves no trace in a read, so only the watch knows the index of the last one. The read's own
            // revision is a safe substitute. But that would end a blocking query for nothing, so such a query waits longer.
            let patience = if request.query.has("index") {
                PATIENCE
            } else {
                WATCH_LAG
            };
            is_followed = is_followed && self.follower.reach(at, patience).await;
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
        let side = layout.has_records(name, readable).then(|| layout.side(name));
        side.into_iter().chain([layout.key(name)]).map(single).collect()
    }
}
