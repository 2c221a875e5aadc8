//! Tests of the hub with a store but no server.

use std::sync::Arc;
use std::task::Waker;

use cfgstore_proto::etcdserverpb::WatchCreateRequest;
use cfgstore_store::{
    Caller, Command, Compact, DeleteRange, Put, State, StateHeader, StateLoader, Store, codec,
};
use futures_util::FutureExt;
use tokio::sync::watch;

use super::backlog::MAX_STREAM_BYTES;
use super::catch_up::{Reader, Step};
use super::event::SharedEvent;
use super::hub::{Admission, Hub};
use super::interest::Interest;
use super::queue::{Item, MAX_QUEUED_EVENTS, Queue};
use super::spec::Spec;

fn apply(store: &mut Store, command: Command) {
    store.apply(0, &Caller::default(), &command).unwrap();
}

fn put(store: &mut Store, key: &'static str) {
    apply(
        store,
        Command::Put(Put {
            key: key.into(),
            value: "v".into(),
            ..Default::default()
        }),
    );
}

fn delete(store: &mut Store, key: &'static str) {
    apply(
        store,
        Command::DeleteRange(DeleteRange {
            key: key.into(),
            ..Default::default()
        }),
    );
}

struct Watch {
    admission: Admission,
    spec: Arc<Spec>,
    queue: Arc<Queue>,
}

impl Watch {
    fn new(hub: &Hub, key: &'static str) -> Watch {
        let request = WatchCreateRequest {
            key: key.into(),
            ..Default::default()
        };
        Watch {
            admission: hub.admit().unwrap(),
            spec: Arc::new(Spec::new(&request)),
            queue: Arc::default(),
        }
    }

    fn sync(&self, hub: &Hub, min_revision: i64) -> bool {
        hub.sync(&self.admission, &self.spec, 7, min_revision, &self.queue)
    }

    /// Returns the revisions of the queued events, and the revision at which the watch fell behind, if any.
    fn take(&self) -> (Vec<i64>, Option<i64>) {
        let mut revisions = Vec::new();
        while let Some(item) = self.queue.pop(Waker::noop()) {
            match item {
                Item::Events {
                    watch_id,
                    hub_id,
                    revision,
                    events,
                } => {
                    assert_eq!((watch_id, hub_id), (7, self.admission.id()));
                    revisions.extend(events.iter().map(SharedEvent::revision));
                    assert!(revisions.last().is_some_and(|last| *last <= revision));
                }
                Item::Behind { next_revision, .. } => {
                    assert!(
                        self.queue.pop(Waker::noop()).is_none(),
                        "nothing comes after it has fallen behind"
                    );
                    return (revisions, Some(next_revision));
                }
                Item::Response(_) => panic!("the hub makes no responses"),
            }
        }
        (revisions, None)
    }
}

#[test]
fn a_watch_is_taken_over_only_if_nothing_is_missed() {
    let mut store = Store::new();
    let hub = Hub::new(1, 10);
    put(&mut store, "k");
    let early = Watch::new(&hub, "k");
    assert!(early.sync(&hub, 2));
    assert!(!hub.dispatch(&store.state()));
    let late = Watch::new(&hub, "k");
    assert!(!late.sync(&hub, 2), "revision 2 was dispatched");
    assert!(late.sync(&hub, 4));
    put(&mut store, "k");
    put(&mut store, "k");
    hub.dispatch(&store.state());
    assert_eq!(early.take(), (vec![2, 3, 4], None));
    assert_eq!(late.take(), (vec![4], None));
}

#[test]
fn a_long_history_is_dispatched_in_slices_of_whole_revisions() {
    let mut store = Store::new();
    let hub = Hub::new(1, 10);
    let watch = Watch::new(&hub, "k");
    assert!(watch.sync(&hub, 2));
    for _ in 0..20_000 {
        put(&mut store, "k");
    }
    let mut seen = Vec::new();
    let mut slices = 1;
    let mut next = 2;
    loop {
        let more = hub.dispatch(&store.state());
        // The queue overflows, so the watch falls behind. Sync it again, as its stream would.
        let (revisions, behind) = watch.take();
        seen.extend(revisions);
        if let Some(from) = behind {
            assert_eq!(from, next.max(seen.len() as i64 + 2));
            let reached = hub_revision(&hub);
            seen.extend(from..=reached);
            next = reached + 1;
            assert!(watch.sync(&hub, next));
        }
        if !more {
            break;
        }
        slices += 1;
    }
    assert!(slices > 3, "{slices}");
    assert_eq!(seen, (2..=20_001).collect::<Vec<_>>());
}

/// Finds the hub's revision by probing where a new watch can sync.
fn hub_revision(hub: &Hub) -> i64 {
    let probe = Watch::new(hub, "probe");
    let mut revision = 1;
    while !probe.sync(hub, revision) {
        revision += 1;
    }
    revision - 1
}

#[test]
fn a_watch_falls_behind_at_the_first_event_that_does_not_fit() {
    let mut store = Store::new();
    let hub = Hub::new(1, 10);
    let watch = Watch::new(&hub, "k");
    assert!(watch.sync(&hub, 2));
    for _ in 0..MAX_QUEUED_EVENTS + 3 {
        put(&mut store, "k");
        hub.dispatch(&store.state());
    }
    let (revisions, behind) = watch.take();
    assert_eq!(revisions.len(), MAX_QUEUED_EVENTS);
    assert_eq!(behind, Some(revisions.last().unwrap() + 1));
    assert!(
        hub.progress(&watch.admission).is_none(),
        "a watch that is behind has no progress to report"
    );
}

fn put_value(store: &mut Store, key: &str, bytes: usize) {
    let put = Put {
        key: key.to_owned().into(),
        value: vec![b'v'; bytes].into(),
        ..Default::default()
    };
    apply(store, Command::Put(put));
}

#[test]
fn a_queue_is_also_limited_in_bytes() {
    const VALUE_BYTES: usize = 100_000;
    let mut store = Store::new();
    let hub = Hub::new(1, 10);
    let watch = Watch::new(&hub, "k");
    assert!(watch.sync(&hub, 2));
    for _ in 0..20 {
        put_value(&mut store, "k", VALUE_BYTES);
        hub.dispatch(&store.state());
    }
    let (revisions, behind) = watch.take();
    assert_eq!(revisions.len(), MAX_STREAM_BYTES / VALUE_BYTES);
    assert_eq!(behind, Some(revisions.last().unwrap() + 1));
}

#[test]
fn previous_values_count_towards_a_response() {
    let mut store = Store::new();
    for number in 0..20 {
        put_value(&mut store, &format!("k{number}"), 100_000);
    }
    let first = store.state().revision() + 1;
    for number in 0..20 {
        let key = format!("k{number}").into();
        apply(
            &mut store,
            Command::DeleteRange(DeleteRange {
                key,
                ..Default::default()
            }),
        );
    }
    let spec = Spec::new(&WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        prev_kv: true,
        ..Default::default()
    });
    let (mut reader, mut seen) = (Reader::new(first), 0);
    while seen < 20 {
        let Step::Read { events, .. } = reader.step(&store.state(), &spec) else {
            panic!("there is a response after each step");
        };
        assert!((1..=3).contains(&events.len()), "{}", events.len());
        assert!(events.iter().all(|event| event.previous_bytes() == 100_000));
        seen += events.len();
    }
}

#[test]
fn a_large_revision_is_announced_and_then_read_whole_despite_a_compaction() {
    let mut store = Store::new();
    for number in 0..20_000 {
        put_value(&mut store, &format!("k{number:05}"), 0);
    }
    let delete = DeleteRange {
        key: "k".into(),
        range_end: "l".into(),
        prev_kv: false,
    };
    apply(&mut store, Command::DeleteRange(delete));
    let deleted_at = store.state().revision();
    put_value(&mut store, "k", 0);
    let spec = Spec::new(&WatchCreateRequest {
        key: "k".into(),
        range_end: "l".into(),
        ..Default::default()
    });
    // A watch of another key finishes its turn with the large revision.
    let other = Spec::new(&WatchCreateRequest {
        key: "other".into(),
        ..Default::default()
    });
    let mut reader = Reader::new(deleted_at);
    let mut steps = std::iter::repeat_with(|| reader.step(&store.state(), &other));
    let last = steps.find(|step| !matches!(step, Step::Unfinished));
    assert!(matches!(last, Some(Step::Read { next_revision, .. }) if next_revision == deleted_at + 1));

    let mut reader = Reader::new(deleted_at);
    let Step::Large(large) = reader.step(&store.state(), &spec) else {
        panic!("the response is not announced as large");
    };
    let revision = deleted_at + 1;
    apply(&mut store, Command::Compact(Compact { revision }));
    let (events, next_revision) = large.read(&spec);
    assert_eq!((events.len(), next_revision), (20_000, revision));
}

#[test]
fn a_revision_of_many_records_is_dispatched_in_steps() {
    let mut store = Store::new();
    for number in 0..20_000 {
        put_value(&mut store, &format!("k{number:05}"), 0);
    }
    let before = store.state().revision();
    let hub = Hub::new(before, 10);
    let (first, last) = (Watch::new(&hub, "k00000"), Watch::new(&hub, "k19999"));
    assert!(first.sync(&hub, before + 1) && last.sync(&hub, before + 1));
    let delete = DeleteRange {
        key: "k".into(),
        range_end: "l".into(),
        ..Default::default()
    };
    apply(&mut store, Command::DeleteRange(delete));
    assert!(hub.dispatch(&store.state()));
    // A partly scanned revision is not sent, and a new watch cannot sync at it.
    let late = Watch::new(&hub, "k00000");
    assert!(!late.sync(&hub, before + 1) && late.sync(&hub, before + 2));
    assert_eq!((hub.dispatched(), first.take()), (before, (vec![], None)));
    // A write during the scan is dispatched too, without a further wakeup.
    put(&mut store, "k00000");
    while hub.dispatch(&store.state()) {}
    assert_eq!(hub.dispatched(), before + 2);
    assert_eq!(first.take(), (vec![before + 1, before + 2], None));
    assert_eq!(last.take(), (vec![before + 1], None));
    assert_eq!(late.take(), (vec![before + 2], None));
}

#[test]
fn synced_watches_receive_events_that_are_compacted_before_dispatch() {
    let mut store = Store::new();
    let hub = Hub::new(1, 10);
    let watch = Watch::new(&hub, "k");
    assert!(watch.sync(&hub, 2));
    for _ in 0..3 {
        for _ in 0..10 {
            put(&mut store, "k");
        }
        let before = store.state();
        let revision = before.revision();
        hub.compacting(&before, revision);
        apply(&mut store, Command::Compact(Compact { revision }));
    }
    put(&mut store, "k");
    while hub.dispatch(&store.state()) {}
    assert_eq!(watch.take(), ((2..=32).collect(), None));
}

#[test]
fn compaction_in_the_same_moment_leaves_no_gap() {
    let mut store = Store::new();
    let hub = Hub::new(1, 10);
    let (present, future) = (Watch::new(&hub, "k"), Watch::new(&hub, "k"));
    assert!(present.sync(&hub, 2) && future.sync(&hub, 100));
    for _ in 0..10 {
        put(&mut store, "k");
    }
    apply(&mut store, Command::Compact(Compact { revision: 8 }));
    hub.dispatch(&store.state());
    // Each watch resumes at its own position, and its stream then detects the compaction.
    assert_eq!(present.take(), (vec![], Some(2)));
    assert_eq!(future.take(), (vec![], Some(100)));
}

#[tokio::test]
async fn a_deletion_wakes_its_waiter() {
    let mut store = Store::new();
    put(&mut store, "a");
    put(&mut store, "b");
    let hub = Hub::new(store.state().revision(), 10);
    let (mut a, mut b) = (
        Box::pin(hub.deletion(&"a".into())),
        Box::pin(hub.deletion(&"b".into())),
    );
    drop(hub.deletion(&"a".into()));
    put(&mut store, "a");
    delete(&mut store, "a");
    hub.dispatch(&store.state());
    tokio::select! {
        biased;
        () = &mut b => panic!("b was not deleted"),
        () = &mut a => {}
    }
    delete(&mut store, "b");
    apply(&mut store, Command::Compact(Compact { revision: 6 }));
    put(&mut store, "c");
    apply(&mut store, Command::Compact(Compact { revision: 7 }));
    hub.dispatch(&store.state());
    // The hub missed the deletion but still wakes the waiter, which must check the key.
    b.await;
}

#[test]
fn a_dropped_watch_no_longer_counts_towards_the_limit() {
    let hub = Hub::new(1, 2);
    let (one, _two) = (hub.admit().unwrap(), hub.admit().unwrap());
    assert_eq!(hub.admit().unwrap_err(), 2);
    drop(one);
    hub.admit().unwrap();
}

/// Returns the state as a member has it after receiving it in a snapshot.
fn sent(state: &State) -> State {
    let mut loader = StateLoader::new(StateHeader::of(state)).unwrap();
    let mut bytes = Vec::new();
    for record in state.records_in_seq_order() {
        bytes.clear();
        codec::encode_record(&record, &mut bytes);
        loader.record(codec::decode_record(&bytes).unwrap()).unwrap();
    }
    loader.finish().unwrap().state()
}

/// A watch with a simulated stream that serves it from history while it is behind.
struct Follower {
    watch: Watch,
    seen: Vec<i64>,
    next: i64,
    behind: bool,
    compacted: Option<i64>,
}

impl Follower {
    /// Creates a watch that starts at `next` and is not synced yet.
    fn new(hub: &Hub, key: &'static str, next: i64) -> Follower {
        Follower {
            watch: Watch::new(hub, key),
            seen: Vec::new(),
            next,
            behind: true,
            compacted: None,
        }
    }

    fn take(&mut self) {
        let (revisions, behind) = self.watch.take();
        self.next = revisions.last().map_or(self.next, |last| last + 1);
        self.seen.extend(revisions);
        if let Some(next) = behind {
            (self.next, self.behind) = (next, true);
        }
    }

    /// Catches up with `state` and syncs with the hub, unless history was compacted.
    fn catch_up(&mut self, hub: &Hub, state: &State) {
        let mut reader = Reader::new(self.next);
        while self.behind && self.compacted.is_none() {
            match reader.step(state, &self.watch.spec) {
                Step::Unfinished => {}
                Step::Large(_) => panic!("the revisions are small"),
                Step::Read {
                    events,
                    next_revision,
                } => {
                    self.seen.extend(events.iter().map(SharedEvent::revision));
                    self.next = next_revision;
                    self.behind = self.next <= state.revision() || !self.watch.sync(hub, self.next);
                }
                Step::Compacted { compact_revision } => self.compacted = Some(compact_revision),
            }
        }
    }
}

/// A lagging member receives a snapshot, so its state jumps ahead. Every watch, synced or not, must either
/// continue without gaps and duplicates or report a compaction.
#[test]
fn a_jump_of_the_state_leaves_no_watch_with_a_gap() {
    const BEFORE: i64 = 10;
    for (last, compactions) in [(30, 0..=30), (6_000, 0..=0), (6_000, 4_000..=4_000)] {
        for compact in compactions {
            let mut store = Store::new();
            let hub = Hub::new(1, 10);
            let mut up_to_date = Follower::new(&hub, "k", 2);
            up_to_date.catch_up(&hub, &store.state());
            let mut never_begun = Follower::new(&hub, "k", 2);
            while store.state().revision() < BEFORE {
                put(&mut store, "k");
                hub.dispatch(&store.state());
            }
            up_to_date.take();
            assert_eq!(up_to_date.seen, (2..=BEFORE).collect::<Vec<_>>());

            // The leader applies writes that the member does not see.
            let mut leader = Store::new();
            while leader.state().revision() < last {
                put(&mut leader, "k");
            }
            if compact > 0 {
                apply(&mut leader, Command::Compact(Compact { revision: compact }));
            }
            let state = sent(&leader.state());
            while hub.dispatch(&state) {
                // A stream may read its queue during the jump or after it.
                if last % 7 == compact % 7 {
                    up_to_date.take();
                }
            }
            for (follower, first) in [(&mut up_to_date, BEFORE + 1), (&mut never_begun, 2)] {
                follower.take();
                follower.catch_up(&hub, &state);
                let context = format!("from {first} to {last}, compacted at {compact}");
                match follower.compacted {
                    None => {
                        assert!(compact <= first, "{context}: it had no notice");
                        assert_eq!(follower.seen, (2..=last).collect::<Vec<_>>(), "{context}");
                    }
                    Some(reported) => {
                        assert!(compact > first, "{context}: nothing that it needed was compacted");
                        assert_eq!(reported, compact, "{context}");
                        assert_eq!(follower.seen, (2..first).collect::<Vec<_>>(), "{context}");
                    }
                }
            }
            // The remaining watches receive later events.
            put(&mut leader, "k");
            hub.dispatch(&leader.state());
            up_to_date.take();
            let expected = up_to_date.compacted.is_none().then_some(last + 1);
            assert_eq!(
                up_to_date.seen.last().copied().filter(|seen| *seen > last),
                expected
            );
        }
    }
}

/// A lock waiter must wake up even if the deletion of its predecessor arrives in a snapshot.
#[tokio::test]
async fn a_deletion_in_a_snapshot_wakes_its_waiter() {
    for compacted in [false, true] {
        let mut store = Store::new();
        put(&mut store, "held");
        let hub = Hub::new(store.state().revision(), 10);
        let deletion = hub.deletion(&"held".into());
        delete(&mut store, "held");
        put(&mut store, "other");
        if compacted {
            apply(&mut store, Command::Compact(Compact { revision: 4 }));
        }
        hub.dispatch(&sent(&store.state()));
        deletion.await;
    }
}

#[test]
fn an_interest_is_woken_only_by_changes_in_its_range() {
    let mut store = Store::new();
    let hub = Hub::new(store.state().revision(), 2);
    let interest = hub.interest(b"a/", b"a0").unwrap();
    let reported = |interest: &Interest| interest.changed().now_or_never();
    put(&mut store, "b");
    hub.dispatch(&store.state());
    assert_eq!(reported(&interest), None);
    put(&mut store, "a/1");
    put(&mut store, "a/2");
    hub.dispatch(&store.state());
    assert_eq!((reported(&interest), reported(&interest)), (Some(3), None));
    // The compacted changes might have been in the range.
    put(&mut store, "b");
    put(&mut store, "b");
    apply(&mut store, Command::Compact(Compact { revision: 6 }));
    hub.dispatch(&store.state());
    assert_eq!(reported(&interest), Some(5));

    let _watch = hub.admit().unwrap();
    assert_eq!(hub.interest(b"a", b"").unwrap_err(), 2);
    drop(interest);
    assert_eq!(hub.counts().watches, 1);
    hub.interest(b"a", b"").unwrap();
}

#[test]
fn an_idle_hub_ignores_writes_and_resumes_without_missing_one() {
    type Subscribe = fn(&Hub) -> Box<dyn Send>;
    let subscribers: [Subscribe; 3] = [
        |hub| Box::new(hub.admit().unwrap()),
        |hub| Box::new(hub.interest(b"k", b"").unwrap()),
        |hub| Box::new(hub.deletion(&"k".into())),
    ];
    let hub = Hub::new(1, 10);
    let (published, mut applied) = watch::channel(1);
    for (subscribe, revision) in subscribers.into_iter().zip([10, 20, 30]) {
        let mut waiting = Box::pin(hub.wait(&mut applied));
        assert_eq!((&mut waiting).now_or_never(), None);
        published.send_replace(revision);
        assert_eq!((&mut waiting).now_or_never(), None);
        let _subscriber = subscribe(&hub);
        // This write arrives before the hub's task runs.
        published.send_replace(revision + 1);
        assert_eq!(waiting.now_or_never(), Some(true));
        assert_eq!(hub.dispatched(), revision);
        assert_eq!(hub.wait(&mut applied).now_or_never(), Some(true));
    }
}

#[test]
fn an_idle_hub_keeps_a_compacted_state_only_until_its_revisions_are_published() {
    let mut store = Store::new();
    let hub = Hub::new(1, 10);
    let (published, mut applied) = watch::channel(1);
    let mut waiting = Box::pin(hub.wait(&mut applied));
    assert_eq!((&mut waiting).now_or_never(), None);
    (0..3).for_each(|_| put(&mut store, "k"));
    hub.compacting(&store.state(), 4);
    assert_eq!(waiting.now_or_never(), Some(true));
    published.send_replace(4);
    assert_eq!(hub.wait(&mut applied).now_or_never(), Some(true));
    hub.dispatch(&store.state());
    published.send_replace(5);
    assert_eq!(hub.wait(&mut applied).now_or_never(), None);
    assert_eq!(hub.dispatched(), 5);
}

#[test]
fn each_compaction_is_followed_by_one_milestone() {
    let mut store = Store::new();
    let hub = Hub::new(1, 10);
    let milestones = hub.milestones();
    for (compacted, milestone) in [(Some(2), 4), (Some(3), 7), (None, 7)] {
        (0..3).for_each(|_| put(&mut store, "k"));
        hub.dispatch(&store.state());
        if let Some(revision) = compacted {
            hub.compacting(&store.state(), revision);
        }
        assert_eq!(*milestones.borrow(), milestone);
    }
}
