use cfgstore_client::{Change, ChangeBatch, ChangeKind};

use super::baseline::Baseline;
use super::*;

fn at(revision: i64) -> StoreRevision {
    StoreRevision {
        cluster_id: 7,
        revision,
    }
}

fn subject(name: &str) -> Subject {
    Subject {
        layer: b"/app/".to_vec(),
        name: name.into(),
        is_prefix: true,
    }
}

/// Returns the baseline of a watch that opens at revision 100.
fn baseline(journal: &mut ReadJournal, name: &str) -> Baseline {
    let reads = journal.knowledge_of(&subject(name));
    Baseline::new(name.as_bytes(), &reads, None, at(100), true)
}

fn news(baseline: &Baseline, is_state: bool, writes: &[(&'static str, i64)]) -> Vec<String> {
    let write = |&(key, revision): &(&'static str, i64)| Change {
        kind: ChangeKind::Put,
        ..Change::deletion(key.into(), 0, revision)
    };
    let batch = ChangeBatch {
        revision: 100,
        changes: writes.iter().map(write).collect(),
        is_state,
    };
    let describe = |change: Change| {
        format!(
            "{:?} {} {}",
            change.kind,
            change.key.escape_ascii(),
            change.revision
        )
    };
    baseline.news_in(batch, false).into_iter().map(describe).collect()
}

#[test]
fn each_key_is_known_up_to_its_own_last_read() {
    let journal = &mut ReadJournal::default();
    journal.note_read(b"/app/", b"db.host", Some(2), at(10));
    journal.note_read(b"/app/", b"db.port", Some(2), at(20));
    journal.note_read(b"/app/", b"mode", Some(4), at(5));
    journal.note_read(b"/app/", b"mode", Some(4), at(30));

    let all = baseline(journal, "");
    assert_eq!(all.oldest(), 10);
    let writes = [
        ("db", 15),
        ("mode", 25),
        ("mode", 35),
        ("unread", 99),
        ("unread", 101),
    ];
    assert_eq!(
        news(&all, false, &writes),
        ["Put db 15", "Put mode 35", "Put unread 101"]
    );
    assert_eq!(
        ["db.port", "db.user"].map(|name| baseline(journal, name).oldest()),
        [20, 100]
    );

    journal.note_read(b"/app/", b"db", Some(2), at(40));
    assert_eq!(
        news(&baseline(journal, "db"), false, &[("db", 40), ("db", 41)]),
        ["Put db 41"]
    );
    assert_eq!(baseline(journal, "db.user").oldest(), 40);
}

#[test]
fn a_state_is_compared_with_what_was_listed() {
    let journal = &mut ReadJournal::default();
    journal.note_read(b"/app/", b"a/old", Some(5), at(5));
    let keys = [&b"a/kept"[..], b"a/changed", b"a/gone"];
    journal.note_listing(b"/app/", b"a/", keys.into_iter(), at(10));
    let state = [("a/changed", 50), ("a/kept", 3), ("a/new", 20)];
    assert_eq!(
        news(&baseline(journal, "a/"), true, &state),
        ["Put a/new 20", "Put a/changed 50", "Delete a/gone 100"]
    );
}

#[test]
fn what_was_read_from_a_replaced_store_is_outdated() {
    let journal = &mut ReadJournal::default();
    let old = StoreRevision {
        cluster_id: 6,
        revision: 50,
    };
    journal.note_read(b"/app/", b"a", Some(1), old);
    journal.note_read(b"/app/", b"b", Some(1), at(50));
    let all = baseline(journal, "");
    assert_eq!(all.oldest(), OTHER_STORE);
    assert_eq!(news(&all, true, &[("a", 2), ("b", 2)]), ["Put a 2"]);
}

#[test]
fn a_full_journal_stays_bounded_and_misses_nothing() {
    let journal = &mut ReadJournal::default();
    for number in 0..100_000 {
        let name = format!("users/{number}");
        journal.note_read(b"/app/", name.as_bytes(), Some(name.len()), at(10));
    }
    let users = baseline(journal, "users/0");
    assert!(users.lacks_keys && users.oldest() == 10);
    for unread in ["settings/", "users/0/orders/"] {
        assert_eq!(baseline(journal, unread).oldest(), 100);
    }

    let long_key = [b'k'; 1_000];
    for number in 0..1_000 {
        let prefix = format!("{number}/{}", "p".repeat(5_000));
        let key = [prefix.as_bytes(), &long_key].concat();
        journal.note_listing(
            b"/app/",
            prefix.as_bytes(),
            std::iter::repeat_n(&key[..], 10),
            at(20),
        );
        journal.note_read(b"/app/", prefix.as_bytes(), None, at(20));
        let ended = EndedWatch {
            baseline: Baseline::at(b"", at(30)),
            last_use: number,
            is_lost: false,
        };
        journal.note_ended_watch(subject(&prefix), ended);
    }
    // Its folder was one too many, so it shares the oldest revision with all others.
    assert!(baseline(journal, "300/").oldest() <= 20);
    assert!(journal.name_bytes.max(journal.listing_bytes) <= MAX_BYTES);
    assert!(journal.forgotten.folders.len() <= forgotten::MAX_FOLDERS + 1);
    assert!(journal.ended_watches.len() < MAX_BYTES / 5_000);
}
