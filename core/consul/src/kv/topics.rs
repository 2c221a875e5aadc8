//! The bookkeeping of Consul's key-value reads: the waiting blocking queries, the cached answers, and the recent
//! deletions.
//!
//! A *topic* is a name or a prefix. It lives until the first change that concerns it. For example, a write of `a/b`
//! ends the topics of the name `a/b` and of the prefix `a/`. That wakes their waiters and drops their cached answers,
//! and leaves all other topics alone. So a cached answer is current as long as its topic lives.
//!
//! A *name* is a key as Consul's clients see it, and a *question* is a parsed read. The changes come from the host's
//! one watch of the store.

use std::collections::{BTreeMap, HashMap};
use std::ops::Bound::{Included, Unbounded};

use bytes::Bytes;
use tokio::sync::watch;

use super::question::{Question, Shape};
use super::snapshot::Position;

const MAX_CACHED_BYTES: usize = 4 << 20;
const MAX_ANSWERS_OF_TOPIC: usize = 8;
const MAX_DELETION_BYTES: usize = 512 << 10;
/// The estimated memory of an entry of `deletions`, besides its name.
const OVERHEAD_BYTES: usize = 128;
/// The estimated memory of a cached answer besides its texts. It is larger, because a topic has a channel.
const TOPIC_BYTES: usize = 768;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Answer {
    /// `None` if nothing was found.
    pub body: Option<Bytes>,
    pub index: i64,
}

struct Topic {
    /// The channel of the topic's waiters. Nothing is ever sent: dropping it wakes them.
    life: watch::Sender<()>,
    /// The watch's position when the topic began.
    since: Position,
    answers: Vec<(Shape, Answer)>,
    cached_bytes: usize,
}

#[derive(Default)]
pub(super) struct Topics {
    /// Every change up to here has been reported. The revision is 0 while the host's watch is not running.
    pub at: Position,
    /// The revision of the newest write through this API on this host. Even a read with `?stale` must show it.
    pub written: i64,
    /// The revision up to which deletions are not recorded, because the watch began later or they were evicted. Any
    /// name may have been deleted at this revision.
    pub floor: i64,
    /// The revision at which each name was last deleted. A read cannot show that, but its index must include it.
    deletions: BTreeMap<Bytes, i64>,
    deletion_bytes: usize,
    /// The live topics. Prefixes are grouped by their length, so that a change costs one look-up for each length. The
    /// group `None` has the topics of exact names.
    groups: BTreeMap<Option<usize>, HashMap<Bytes, Topic>>,
    cached_bytes: usize,
}

/// Returns the key in `Topics::groups`: the length of a prefix, or `None` for an exact name.
fn group_of(question: &Question) -> Option<usize> {
    question.shape.is_list().then_some(question.name.len())
}

impl Topics {
    pub fn starting(at: Position) -> Topics {
        Topics {
            at,
            floor: at.revision,
            ..Topics::default()
        }
    }

    pub fn is_idle(&self) -> bool {
        self.groups.is_empty()
    }

    pub fn has_reached(&self, wanted: Position) -> bool {
        self.at.cluster_id == wanted.cluster_id && self.at.revision >= wanted.revision.max(1)
    }

    fn topic(&self, question: &Question) -> Option<&Topic> {
        self.groups.get(&group_of(question))?.get(question.name)
    }

    /// Joins or begins the topic of a question. Returns a receiver that is closed when the topic ends, and the position
    /// at which the topic began.
    pub fn subscribe(&mut self, question: &Question) -> (watch::Receiver<()>, Position) {
        let group = self.groups.entry(group_of(question)).or_default();
        let topic = group.entry(Bytes::copy_from_slice(question.name));
        let topic = topic.or_insert_with(|| Topic {
            life: watch::Sender::new(()),
            since: self.at,
            answers: Vec::new(),
            cached_bytes: 0,
        });
        (topic.life.subscribe(), topic.since)
    }

    /// Drops a receiver, and its topic if nothing else needs it.
    pub fn unsubscribe(&mut self, question: &Question, receiver: watch::Receiver<()>) {
        drop(receiver);
        let is_unused = |topic: &Topic| topic.life.is_closed() && topic.answers.is_empty();
        if self.topic(question).is_some_and(is_unused) {
            self.end(group_of(question), question.name);
        }
    }

    fn end(&mut self, group: Option<usize>, name: &[u8]) {
        let Some(topics) = self.groups.get_mut(&group) else {
            return;
        };
        self.cached_bytes -= topics.remove(name).map_or(0, |topic| topic.cached_bytes);
        if topics.is_empty() {
            self.groups.remove(&group);
        }
    }

    pub fn answer(&self, question: &Question) -> Option<&Answer> {
        let mut answers = self.topic(question)?.answers.iter();
        let (_, answer) = answers.find(|(shape, _)| *shape == question.shape)?;
        Some(answer)
    }

    /// Keeps an answer that was read after the start of the receiver's topic, unless that has ended.
    pub fn keep(&mut self, question: &Question, receiver: &watch::Receiver<()>, answer: &Answer) {
        let body_bytes = answer.body.as_ref().map_or(0, Bytes::len);
        let size_bytes = TOPIC_BYTES + question.name.len() + question.shape.separator().len() + body_bytes;
        // `has_changed` fails once the topic has ended, and the answer may then be out of date.
        if size_bytes > MAX_CACHED_BYTES || receiver.has_changed().is_err() || self.answer(question).is_some()
        {
            return;
        }
        if self.cached_bytes + size_bytes > MAX_CACHED_BYTES {
            self.forget_answers();
        }

        let group = self.groups.get_mut(&group_of(question));
        let topic = group.and_then(|group| group.get_mut(question.name));
        if let Some(topic) = topic.filter(|topic| topic.answers.len() < MAX_ANSWERS_OF_TOPIC) {
            topic.answers.push((question.shape.clone(), answer.clone()));
            topic.cached_bytes += size_bytes;
            self.cached_bytes += size_bytes;
        }
    }

    /// Empties the cache. Only the topics that have waiters remain.
    fn forget_answers(&mut self) {
        self.cached_bytes = 0;
        self.groups.retain(|_, topics| {
            topics.retain(|_, topic| {
                topic.answers = Vec::new();
                topic.cached_bytes = 0;
                !topic.life.is_closed()
            });
            !topics.is_empty()
        });
    }

    /// Ends the topics of a name and of all its prefixes.
    pub fn changed(&mut self, name: &[u8]) {
        // `None` sorts first, so this range has the exact names, and all prefixes that are not longer than `name`.
        let concerned = self
            .groups
            .range(..=Some(name.len()))
            .filter_map(|(group, topics)| {
                let start = &name[..group.unwrap_or(name.len())];
                topics.contains_key(start).then_some((*group, start))
            });
        for (group, start) in Vec::from_iter(concerned) {
            self.end(group, start);
        }
    }

    /// Ends the topics of a deleted name, and records the revision of the deletion.
    pub fn deleted(&mut self, name: &[u8], revision: i64) {
        self.changed(name);
        let size_bytes = |name: &[u8]| OVERHEAD_BYTES + name.len();
        let previous = self.deletions.insert(Bytes::copy_from_slice(name), revision);
        if previous.is_none() {
            self.deletion_bytes += size_bytes(name);
        }

        // If there are too many, forget the older half.
        if self.deletion_bytes > MAX_DELETION_BYTES {
            let mut revisions = Vec::from_iter(self.deletions.values().copied());
            let (_, median, _) = revisions.select_nth_unstable(self.deletions.len() / 2);
            self.floor = *median;
            self.deletions.retain(|_, revision| *revision > self.floor);
            self.deletion_bytes = self.deletions.keys().map(|name| size_bytes(name)).sum();
        }
    }

    /// Returns a revision that is at least that of the last deletion which concerns a question.
    pub fn last_deletion(&self, question: &Question) -> i64 {
        let from = self
            .deletions
            .range::<[u8], _>((Included(question.name), Unbounded));
        let concerned = from.take_while(|(name, _)| {
            if question.shape.is_list() {
                name.starts_with(question.name)
            } else {
                *name == question.name
            }
        });
        concerned.fold(self.floor, |newest, (_, revision)| newest.max(*revision))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn question(name: &str, shape: Shape) -> Question<'_> {
        let name = name.as_bytes();
        Question { name, shape }
    }

    fn answer(size_bytes: usize) -> Answer {
        let body = Some(vec![0; size_bytes].into());
        Answer { body, index: 1 }
    }

    #[test]
    fn a_change_ends_only_the_topics_that_it_concerns() {
        let mut topics = Topics::default();
        let names = ["", "a", "a/b", "a/bc", "b"];
        let questions =
            [Shape::Entry, Shape::Entries].map(|shape| names.map(|name| question(name, shape.clone())));
        let questions = questions.as_flattened();
        let receivers = Vec::from_iter(questions.iter().map(|question| topics.subscribe(question).0));
        topics.keep(&questions[2], &receivers[2], &answer(1));
        topics.changed(b"a/b");
        let ended = Vec::from_iter((0..10).filter(|position| receivers[*position].has_changed().is_err()));
        assert_eq!(ended, [2, 5, 6, 7]);
        // An answer that was read before the change must not enter the next topic of the same name.
        let (next, _) = topics.subscribe(&questions[2]);
        topics.keep(&questions[2], &receivers[2], &answer(1));
        assert_eq!((topics.answer(&questions[2]), topics.cached_bytes), (None, 0));
        for (question, receiver) in questions.iter().zip(receivers).chain([(&questions[2], next)]) {
            topics.unsubscribe(question, receiver);
        }
        assert!(topics.is_idle());
    }

    #[test]
    fn answers_are_limited_and_waiters_outlive_them() {
        let mut topics = Topics::default();
        let (waiter, _) = topics.subscribe(&question("0", Shape::Raw));
        for name in (0..100).map(|number| number.to_string()) {
            let question = question(&name, Shape::Raw);
            let (receiver, _) = topics.subscribe(&question);
            topics.keep(&question, &receiver, &answer(MAX_CACHED_BYTES / 8));
            topics.unsubscribe(&question, receiver);
            assert!(topics.answer(&question).is_some() && topics.groups[&None].len() <= 8);
        }
        assert!(waiter.has_changed().is_ok());
    }

    #[test]
    fn a_forgotten_deletion_never_lowers_an_index() {
        let mut topics = Topics::default();
        for revision in 1..20_000 {
            topics.deleted(format!("a/{revision}").as_bytes(), revision);
            assert!(topics.deletion_bytes <= MAX_DELETION_BYTES);
        }
        let last = |name, shape| topics.last_deletion(&question(name, shape));
        assert_eq!(last("a/", Shape::Entries), 19_999);
        assert_eq!(last("a/19998", Shape::Entry), 19_998);
        assert!((9_999..19_000).contains(&last("a/9999", Shape::Entry)));
        assert_eq!(last("a/", Shape::Entry), topics.floor);
    }
}
