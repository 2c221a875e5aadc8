//! Measures puts, compaction and memory as a member sees them:
//! `cargo bench -p cfgstore-store --bench scale [KEYS [OVERWRITES]]`.
//!
//! Puts of 256 bytes come from many connections. After each batch, a state is published, the previous one is
//! dropped, and other work empties the core's caches.

use std::hint::black_box;
use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_store::*;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const BATCH: usize = 64;
const CONNECTIONS: usize = 256;
const CACHE_BYTES: usize = 1 << 20;

fn scrambled(number: usize) -> usize {
    let number = (number as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    ((number ^ number >> 32).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) as usize
}

fn put(key: usize) -> (Caller, Command) {
    let caller = Caller {
        address: Some(format!("10.0.0.1:{}", 40_000 + scrambled(key) % CONNECTIONS)),
        ..Caller::default()
    };
    let put = Put {
        key: format!("bench/{key:010}").into(),
        value: Bytes::from_static(&[b'v'; 256]),
        ..Put::default()
    };
    (caller, Command::Put(put))
}

/// Returns the resident memory on Linux.
fn resident_kib() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let (_, rest) = status.split_once("VmRSS:")?;
    rest.split_whitespace().next()?.parse().ok()
}

/// Prints the time per put in the median batch, and the memory that each put adds.
fn measure(name: &str, store: &mut Store, keys: impl Iterator<Item = usize>) {
    let keys: Vec<usize> = keys.collect();
    let other_work = vec![1u8; CACHE_BYTES];
    let before_kib = resident_kib().unwrap_or(0);
    let mut published = store.state();
    let times = keys.chunks(BATCH).map(|batch| {
        black_box(black_box(&other_work).iter().step_by(64).max());
        let commands: Vec<_> = batch.iter().copied().map(put).collect();
        let start = Instant::now();
        for (caller, command) in &commands {
            store.apply(0, caller, command).expect("a valid command");
        }
        drop(std::mem::replace(&mut published, store.state()));
        start.elapsed() / batch.len() as u32
    });
    let mut times: Vec<Duration> = times.collect();
    times.sort_unstable();
    let bytes = resident_kib().unwrap_or(0).saturating_sub(before_kib) * 1024 / keys.len();
    println!("{name:<24} {:>10.2?} {bytes:>6} bytes", times[times.len() / 2]);
}

fn main() {
    let mut numbers = std::env::args().filter_map(|argument| argument.parse().ok());
    let keys: usize = numbers.next().unwrap_or(10_000);
    let quarter = numbers.next().unwrap_or(1_600_000) / 4;
    let mut store = Store::new();
    measure("new key", &mut store, 0..keys);
    for round in 1..=4 {
        let chosen = (0..quarter).map(|number| scrambled(round * quarter + number) % keys);
        measure(&format!("overwrite, to {}", round * quarter), &mut store, chosen);
    }

    // A member frees the previous state on another thread.
    let previous = store.state();
    let revision = store.revision();
    let start = Instant::now();
    let compacted = store.apply(0, &Caller::default(), &Command::Compact(Compact { revision }));
    compacted.expect("a valid revision");
    println!("{:<24} {:>10.2?}", "compaction", start.elapsed());
    drop(previous);
}
