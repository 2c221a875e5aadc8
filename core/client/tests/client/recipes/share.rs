//! Shared work against a real server. The unit tests and the simulation cover its decisions.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use cfgstore_client::blocking::{self, Lock, Share};
use cfgstore_client::{DeleteOptions, ErrorKind};

use super::{NOW, WAIT, count_keys, guarded_write, kind, start};
use crate::support::{TIMEOUT, wait_until};

fn rebalance(share: &Share, wait: Duration) -> BTreeMap<i64, Lock> {
    share.rebalance(wait).unwrap().parts.into_iter().collect()
}

#[test]
fn a_part_moves_only_after_its_owner_was_told() {
    let (_etcd, client) = start();
    let (mut first_worker, first) = client.share(b"s", 2, 0, NOW.ttl).unwrap();
    let mut all = rebalance(&first, TIMEOUT);
    assert_eq!(all.len(), 2);
    assert_eq!(
        kind(client.share(b"s", 3, 0, NOW.ttl)),
        Some(ErrorKind::InvalidArgument)
    );

    let (second_worker, second) = client.share(b"s", 2, 0, NOW.ttl).unwrap();
    assert!(rebalance(&second, NOW.wait).is_empty());
    let (kept, mut kept_lock) = rebalance(&first, TIMEOUT).pop_first().unwrap();
    let moving = all.get_mut(&(1 - kept)).unwrap();
    assert!(rebalance(&second, NOW.wait).is_empty() && moving.is_held());
    assert_eq!(guarded_write(&client, moving), None);
    let mut taken = thread::scope(|scope| {
        let waiting = scope.spawn(|| rebalance(&second, TIMEOUT));
        assert_eq!(rebalance(&first, NOW.wait)[&kept].token(), kept_lock.token());
        waiting.join().unwrap().remove(&(1 - kept)).unwrap()
    });
    assert!(!moving.is_held() && taken.token() > moving.token());
    assert_eq!(guarded_write(&client, moving), Some(ErrorKind::LockLost));

    // A released part comes back with a new token, and a canceled call changes nothing.
    kept_lock.release().unwrap();
    assert!(!all.get_mut(&kept).unwrap().is_held());
    assert!(rebalance(&first, TIMEOUT)[&kept].token() > kept_lock.token());
    let canceled = blocking::interruptible(|| false, || first.rebalance(TIMEOUT));
    assert_eq!(kind(canceled), Some(ErrorKind::Canceled));

    assert!(taken.is_held());
    drop(second_worker);
    assert!(!taken.is_held());
    assert_eq!(rebalance(&first, TIMEOUT).len(), 2);
    thread::scope(|scope| {
        let waiting = [(); 2].map(|()| scope.spawn(|| kind(first.rebalance(TIMEOUT))));
        wait_until("one call is refused", || {
            waiting.iter().any(|call| call.is_finished())
        });
        first_worker.release().unwrap();
        let kinds = waiting.map(|call| call.join().unwrap().unwrap());
        assert!(kinds.contains(&ErrorKind::InvalidArgument) && kinds.contains(&ErrorKind::LockLost));
    });
    wait_until("no key is left", || count_keys(&client, "") == 0);
}

#[test]
fn the_end_of_a_worker_is_final_and_frees_its_parts() {
    let (_etcd, client) = start();
    // The lease outlives the worker's key, as it can outlive a stall.
    for by_release in [false, true] {
        let (mut worker, share) = client.share(b"s", 2, 0, NOW.ttl).unwrap();
        let mut parts = rebalance(&share, TIMEOUT);
        client.delete(worker.key(), &DeleteOptions::default()).unwrap();
        let noticed = if by_release {
            kind(parts.remove(&0).unwrap().release())
        } else {
            kind(share.rebalance(NOW.wait))
        };
        assert_eq!(noticed, Some(ErrorKind::LockLost));
        assert!(!parts.values_mut().any(Lock::is_held) && !worker.is_held());
        wait_until("no key is left", || count_keys(&client, "") == 0);
        assert_eq!(kind(share.rebalance(NOW.wait)), Some(ErrorKind::LockLost));
    }

    let (worker, share) = client.share(b"s", 2, 0, NOW.ttl).unwrap();
    rebalance(&share, TIMEOUT);
    let calls = [share.clone(), share].map(|share| thread::spawn(move || kind(share.rebalance(WAIT.wait))));
    wait_until("one call is refused", || {
        calls.iter().any(|call| call.is_finished())
    });
    drop(worker);
    wait_until("no key is left", || count_keys(&client, "") == 0);
    assert!(
        calls
            .map(|call| call.join().unwrap())
            .contains(&Some(ErrorKind::LockLost))
    );
}

#[test]
fn concurrent_workers_divide_more_parts_than_a_transaction_holds() {
    let (_etcd, client) = start();
    let workers = [(); 3].map(|()| client.share(b"s", 150, 1, NOW.ttl).unwrap());
    wait_until("the work is divided", || {
        thread::scope(|scope| {
            let calls = workers.each_ref().map(|(_, share)| {
                scope.spawn(|| {
                    (
                        rebalance(share, NOW.wait).len(),
                        share.standby_parts().unwrap().len(),
                    )
                })
            });
            let roles = calls.map(|call| call.join().unwrap());
            roles.iter().all(|roles| roles.0 == 50) && roles.iter().map(|roles| roles.1).sum::<usize>() == 150
        })
    });
}
