//! `GET kv/…`: one call to the store, or a kept answer that is known to be current.

use std::sync::Mutex;
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use cfgstore_mirror::KeyRanges;
use hyper::StatusCode;
use tokio::sync::watch;
use tokio::time::sleep;

use super::Kv;
use super::calls::{self, PATIENCE, Reading};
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
/// Keys that keep changing must not starve a read.
const CHANCES_OF_CACHE: u32 = 3;

enum Kept {
    Current(Answer),
    Absent,
    /// The watch is too far behind to tell.
    Unconfirmed,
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
            None => self.answer(request, &question).await?.0,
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
            let (answer, is_followed) = self.answer(request, question).await?;
            let topics = self.follower.topics();
            // A client may send the index of another query. Only one that this store has not reached is from the future.
            let index = match (topics.floor..=topics.at.revision).contains(&seen) {
                true => answer.index.max(seen),
                false => answer.index,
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
            None => Ok(self.answer(request, question).await?.0),
        }
    }

    /// Also returns whether the next change of the answer will end its topic.
    async fn answer(&self, request: &Request, question: &Question<'_>) -> Result<(Answer, bool), Refusal> {
        let (own, of_host) = (request.caller.readable().await?, self.follower.readable());
        // All who may read everything that a question is about get the same answer.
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
                match self.kept(request, question).await? {
                    Kept::Current(answer) => return Ok((answer, true)),
                    Kept::Absent => chances -= 1,
                    Kept::Unconfirmed => chances = 0,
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

    fn is_covered(&self, question: &Question, readable: Option<&KeyRanges>) -> bool {
        readable.is_none_or(|readable| match question.shape.is_list() {
            true => {
                self.layout.listed(question.name, Some(readable)) == self.layout.listed(question.name, None)
            }
            false => {
                readable.contains(&self.layout.key(question.name))
                    && self.layout.has_records(question.name, Some(readable))
            }
        })
    }

    /// Returns a kept answer, once the watch has seen every write that the request must see.
    async fn kept(&self, request: &Request, question: &Question<'_>) -> Result<Kept, Refusal> {
        let known = {
            let topics = self.follower.topics();
            let Some(answer) = topics.answer(question) else {
                return Ok(Kept::Absent);
            };
            let stale = || request.query.has("stale").then_some(topics.written);
            match request.applied_revision.or_else(stale) {
                Some(revision) if revision <= topics.at.revision => return Ok(Kept::Current(answer.clone())),
                revision => revision.map(|revision| Position {
                    revision,
                    ..topics.at
                }),
            }
        };
        let wanted = match known {
            Some(known) => known,
            None => {
                let ask = calls::position(&*request.caller, self.layout.side(question.name));
                Box::pin(self.barrier.pass(ask)).await?
            }
        };
        if !Box::pin(self.follower.reach(wanted, WATCH_LAG)).await {
            return Ok(Kept::Unconfirmed);
        }
        Ok(self
            .follower
            .topics()
            .answer(question)
            .cloned()
            .map_or(Kept::Absent, Kept::Current))
    }

    async fn fetch(
        &self,
        request: &Request,
        question: &Question<'_>,
        own: Option<&KeyRanges>,
        is_shared: bool,
    ) -> Result<(Answer, bool), Refusal> {
        let is_list = question.shape.is_list();
        let of_host = self.follower.readable();
        let ranges = self.ranges(question, own.or(of_host.as_deref()));
        let reading = Reading {
            is_serializable: request.applied_revision.is_some() || request.query.has("stale"),
            keys_only: matches!(question.shape, Shape::Names(_)),
        };
        if ranges.is_empty() {
            return Ok((Answer { body: None, index: 1 }, false));
        }
        let subscription = Subscription::new(&self.follower, question);
        let (at, stored) = calls::read(&*request.caller, &ranges, reading).await?;
        let snapshot = Snapshot::new(&self.layout, at, stored);
        let entries = match is_list {
            true => Vec::from_iter(snapshot.entries(question.name)),
            false => Vec::from_iter(snapshot.entry(question.name)),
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
            // A deletion leaves no trace in a read. The read's own revision is a safe substitute for what the watch knows.
            // It would end a blocking query for nothing, and such a query has time.
            let patience = if request.query.has("index") {
                PATIENCE
            } else {
                WATCH_LAG
            };
            is_followed = is_followed && self.follower.reach(at, patience).await;
            index = match is_followed {
                true => index.max(self.follower.topics().last_deletion(question).min(at.revision)),
                false => at.revision,
            };
        }
        let body = question.body(&entries);
        let body = body.map(|body| self.responses.charge(body)).transpose()?;
        let answer = Answer { body, index };
        if let Some(receiver) = subscription
            .receiver
            .as_ref()
            .filter(|_| is_shared && is_followed)
        {
            self.follower.topics().keep(question, receiver, &answer);
        }
        Ok((answer, is_followed))
    }

    fn ranges(&self, question: &Question, readable: Option<&KeyRanges>) -> Vec<Pair> {
        let (layout, name) = (&self.layout, question.name);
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
