//! Measures single commands that change many keys: `cargo bench -p cfgstore-store --bench bulk`.
//!
//! All other writes wait while a member applies such a command. The previous state stays alive, as in a
//! server, so the results include the cost of copying nodes that readers share.

use std::hint::black_box;
use std::time::Instant;

use bytes::Bytes;
use cfgstore_store::*;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const KEYS: usize = 300_000;
const KEYS_PER_TXN: usize = 128;
const LEASE: i64 = 7;

fn apply(store: &mut Store, command: &Command) {
    store
        .apply(0, &Caller::default(), command)
        .expect("a valid command");
}

/// Shuffles the batches to imitate concurrent clients: adjacent keys end up far apart in memory.
fn scattered(mut firsts: Vec<usize>) -> Vec<usize> {
    firsts.sort_by_key(|first| first.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    firsts
}

/// Returns a store with `KEYS` leased keys and `KEYS` ordinary keys.
fn loaded() -> Store {
    let mut store = Store::new();
    let lease = LeaseGrant {
        id: LEASE,
        ttl_secs: 60,
    };
    apply(&mut store, &Command::LeaseGrant(lease));
    for (prefix, lease) in [("leased/", LEASE), ("many/", 0)] {
        for first in scattered((0..KEYS).step_by(KEYS_PER_TXN).collect()) {
            let puts = (first..KEYS.min(first + KEYS_PER_TXN)).map(|number| {
                TxnOp::Put(Put {
                    key: format!("{prefix}{number:08}").into(),
                    value: format!("{{\"number\":{number}}}").into(),
                    lease,
                    ..Put::default()
                })
            });
            let txn = Txn {
                success: puts.collect(),
                ..Txn::default()
            };
            apply(&mut store, &Command::Txn(txn));
        }
    }
    store
}

/// Applies a command to a copy of the store, three times, and returns the copy.
fn measure(name: &str, store: &Store, command: &Command) -> Store {
    let mut best = f64::INFINITY;
    let mut result = store.clone();
    for _ in 0..3 {
        result = store.clone();
        let began = Instant::now();
        apply(&mut result, command);
        best = best.min(began.elapsed().as_secs_f64() * 1000.0);
    }
    println!("{name:<44} {best:>10.0} ms");
    result
}

fn main() {
    let store = loaded();
    let revision = store.state().revision();
    let (key, range_end) = (Bytes::from("many/"), Bytes::from("many0"));
    let delete = Command::DeleteRange(DeleteRange {
        key: key.clone(),
        range_end: range_end.clone(),
        prev_kv: false,
    });
    let deleted = measure("deletion of 300,000 keys", &store, &delete);
    let rollback = Command::Rollback(Rollback {
        key,
        range_end,
        revision,
        planned_at: revision + 1,
    });
    let restored = measure("rollback of 300,000 keys", &deleted, &rollback);
    let revoke = Command::LeaseRevoke(LeaseRevoke { id: LEASE });
    let revoked = measure("revocation of a lease with 300,000 keys", &restored, &revoke);
    let compact = Command::Compact(Compact {
        revision: revoked.state().revision(),
    });
    black_box(measure("compaction of 1,500,000 records", &revoked, &compact));
}
