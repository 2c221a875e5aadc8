//! Measures the memory use of keys and old revisions with a counting allocator.
//!
//! The counters are global, so this file must contain only one test.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use cfgstore_store::*;

struct Counting;

static BYTES: AtomicUsize = AtomicUsize::new(0);
static ALLOCATIONS: AtomicUsize = AtomicUsize::new(0);

// SAFETY: every call is forwarded unchanged to `System`.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        BYTES.fetch_add(layout.size(), Relaxed);
        ALLOCATIONS.fetch_add(1, Relaxed);
        // SAFETY: the caller upholds the contract of `GlobalAlloc::alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        BYTES.fetch_sub(layout.size(), Relaxed);
        // SAFETY: as above; `pointer` came from `System` through `alloc`.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

const KEY_BYTES: usize = 20;
const VALUE_BYTES: usize = 100;
const COUNT: usize = 100_000;

/// Smaller than `COUNT`, to stay below the change log's size limit.
const CHANGES: usize = 20_000;

/// Maximum overhead of a live key or an old revision, in bytes.
const LIMIT_BYTES: usize = 90;
/// A small store that has readers also keeps a spare copy of its index.
const SPARE_BYTES: usize = 16;

fn apply(store: &mut Store, command: Command) {
    store.apply(0, &Caller::default(), &command).unwrap();
}

/// Puts a key and value that are slices of a much larger buffer, as they are in a server.
fn put(store: &mut Store, number: usize) {
    let mut buffer = vec![b'v'; 64 * 1024];
    // Multiplying by an odd number is a permutation, so the keys are distinct and unordered.
    let scrambled = (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    buffer[..KEY_BYTES].copy_from_slice(format!("{scrambled:020}").as_bytes());
    let buffer = bytes::Bytes::from(buffer);
    let key = buffer.slice(..KEY_BYTES);
    let value = buffer.slice(KEY_BYTES..KEY_BYTES + VALUE_BYTES);
    apply(
        store,
        Command::Put(Put {
            key,
            value,
            ..Put::default()
        }),
    );
}

/// Returns the bytes that `f` leaves allocated, per item.
fn cost_per_item(f: impl FnOnce()) -> usize {
    left_allocated(f) / COUNT
}

fn left_allocated(f: impl FnOnce()) -> usize {
    let before = BYTES.load(Relaxed);
    f();
    BYTES.load(Relaxed) - before
}

fn count_allocations(f: impl FnOnce()) -> usize {
    let before = ALLOCATIONS.load(Relaxed);
    f();
    ALLOCATIONS.load(Relaxed) - before
}

/// Returns a store with the change log disabled. The change log is measured separately.
fn without_change_log() -> Store {
    let mut store = Store::new();
    let retention = Some(Retention {
        count: 0,
        max_age_secs: 0,
        floor_revision: 0,
    });
    let prefix = Default::default();
    apply(
        &mut store,
        Command::SetRetention(SetRetention { prefix, retention }),
    );
    store
}

/// Checks that the change log's reported size covers its real size, with shared and with unshared records.
fn change_log_size_is_an_upper_bound() {
    let mut store = Store::new();
    let with = left_allocated(|| (0..CHANGES).for_each(|number| put(&mut store, number)));
    let without = left_allocated(|| {
        let mut store = without_change_log();
        (0..CHANGES).for_each(|number| put(&mut store, number));
        std::mem::forget(store);
    });
    let (with, without) = (with / CHANGES, without / CHANGES);
    let counted = store.state().change_log_bytes() as usize / CHANGES;
    println!(
        "a change costs {} bytes beside its record, and counts {counted}",
        with - without
    );
    assert_eq!(store.state().change_count(), CHANGES);
    assert!(with - without <= counted);

    let all = DeleteRange {
        key: "\0".into(),
        range_end: "\0".into(),
        prev_kv: false,
    };
    apply(&mut store, Command::DeleteRange(all));
    let revision = store.state().revision();
    apply(&mut store, Command::Compact(Compact { revision }));
    let delete = DeleteRange {
        key: "x".into(),
        ..DeleteRange::default()
    };
    apply(&mut store, Command::DeleteRange(delete));
    let counted = store.state().change_log_bytes() as usize;
    let before = BYTES.load(Relaxed);
    let retention = Some(Retention {
        count: 0,
        max_age_secs: 0,
        floor_revision: 0,
    });
    apply(
        &mut store,
        Command::SetRetention(SetRetention {
            prefix: Default::default(),
            retention,
        }),
    );
    let alone = before - BYTES.load(Relaxed);
    println!("put and deleted, {alone} bytes of {counted} counted");
    assert!(alone <= counted);
}

/// A put that prunes the oldest change must not copy nodes that no reader shares.
fn a_full_change_log_is_pruned_in_place() {
    const PUTS: usize = 1_000;
    let value = bytes::Bytes::from(vec![b'v'; MAX_CHANGE_LOG_BYTES as usize / PUTS]);
    let put = |number: usize| {
        Command::Put(Put {
            key: number.to_string().into(),
            value: value.clone(),
            ..Put::default()
        })
    };
    let mut store = Store::new();
    let mut fill = || count_allocations(|| (0..PUTS).for_each(|number| apply(&mut store, put(number))));
    let (growing, full) = (fill(), fill());
    assert!(full < growing + PUTS, "{growing} allocations, then {full}");
}

fn compaction_frees_the_value_that_was_replaced_last() {
    let mut store = without_change_log();
    let left = left_allocated(|| {
        for value in [vec![0; 1 << 20], Vec::new()] {
            let _published = store.state();
            let put = Put {
                key: "k".into(),
                value: value.into(),
                ..Put::default()
            };
            apply(&mut store, Command::Put(put));
        }
        let revision = store.revision();
        apply(&mut store, Command::Compact(Compact { revision }));
    });
    assert!(left < 1 << 20, "{left}");
}

/// Measures what the tree adds to a key, and that its events do not accumulate.
fn check_tree() {
    let mut store = without_change_log();
    let put = |store: &mut Store, number: usize| {
        let key = format!("/{:020}", (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)).into();
        apply(
            store,
            Command::Put(Put {
                key,
                ..Put::default()
            }),
        );
    };
    (0..CHANGES).for_each(|number| put(&mut store, number));
    let (prefix, limit) = ("/".into(), u32::MAX);
    let enable = tree::TreeCommand::Enable { prefix, limit };
    let node_bytes = left_allocated(|| apply(&mut store, enable.into())) / CHANGES;
    let event_bytes = left_allocated(|| {
        (0..2 * COUNT).for_each(|_| put(&mut store, 0));
        let revision = store.state().revision();
        apply(&mut store, Command::Compact(Compact { revision }));
    });
    println!("a node costs {node_bytes} bytes, and the events {event_bytes} bytes");
    assert!(node_bytes <= 160 && event_bytes <= 8 << 20);
}

#[test]
fn memory_is_proportionate_and_reads_do_not_copy() {
    let mut live = without_change_log();
    let cost = cost_per_item(|| (0..COUNT).for_each(|number| put(&mut live, number)));
    println!(
        "a live key costs {} bytes over its key and value",
        cost - KEY_BYTES - VALUE_BYTES
    );
    assert!(cost - KEY_BYTES - VALUE_BYTES <= LIMIT_BYTES, "{cost}");

    // Measure live keys that compaction has removed from the log.
    apply(
        &mut live,
        Command::DeleteRange(DeleteRange {
            key: "x".into(),
            ..DeleteRange::default()
        }),
    );
    let mut compacted = without_change_log();
    let cost = cost_per_item(|| {
        (0..COUNT).for_each(|number| put(&mut compacted, number));
        apply(
            &mut compacted,
            Command::Compact(Compact {
                revision: COUNT as i64 + 1,
            }),
        );
    });
    println!(
        "a live key costs {} bytes when compacted",
        cost - KEY_BYTES - VALUE_BYTES
    );
    assert!(cost - KEY_BYTES - VALUE_BYTES <= LIMIT_BYTES, "{cost}");
    drop(compacted);

    // Measure old revisions while a reader keeps a recent state, as in a server.
    let mut old = without_change_log();
    (0..1000).for_each(|number| put(&mut old, number));
    let mut held = old.state();
    let cost = cost_per_item(|| {
        for number in 0..COUNT {
            put(&mut old, number % 1000);
            if number % 64 == 0 {
                held = old.state();
            }
        }
    });
    println!(
        "an old revision costs {} bytes over its value",
        cost - VALUE_BYTES
    );
    assert!(cost - VALUE_BYTES <= LIMIT_BYTES, "{cost}");

    // Compaction frees the old revisions and leaves only the 1,000 keys.
    drop(held);
    let revision = old.state().revision();
    apply(&mut old, Command::Compact(Compact { revision }));
    let left = BYTES.load(Relaxed);
    drop(old);
    let cost = (left - BYTES.load(Relaxed)) / 1000;
    assert!(
        cost - KEY_BYTES - VALUE_BYTES <= LIMIT_BYTES + SPARE_BYTES,
        "{cost}"
    );
    compaction_frees_the_value_that_was_replaced_last();

    reads_allocate_little(&live.state());
    ranges_of_transactions_are_read_lazily(&mut live);
    drop(live);
    change_log_size_is_an_upper_bound();
    a_full_change_log_is_pruned_in_place();
    check_tree();
}

/// All members apply a transaction, but only one of them needs the results of its ranges.
fn ranges_of_transactions_are_read_lazily(store: &mut Store) {
    let everything = Range {
        key: "0".into(),
        range_end: ":".into(),
        ..Range::default()
    };
    let put = TxnOp::Put(Put {
        key: "x".into(),
        ..Put::default()
    });
    let ranges = vec![TxnOp::Range(everything); 100];
    let txn = Command::Txn(Txn {
        success: [vec![put], ranges].concat(),
        ..Txn::default()
    });
    let mut outcome = None;
    let applied = left_allocated(|| outcome = store.apply(0, &Caller::default(), &txn).ok());
    println!("a hundred ranges over all keys take {applied} bytes until they are read");
    assert!(applied < COUNT);
    let Some(Outcome::Txn(outcome)) = outcome else {
        panic!("it was not applied: {outcome:?}");
    };
    let TxnOpOutcome::Range(view) = &outcome.responses[1] else {
        panic!("the outcome of another operation: {outcome:?}");
    };
    assert_eq!(view.read().count, COUNT as i64);
}

fn reads_allocate_little(state: &State) {
    let everything = || Range {
        key: "0".into(),
        range_end: ":".into(),
        ..Range::default()
    };
    let count_only = Range {
        count_only: true,
        ..everything()
    };
    let counted = count_allocations(|| assert_eq!(state.range(&count_only).unwrap().count, COUNT as i64));
    let page = Range {
        limit: 10,
        ..everything()
    };
    let paged = count_allocations(|| assert_eq!(state.range(&page).unwrap().records.len(), 10));
    let key = state.range(&page).unwrap().records[0].key_bytes();
    let got = count_allocations(|| assert!(state.get(&key).is_some()));
    let old = Range {
        revision: 2,
        ..count_only
    };
    let counted_old = count_allocations(|| assert_eq!(state.range(&old).unwrap().count, 1));
    println!(
        "allocations: get {got}, count {counted}, count at an old revision {counted_old}, page of ten {paged}"
    );
    // The number of allocations must not depend on the number of keys.
    assert_eq!(got, 0);
    assert!(counted <= 8 && counted_old <= 16 && paged <= 16);
}
