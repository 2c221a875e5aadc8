use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use tempfile::TempDir;

use super::format::{PAGE_BYTES, PAGE_NAME, SLOTS, USER, offset_of};
use super::*;
use crate::PublisherOptions;
use crate::acl::Grantee;

fn page() -> (TempDir, Page) {
    page_with(0o700, None)
}

fn page_with(dir_mode: u32, reader: Option<Grantee>) -> (TempDir, Page) {
    let dir = tempfile::tempdir_in("/dev/shm").unwrap();
    std::fs::set_permissions(&dir, PermissionsExt::from_mode(dir_mode)).unwrap();
    let options = PublisherOptions {
        reader,
        ..PublisherOptions::directory(dir.path())
    };
    let page = Page::open(dir.path(), &options).unwrap();
    (dir, page)
}

#[test]
fn the_offsets_are_those_of_the_specification() {
    let (dir, _page) = page();
    let slot = Slot::claim(dir.path(), "a b\n".repeat(9).as_bytes()).unwrap();
    slot.set_revision(7);
    slot.count_request(Duration::from_micros(500), 2 << 20, false);
    slot.count_request(Duration::from_secs(11), 2 << 30, true);
    let bytes = std::fs::read(dir.path().join("workers.1")).unwrap();
    assert_eq!(&bytes[8..40], "a_b_".repeat(8).as_bytes());
    let word = |offset: usize| u64::from_le_bytes(bytes[offset..][..8].try_into().unwrap());
    assert_eq!([40, 80, 88, 96].map(word), [7, 1, 11_000_500, 2_099_200]);
    assert_eq!([104, 216, 224, 304].map(word), [1; 4]);
}

#[test]
fn a_worker_continues_the_counters_of_its_pool() {
    let (dir, mut page) = page();
    for pool in [b"a", b"b", b"a"] {
        Slot::claim(dir.path(), pool).unwrap().add(counter::HITS, 1);
    }
    let _alive = Slot::claim(dir.path(), b"b").unwrap();
    let records = page.read().unwrap();
    let summary = |(slot, record): (usize, Record)| (record.counters[counter::HITS], page.is_owned(slot));
    let slots: Vec<_> = records.into_iter().map(summary).collect();
    assert_eq!(slots, [(2, false), (1, true)]);
}

#[test]
fn a_full_page_reuses_only_the_slots_of_dead_workers() {
    let (dir, mut page) = page();
    let others = std::fs::File::options()
        .write(true)
        .open(dir.path().join(PAGE_NAME))
        .unwrap();
    (0..SLOTS - 1).for_each(|slot| crate::sys::lock_byte(&others, offset_of(slot)).unwrap());
    let last = Slot::claim(dir.path(), b"old").unwrap();
    last.add(counter::HITS, 1);
    assert!(Slot::claim(dir.path(), b"old").is_none());
    drop(last);
    let (_, old) = page.read().unwrap().remove(0);
    Slot::claim(dir.path(), b"b").unwrap();
    let (_, new) = page.read().unwrap().remove(0);
    assert_eq!((&new.pool[..], new.counters[counter::HITS]), ("b", 0));
    assert_ne!(new.series, old.series);
}

#[test]
fn a_damaged_page_recovers() {
    let (dir, mut page) = page();
    for size in [0, 100, PAGE_BYTES, 2 * PAGE_BYTES] {
        let slot = Slot::claim(dir.path(), b"a").unwrap();
        assert_eq!((page.read().unwrap().len(), slot.is_own()), (1, true));
        std::fs::write(dir.path().join(PAGE_NAME), vec![0xff; size]).unwrap();
        assert_eq!((page.read().unwrap().len(), slot.is_own()), (0, false));
    }
}

#[test]
fn a_worker_survives_the_truncation_of_a_page_that_other_users_can_write() {
    let stranger = Grantee::User(cfgstore_os::effective_user_id() + 1);
    for reader in [None, Some(Grantee::Group(7)), Some(stranger)] {
        let (dir, mut page) = page_with(0o750, reader);
        let slot = Slot::claim(dir.path(), b"a").unwrap();
        for hits in 1..=2 {
            std::fs::write(dir.path().join(PAGE_NAME), "").unwrap();
            slot.add(counter::HITS, 1);
            slot.flush();
            assert_eq!(page.read().unwrap()[0].1.counters[counter::HITS], hits);
            assert!(slot.is_own() && page.is_owned(0));
        }
    }
}

#[test]
fn the_page_of_a_single_user_needs_no_flush() {
    let (dir, mut page) = page_with(0o750, Some(Grantee::User(cfgstore_os::effective_user_id())));
    Slot::claim(dir.path(), b"a").unwrap().add(counter::HITS, 1);
    assert_eq!(page.read().unwrap()[0].1.counters[counter::HITS], 1);
}

#[test]
fn a_worker_of_a_group_moves_to_a_file_of_its_user() {
    let (dir, mut page) = page_with(0o750, None);
    let common = Slot::claim(dir.path(), b"a").unwrap();
    assert!(!common.is_superseded());
    page.read().unwrap();
    assert!(common.is_superseded());
    let own = Slot::claim(dir.path(), b"a").unwrap();
    std::fs::write(dir.path().join(PAGE_NAME), "").unwrap();
    own.add(counter::HITS, 1);
    let reopened = Page::open(dir.path(), &PublisherOptions::directory(dir.path())).unwrap();
    for mut page in [page, reopened] {
        let (number, record) = page.read().unwrap().remove(0);
        assert_eq!(record.counters[counter::HITS], 1);
        assert!(page.is_owned(number) && !own.is_superseded());
    }
}

#[test]
fn forged_requests_create_few_files() {
    let (dir, mut page) = page();
    let slots = (1..100_u64).flat_map(|user| [[b'a'; USER * 8].as_slice(), &user.to_le_bytes()].concat());
    std::fs::write(dir.path().join(PAGE_NAME), Vec::from_iter(slots)).unwrap();
    page.read().unwrap();
    assert_eq!(dir.path().read_dir().unwrap().count(), 1 + page::MAX_USERS);
}
