//! Fills the change log in several ways, and checks whose changes it evicts.

use bytes::Bytes;
use cfgstore_store::*;

use crate::properties::reload;

const QUIET: &str = "/shop/fee";

fn apply(store: &mut Store, command: Command) {
    store.apply(0, &Caller::default(), &command).unwrap();
    assert!(store.state().change_log_bytes() <= MAX_CHANGE_LOG_BYTES);
}

fn put(store: &mut Store, key: &str, size_bytes: usize) {
    let put = Put {
        key: key.to_owned().into(),
        value: vec![0; size_bytes].into(),
        ..Put::default()
    };
    apply(store, Command::Put(put));
}

fn delete(store: &mut Store, prefix: &str) {
    let range_end = Bytes::copy_from_slice(&prefix_range_end(prefix.as_bytes()));
    apply(
        store,
        Command::DeleteRange(DeleteRange {
            key: prefix.to_owned().into(),
            range_end,
            prev_kv: false,
        }),
    );
}

fn compact(store: &mut Store) {
    let revision = store.revision();
    apply(store, Command::Compact(Compact { revision }));
}

fn kept(store: &Store, key: &str) -> usize {
    store
        .state()
        .logged_changes(ChangeFilter::of(KeyRange::Single(key.as_bytes())), false)
        .count()
}

/// Checks that `flood` causes an eviction, after which a quiet key has all its changes and can be rolled back.
fn after(flood: impl FnOnce(&mut Store)) -> Store {
    let mut store = Store::new();
    (1..=10).for_each(|size_bytes| put(&mut store, QUIET, size_bytes));
    apply(&mut store, Command::EnableFairHistory);
    flood(&mut store);
    compact(&mut store);
    assert!(store.state().pruned_through() > 0);
    assert_eq!(kept(&store, QUIET), 10);
    let first = store.state().keys_at(KeyRange::Single(QUIET.as_bytes()), 2);
    assert_eq!(first.unwrap()[0].value().len(), 1);
    store
}

#[test]
fn a_large_document_displaces_only_itself() {
    let store = after(|store| {
        (0..50).for_each(|_| put(store, "/shop/menu", 90_000));
        (0..1_500).for_each(|number| put(store, &format!("/shop/{}", number % 300), 10_000));
        (0..70).for_each(|_| put(store, "/shop/feed", 1_000_000));
    });
    assert_eq!(store.state().change_count() - kept(&store, "/shop/feed"), 1_560);
}

#[test]
fn busy_documents_keep_their_last_changes() {
    let key = |number: usize| format!("/feeds/{}", number % 25);
    let store = after(|store| (0..500).for_each(|number| put(store, &key(number), 300_000)));
    assert!((0..25).all(|number| kept(&store, &key(number)) >= 2));
}

#[test]
fn large_keys_that_are_written_once_displace_each_other() {
    let neighbour = |number: usize| format!("/{}/b", number % 80);
    let store = after(|store| {
        (0..400).for_each(|number| put(store, &neighbour(number), 1));
        (0..80).for_each(|number| put(store, &format!("/{number}/a"), 1_000_000));
    });
    assert!((0..80).all(|number| kept(&store, &neighbour(number)) == 5));
    assert_eq!(kept(&store, "/79/a"), 1);
}

#[test]
fn a_value_above_the_limit_displaces_no_quiet_key() {
    after(|store| put(store, "/huge", 33 << 20));
}

#[test]
fn a_busy_key_with_a_long_retention_displaces_only_itself() {
    after(|store| {
        let retention = Some(Retention {
            count: u32::MAX,
            ..Retention::default_from(0)
        });
        let prefix = Bytes::new();
        apply(store, Command::SetRetention(SetRetention { prefix, retention }));
        (0..16_000).for_each(|_| put(store, "/shop/fees", 2_000));
    });
}

#[test]
fn an_import_and_its_deletion_spare_a_larger_neighbour() {
    let store = after(|store| {
        let padding = "x".repeat(2_000);
        (0..16_000).for_each(|number| put(store, &format!("/shop/item{number}{padding}"), 1));
        delete(store, "/shop/item");
    });
    let all = store.state().keys_at(KeyRange::From(b"/"), 100);
    assert!(matches!(all, Err(CommandError::NotKept { .. })));
}

#[test]
fn a_reloaded_store_evicts_the_same_changes_and_reads_never_guess() {
    let mut random = 1_u64;
    let mut below = |limit: usize| {
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (random >> 33) as usize % limit
    };
    let mut stores = [Store::new(), Store::new()];
    for step in 0..1_500 {
        let limit = [3, 400][below(2)];
        let key = format!("/{}/", below(limit));
        let size_bytes = below(300_000);
        let deletes = below(8) == 0;
        for store in &mut stores {
            match step {
                300 => apply(store, Command::EnableFairHistory),
                _ if deletes => delete(store, &key),
                _ => put(store, &key, size_bytes),
            }
        }
        if step % 200 == 199 {
            compact(&mut stores[1]);
            stores[1] = reload(&stores[1].state());
        }
    }
    let [whole, reloaded] = stores.each_ref().map(Store::state);
    let revisions = |state: &State| {
        Vec::from_iter(
            state
                .all_logged_changes()
                .map(|change| change.record.mod_revision()),
        )
    };
    assert_eq!(revisions(&whole), revisions(&reloaded));
    assert!(whole.retention().eq(reloaded.retention()));
    let keys = Vec::from_iter((0..400).map(|number| format!("/{number}/")));
    let reachable: usize = keys.iter().map(|key| kept(&stores[1], key)).sum();
    assert_eq!(reachable, reloaded.change_count(), "a key's changes have a gap");
    for key in &keys {
        for revision in (1..whole.revision()).step_by(20) {
            let read = |state: &State| {
                let found = state.keys_at(KeyRange::Single(key.as_bytes()), revision);
                found.map(|records| records.first().map(Record::mod_revision))
            };
            match read(&reloaded) {
                Err(CommandError::NotKept { .. }) => {}
                found => assert_eq!(found, read(&whole)),
            }
        }
    }
}

#[test]
fn selected_changes_go_in_steps_that_a_reloaded_store_continues() {
    let mut stores = [Store::new(), Store::new()];
    stores
        .iter_mut()
        .for_each(|store| apply(store, Command::EnableFairHistory));
    for step in 0..14_000 {
        let before = stores[0].state().change_count();
        // The default retention prunes the busy key's changes before their turn.
        let key = format!("/{}", if step % 80 == 0 { 0 } else { step * step % 1_999 });
        stores.iter_mut().for_each(|store| put(store, &key, 3_000));
        assert!(stores[0].state().change_count() + 300 > before);
        if step == 11_000 {
            stores[1] = reload(&stores[1].state());
        }
    }
    let [whole, reloaded] = stores.each_ref().map(Store::state);
    assert!(whole.change_count() < 11_000);
    assert!(whole.all_logged_changes().eq(reloaded.all_logged_changes()));
}

#[test]
fn a_large_document_does_not_use_up_an_earlier_selection() {
    let store = after(|store| {
        (0..5_000).for_each(|number| put(store, &format!("/items/{}", number % 100), 7_000));
        (0..35).for_each(|_| put(store, "/feed", 1_000_000));
    });
    assert!(kept(&store, "/feed") <= 12);
}

#[test]
fn an_import_into_many_tenants_spares_their_settings_and_blames_none() {
    let fee = |number: usize| format!("/tenants/{}/fee", number % 200);
    let store = after(|store| {
        (0..600).for_each(|number| put(store, &fee(number), 1));
        (0..9_000).for_each(|number| put(store, &format!("/tenants/{}/items/{number}", number % 200), 4_000));
    });
    assert!((0..200).all(|number| kept(&store, &fee(number)) == 3));
    let state = store.state();
    let caller = Caller::default();
    assert!(
        state
            .largest_in_change_log(&state.auth().access(&caller).unwrap())
            .is_empty()
    );
}
