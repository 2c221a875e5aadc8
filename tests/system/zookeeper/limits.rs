//! The limits on responses and events.

use cfgstore_tests::{Cluster, wait_until};
use cfgstore_zookeeper::{ErrorCode, Request, Response};

use crate::zookeeper::blocking::{Session, Stalled, create, get, set, watch_below};

#[test]
fn a_huge_response_is_refused_and_the_connection_stays_usable() {
    let cluster = Cluster::with_zookeeper(1, &[]);
    let mut session = Session::open(cluster.member(0).zookeeper_address());
    session.succeed(Request::Multi(vec![
        create("/a"),
        set("/a", &vec![0; 1_000_000], -1),
    ]));
    let reads = |count| Request::MultiRead(vec![get("/a", false); count]);
    assert_eq!(session.fail(reads(50_000)), ErrorCode::MarshallingError);
    let reply = session.succeed(reads(5));
    assert!(matches!(reply.response(), Ok(Response::Multi(results)) if results.len() == 5));
}

#[test]
fn a_client_that_does_not_read_its_events_loses_its_connection_but_not_its_session() {
    let cluster = Cluster::with_zookeeper(1, &["--zookeeper-max-session-timeout=10m"]);
    let address = cluster.member(0).zookeeper_address();
    let [mut writer, mut stalled] = [address; 2].map(Session::open);
    let path = format!("/{}", "x".repeat(4_000));
    writer.succeed(create(&path));
    stalled.succeed(watch_below("/"));
    let watches = || cluster.metric(0, "cfgstore_zookeeper_watches");
    assert_eq!(watches(), 1.0);
    // Each round causes a megabyte of events, some of which fit into the buffers of the sockets.
    let is_dropped = (0..64).any(|_| {
        writer.succeed(Request::Multi(vec![set(&path, b"", -1); 250]));
        watches() == 0.0
    });
    assert!(is_dropped);
    stalled.assert_closed();
    assert!(stalled.resume_at(address).is_some());
}

#[test]
fn unread_responses_exhaust_only_the_memory_for_large_zookeeper_responses() {
    let cluster = Cluster::with_zookeeper(1, &["--zookeeper-max-session-timeout=10m"]);
    let address = cluster.member(0).zookeeper_address();
    let mut session = Session::open(address);
    let data = vec![0; 1_000_000];
    session.succeed(Request::Multi(vec![create("/a"), set("/a", &data, -1)]));
    // Eight of these responses leave less of the budget than the node needs.
    let reads = Request::MultiRead(vec![get("/a", false); 67]);
    let mut stalled = [(); 9].map(|()| Stalled::open(address, i32::MAX));
    stalled.iter_mut().for_each(|client| client.send(&reads));
    wait_until("the budget to be exhausted", || {
        cluster.member(0).log().contains("responses is exhausted")
    });
    assert_eq!(cluster.client(0).value(b"/a").unwrap().unwrap().len(), data.len());
    session.succeed(create("/b"));

    drop(stalled);
    wait_until("the connections to end", || {
        cluster.metric(0, "cfgstore_zookeeper_connections") == 1.0
    });
    session.succeed(reads);
}
