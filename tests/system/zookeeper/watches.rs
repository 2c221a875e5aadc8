//! The requests that register, restore and remove watches.

use cfgstore_tests::Cluster;
use cfgstore_zookeeper::EventKind::{ChildrenChanged, Created, DataChanged, Deleted};
use cfgstore_zookeeper::{ErrorCode, Read, Request, SetWatches, WatcherType};

use crate::zookeeper::blocking::{SYNC, Session, create, delete, get, list, set, watch_below};

#[test]
fn watches_start_and_end_as_in_zookeeper() {
    let cluster = Cluster::with_zookeeper(1, &[]);
    let mut session = Session::open(cluster.member(0).zookeeper_address());
    let (path, kind) = ("/a", WatcherType::Any);
    assert_eq!(session.fail(get(path, true)), ErrorCode::NoNode);
    assert_eq!(session.fail(list(path, true)), ErrorCode::NoNode);
    assert_eq!(
        session.fail(Request::CheckWatches { path, kind }),
        ErrorCode::NoWatcher
    );
    assert_eq!(
        session.fail(Read::Exists { path, watch: true }),
        ErrorCode::NoNode
    );
    session.succeed(Request::CheckWatches { path, kind });
    session.succeed(Request::Multi(vec![create(path), set(path, b"", -1)]));
    session.assert_events(&[(Created, path)]);

    for read in [get(path, true), list(path, true), list("/", true)] {
        session.succeed(read);
    }
    session.succeed(Request::Multi(vec![delete(path), create(path)]));
    session.assert_events(&[(Deleted, path), (ChildrenChanged, "/")]);

    session.succeed(watch_below(path));
    session.succeed(list(path, true));
    let kind = WatcherType::Recursive;
    session.succeed(Request::RemoveWatches { path, kind });
    assert_eq!(
        session.fail(Request::RemoveWatches { path, kind }),
        ErrorCode::NoWatcher
    );
    session.succeed(create("/a/b"));
    session.assert_events(&[(ChildrenChanged, path)]);
}

#[test]
fn restored_watches_report_what_happened_across_a_restart() {
    let mut cluster = Cluster::with_zookeeper(1, &[]);
    let address = cluster.member(0).zookeeper_address().to_owned();
    let mut session = Session::open(&address);
    session.succeed(Request::Multi(
        ["/same", "/set", "/gone", "/p", "/r"].map(create).into(),
    ));
    let relative_zxid = session.0.session().last_zxid_seen;
    Session::open(&address).succeed(Request::Multi(vec![
        set("/set", b"", -1),
        delete("/gone"),
        create("/new"),
    ]));
    cluster.kill(0);
    cluster.start_member(0);
    let mut session = session.resume_at(&address).expect("the session");
    session.succeed(Request::SetWatches(Box::new(SetWatches {
        relative_zxid,
        data: vec!["/same", "/set", "/gone"],
        exist: vec!["/new", "/later"],
        child: vec!["/", "/same"],
        persistent: vec!["/p"],
        recursive: vec!["/r"],
    })));
    session.assert_events(&[
        (DataChanged, "/set"),
        (Deleted, "/gone"),
        (Created, "/new"),
        (ChildrenChanged, "/"),
    ]);
    session.succeed(Request::Multi(vec![set("/same", b"", -1), set("/set", b"", -1)]));
    session.succeed(Request::Multi(
        ["/later", "/same/a", "/p/a", "/r/a"].map(create).into(),
    ));
    session.assert_events(&[
        (DataChanged, "/same"),
        (Created, "/later"),
        (ChildrenChanged, "/same"),
        (ChildrenChanged, "/p"),
        (Created, "/r/a"),
    ]);
}

#[test]
fn a_snapshot_disconnects_a_watcher_before_it_can_skip_an_event() {
    let flags = ["--snapshot-count=10", "--zookeeper-max-session-timeout=10m"];
    let mut cluster = Cluster::with_zookeeper(3, &flags);
    let (leader, lagging) = (cluster.leader(), cluster.follower());
    let address = cluster.member(lagging).zookeeper_address().to_owned();
    let mut session = Session::open(&address);
    session.succeed(create("/a"));
    session.succeed(get("/a", true));
    // An isolated member would notice that it has no leader, and close the connection for that reason.
    cluster.pause(lagging);
    cluster.outgrow_log(leader);
    cluster.client(leader).put(b"/a", b"new").unwrap();
    cluster.resume(lagging);
    session.send(SYNC);
    session.assert_closed();
    session.assert_events(&[]);

    let relative_zxid = session.0.session().last_zxid_seen;
    let mut session = session.resume_at(&address).expect("the session");
    assert!(cluster.metric(lagging, "etcd_network_snapshot_receive_success") >= 1.0);
    session.succeed(Request::SetWatches(Box::new(SetWatches {
        relative_zxid,
        data: vec!["/a"],
        child: vec!["/a"],
        ..SetWatches::default()
    })));
    session.succeed(create("/a/b"));
    session.assert_events(&[(DataChanged, "/a"), (ChildrenChanged, "/a")]);
}
