//! Tests calls against servers that crash, hang or refuse connections.

use std::time::{Duration, Instant};

use cfgstore_client::blocking::{self, Mode};
use cfgstore_client::{
    Address, Client, DeleteOptions, ErrorKind, LockOptions, Options, PutOptions, WatchOptions,
};

use crate::support::{Etcd, Proxy, TIMEOUT, free_port, options_for, wait_until};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

const PLAIN: PutOptions = PutOptions {
    if_revision: None,
    lease: 0,
    ttl: None,
    comment: String::new(),
};

fn client(options: Options) -> blocking::Client {
    blocking::Client::new(options, Mode::NoThread).unwrap()
}

fn within(timeout_ms: u64, options: Options) -> Options {
    Options {
        call_timeout: Duration::from_millis(timeout_ms),
        ..options
    }
}

#[test]
fn a_dead_endpoint_is_skipped() {
    let etcd = Etcd::start();
    let client = client(options_for(&[free_port(), free_port(), etcd.port()]));
    client.put("k", "v", &PLAIN).unwrap();
    assert_eq!(client.get("k").unwrap().unwrap().value, "v");
}

#[test]
fn unreachable_endpoints_give_a_retryable_error_that_names_them() {
    let (one, two) = (free_port(), free_port());
    let client = client(within(2_000, options_for(&[one, two])));
    let began = Instant::now();
    let error = client.put("k", "v", &PLAIN).unwrap_err();
    assert_eq!(
        (error.kind, error.maybe_committed, error.retryable()),
        (ErrorKind::Unavailable, false, true)
    );
    for part in [
        format!(":{one}"),
        format!(":{two}"),
        "refused".to_owned(),
        "members running".to_owned(),
    ] {
        assert!(error.message.contains(&part), "{error}");
    }
    assert!(
        began.elapsed() >= Duration::from_millis(100),
        "the connection was not retried"
    );
}

/// Kills each member in turn while the client has a watch and a lock.
#[test]
fn watches_and_locks_survive_the_loss_of_any_member() {
    let mut etcd = Etcd::start();
    let client = blocking::Client::new(etcd.options(), Mode::BackgroundThread).unwrap();
    let first = client.put("k", "before", &PLAIN).unwrap();
    let mut watch = client
        .watch(WatchOptions::prefix("k").from_revision(first))
        .unwrap();
    let ttl = LockOptions {
        ttl: Duration::from_secs(60),
        ..LockOptions::default()
    };
    let mut lock = client.lock("l", &ttl).unwrap();
    let mut seen = vec![watch.next(Some(TIMEOUT)).unwrap().unwrap().revision];
    for round in 0..etcd.ports().len() {
        let lost = etcd.lose(round);
        let key = format!("k{round}");
        // An interrupted write has an unknown outcome, so read the key to check.
        wait_until("a write succeeds with one member down", || {
            let written = client.put(&key, "v", &if_absent());
            written.is_ok() || client.get(&key).is_ok_and(|found| found.is_some())
        });
        let written = client.get(&key).unwrap().unwrap().mod_revision;
        wait_until("a delete succeeds with one member down", || {
            let options = DeleteOptions {
                if_revision: Some(written),
                ..DeleteOptions::default()
            };
            let deleted = client.delete(&key, &options);
            deleted.is_ok() || client.get(&key).is_ok_and(|found| found.is_none())
        });
        while seen.len() < 3 + 2 * round {
            match watch.next(Some(TIMEOUT)) {
                Ok(batch) => seen.push(batch.expect("a change in time").revision),
                Err(error) => assert_eq!(error.kind, ErrorKind::Unavailable, "{error}"),
            }
        }
        lock.check().unwrap();
        etcd.bring_back(lost);
    }
    // The lock's key uses a revision that the watch does not see.
    let of_keys = |revision: &i64| *revision != lock.token();
    let expected: Vec<i64> = (first..).filter(of_keys).take(seen.len()).collect();
    assert_eq!(seen, expected, "each change once, in order");
    lock.release().unwrap();
}

fn if_absent() -> PutOptions {
    PutOptions {
        if_revision: Some(0),
        ..PLAIN
    }
}

#[test]
fn a_write_waits_for_a_server_that_comes_back() {
    let mut etcd = Etcd::start();
    let client = client(etcd.options());
    let first = client.put("k", "1", &PLAIN).unwrap();
    etcd.kill();
    let writing = {
        let client = client.clone();
        std::thread::spawn(move || client.put("k", "2", &PLAIN))
    };
    etcd.restart();
    assert_eq!(writing.join().unwrap().unwrap(), first + 1);
}

#[test]
fn a_restart_between_two_writes_is_not_noticed() {
    let mut etcd = Etcd::start();
    let client = client(etcd.options());
    for n in 0..5 {
        // The client must notice that the previous connection is closed before it sends this write.
        client.put("k", format!("{n}"), &PLAIN).unwrap();
        etcd.kill();
        etcd.restart();
    }
    assert_eq!(client.get("k").unwrap().unwrap().version, 5);
}

#[test]
fn an_interrupted_write_is_maybe_committed_and_not_retried() {
    let etcd = Etcd::start();
    let direct = client(etcd.options());
    for mode in [Mode::NoThread, Mode::BackgroundThread] {
        let proxy = Proxy::start(etcd.port());
        let client = blocking::Client::new(options_for(&[proxy.port()]), mode).unwrap();
        let before = client.put("k", "before", &PLAIN).unwrap();
        proxy.hold_responses(true);
        let writing = {
            let client = client.clone();
            std::thread::spawn(move || client.put("k", "cut", &PLAIN))
        };
        wait_until("the write has arrived", || {
            direct.get("k").unwrap().unwrap().mod_revision > before
        });
        proxy.cut();
        let error = writing.join().unwrap().unwrap_err();
        assert_eq!(
            (error.kind, error.maybe_committed),
            (ErrorKind::Unavailable, true),
            "{error}"
        );
        assert!(!error.retryable());
        assert!(error.message.contains("may have happened"), "{error}");
        assert_eq!(direct.get("k").unwrap().unwrap().mod_revision, before + 1);

        // The client recovers.
        proxy.hold_responses(false);
        assert_eq!(client.put("k", "after", &PLAIN).unwrap(), before + 2);
    }
}

#[test]
fn a_timeout_is_maybe_committed_only_for_writes() {
    let etcd = Etcd::start();
    let proxy = Proxy::start(etcd.port());
    let client = client(within(3_000, options_for(&[proxy.port()])));
    client.put("k", "1", &PLAIN).unwrap();
    proxy.hold_responses(true);
    let error = client.put("k", "2", &PLAIN).unwrap_err();
    assert_eq!(
        (error.kind, error.maybe_committed),
        (ErrorKind::Timeout, true),
        "{error}"
    );
    let error = client.get("k").unwrap_err();
    assert_eq!(
        (error.kind, error.maybe_committed),
        (ErrorKind::Timeout, false),
        "{error}"
    );
    proxy.hold_responses(false);
    assert_eq!(client.get("k").unwrap().unwrap().value, "2");
}

#[test]
fn a_read_fails_over_from_a_member_that_hangs() {
    let etcd = Etcd::start();
    let proxy = Proxy::start(etcd.port());
    let client = client(within(8_000, options_for(&[proxy.port(), etcd.port()])));
    client.put("k", "v", &PLAIN).unwrap();
    proxy.hold_responses(true);
    assert_eq!(client.get("k").unwrap().unwrap().value, "v");
    // Writes are not retried, so this proves that the client stays on the healthy member.
    client.put("k", "w", &PLAIN).unwrap();
}

#[test]
fn a_read_survives_cut_connections() {
    let etcd = Etcd::start();
    let proxy = Proxy::start(etcd.port());
    let client = client(options_for(&[proxy.port()]));
    client.put("k", "v", &PLAIN).unwrap();
    for _ in 0..20 {
        proxy.cut();
        assert_eq!(client.get("k").unwrap().unwrap().value, "v");
    }
}

#[test]
fn an_overlong_socket_path_is_invalid() {
    let long = format!("/tmp/{}", "x".repeat(200));
    let options = Options {
        address: Address::Unix(long.into()),
        ..Options::default()
    };
    let error = client(options).get("k").unwrap_err();
    assert_eq!(error.kind, ErrorKind::InvalidArgument, "{error}");
}

#[test]
fn the_error_names_a_server_that_closes_connections() {
    // The proxy closes each connection immediately.
    let proxy = Proxy::start(free_port());
    proxy.refuse(true);
    let client = client(within(3_000, options_for(&[proxy.port()])));
    let error = client.get("k").unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unavailable, "{error}");
    assert!(error.message.contains(&proxy.port().to_string()), "{error}");
    assert!(proxy.accepted() > 1);
}

/// A server at its connection limit sends a GOAWAY frame that shows that it processed no stream.
#[tokio::test]
async fn an_unprocessed_write_is_retried() {
    const GO_AWAY_BEFORE_ANY_STREAM: &[u8] = b"\0\0\0\x04\0\0\0\0\0\0\0\x08\x07\0\0\0\0\0\0\0\0\0\0\0\0\x07";
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let options = Options {
        address: Address::parse(&format!("http://{}", server.local_addr().unwrap())).unwrap(),
        ..Options::default()
    };
    let client = Client::new(options).unwrap();
    let refusals = async {
        for _ in 0..2 {
            let (mut connection, _) = server.accept().await.unwrap();
            // Wait for the encoded put request.
            let mut received = Vec::new();
            while !received.windows(6).any(|part| part == b"\x0a\x01k\x12\x01v") {
                assert!(connection.read_buf(&mut received).await.unwrap() > 0);
            }
            connection.write_all(GO_AWAY_BEFORE_ANY_STREAM).await.unwrap();
            connection.shutdown().await.unwrap();
            tokio::io::copy(&mut connection, &mut tokio::io::sink())
                .await
                .unwrap();
        }
    };
    let plain = PLAIN;
    tokio::select! {
        written = client.put("k", "v", &plain) => panic!("the write was not retried: {written:?}"),
        () = refusals => {}
    }
}
