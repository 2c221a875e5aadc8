//! Tests locks against a real etcd and against a scripted agent.

use std::time::{Duration, Instant};

use cfgstore_client::blocking::{self, Mode};
use cfgstore_client::{Address, ErrorKind, LockOptions, Options, Range};
use cfgstore_proto::cfgstore::v1::hold_response::Response;
use cfgstore_proto::cfgstore::v1::{Acquired, Lost, TimedOut};

use crate::support::scripted::{Scripted, Seen};
use crate::support::{Etcd, Proxy, TIMEOUT, options_for, socket_in, wait_until};

const MODES: [Mode; 2] = [Mode::NoThread, Mode::BackgroundThread];

fn waiting(wait: Duration) -> LockOptions {
    LockOptions {
        wait,
        ..LockOptions::default()
    }
}

// ---- leases on etcd ----

#[test]
fn one_holder_at_a_time_and_growing_tokens() {
    let etcd = Etcd::start();
    let client = etcd.client(Mode::BackgroundThread);
    let other = etcd.client(Mode::BackgroundThread);
    let mut first = client.lock("deploy", &waiting(Duration::ZERO)).unwrap();
    assert!(first.is_held());
    assert!(first.key().starts_with(b"/_cfgstore/lock/deploy/"));

    let error = other.lock("deploy", &waiting(Duration::ZERO)).unwrap_err();
    assert_eq!(
        (error.kind, error.maybe_committed),
        (ErrorKind::Timeout, false),
        "{error}"
    );
    let began = Instant::now();
    let error = other
        .lock("deploy", &waiting(Duration::from_millis(300)))
        .unwrap_err();
    assert_eq!(error.kind, ErrorKind::Timeout, "{error}");
    assert!(began.elapsed() >= Duration::from_millis(300));
    assert!(other.lock("another", &waiting(Duration::ZERO)).unwrap().is_held());

    let next = std::thread::spawn(move || other.lock("deploy", &waiting(TIMEOUT)).unwrap());
    let queued = Range::prefix("/_cfgstore/lock/deploy/");
    wait_until("the second waits", || client.range(&queued).unwrap().count == 2);
    first.release().unwrap();
    let mut next = next.join().unwrap();
    assert!(next.token() > first.token());
    assert!(next.is_held() && !first.is_held());
    first.release().unwrap();
    assert_eq!(first.check().unwrap_err().kind, ErrorKind::LockLost);
}

#[test]
fn a_slow_server_does_not_make_a_free_lock_look_held() {
    let etcd = Etcd::start();
    let proxy = Proxy::start(etcd.port());
    // Only in the lock request is the name followed by the tag of the lease field.
    proxy.delay_requests(b"lock/slow\x10", Duration::from_millis(1300));
    let client = blocking::Client::new(options_for(&[proxy.port()]), Mode::BackgroundThread).unwrap();
    assert!(client.lock("slow", &waiting(Duration::ZERO)).unwrap().is_held());
}

#[test]
fn a_dropped_lock_is_free_and_leaves_nothing_behind() {
    let etcd = Etcd::start();
    let client = etcd.client(Mode::BackgroundThread);
    let all = Range::prefix("/_cfgstore/");
    for _ in 0..3 {
        drop(client.lock("l", &waiting(Duration::ZERO)).unwrap());
        wait_until("the key is gone", || client.range(&all).unwrap().count == 0);
    }
    let held = client.lock("l", &waiting(Duration::ZERO)).unwrap();
    assert!(client.lock("l", &waiting(Duration::from_millis(50))).is_err());
    assert_eq!(client.range(&all).unwrap().count, 1);
    drop(held);
}

#[test]
fn a_canceled_wait_leaves_no_keys() {
    let etcd = Etcd::start();
    let (client, other) = (
        etcd.client(Mode::BackgroundThread),
        etcd.client(Mode::BackgroundThread),
    );
    let held = client.lock("l", &waiting(Duration::ZERO)).unwrap();
    let wait = || other.lock("l", &waiting(TIMEOUT * 10));
    let error = blocking::interruptible(|| false, wait).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Canceled, "{error}");
    drop(held);
    let all = Range::prefix("/_cfgstore/");
    wait_until("the keys are gone", || client.range(&all).unwrap().count == 0);
}

/// The first member may still delete the queue entry that it created.
#[test]
fn a_broken_connection_causes_a_new_queue_entry() {
    let etcd = Etcd::start();
    let proxy = Proxy::start(etcd.port());
    let client = etcd.client(Mode::BackgroundThread);
    let mut first = client.lock("l", &waiting(Duration::ZERO)).unwrap();
    let waiter = blocking::Client::new(options_for(&[proxy.port()]), Mode::BackgroundThread).unwrap();
    let next = std::thread::spawn(move || waiter.lock("l", &waiting(TIMEOUT)).unwrap().key().to_vec());

    let entries = || {
        let found = client.range(&Range::prefix("/_cfgstore/lock/l/")).unwrap();
        let keys = found.kvs.into_iter().map(|kv| kv.key.to_vec());
        keys.filter(|key| key != first.key()).collect::<Vec<_>>()
    };
    wait_until("the second waits", || entries().len() == 1);
    let entry = entries().remove(0);
    proxy.cut();
    wait_until("it waits again", || entries().iter().any(|key| *key != entry));
    first.release().unwrap();
    assert_ne!(next.join().unwrap(), entry);
}

#[test]
fn a_lock_that_outlives_its_client_is_free_when_it_is_dropped() {
    let etcd = Etcd::start();
    let other = etcd.client(Mode::BackgroundThread);
    let client = etcd.client(Mode::BackgroundThread);
    let mut held = client.lock("l", &waiting(Duration::ZERO)).unwrap();
    drop(client);
    assert!(held.is_held());
    drop(held);
    assert!(other.lock("l", &waiting(Duration::ZERO)).unwrap().is_held());
}

#[test]
fn a_lock_is_renewed_until_its_lease_is_revoked() {
    let etcd = Etcd::start();
    let client = etcd.client(Mode::BackgroundThread);
    let options = LockOptions {
        ttl: Duration::from_secs(4),
        wait: Duration::ZERO,
    };
    let mut lock = client.lock("l", &options).unwrap();
    let held_until = Instant::now() + Duration::from_millis(6500);
    wait_until("its first time to live has passed", || {
        assert!(lock.is_held());
        Instant::now() > held_until
    });
    let key = client.range(&Range::prefix("/_cfgstore/")).unwrap().kvs.remove(0);
    revoke(&etcd, key.lease);
    wait_until("the loss is noticed", || !lock.is_held());
    let error = lock.check().unwrap_err();
    assert_eq!(error.kind, ErrorKind::LockLost);
    assert!(error.message.contains("\"l\""), "{error}");
    assert_eq!(lock.release().unwrap_err().kind, ErrorKind::LockLost);
}

fn revoke(etcd: &Etcd, lease: i64) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let options = etcd.options();
    runtime
        .block_on(async { cfgstore_client::Client::new(options)?.lease_revoke(lease).await })
        .unwrap();
}

#[test]
fn a_lock_is_lost_when_its_server_stays_down() {
    let mut etcd = Etcd::start();
    let client = etcd.client(Mode::BackgroundThread);
    let options = LockOptions {
        ttl: Duration::from_secs(2),
        wait: Duration::ZERO,
    };
    let mut lock = client.lock("l", &options).unwrap();
    etcd.kill();
    wait_until("its time to live has passed", || !lock.is_held());
}

#[test]
fn a_lock_is_kept_though_a_member_hangs() {
    let etcd = Etcd::start();
    let (hanging, other) = (Proxy::start(etcd.port()), Proxy::start(etcd.port()));
    let options = Options {
        call_timeout: TIMEOUT,
        ..options_for(&[hanging.port(), other.port()])
    };
    let client = blocking::Client::new(options, Mode::BackgroundThread).unwrap();
    let options = LockOptions {
        ttl: Duration::from_secs(9),
        wait: Duration::ZERO,
    };
    let mut lock = client.lock("l", &options).unwrap();
    hanging.hold_responses(true);
    wait_until("another member is asked", || {
        assert!(lock.is_held());
        other.accepted() > 0
    });
}

#[test]
fn without_a_thread_a_lease_cannot_be_kept() {
    let etcd = Etcd::start();
    let error = etcd
        .client(Mode::NoThread)
        .lock("l", &LockOptions::default())
        .unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unsupported);
    assert!(error.message.contains("agent"), "{error}");
}

#[test]
fn an_unbounded_wait_does_not_overflow() {
    let etcd = Etcd::start();
    let client = etcd.client(Mode::BackgroundThread);
    assert!(client.lock("l", &waiting(Duration::MAX)).unwrap().is_held());
}

#[test]
fn invalid_lock_requests_are_rejected() {
    let etcd = Etcd::start();
    let client = etcd.client(Mode::BackgroundThread);
    let error = client.lock("", &LockOptions::default()).unwrap_err();
    assert_eq!(error.kind, ErrorKind::InvalidArgument);
    let error = client
        .lock(
            "l",
            &LockOptions {
                ttl: Duration::ZERO,
                wait: Duration::ZERO,
            },
        )
        .unwrap_err();
    assert_eq!(error.kind, ErrorKind::InvalidArgument);
}

// ---- with an agent ----

fn acquired(token: i64) -> Response {
    Response::Acquired(Acquired {
        key: "/_cfgstore/lock/l/1".into(),
        token,
        lease: 1,
        valid_ms: 3_600_000,
        cluster_id: 1,
        ..Default::default()
    })
}

fn on_agent(agent: &Scripted, mode: Mode) -> blocking::Client {
    let address = Address::Unix(agent.path().to_owned());
    blocking::Client::new(
        Options {
            address,
            prefix: b"p/".into(),
            ..Options::default()
        },
        mode,
    )
    .unwrap()
}

#[test]
fn an_agent_holds_the_lock_until_it_is_released() {
    for mode in MODES {
        let dir = tempfile::tempdir().unwrap();
        let agent = Scripted::start(&socket_in(&dir));
        agent.on_lock(acquired(7));
        let options = LockOptions {
            ttl: Duration::from_micros(2_500_001),
            wait: Duration::from_secs(3),
        };
        let mut lock = on_agent(&agent, mode).lock("l", &options).unwrap();
        assert_eq!((lock.token(), lock.key()), (7, &b"/_cfgstore/lock/l/1"[..]));
        let Seen::Acquire(request) = &agent.seen()[0] else {
            panic!()
        };
        assert_eq!(
            (&request.name[..], request.ttl_ms, request.wait_ms),
            (&b"/_cfgstore/lock/p/l"[..], 2501, 3000)
        );
        assert!(lock.is_held());
        lock.release().unwrap();
        assert!(!lock.is_held());
        lock.release().unwrap();
        wait_until("the stream ends", || {
            agent.seen()[1..] == [Seen::Release, Seen::Gone]
        });
    }
}

#[test]
fn the_next_lock_uses_the_connection_of_a_released_or_refused_one() {
    for mode in MODES {
        let dir = tempfile::tempdir().unwrap();
        let agent = Scripted::start(&socket_in(&dir));
        let client = on_agent(&agent, mode);
        let lock = || client.lock("l", &LockOptions::default());
        agent.on_lock(acquired(7));
        lock().unwrap().release().unwrap();
        // No further connection can be opened.
        std::fs::remove_file(agent.path()).unwrap();
        agent.on_lock(Response::TimedOut(TimedOut::default()));
        assert!(lock().unwrap_err().message.contains("held by another"));
        agent.on_lock(acquired(8));
        let mut released = lock().unwrap();
        released.release().unwrap();
        agent.on_lock(acquired(9));
        let mut held = lock().unwrap();
        drop(released);
        held.release().unwrap();

        drop(agent);
        let next = Scripted::start(&socket_in(&dir));
        next.on_lock(acquired(10));
        assert_eq!(lock().unwrap().token(), 10);
    }
}

#[test]
fn only_an_agent_that_reports_a_revision_saves_the_request_for_it() {
    let dir = tempfile::tempdir().unwrap();
    let agent = Scripted::start(&socket_in(&dir));
    let client = on_agent(&agent, Mode::NoThread);
    for (revision, expected) in [(0, None), (9, Some(9))] {
        agent.on_lock(Response::Acquired(Acquired {
            valid_ms: 3_600_000,
            revision,
            ..Acquired::default()
        }));
        let lock = client.lock("l", &LockOptions::default()).unwrap();
        assert_eq!(lock.granted_at().map(|at| at.revision), expected);
    }
}

#[test]
fn dropping_a_lock_closes_its_connection() {
    for mode in MODES {
        let dir = tempfile::tempdir().unwrap();
        let agent = Scripted::start(&socket_in(&dir));
        let client = on_agent(&agent, mode);
        agent.on_lock(acquired(7));
        drop(client.lock("l", &LockOptions::default()).unwrap());
        wait_until("the stream ends", || agent.seen()[1..] == [Seen::Gone]);
    }
}

#[test]
fn a_lock_is_lost_when_the_agent_reports_it_or_exits() {
    for mode in MODES {
        let dir = tempfile::tempdir().unwrap();
        let agent = Scripted::start(&socket_in(&dir));
        let client = on_agent(&agent, mode);
        agent.on_lock(acquired(7));
        agent.on_lock(acquired(8));
        let mut revoked = client.lock("l", &LockOptions::default()).unwrap();
        agent.push_to_lock(Response::Lost(Lost {
            reason: "the lease was revoked".into(),
        }));
        wait_until("the loss is reported", || !revoked.is_held());
        assert!(
            revoked
                .check()
                .unwrap_err()
                .message
                .contains("the lease was revoked")
        );
        assert_eq!(revoked.release().unwrap_err().kind, ErrorKind::LockLost);

        let mut orphaned = client.lock("l", &LockOptions::default()).unwrap();
        assert!(orphaned.is_held());
        drop(agent);
        wait_until("the closed connection is noticed", || !orphaned.is_held());
        assert_eq!(orphaned.release().unwrap_err().kind, ErrorKind::LockLost);
    }
}

/// The scripted agent answers no check, and renews no lease in place of an agent that reports no validity.
#[test]
fn a_lock_is_lost_when_its_agent_stays_silent() {
    for (mode, valid_ms) in MODES.into_iter().flat_map(|mode| [(mode, 1_000), (mode, 0)]) {
        let dir = tempfile::tempdir().unwrap();
        let agent = Scripted::start(&socket_in(&dir));
        agent.on_lock(Response::Acquired(Acquired {
            valid_ms,
            ..Acquired::default()
        }));
        let options = LockOptions {
            ttl: Duration::from_secs(1),
            wait: Duration::ZERO,
        };
        // On a busy machine, the second may be over before the call returns.
        let error = on_agent(&agent, mode).lock("l", &options).and_then(|mut lock| {
            let expired = Instant::now() + options.ttl;
            wait_until("the lease may have expired", || Instant::now() >= expired);
            assert!(!lock.is_held());
            lock.release()
        });
        let error = error.unwrap_err();
        assert_eq!(error.kind, ErrorKind::LockLost);
        assert!(error.message.contains("silent"), "{error}");
    }
}

#[test]
fn an_expired_wait_is_a_timeout() {
    for mode in MODES {
        let dir = tempfile::tempdir().unwrap();
        let agent = Scripted::start(&socket_in(&dir));
        agent.on_lock(Response::TimedOut(TimedOut::default()));
        let error = on_agent(&agent, mode)
            .lock("l", &LockOptions::default())
            .unwrap_err();
        assert_eq!(error.kind, ErrorKind::Timeout);
        assert!(error.message.contains("held by another"), "{error}");
    }
}
