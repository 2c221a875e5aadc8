//! Checks how the mirror's publisher and its readers synchronise through shared memory.
//!
//! The model checker loom runs the mirror's own `shared.rs` in every order of memory accesses that its atomics allow.
//! Bytes that the kernel copies, such as a file's, are relaxed words here, which promise no order at all.
#![cfg(test)]

use std::convert::Infallible;
use std::sync::atomic::Ordering::Relaxed;

use loom::sync::{Arc, atomic};
use loom::thread;

#[path = "../../src/shared.rs"]
mod shared;

use atomic::AtomicU64;
use shared::{ControlWords, Position, RETIRED_BIT, Word};

#[derive(Default)]
struct Mirror {
    control: ControlWords,
    /// The content of each generation, which is its number once it is written.
    files: [AtomicU64; 3],
    copy: [AtomicU64; shared::COPY_HEAD_WORDS + 1],
}

impl Mirror {
    fn publish(&self, generation: u64) {
        self.files[generation as usize].store(generation, Relaxed);
        self.control.set_generation(generation);
    }

    fn generation(&self) -> u64 {
        self.control.word() >> 1
    }
}

/// Runs a writer and a reader on two threads, in every possible order.
fn race<T: Default + Send + Sync + 'static>(writer: fn(&T), reader: fn(&T)) {
    // loom lets a load see only stores that have already run, and does not try the other start by itself.
    for (first, second) in [(writer, reader), (reader, writer)] {
        loom::model(move || {
            let memory = Arc::new(T::default());
            let other = memory.clone();
            let thread = thread::spawn(move || second(&other));
            first(&memory);
            thread.join().unwrap();
        });
    }
}

#[test]
fn a_reader_sees_the_file_of_its_generation() {
    race(
        |mirror: &Mirror| (1..=2).for_each(|generation| mirror.publish(generation)),
        |mirror| {
            let generation = mirror.generation();
            assert_eq!(mirror.files[generation as usize].load(Relaxed), generation);
        },
    );
}

#[test]
fn a_copy_is_that_of_its_generation() {
    race(
        |mirror: &Mirror| {
            (1..=2).for_each(|number| shared::write_copy(&mirror.copy, number.into(), &[number]))
        },
        |mirror| {
            let mut file = Vec::new();
            assert!(!shared::read_copy(&mirror.copy, 1, &mut file) || file == [1]);
        },
    );
}

#[test]
fn a_heartbeat_confirms_no_older_generation() {
    race(
        |mirror: &Mirror| {
            mirror.publish(1);
            mirror.control.confirm(7);
        },
        |mirror| assert!(mirror.control.heartbeat_boot_ms() == 0 || mirror.generation() == 1),
    );
}

#[test]
fn a_reader_that_loses_its_generation_finds_the_next() {
    race(
        |mirror: &Mirror| {
            mirror.publish(1);
            mirror.control.withdraw_before(1);
        },
        |mirror| assert!(!mirror.control.is_withdrawn(0) || mirror.generation() == 1),
    );
}

#[test]
fn a_reader_of_a_removed_mirror_sees_the_withdrawal() {
    race(
        |mirror: &Mirror| {
            mirror.control.withdraw_before(1);
            mirror.control.retire();
        },
        |mirror| assert!(mirror.control.word() & RETIRED_BIT == 0 || mirror.control.is_withdrawn(0)),
    );
}

#[test]
fn a_closed_mirror_has_its_last_generation() {
    race(
        |mirror: &Mirror| {
            mirror.publish(1);
            mirror.control.set_closed(true);
        },
        |mirror| assert!(!mirror.control.is_closed() || mirror.generation() == 1),
    );
}

/// A mirror at generation 1, with a journal that has room for one record of one word.
struct Journaled {
    control: ControlWords,
    journal: [AtomicU64; shared::COPY_HEAD_WORDS + 2],
}

const FIRST_RECORD: Position = Position {
    generation: 1,
    record: 1,
};

impl Default for Journaled {
    fn default() -> Journaled {
        let control = ControlWords::default();
        control.set_generation(1);
        Journaled {
            control,
            journal: Default::default(),
        }
    }
}

impl Journaled {
    fn read(&self, position: Position) -> Option<Vec<u8>> {
        let mut record = Vec::new();
        self.control
            .read_record(&self.journal, position, &mut record)
            .then_some(record)
    }
}

/// The same with its first record published.
struct WithRecord(Journaled);

impl Default for WithRecord {
    fn default() -> WithRecord {
        let mirror = Journaled::default();
        mirror.control.append_record(&mirror.journal, FIRST_RECORD, &[7]);
        WithRecord(mirror)
    }
}

#[test]
fn a_reader_sees_the_record_that_the_word_names() {
    race(
        |mirror: &Journaled| mirror.control.append_record(&mirror.journal, FIRST_RECORD, &[7]),
        |mirror| {
            let position = mirror.control.newest().position;
            assert!(position.record == 0 || mirror.read(position) == Some(vec![7]));
        },
    );
}

#[test]
fn a_reader_that_loses_its_record_finds_the_next_generation() {
    race(
        |WithRecord(mirror): &WithRecord| {
            mirror.control.set_generation(2);
            shared::erase_records(&mirror.journal[1..]);
        },
        |WithRecord(mirror)| match mirror.read(FIRST_RECORD) {
            Some(record) => assert_eq!(record, [7]),
            None => assert_eq!(mirror.control.newest().position.generation, 2),
        },
    );
}

#[test]
fn later_bytes_that_look_like_the_record_are_not_taken_for_it() {
    race(
        |WithRecord(mirror): &WithRecord| {
            mirror.control.set_generation(2);
            shared::erase_records(&[]);
            // Another content with the right checksum.
            mirror.journal[3].fetch_add(1, Relaxed);
            mirror.journal[4].store(8, Relaxed);
        },
        |WithRecord(mirror)| assert!(mirror.read(FIRST_RECORD).is_none_or(|record| record == [7])),
    );
}

#[test]
fn a_reader_never_leaves_the_word_of_a_journal_in_use() {
    race(
        |mirror: &Journaled| mirror.control.set_generation(2),
        |mirror| assert_eq!(mirror.control.newest().word, Word::Journal),
    );
}

#[test]
fn an_abandoned_journal_takes_no_change_back() {
    race(
        |WithRecord(mirror): &WithRecord| {
            mirror.control.set_generation(2);
            mirror.control.abandon_journal();
        },
        |WithRecord(mirror)| {
            let position = mirror.control.newest().position;
            assert!(
                position == FIRST_RECORD || position.generation == 2,
                "{position:?}"
            );
        },
    );
}

/// A worker's slot of counters, reduced to the number of its series and one counter. Each further word multiplies the
/// orders to try.
struct Slot([AtomicU64; 2]);

const OLD: [u64; 2] = [1, 100];

impl Default for Slot {
    fn default() -> Slot {
        Slot(OLD.map(AtomicU64::new))
    }
}

fn read_slot(slot: &Slot) {
    let copy = || Ok::<_, Infallible>(vec![slot.0.each_ref().map(|word| word.load(Relaxed))]);
    for (_, words) in shared::read_slots(copy, |words| words[0]).unwrap() {
        assert!(matches!(words, OLD | [2, 0 | 1]), "{words:?}");
    }
}

#[test]
fn a_series_never_has_the_counter_of_another() {
    race(
        |slot: &Slot| {
            shared::restart_slot(&slot.0, 2, &[], || ());
            slot.0[1].store(1, Relaxed);
        },
        read_slot,
    );
}

#[test]
fn nor_does_it_if_the_worker_writes_a_private_copy() {
    race(
        |slot: &Slot| {
            let private = Slot::default();
            let flush = || {
                for (shared, word) in slot.0.iter().zip(&private.0).rev() {
                    // Writing the same value again changes nothing that a reader could see.
                    if shared.load(Relaxed) != word.load(Relaxed) {
                        shared.store(word.load(Relaxed), Relaxed);
                    }
                }
            };
            shared::restart_slot(&private.0, 2, &[], flush);
            flush();
        },
        read_slot,
    );
}

/// A file that is being freed. The mutex stands for the kernel, which orders locks and the queue of inotify.
#[derive(Default)]
struct Outdated {
    kernel: loom::sync::Mutex<Kernel>,
    mark: AtomicU64,
    truncated: AtomicU64,
}

#[derive(Default)]
struct Kernel {
    is_shared: bool,
    is_exclusive: bool,
    was_opened: bool,
}

impl Outdated {
    fn call<T>(&self, call: impl FnOnce(&mut Kernel) -> T) -> T {
        call(&mut self.kernel.lock().unwrap())
    }

    /// A publisher that is killed after the mark only leaves out the truncation.
    fn free(&self) {
        let lock = |kernel: &mut Kernel| {
            kernel.is_exclusive = !kernel.is_shared;
            kernel.is_exclusive
        };
        let mark = || self.mark.swap(1, Relaxed) == 0;
        if shared::may_free(|| self.call(lock), || self.call(|kernel| kernel.was_opened), mark) {
            self.truncated.store(1, Relaxed);
        }
        self.call(|kernel| kernel.is_exclusive = false);
    }

    fn is_marked(&self) -> bool {
        self.mark.load(Relaxed) != 0
    }
}

#[test]
fn a_held_file_is_not_freed() {
    race(Outdated::free, |file| {
        let lock = |kernel: &mut Kernel| {
            kernel.is_shared = !kernel.is_exclusive;
            kernel.is_shared
        };
        for _ in 0..2 {
            if shared::may_use(|| file.call(lock), || file.is_marked()) {
                file.call(|_| ());
                assert_eq!(file.truncated.load(Relaxed), 0);
            }
            file.call(|kernel| kernel.is_shared = false);
        }
    });
}

#[test]
fn a_file_that_a_reader_without_holds_has_validated_is_not_freed() {
    race(Outdated::free, |file| {
        file.call(|kernel| kernel.was_opened = true);
        if !file.is_marked() {
            file.call(|_| ());
            assert_eq!(file.truncated.load(Relaxed), 0);
        }
    });
}
