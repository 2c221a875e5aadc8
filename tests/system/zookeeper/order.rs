//! The order of requests, events and the writes of other protocols.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicI32};
use std::thread;

use cfgstore_tests::{Cluster, Host, StopOnDrop, free_port, wait_until};
use cfgstore_zookeeper::{ClientError, CreateMode, Incoming, Response};

use crate::zookeeper::blocking::{SYNC, Session, create, delete, get, list, set, stat, watch_below};

/// Sends writes and reads without waiting. Each write expects the version that the previous one leaves.
fn pipeline(session: &mut Session, path: &str, seen: &AtomicI32) -> Result<(), ClientError> {
    let start = stat(&session.call(get(path, false))?).version;
    assert!(start >= seen.load(Relaxed), "the session went back in time");
    let versions = start..start + 40;
    let is_read = |version: i32| version % 8 == 0;
    for version in versions.clone() {
        session.send(set(path, b"", version));
        if is_read(version) {
            session.send(get(path, false));
        }
    }
    for version in versions {
        assert_eq!(stat(&session.reply()?).version, version + 1);
        seen.store(version + 1, Relaxed);
        if is_read(version) {
            assert_eq!(stat(&session.reply()?).version, version + 1);
        }
    }
    Ok(())
}

#[test]
fn pipelined_requests_keep_their_order_and_their_sessions_while_leaders_die() {
    let mut cluster = Cluster::with_zookeeper(3, &["--heartbeat-interval=100", "--election-timeout=500"]);
    let addresses = [0, 1, 2].map(|index| cluster.member(index).zookeeper_address().to_owned());
    let (stop, seen) = (AtomicBool::new(false), [const { AtomicI32::new(0) }; 3]);
    let run = |index: usize| {
        let path = format!("/{index}");
        let mut session = Session::open(&addresses[index]);
        session.succeed(create(&path));
        let mut addresses = addresses.iter().cycle().skip(index + 1);
        while !stop.load(Relaxed) {
            if let Err(error) = pipeline(&mut session, &path, &seen[index]) {
                assert!(matches!(error, ClientError::Connection(_)), "{error}");
                session = session.resume_at(addresses.next().unwrap()).expect("the session");
            }
        }
    };
    let await_progress = || {
        for seen in &seen {
            let goal = seen.load(Relaxed) + 80;
            wait_until("more writes", || seen.load(Relaxed) > goal);
        }
    };
    thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        for index in 0..3 {
            scope.spawn(move || run(index));
        }
        await_progress();
        for _ in 0..3 {
            let leader = cluster.leader();
            cluster.kill(leader);
            cluster.leader();
            cluster.start_member(leader);
            cluster.wait_serving(leader);
            await_progress();
        }
    });
}

#[test]
fn both_protocols_write_in_one_order() {
    const WRITES: usize = 50;
    let cluster = Cluster::with_zookeeper(3, &[]);
    let [mut writer, mut watcher] =
        [0, 1].map(|index| Session::open(cluster.member(index).zookeeper_address()));
    writer.succeed(create("/key"));
    watcher.succeed(SYNC);
    watcher.succeed(watch_below("/"));
    let etcd = cluster.client(2);
    let mut revisions = thread::scope(|scope| {
        let write = |_| stat(&writer.succeed(set("/key", b"zookeeper", -1))).mzxid;
        let zxids = scope.spawn(|| Vec::from_iter((0..WRITES).map(write)));
        let revisions = Vec::from_iter((0..WRITES).map(|_| etcd.put(b"/key", b"etcd").unwrap()));
        [revisions, zxids.join().unwrap()].concat()
    });
    revisions.sort_unstable();
    watcher.succeed(SYNC);
    assert_eq!(
        Vec::from_iter(watcher.0.take_events().iter().map(|event| event.zxid)),
        revisions
    );
    let (node, key) = (
        watcher.succeed(get("/key", false)),
        etcd.get(b"/key", false).unwrap().kvs.remove(0),
    );
    let (data, stat) = (Some(&key.value[..]), stat(&node));
    assert_eq!(node.response().unwrap(), Response::Data { data, stat });
    assert_eq!((stat.mzxid, stat.version), (key.mod_revision, 2 * WRITES as i32));
}

/// The long list is built on a worker, while further events are dispatched.
#[test]
fn an_event_follows_the_read_that_asked_for_it_and_precedes_every_read_of_its_change() {
    let cluster = Cluster::with_zookeeper(1, &[]);
    let [mut writer, mut reader] =
        [0; 2].map(|index| Session::open(cluster.member(index).zookeeper_address()));
    for (parent, count) in [("/short", 1), ("/long", 5_000)] {
        writer.fill(parent, count, CreateMode::Persistent);
        let (stop, child) = (AtomicBool::new(false), format!("{parent}/new"));
        thread::scope(|scope| {
            let _stop = StopOnDrop(&stop);
            scope.spawn(|| {
                while !stop.load(Relaxed) {
                    writer.succeed(create(&child));
                    writer.succeed(delete(&child));
                }
            });
            for _ in 0..50 {
                let watched = stat(&reader.succeed(list(parent, true))).pzxid;
                reader.assert_events(&[]);
                let event = loop {
                    reader.send(get(parent, false));
                    match reader.receive().unwrap() {
                        Incoming::Reply(reply) => assert_eq!(stat(&reply).pzxid, watched),
                        Incoming::Event(event) => break event,
                    }
                };
                assert_eq!(event.zxid, watched + 1);
                assert!(stat(&reader.reply().unwrap()).pzxid >= event.zxid);
            }
        });
    }
}

#[test]
fn php_and_a_zookeeper_client_read_each_other() {
    let (host, address) = (Host::new(), format!("127.0.0.1:{}", free_port()));
    let _server = host.cfgstored(&["--listen-zookeeper-urls", &format!("http://{address}")]);
    let php = |code: &str| host.php_code(&format!("$config = new Cfgstore\\Client('/shop/prod/'); {code}"));
    let mut session = Session::open(&address);
    let path = "/shop/prod/database";
    session.succeed(watch_below(path));
    php("$config->put('database', ['host' => 'db1']);");
    assert_eq!(session.event().path, path);
    let node = session.succeed(get(path, false));
    assert!(matches!(
        node.response(),
        Ok(Response::Data {
            data: Some(br#"{"host":"db1"}"#),
            ..
        })
    ));
    session.succeed(set(path, br#"{"host": "db2"}"#, 0));
    wait_until("PHP to read the new value", || {
        php("echo $config->get('database')['host'];") == "db2"
    });
}
