//! Publishes that a thread with other duties may make.

use cfgstore_mirror::{Published, Publisher};

use crate::support::{entry, open, origin, put, shm_dir};

/// Publishes `count` keys with values of 100 bytes.
fn fill(publisher: &mut Publisher, count: usize) {
    let keys: Vec<String> = (0..count).map(|number| format!("key{number:06}")).collect();
    let entries = keys.iter().map(|key| entry(key.as_bytes(), &[b'v'; 100], 1));
    publisher.publish_full(origin(1), entries).unwrap();
}

#[test]
fn most_small_changes_are_quick_and_those_write_only_small_files() {
    const CHANGES: usize = 300;
    for key_count in [10, 300, 1_000, 20_000] {
        let dir = shm_dir();
        let mut publisher = open(dir.path());
        assert!(!publisher.is_quick(1, 1), "the first generation is a full copy");
        fill(&mut publisher, key_count);

        let mut quick_changes = 0;
        for number in 0..CHANGES {
            let key = format!("key{:06}", number * 7 % key_count);
            let revision = number as i64 + 2;
            let is_quick = publisher.is_quick(1, key.len() + "value".len());
            let Published { bytes_written, .. } = publisher
                .publish_changes(revision, [put(&key, "value", revision)])
                .unwrap();
            if is_quick {
                assert!(
                    bytes_written <= 64 << 10,
                    "{bytes_written} bytes among {key_count} keys"
                );
                quick_changes += 1;
            }
        }
        assert!(
            quick_changes > CHANGES / 2,
            "{quick_changes} among {key_count} keys"
        );
        assert!(!publisher.is_quick(1, 100_000), "a large value");
    }
}

#[test]
fn the_publish_that_frees_a_large_base_is_not_quick() {
    let dir = shm_dir();
    let mut publisher = open(dir.path());
    fill(&mut publisher, 20_000);
    assert!(publisher.is_quick(1, 10));

    fill(&mut publisher, 10);
    assert!(!publisher.is_quick(1, 10));

    publisher.publish_changes(2, [put("a", "1", 2)]).unwrap();
    assert!(publisher.is_quick(1, 10));
}
