//! The rules of the recipes.

mod queue;
mod share;

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use cfgstore_client::blocking::{self, Client, Lock, Mode};
use cfgstore_client::{ErrorKind, LockOptions, Range, Result, Txn};

use crate::support::{Etcd, Proxy, TIMEOUT, options_for, wait_until};

const NOW: &LockOptions = &LockOptions {
    ttl: Duration::from_secs(600),
    wait: Duration::ZERO,
};
const WAIT: &LockOptions = &LockOptions {
    wait: Duration::from_secs(180),
    ..*NOW
};

fn start() -> (Etcd, Client) {
    let etcd = Etcd::start();
    let client = etcd.client(Mode::BackgroundThread);
    (etcd, client)
}

fn count_keys(client: &Client, containing: &str) -> usize {
    let kvs = client.range(&Range::prefix("/_cfgstore/")).unwrap().kvs;
    kvs.iter()
        .filter(|kv| String::from_utf8_lossy(&kv.key).contains(containing))
        .count()
}

/// Starts a call that has to wait, and returns once it has joined its recipe.
fn queued<T: Send + 'static>(client: &Client, call: fn(&Client) -> Result<T>) -> JoinHandle<T> {
    let (before, own) = (count_keys(client, "/participants/"), client.clone());
    let thread = thread::spawn(move || call(&own).unwrap());
    wait_until("the call waits", || count_keys(client, "/participants/") > before);
    thread
}

fn in_parallel(threads: usize, work: impl Fn() + Sync) {
    thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(&work);
        }
    });
}

fn kind<T>(result: Result<T>) -> Option<ErrorKind> {
    result.err().map(|error| error.kind)
}

fn guarded_write(client: &Client, lock: &Lock) -> Option<ErrorKind> {
    kind(client.txn(Txn::new().if_held(lock.key(), lock.token()).put("guarded", "1")))
}

#[test]
fn readers_share_and_nobody_overtakes_a_writer() {
    let (_etcd, client) = start();
    in_parallel(4, || client.read_lock(b"l", NOW).unwrap().release().unwrap());
    let [mut first, mut second] = [(); 2].map(|()| client.read_lock(b"l", NOW).unwrap());
    second.release().unwrap();
    assert_eq!(kind(client.write_lock(b"l", NOW)), Some(ErrorKind::Timeout));
    client.write_lock(b"l/nested", NOW).unwrap().release().unwrap();

    let writer = queued(&client, |client| client.write_lock(b"l", WAIT));
    assert_eq!(kind(client.read_lock(b"l", NOW)), Some(ErrorKind::Timeout));
    let readers = [(); 2].map(|()| queued(&client, |client| client.read_lock(b"l", WAIT)));
    let last = queued(&client, |client| client.write_lock(b"l", WAIT));
    assert!(!writer.is_finished());
    first.release().unwrap();
    let writer = writer.join().unwrap();
    assert!(writer.token() > second.token());
    assert_eq!(guarded_write(&client, &writer), None);
    assert_eq!(guarded_write(&client, &first), Some(ErrorKind::LockLost));
    assert!(!readers.iter().any(JoinHandle::is_finished));
    drop(writer);
    let readers = readers.map(|reader| reader.join().unwrap());
    assert!(!last.is_finished());
    drop(readers);
    let last = last.join().unwrap();

    let canceled = blocking::interruptible(|| false, || client.read_lock(b"l", WAIT));
    assert_eq!(kind(canceled), Some(ErrorKind::Canceled));
    drop(last);
    wait_until("no key is left", || count_keys(&client, "") == 0);

    for name in [&b""[..], b"l##rwlock/writers/x"] {
        assert_eq!(
            kind(client.read_lock(name, NOW)),
            Some(ErrorKind::InvalidArgument)
        );
    }
    for name in ["l##rwlock/writers", "q###queue/jobs/state/ready"] {
        assert_eq!(kind(client.lock(name, NOW)), Some(ErrorKind::InvalidArgument));
    }
    client.lock("l##queues/1", NOW).unwrap();
    assert_eq!(
        kind(client.read_lock(&[b'l'; 1025], NOW)),
        Some(ErrorKind::TooLarge)
    );
}

#[test]
fn a_semaphore_admits_in_order_and_never_too_many() {
    let (_etcd, client) = start();
    let [oldest, newest] = [(); 2].map(|()| client.semaphore(b"s", 2, NOW).unwrap());
    assert_eq!(kind(client.semaphore(b"s", 2, NOW)), Some(ErrorKind::Timeout));
    let [third, fourth] = [(); 2].map(|()| queued(&client, |client| client.semaphore(b"s", 2, WAIT)));
    drop(newest);
    let third = third.join().unwrap();
    assert_eq!(guarded_write(&client, &third), None);
    assert!(!fourth.is_finished());
    drop(oldest);
    assert!(fourth.join().unwrap().token() > third.token());

    in_parallel(6, || drop(client.semaphore(b"enough", 6, NOW).unwrap()));
    let inside = AtomicUsize::new(0);
    in_parallel(8, || {
        for _ in 0..5 {
            let permit = client.semaphore(b"busy", 3, WAIT).unwrap();
            assert!(inside.fetch_add(1, SeqCst) < 3);
            assert_eq!(guarded_write(&client, &permit), None);
            inside.fetch_sub(1, SeqCst);
        }
    });
}

#[test]
fn candidates_lead_in_order_across_the_loss_of_each_member() {
    let (mut etcd, client) = start();
    assert_eq!(
        client.run(async |client| client.leader(b"e").await).unwrap(),
        None
    );
    let [(first, a), (mut second, b), (third, c)] =
        [b"a", b"b", b"c"].map(|id| client.leader_latch(b"e", id, NOW.ttl).unwrap());
    assert!(client.await_leadership(&a, Duration::ZERO).unwrap());
    second.release().unwrap();
    assert_eq!(
        kind(client.await_leadership(&b, TIMEOUT)),
        Some(ErrorKind::LockLost)
    );
    assert!(!client.await_leadership(&c, Duration::from_millis(10)).unwrap());
    thread::scope(|scope| {
        let waiting = scope.spawn(|| client.await_leadership(&c, TIMEOUT * 3).unwrap());
        for nth in 0..etcd.ports().len() {
            let lost = etcd.lose(nth);
            assert_eq!(
                client
                    .run(async |client| client.leader(b"e").await)
                    .unwrap()
                    .unwrap(),
                "a"
            );
            etcd.bring_back(lost);
        }
        assert!(!waiting.is_finished() && third.token() > first.token());
        drop(first);
        assert!(waiting.join().unwrap());
    });
    assert_eq!(
        client
            .run(async |client| client.leader(b"e").await)
            .unwrap()
            .unwrap(),
        "c"
    );
}

#[test]
fn a_barrier_keeps_its_parties_in_the_same_round() {
    let (_etcd, client) = start();
    let (arrived, finished) = (AtomicUsize::new(0), AtomicUsize::new(0));
    in_parallel(4, || {
        for round in 1..=8 {
            arrived.fetch_add(1, SeqCst);
            let (_lock, barrier) = client.double_barrier(b"b", 4, WAIT).unwrap();
            assert_eq!(arrived.load(SeqCst), 4 * round);
            finished.fetch_add(1, SeqCst);
            client.leave_barrier(&barrier, TIMEOUT).unwrap();
            assert_eq!(finished.load(SeqCst), 4 * round);
        }
    });
    wait_until("no key is left", || count_keys(&client, "") == 0);

    // A party that has given up does not count, a latecomer joins, and nobody waits for a party that has ended.
    for _ in 0..2 {
        assert_eq!(
            kind(client.double_barrier(b"b", 2, NOW)),
            Some(ErrorKind::Timeout)
        );
    }
    let first = queued(&client, |client| client.double_barrier(b"b", 2, WAIT));
    let (_lock, barrier) = client.double_barrier(b"b", 2, NOW).unwrap();
    let latecomer = client.double_barrier(b"b", 2, NOW).unwrap();
    first.join().unwrap().0.release().unwrap();
    assert_eq!(
        kind(client.leave_barrier(&barrier, Duration::ZERO)),
        Some(ErrorKind::Timeout)
    );
    drop(latecomer);
    client.leave_barrier(&barrier, TIMEOUT).unwrap();
}

#[test]
fn a_barrier_does_not_open_for_a_caller_that_times_out() {
    const LATENCY: Duration = Duration::from_millis(80);
    let (etcd, direct) = start();
    let proxy = Proxy::start(etcd.port());
    let slow = Client::new(options_for(&[proxy.port()]), Mode::BackgroundThread).unwrap();
    proxy.delay_requests(b"\0", LATENCY);
    // The second caller arrives at various stages of the first call. The assertion holds for any timing.
    for stage in 1..=5 {
        let name = format!("b{stage}");
        thread::scope(|scope| {
            let first = scope.spawn(|| slow.double_barrier(name.as_bytes(), 2, NOW));
            wait_until("the first caller has arrived", || {
                first.is_finished() || count_keys(&direct, &format!("{name}##")) > 0
            });
            thread::sleep(LATENCY * stage / 2);
            let second = direct.double_barrier(name.as_bytes(), 2, NOW);
            assert_eq!(kind(first.join().unwrap()), kind(second));
        });
    }
}
