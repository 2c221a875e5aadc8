//! The fuzzer's check for the mirror's journal: whatever happens to its bytes and to its word, a reader sees a state that
//! was published, and so does the next publisher. Every four bytes of the input are a change or a damage.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;

use cfgstore_mirror::{Change, Entry, Origin, Publisher, PublisherOptions, Reader, Snapshot};

type Keys = BTreeMap<Vec<u8>, Vec<u8>>;

pub fn check(bytes: &[u8]) {
    let dir = tempfile::tempdir_in("/dev/shm").expect("/dev/shm is writable");
    let options = PublisherOptions::directory(dir.path().join("mirror"));
    let mut publisher = Publisher::open(options.clone()).expect("a new mirror");
    let origin = Origin {
        cluster_id: 1,
        revision: 0,
        restored: false,
    };
    publisher.publish_full(origin, []).expect("an empty generation");
    publisher.prepare_journal();
    let open = |name| {
        File::options()
            .write(true)
            .open(publisher.dir().join(name))
            .expect("a file of the mirror")
    };
    let (journal, control) = (open("recent.1000"), open("control"));
    let mut reader = Reader::open(publisher.dir()).expect("a readable mirror");

    // The keys at each revision.
    let mut history = vec![Keys::new()];
    for &[action, low, high, byte] in bytes.as_chunks().0 {
        let revision = history.len() as i64;
        let (key, value) = (vec![low % 8], vec![byte; high.into()]);
        let mut keys = history[history.len() - 1].clone();
        match action % 8 {
            0 | 1 => journal
                .write_all_at(&[byte], u64::from(u16::from_le_bytes([low, high % 16])))
                .expect("written"),
            // The place of the last record, without the bit that retires the mirror.
            2 => control.write_all_at(&[low & !1, high], 80).expect("written"),
            3 => {
                let change = Change::Delete {
                    key: &key,
                    mod_revision: revision,
                };
                publisher.append_changes(revision, &[change]).expect("published");
                keys.remove(&key);
                history.push(keys);
            }
            _ => {
                let entry = Entry {
                    key: &key,
                    value: &value,
                    create_revision: 1,
                    mod_revision: revision,
                    version: 1,
                };
                publisher
                    .append_changes(revision, &[Change::Put(entry)])
                    .expect("published");
                keys.insert(key, value);
                history.push(keys);
            }
        }
        reader.watch();
        if byte % 2 == 0
            && reader.preview().is_some()
            && let Some(Ok(snapshot)) = reader.open_previewed()
        {
            check_state(&snapshot, &history);
        }
        check_state(&reader.snapshot().expect("the files are intact"), &history);
    }

    drop(publisher);
    if let Some(current) = Publisher::open(options).expect("a successor").current() {
        check_state(current, &history);
    }
}

fn check_state(snapshot: &Snapshot, history: &[Keys]) {
    // A value that fails its checksum is an error, not a state.
    let entries = snapshot
        .iter()
        .map(|entry| entry.map(|entry| (entry.key.to_vec(), entry.value.to_vec())));
    if let Ok(keys) = entries.collect::<Result<Keys, _>>() {
        assert_eq!(keys, history[snapshot.revision() as usize]);
    }
}
