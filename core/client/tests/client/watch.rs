//! Watches: order, batches, resumption, compaction.

use std::process::Command;
use std::time::{Duration, Instant};

use cfgstore_client::blocking::{self, Mode, Watch};
use cfgstore_client::{
    Address, Change, ChangeBatch, ChangeKind, DeleteOptions, ErrorKind, Options, PutOptions, Txn,
    WatchOptions,
};
use cfgstore_proto::{etcdserverpb as pb, mvccpb};

use crate::support::scripted::{Scripted, Seen, WatchResult};
use crate::support::{Etcd, Proxy, TIMEOUT, options_for, socket_in};

const PLAIN: PutOptions = PutOptions {
    if_revision: None,
    lease: 0,
    ttl: None,
    comment: String::new(),
};
const MODES: [Mode; 2] = [Mode::NoThread, Mode::BackgroundThread];

fn next(watch: &mut Watch) -> ChangeBatch {
    watch.next(Some(TIMEOUT)).unwrap().expect("a change in time")
}

/// Waits until the server has confirmed the watch, so that it sees all later writes.
fn opened(mut watch: Watch) -> Watch {
    let deadline = Instant::now() + TIMEOUT;
    while watch.position() == 0 {
        assert!(Instant::now() < deadline, "the watch did not open");
        assert_eq!(watch.next(Some(Duration::from_millis(20))).unwrap(), None);
    }
    watch
}

#[test]
fn changes_come_in_order_one_revision_at_a_time() {
    let etcd = Etcd::start();
    for mode in MODES {
        let client = etcd.client(mode);
        let mut watch = opened(
            client
                .watch(WatchOptions::prefix("app/").with_previous())
                .unwrap(),
        );
        let first = client.put("app/a", "1", &PLAIN).unwrap();
        client.put("other", "", &PLAIN).unwrap();
        let both = client
            .txn(Txn::new().put("app/b", "1").put("app/a", "2"))
            .unwrap()
            .revision;
        let last = client
            .delete("app/a", &DeleteOptions::default())
            .unwrap()
            .revision;

        let batch = next(&mut watch);
        assert_eq!((batch.revision, batch.changes.len()), (first, 1));
        let expected = Change {
            layer: 0,
            kind: ChangeKind::Put,
            key: "app/a".into(),
            unopened: None,
            value: "1".into(),
            previous: None,
            revision: first,
            version: 1,
            create_revision: first,
            lease: 0,
        };
        assert_eq!(batch.changes[0], expected);
        let batch = next(&mut watch);
        assert_eq!(batch.revision, both);
        let keys: Vec<_> = batch
            .changes
            .iter()
            .map(|change| (&change.key[..], &change.value[..]))
            .collect();
        assert_eq!(keys, [(&b"app/b"[..], &b"1"[..]), (b"app/a", b"2")]);
        assert_eq!(batch.changes[1].previous.as_ref().unwrap().value, "1");
        let batch = next(&mut watch);
        assert_eq!(
            (batch.revision, batch.changes[0].kind),
            (last, ChangeKind::Delete)
        );
        assert_eq!(batch.changes[0].previous.as_ref().unwrap().value, "2");
        assert_eq!(watch.next(Some(Duration::ZERO)).unwrap(), None);

        let mut again = client
            .watch(WatchOptions::key("app/a").from_revision(both))
            .unwrap();
        assert_eq!(next(&mut again).revision, both);
        assert_eq!(next(&mut again).revision, last);
        client.delete("app/b", &DeleteOptions::default()).unwrap();
    }
}

#[test]
fn a_watch_resumes_after_its_server_was_killed() {
    let mut etcd = Etcd::start();
    for mode in MODES {
        let client = etcd.client(mode);
        let mut watch = opened(client.watch(WatchOptions::prefix("k")).unwrap());
        let (mut written, mut seen) = (Vec::new(), Vec::new());
        for round in 0..3 {
            written.extend((0..5).map(|n| client.put(format!("k{n}"), format!("{round}"), &PLAIN).unwrap()));
            // Some changes are read before the kill and some after it.
            seen.extend((0..3).map(|_| next(&mut watch).revision));
            etcd.kill();
            etcd.restart();
        }
        while seen.len() < written.len() {
            seen.push(next(&mut watch).revision);
        }
        assert_eq!(seen, written);
        assert_eq!(watch.next(Some(Duration::ZERO)).unwrap(), None);
    }
}

#[test]
fn cut_connections_lose_and_repeat_nothing() {
    let etcd = Etcd::start();
    let proxy = Proxy::start(etcd.port());
    for mode in MODES {
        let writer = etcd.client(Mode::NoThread);
        let client = blocking::Client::new(options_for(&[proxy.port()]), mode).unwrap();
        let mut watch = opened(client.watch(WatchOptions::prefix("k")).unwrap());
        let writing = std::thread::spawn(move || -> Vec<i64> {
            (0..400)
                .map(|n| writer.put(format!("k{}", n % 7), "", &PLAIN).unwrap())
                .collect()
        });
        let mut seen = Vec::new();
        while seen.len() < 400 {
            if seen.len() % 57 == 3 {
                proxy.cut();
            }
            seen.push(next(&mut watch).revision);
        }
        assert_eq!(seen, writing.join().unwrap());
    }
}

#[test]
fn a_watch_of_compacted_history_fails() {
    let etcd = Etcd::start();
    for mode in MODES {
        let client = etcd.client(mode);
        let revision = (0..5)
            .map(|_| client.put("k", "", &PLAIN).unwrap())
            .max()
            .unwrap();
        compact(&etcd, revision);
        let mut watch = client.watch(WatchOptions::key("k").from_revision(1)).unwrap();
        for _ in 0..2 {
            let error = watch.next(Some(TIMEOUT)).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Compacted);
            assert!(error.message.contains(&format!("before {revision}")), "{error}");
        }
    }
}

#[test]
fn a_quiet_watch_resumes_after_unrelated_history_was_compacted() {
    let mut etcd = Etcd::start();
    let client = etcd.client(Mode::BackgroundThread);
    let mut watch = opened(client.watch(WatchOptions::key("quiet")).unwrap());
    let revision = (0..5).map(|_| client.put("other", "", &PLAIN).unwrap()).max();
    compact(&etcd, revision.unwrap());

    let deadline = Instant::now() + TIMEOUT;
    while Some(watch.position()) <= revision {
        assert!(
            Instant::now() < deadline,
            "the watch did not learn of the progress"
        );
        assert_eq!(watch.next(Some(Duration::from_millis(50))).unwrap(), None);
    }
    etcd.kill();
    etcd.restart();
    let written = etcd.client(Mode::NoThread).put("quiet", "", &PLAIN).unwrap();
    assert_eq!(next(&mut watch).revision, written);
}

#[test]
fn a_field_is_followed_from_any_retained_revision_and_compared_after_that() {
    let etcd = Etcd::start();
    let client = etcd.client(Mode::NoThread);
    let put = |document: &'static str| client.put("db", document, &PLAIN).unwrap();
    let revisions = [r#"{"a":1}"#, r#"{"a":1,"b":1}"#, r#"{"a":2}"#, r#"{"a":2,"b":2}"#].map(put);
    let first_change = |options: WatchOptions| {
        let mut watch = client.watch(options.with_fields()).unwrap();
        let mut batches = std::iter::repeat_with(|| next(&mut watch));
        let batch = batches.find(|batch| !batch.changes.is_empty()).unwrap();
        assert_eq!(batch.changes[0].key, "db.a");
        (batch.is_state, batch.revision, batch.changes[0].value.clone())
    };
    let from = |revision| WatchOptions::key("db.a").from_revision(revision);

    assert_eq!(first_change(from(1)), (false, revisions[0], "1".into()));
    assert_eq!(
        first_change(from(revisions[1])),
        (false, revisions[2], "2".into())
    );
    compact(&etcd, revisions[2]);
    assert_eq!(
        first_change(from(revisions[2])),
        (false, revisions[2], "2".into())
    );
    let compared = first_change(from(revisions[1]).with_state_if_compacted());
    assert_eq!(compared, (true, revisions[3], "2".into()));
}

fn compact(etcd: &Etcd, revision: i64) {
    let done = Command::new("etcdctl")
        .env("ETCDCTL_API", "3")
        .args([
            "--endpoints",
            &format!("127.0.0.1:{}", etcd.port()),
            "compact",
            &revision.to_string(),
        ])
        .output()
        .unwrap();
    assert!(done.status.success(), "{done:?}");
}

#[test]
fn an_unreachable_server_is_an_error_and_then_tried_again() {
    let port = crate::support::free_port();
    for mode in MODES {
        let options = Options {
            call_timeout: Duration::from_millis(200),
            ..options_for(&[port])
        };
        let client = blocking::Client::new(options, mode).unwrap();
        let mut watch = client.watch(WatchOptions::key("k")).unwrap();
        for _ in 0..2 {
            let error = watch.next(Some(TIMEOUT)).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Unavailable);
            assert!(error.message.contains(&port.to_string()), "{error}");
        }
    }
}

#[test]
fn bad_watches_are_refused_at_once() {
    let client = blocking::Client::new(options_for(&[1]), Mode::NoThread).unwrap();
    for options in [WatchOptions::key(""), WatchOptions::key("k").from_revision(-1)] {
        assert_eq!(
            client.watch(options).unwrap_err().kind,
            ErrorKind::InvalidArgument
        );
    }
}

// ---- with a scripted server ----

fn header(revision: i64) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader {
        revision,
        ..Default::default()
    })
}

fn created(revision: i64) -> WatchResult {
    Ok(pb::WatchResponse {
        header: header(revision),
        created: true,
        ..Default::default()
    })
}

fn progress(revision: i64) -> WatchResult {
    Ok(pb::WatchResponse {
        header: header(revision),
        ..Default::default()
    })
}

fn events(changes: &[(&str, i64)]) -> WatchResult {
    let event = |&(key, mod_revision): &(&str, i64)| mvccpb::Event {
        kv: Some(mvccpb::KeyValue {
            key: key.to_owned().into(),
            mod_revision,
            ..Default::default()
        }),
        ..Default::default()
    };
    let events: Vec<_> = changes.iter().map(event).collect();
    Ok(pb::WatchResponse {
        header: header(changes.last().unwrap().1),
        events,
        ..Default::default()
    })
}

fn canceled(reason: &str) -> WatchResult {
    Ok(pb::WatchResponse {
        canceled: true,
        cancel_reason: reason.to_owned(),
        ..Default::default()
    })
}

fn on_scripted(server: &Scripted, mode: Mode, options: WatchOptions) -> Watch {
    let options_of_client = Options {
        address: Address::Unix(server.path().to_owned()),
        ..Options::default()
    };
    blocking::Client::new(options_of_client, mode)
        .unwrap()
        .watch(options)
        .unwrap()
}

fn revisions(watch: &mut Watch, count: usize) -> Vec<(i64, usize)> {
    (0..count)
        .map(|_| next(watch))
        .map(|batch| (batch.revision, batch.changes.len()))
        .collect()
}

/// Sets the cluster id of a response.
fn with_cluster_id(cluster_id: u64, response: WatchResult) -> WatchResult {
    response.map(|mut response| {
        response.header.as_mut().unwrap().cluster_id = cluster_id;
        response
    })
}

#[test]
fn a_watch_that_verifies_continuity_fails_at_a_missing_revision_and_at_a_reconnect() {
    let gaps = [
        vec![events(&[("a", 13)])],
        vec![events(&[("a", 12), ("a", 14)])],
        vec![progress(12)],
        Vec::new(),
    ];
    for gap in gaps {
        let dir = tempfile::tempdir().unwrap();
        let server = Scripted::start(&socket_in(&dir));
        let is_reconnect = gap.is_empty();
        let complete = [created(10), progress(10), events(&[("a", 11), ("b", 11)])];
        server.on_watch(complete.into_iter().chain(gap).collect());
        server.on_watch(vec![created(12), events(&[("a", 12)])]);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        runtime.unwrap().block_on(async {
            let client = cfgstore_client::Client::new(Options {
                address: Address::Unix(server.path().to_owned()),
                ..Options::default()
            });
            let mut watch = client.unwrap().watch(WatchOptions::prefix("")).unwrap();
            watch.verify_continuity();
            assert_eq!(watch.next().await.unwrap().changes.len(), 2);
            let error = watch.next().await.unwrap_err();
            assert_eq!(error.kind, ErrorKind::Compacted, "{error}");
        });
        assert_eq!(server.seen().len(), 1 + usize::from(is_reconnect));
    }
}

#[test]
fn a_watch_fails_when_the_store_is_replaced() {
    for mode in MODES {
        let dir = tempfile::tempdir().unwrap();
        let server = Scripted::start(&socket_in(&dir));
        server.on_watch(vec![
            with_cluster_id(7, created(20)),
            with_cluster_id(7, events(&[("a", 22)])),
        ]);
        server.on_watch(vec![with_cluster_id(7, created(22))]);
        server.on_watch(vec![
            with_cluster_id(8, created(2)),
            with_cluster_id(8, events(&[("a", 23)])),
        ]);
        let mut watch = on_scripted(&server, mode, WatchOptions::prefix("").from_revision(21));
        assert_eq!(next(&mut watch).revision, 22);
        for _ in 0..2 {
            let error = watch.next(Some(TIMEOUT)).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Compacted, "{error}");
            assert!(error.message.contains("another store"), "{error}");
        }
    }
}

#[test]
fn a_watch_resumes_correctly_after_each_kind_of_response() {
    for mode in MODES {
        let dir = tempfile::tempdir().unwrap();
        let server = Scripted::start(&socket_in(&dir));
        // The stream closes before any event. No change after revision 10 may be missed.
        server.on_watch(vec![created(10)]);
        // One response holds two revisions.
        server.on_watch(vec![created(15), events(&[("a", 12), ("b", 12), ("a", 13)])]);
        // A progress notification advances the position without events.
        server.on_watch(vec![created(20), progress(20)]);
        // A member without a leader cancels the watch.
        server.on_watch(vec![
            created(20),
            canceled("rpc error: code = Unavailable desc = etcdserver: no leader"),
        ]);
        // A server that starts too early sends duplicates.
        server.on_watch(vec![
            created(22),
            events(&[("a", 19), ("a", 20), ("a", 21), ("b", 21)]),
        ]);
        server.on_watch(vec![
            created(22),
            Err(tonic::Status::unavailable("etcdserver: server stopped")),
        ]);
        server.on_watch(vec![created(23), events(&[("a", 22)])]);
        let mut watch = on_scripted(&server, mode, WatchOptions::prefix(""));
        assert_eq!(revisions(&mut watch, 4), [(12, 2), (13, 1), (21, 2), (22, 1)]);
        let from: Vec<i64> = [0, 11, 14, 21, 21, 22, 22].into();
        assert_eq!(
            server.seen(),
            from.into_iter().map(Seen::Watch).collect::<Vec<_>>()
        );
        assert_eq!(watch.position(), 23);
    }
}

#[test]
fn a_rejected_watch_fails_permanently() {
    let reasons = [
        ("etcdserver: permission denied", ErrorKind::Denied),
        ("mvcc: watcher range is empty", ErrorKind::InvalidArgument),
        ("", ErrorKind::InvalidArgument),
    ];
    for (mode, (reason, kind)) in MODES
        .into_iter()
        .flat_map(|mode| reasons.map(|reason| (mode, reason)))
    {
        let dir = tempfile::tempdir().unwrap();
        let server = Scripted::start(&socket_in(&dir));
        server.on_watch(vec![created(1), canceled(reason)]);
        let mut watch = on_scripted(&server, mode, WatchOptions::prefix(""));
        let kinds: Vec<ErrorKind> = (0..2)
            .map(|_| watch.next(Some(TIMEOUT)).unwrap_err().kind)
            .collect();
        assert_eq!(kinds, [kind, kind]);
        assert_eq!(server.seen().len(), 1);
    }
}

#[test]
fn reserved_keys_are_hidden_and_a_future_start_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let server = Scripted::start(&socket_in(&dir));
    server.on_watch(vec![
        with_cluster_id(7, created(5)),
        with_cluster_id(7, progress(6)),
    ]);
    server.on_watch(vec![
        with_cluster_id(7, created(8)),
        events(&[("/_cfgstore/lock/x", 100)]),
        events(&[("/_cfgstore/lock/x", 101), ("a", 101)]),
    ]);
    let mut watch = on_scripted(
        &server,
        Mode::NoThread,
        WatchOptions::prefix("").from_revision(100),
    );
    assert_eq!(revisions(&mut watch, 1), [(101, 1)]);
    assert_eq!(server.seen(), [Seen::Watch(100), Seen::Watch(100)]);
}

#[test]
fn a_slow_reader_makes_the_server_wait_and_misses_nothing() {
    for mode in MODES {
        let dir = tempfile::tempdir().unwrap();
        let server = Scripted::start(&socket_in(&dir));
        let many: Vec<WatchResult> = std::iter::once(created(1))
            .chain((2..5000).map(|revision| events(&[("k", revision)])))
            .collect();
        server.on_watch(many);
        let mut watch = on_scripted(&server, mode, WatchOptions::prefix(""));
        for revision in 2..5000 {
            assert_eq!(next(&mut watch).revision, revision);
        }
    }
}

#[test]
fn an_abandoned_wait_loses_nothing() {
    let etcd = Etcd::start();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(async {
        let client = cfgstore_client::Client::new(etcd.options()).unwrap();
        let mut watch = client.watch(WatchOptions::prefix("k").from_revision(1)).unwrap();
        let (mut written, mut seen) = (Vec::new(), Vec::new());
        for n in 0..100 {
            written.push(client.put(format!("k{n}"), "", &PLAIN).await.unwrap());
            // Most of these timeouts expire, some while a response is arriving.
            let wait = Duration::from_micros(50 * (n % 7));
            if let Ok(batch) = tokio::time::timeout(wait, watch.next()).await {
                seen.push(batch.unwrap().revision);
            }
        }
        while seen.len() < written.len() {
            seen.push(
                tokio::time::timeout(TIMEOUT, watch.next())
                    .await
                    .unwrap()
                    .unwrap()
                    .revision,
            );
        }
        assert_eq!(seen, written);
    });
}
