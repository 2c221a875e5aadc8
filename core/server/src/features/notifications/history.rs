//! Builds notification messages from the change log.

use std::collections::VecDeque;
use std::sync::Arc;

use cfgstore_notify::{Author, Change, Event, Kind, MAX_CHANGES, Message, Rule};
use cfgstore_store::{ChangeFilter, KeyRange, LoggedChange, State};
use cfgstore_vocabulary::release_0_6::HISTORY_LOST;

use super::events;

/// Maximum number of messages in a window.
const MAX_MESSAGES: usize = 256;
/// Size of keys and values at which a window accepts no further message.
const MAX_BYTES: usize = 4 << 20;

/// The next messages of a rule, read from one state.
#[derive(Debug, Default)]
pub(super) struct Window {
    pub messages: VecDeque<Message>,
    /// The revision range of changes that were pruned before delivery and are not yet reported as lost.
    pub lost: Option<(i64, i64)>,
    /// The last revision that the window covers.
    pub through: i64,
    /// Whether the window reaches the latest revision of the state.
    pub is_newest: bool,
}

impl Window {
    pub fn discard_through(&mut self, revision: i64) {
        while self
            .messages
            .front()
            .is_some_and(|message| message.revision <= revision)
        {
            self.messages.pop_front();
        }
    }

    /// Returns whether the window has no information about revisions after `after`.
    pub fn is_exhausted(&self, after: i64) -> bool {
        self.messages.is_empty() && self.lost.is_none() && self.through <= after
    }
}

/// The parameters for reading a [`Window`].
pub(super) struct WindowQuery {
    pub cluster_id: u64,
    pub rule: Arc<Rule>,
    pub after: i64,
    /// Whether to scan all keys for changes that left no trace in the change log. This is slow.
    pub search_keys: bool,
}

impl WindowQuery {
    pub fn window(&self, state: &State) -> Window {
        let mut lost = Lost::new(state, &self.rule, self.after);
        if self.search_keys {
            lost.search_keys(state);
        }
        let mut messages = VecDeque::new();
        let (mut bytes, mut is_full) = (0, false);
        let mut building: Option<Message> = None;
        for (change, event) in concerning(state, &self.rule, self.after + 1, 0) {
            lost.visit(state, change);
            if is_full || !selects(&self.rule, change, event.as_ref()) {
                continue;
            }
            let revision = change.record.mod_revision();
            if building
                .as_ref()
                .is_none_or(|message| message.revision != revision)
            {
                messages.extend(building.take());
                if messages.len() >= MAX_MESSAGES || bytes >= MAX_BYTES {
                    is_full = true;
                    continue;
                }
                building = Some(begin(self.cluster_id, &self.rule, change));
            }
            if let Some(message) = &mut building {
                bytes += add(message, &self.rule, state, change, event);
            }
        }
        messages.extend(building);
        let last = messages
            .back()
            .map_or(self.after, |message: &Message| message.revision);
        Window {
            through: if is_full {
                last
            } else {
                state.revision().max(self.after)
            },
            is_newest: !is_full,
            lost: lost.found,
            messages,
        }
    }
}

/// Returns up to `limit` messages of a rule for the revisions of a dead letter, oldest first.
pub(crate) fn messages_between(
    state: &State,
    cluster_id: u64,
    rule: &Rule,
    (from, to): (i64, i64),
    limit: usize,
) -> Vec<Message> {
    let mut messages: Vec<Message> = Vec::new();
    for (change, event) in concerning(state, rule, from, to) {
        if !selects(rule, change, event.as_ref()) {
            continue;
        }
        let revision = change.record.mod_revision();
        if messages.last().is_none_or(|message| message.revision != revision) {
            if messages.len() >= limit {
                break;
            }
            messages.push(begin(cluster_id, rule, change));
        }
        if let Some(message) = messages.last_mut() {
            add(message, rule, state, change, event);
        }
    }
    messages
}

/// Returns the changes of the rule's keys, and those of the server's keys that stand for an event on them.
fn concerning<'a>(
    state: &'a State,
    rule: &'a Rule,
    from_revision: i64,
    to_revision: i64,
) -> impl Iterator<Item = (&'a LoggedChange, Option<Event>)> {
    let keys = KeyRange::new(&rule.key, &rule.range_end);
    let filter = ChangeFilter {
        from_revision,
        to_revision,
        ..ChangeFilter::of(KeyRange::From(b"\0"))
    };
    state
        .logged_changes(filter, false)
        .filter_map(move |change| match change.record.key() {
            key if state.is_server_key(key) => {
                let event = events::event_for_record(state, rule, &change.record)?;
                (!events::adds_no_step(state, change)).then_some((change, Some(event)))
            }
            key => keys.contains(key).then_some((change, None)),
        })
}

fn selects(rule: &Rule, change: &LoggedChange, event: Option<&Event>) -> bool {
    match event {
        Some(event) => rule.reports(event.kind),
        None => rule.matches(change.record.key(), kind(change)),
    }
}

fn kind(change: &LoggedChange) -> Kind {
    match change.record.is_tombstone() {
        true => Kind::Delete,
        false => Kind::Put,
    }
}

fn begin(cluster_id: u64, rule: &Rule, change: &LoggedChange) -> Message {
    let caller = &change.commit.caller;
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    Message {
        rule: rule.name.clone(),
        cluster_id,
        revision: change.record.mod_revision(),
        time_unix_ms: change.commit.time_unix_ms,
        author: Author {
            user: text(&caller.user),
            client: text(&caller.client),
            address: text(&caller.address),
        },
        comment: text(&caller.comment),
        changes: Vec::new(),
        more_changes: 0,
        event: None,
    }
}

/// Adds a change to the message of its revision, and returns the size of the added key and values.
fn add(
    message: &mut Message,
    rule: &Rule,
    state: &State,
    change: &LoggedChange,
    event: Option<Event>,
) -> usize {
    if event.is_some() {
        message.event = event;
        return change.record.value().len();
    }
    if message.changes.len() >= MAX_CHANGES {
        message.more_changes += 1;
        return 0;
    }
    let record = &change.record;
    let is_put = !record.is_tombstone();
    let previous = state
        .change_before(change)
        .filter(|previous| rule.values && !previous.record.is_tombstone());
    let copied = |value: &[u8]| bytes::Bytes::copy_from_slice(value);
    let added = Change {
        kind: kind(change),
        key: copied(record.key()),
        version: if is_put { record.version() } else { 0 },
        previous_revision: change.previous_revision(),
        value: (rule.values && is_put).then(|| copied(record.value())),
        previous_value: previous.map(|previous| copied(previous.record.value())),
    };
    let size = |value: &Option<bytes::Bytes>| value.as_ref().map_or(0, bytes::Bytes::len);
    let bytes = added.key.len() + size(&added.value) + size(&added.previous_value);
    message.changes.push(added);
    bytes
}

/// Detects changes after a revision that were pruned from the change log. The log keeps the latest changes of
/// each key, and each change refers to its predecessor, which reveals gaps.
struct Lost<'a> {
    rule: &'a Rule,
    after: i64,
    /// Revision ranges that are already dead letters.
    reported: Vec<(i64, i64)>,
    found: Option<(i64, i64)>,
}

impl<'a> Lost<'a> {
    fn new(state: &State, rule: &'a Rule, after: i64) -> Lost<'a> {
        let known = state.notifications().find(|(name, _)| *name == rule.name);
        let letters = known.iter().flat_map(|(_, known)| &known.dead_letters);
        let reported = letters
            .filter(|letter| letter.reason == HISTORY_LOST)
            .map(|letter| (letter.from_revision, letter.to_revision));
        let mut lost = Lost {
            rule,
            after,
            reported: reported.collect(),
            found: None,
        };
        // A key whose changes were all pruned was changed at the floor revision.
        lost.add(state.kept_from(KeyRange::new(&rule.key, &rule.range_end)));
        lost
    }

    fn visit(&mut self, state: &State, change: &LoggedChange) {
        if change.previous_revision() > self.after && state.change_before(change).is_none() {
            self.add(change.previous_revision());
        }
    }

    /// Checks for live keys that have no entry in the change log.
    fn search_keys(&mut self, state: &State) {
        let keys = KeyRange::new(&self.rule.key, &self.rule.range_end);
        let of_keys = state.unlogged_revisions(keys, self.after);
        for revision in of_keys
            .into_iter()
            .chain(events::find_missed_revisions(state, self.rule, self.after))
        {
            self.add(revision);
        }
    }

    fn add(&mut self, revision: i64) {
        let is_reported = self
            .reported
            .iter()
            .any(|(from, to)| (*from..=*to).contains(&revision));
        if revision <= self.after || is_reported {
            return;
        }
        let (from, to) = self.found.unwrap_or((revision, revision));
        self.found = Some((from.min(revision), to.max(revision)));
    }
}

#[cfg(test)]
mod tests {
    use cfgstore_notify::{Slack, Target};
    use cfgstore_store::{
        Caller, Command, DeleteRange, NotificationProgress, Put, Retention, SetNotification, SetRetention,
        Store, Txn, TxnOp,
    };

    use super::*;

    struct Fixture {
        store: Store,
        rule: Arc<Rule>,
    }

    impl Fixture {
        /// A store with a rule for `app/`.
        fn new(kinds: &[Kind], values: bool) -> Fixture {
            let rule = Rule {
                name: "ops".into(),
                key: b"app/".to_vec(),
                range_end: b"app0".to_vec(),
                kinds: kinds.to_vec(),
                events: Vec::new(),
                target: Target::Slack(Slack::default()),
                values,
            };
            let mut fixture = Fixture {
                store: Store::new(),
                rule: Arc::new(rule),
            };
            fixture.apply(Command::SetNotification(SetNotification {
                name: "ops".into(),
                rule: Some(fixture.rule.to_bytes().into()),
            }));
            fixture
        }

        fn apply(&mut self, command: Command) -> i64 {
            let caller = Caller {
                client: Some("test".into()),
                comment: Some("why".into()),
                ..Caller::default()
            };
            self.store.apply(7_000, &caller, &command).unwrap();
            self.store.state().revision()
        }

        fn put(&mut self, key: &str, value: &str) -> i64 {
            self.apply(Command::Put(put(key, value)))
        }

        fn retain(&mut self, count: u32) {
            let retention = Retention {
                count,
                max_age_secs: 0,
                floor_revision: 0,
            };
            self.apply(Command::SetRetention(SetRetention {
                prefix: "app/".into(),
                retention: Some(retention),
            }));
        }

        fn scan(&self, after: i64, search_keys: bool) -> Window {
            let query = WindowQuery {
                cluster_id: 7,
                rule: self.rule.clone(),
                after,
                search_keys,
            };
            query.window(&self.store.state())
        }
    }

    fn put(key: &str, value: &str) -> Put {
        Put {
            key: key.to_owned().into(),
            value: value.to_owned().into(),
            ..Put::default()
        }
    }

    #[test]
    fn events_reach_only_the_rules_of_their_keys_and_only_their_age_prunes_them() {
        use cfgstore_proto::cfgstore::v1 as pb;
        use prost::Message;

        use crate::features::change_sets::records;

        let emergency = |id, keys: [&'static str; 2]| {
            let differences = keys
                .map(|key| pb::Difference {
                    key: key.into(),
                    ..Default::default()
                })
                .into();
            let entries = pb::ChangeSet {
                differences,
                ..Default::default()
            }
            .encode_to_vec();
            let kind = pb::change_set_step::Kind::Emergency.into();
            let steps = vec![pb::ChangeSetStep {
                kind,
                ..Default::default()
            }];
            let success = vec![
                records::put_or_delete(records::entries_key(id), Some(entries.into())),
                records::put_state(pb::ChangeSet {
                    id,
                    steps,
                    ..Default::default()
                }),
            ];
            Command::ServerTxn(Txn {
                success,
                ..Txn::default()
            })
        };
        let mut fixture = Fixture::new(&[], false);
        fixture.apply(emergency(1, ["a", "z"]));
        let told = fixture.apply(emergency(2, ["app/a", "z"]));
        assert_eq!(revisions(&fixture.scan(0, true)), [told]);

        let retention = Some(Retention {
            count: 0,
            ..Retention::default_from(0)
        });
        fixture.apply(Command::SetRetention(SetRetention {
            prefix: "/_cfgstore/".into(),
            retention,
        }));
        let later = fixture.apply(emergency(3, ["app/a", "z"]));
        let window = fixture.scan(0, true);
        assert_eq!((revisions(&window), window.lost), (vec![told, later], None));

        fixture.store.pass_time(60_000);
        fixture.apply(Command::SetRetention(SetRetention {
            prefix: "/_cfgstore/".into(),
            retention: Some(Retention {
                max_age_secs: 1,
                ..Retention::default_from(0)
            }),
        }));
        assert_eq!(fixture.scan(told, true).lost, Some((later, later)));
    }

    fn revisions(window: &Window) -> Vec<i64> {
        window.messages.iter().map(|message| message.revision).collect()
    }

    #[test]
    fn the_matching_changes_of_a_revision_form_one_message() {
        let mut fixture = Fixture::new(&[], true);
        let first = fixture.put("app/a", "1");
        fixture.put("other", "1");
        let ops = ["app/a", "app/b", "z"].map(|key| TxnOp::Put(put(key, "2")));
        let second = fixture.apply(Command::Txn(Txn {
            success: ops.to_vec(),
            ..Txn::default()
        }));
        let last = fixture.put("other", "2");
        let window = fixture.scan(1, true);
        assert_eq!(revisions(&window), [first, second]);
        assert_eq!(
            (window.through, window.is_newest, window.lost),
            (last, true, None)
        );
        let message = &window.messages[1];
        assert_eq!((message.time_unix_ms, message.comment.as_str()), (7_000, "why"));
        assert_eq!(message.author.client, "test");
        let reported: Vec<_> = message
            .changes
            .iter()
            .map(|change| {
                (
                    change.key.as_ref(),
                    change.previous_value.as_deref(),
                    change.version,
                )
            })
            .collect();
        assert_eq!(
            reported,
            [(&b"app/a"[..], Some(&b"1"[..]), 2), (&b"app/b"[..], None, 1)]
        );
        assert_eq!(revisions(&fixture.scan(first, true)), [second]);
        assert!(fixture.scan(last, true).messages.is_empty());
    }

    #[test]
    fn kinds_and_values_are_included_only_on_request() {
        let mut fixture = Fixture::new(&[Kind::Delete], false);
        fixture.put("app/a", "1");
        let deleted = fixture.apply(Command::DeleteRange(DeleteRange {
            key: "app/a".into(),
            ..DeleteRange::default()
        }));
        let window = fixture.scan(1, true);
        assert_eq!(revisions(&window), [deleted]);
        let change = &window.messages[0].changes[0];
        assert_eq!((change.kind, change.version), (Kind::Delete, 0));
        assert_eq!((&change.value, &change.previous_value), (&None, &None));
    }

    #[test]
    fn windows_are_bounded_and_contiguous() {
        let mut fixture = Fixture::new(&[], false);
        let last = (0..600)
            .map(|n| fixture.put(&format!("app/{n}"), "1"))
            .last()
            .unwrap();
        let mut after = 1;
        let mut seen = Vec::new();
        loop {
            let window = fixture.scan(after, false);
            assert!(window.messages.len() <= MAX_MESSAGES);
            seen.extend(revisions(&window));
            after = window.through;
            if window.is_newest {
                break;
            }
        }
        assert_eq!(after, last);
        assert_eq!(seen, (2..=last).collect::<Vec<_>>());

        let mut fixture = Fixture::new(&[], true);
        for n in 0..6 {
            fixture.put(&format!("app/{n}"), &"x".repeat(1 << 20));
        }
        assert_eq!(fixture.scan(1, false).messages.len(), 4);
    }

    #[test]
    fn pruned_changes_are_lost_unless_already_reported() {
        let mut fixture = Fixture::new(&[], false);
        fixture.retain(2);
        let made: Vec<i64> = (0..20).map(|n| fixture.put("app/a", &n.to_string())).collect();
        // The latest changes are kept. Of the pruned ones, only the last revision is known.
        let window = fixture.scan(1, false);
        let kept = window.messages.len();
        assert!((2..10).contains(&kept), "{kept}");
        let missing = made[made.len() - kept - 1];
        assert_eq!(window.lost, Some((missing, missing)));
        assert_eq!(revisions(&window), &made[made.len() - kept..]);
        // The change was delivered before it was pruned.
        assert_eq!(fixture.scan(missing, false).lost, None);
        // The change was already reported as lost.
        fixture.apply(Command::NotificationProgress(NotificationProgress {
            name: "ops".into(),
            dead_letters: vec![cfgstore_store::DeadLetter {
                from_revision: missing,
                to_revision: missing,
                reason: HISTORY_LOST.to_owned(),
                ..Default::default()
            }],
            ..NotificationProgress::default()
        }));
        assert_eq!(fixture.scan(1, false).lost, None);
    }

    #[test]
    fn a_key_without_history_is_found_by_scanning_the_keys() {
        let mut fixture = Fixture::new(&[], false);
        fixture.retain(0);
        let revision = fixture.put("app/a", "1");
        let window = fixture.scan(1, true);
        assert_eq!(window.lost, Some((revision, revision)));
        assert_eq!(fixture.scan(revision, true).lost, None);
    }
}
