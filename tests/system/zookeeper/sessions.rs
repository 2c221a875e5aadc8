//! Sessions move between members, and expire once and never early.

use std::process::Command;
use std::time::{Duration, Instant};

use cfgstore_tests::{Bridge, Cluster, Kind, succeed, wait_until};
use cfgstore_zookeeper::{ClientError, ConnectRequest, CreateMode, EventKind, Request};

use crate::zookeeper::blocking::{SYNC, Session, Stalled, create, get, list, set, stat, watch_below};

const SHORT_TIMEOUT: Duration = Duration::from_secs(4);
/// Three checks for a leader, one in each election timeout, take at least this long.
const LONG_ELECTION: Duration = Duration::from_secs(2);
const NODES: usize = 3;

/// A short session with ephemeral nodes, and a long one that watches them.
struct Expiring {
    owner: Session,
    watcher: Session,
    /// When the owner sent the last request that received a response.
    last_request: Instant,
}

impl Expiring {
    fn open(cluster: &Cluster, owner_at: usize, watcher_at: usize) -> Expiring {
        let mut watcher = Session::open(cluster.member(watcher_at).zookeeper_address());
        watcher.succeed(watch_below("/live"));
        let request = ConnectRequest::new(SHORT_TIMEOUT.as_millis() as i32);
        let mut owner = Session::connect(cluster.member(owner_at).zookeeper_address(), &request).unwrap();
        let last_request = Instant::now();
        owner.fill("/live", NODES, CreateMode::Ephemeral);
        for _ in 0..=NODES {
            assert_eq!(watcher.event().kind, EventKind::Created);
        }
        Expiring {
            owner,
            watcher,
            last_request,
        }
    }

    /// Returns whether the owner received a response.
    fn request(&mut self) -> bool {
        let sent = Instant::now();
        self.owner
            .call(get("/live", false))
            .map(|_| self.last_request = sent)
            .is_ok()
    }

    fn assert_expires(mut self, address: &str) {
        let events = [(); NODES].map(|()| self.watcher.event());
        assert!(
            self.last_request.elapsed() >= SHORT_TIMEOUT,
            "the session expired early"
        );
        assert!(
            events
                .iter()
                .all(|event| (event.kind, event.zxid) == (EventKind::Deleted, events[0].zxid))
        );
        assert!(self.owner.resume_at(address).is_none());
        assert_eq!(self.watcher.succeed(SYNC).header.zxid, events[0].zxid);
        self.watcher.assert_events(&[]);
    }
}

#[test]
fn a_session_moves_with_its_nodes_and_sees_nothing_older() {
    let mut cluster = Cluster::with_zookeeper(3, &[]);
    let (leader, lagging) = (cluster.leader(), cluster.follower());
    let [first, second] = [leader, lagging].map(|index| cluster.member(index).zookeeper_address().to_owned());
    cluster.pause(lagging);
    let mut old = Session::open(&first);
    old.fill("/live", 3_000, CreateMode::Ephemeral);
    cluster.resume(lagging);
    let mut session = old.resume_at(&second).expect("the session");
    assert_eq!(stat(&session.succeed(list("/live", false))).num_children, 3_000);
    old.send(set("/live", b"late", -1));
    old.assert_closed();

    let thief = ConnectRequest {
        password: &[7; 16],
        ..session.0.session()
    };
    assert!(Session::connect(&second, &thief).is_none());
    let ahead = ConnectRequest {
        last_zxid_seen: 1 << 40,
        ..session.0.session()
    };
    assert!(matches!(
        Session::connect_once(&second, &ahead),
        Err(ClientError::Connection(_))
    ));
    assert!(
        Session::connect(
            &second,
            &ConnectRequest {
                session_id: 1,
                ..ahead
            }
        )
        .is_none()
    );
    assert_eq!(stat(&session.succeed(get("/live", false))).version, 0);

    // These events need several slices of the dispatch.
    let mut watcher = Session::open(&second);
    watcher.succeed(watch_below("/live"));
    session.succeed(Request::CloseSession);
    assert_eq!(stat(&watcher.succeed(get("/live", false))).num_children, 0);
    assert_eq!(watcher.0.take_events().len(), 3_000);
    session.assert_closed();
    assert!(session.resume_at(&first).is_none());
}

#[test]
fn a_stopped_leader_does_not_shorten_sessions_or_disconnect_the_clients_of_others() {
    let mut cluster = Cluster::with_zookeeper(3, &[]);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let mut expiring = Expiring::open(&cluster, leader, follower);
    assert!(expiring.request());
    let paused = Instant::now();
    cluster.pause(leader);
    let address = cluster.member(follower).zookeeper_address();
    if expiring.watcher.call(SYNC).is_ok() {
        return expiring.assert_expires(address);
    }
    // On a busy machine, the election can take so long that the member rightly closes its connections.
    assert!(
        paused.elapsed() >= LONG_ELECTION,
        "the client was disconnected early"
    );
    let mut watcher = expiring.watcher.resume_at(address).expect("the session");
    wait_until("the session to expire", || {
        stat(&watcher.succeed(get("/live", false))).num_children == 0
    });
    assert!(expiring.last_request.elapsed() >= SHORT_TIMEOUT);
}

#[test]
fn pings_behind_an_unread_response_keep_a_session_alive() {
    let cluster = Cluster::with_zookeeper(1, &[]);
    let address = cluster.member(0).zookeeper_address();
    Session::open(address).succeed(Request::Multi(vec![
        create("/a"),
        set("/a", &vec![0; 1_000_000], -1),
    ]));
    let [mut pinging, silent] = [SHORT_TIMEOUT, SHORT_TIMEOUT * 3 / 2].map(|timeout| {
        let mut client = Stalled::open(address, timeout.as_millis() as i32);
        client.send(&Request::MultiRead(vec![get("/a", false); 30]));
        client.send(&Request::Ping);
        client
    });
    let mut pinged = Instant::now();
    wait_until("a session to expire", || {
        if pinged.elapsed() > SHORT_TIMEOUT / 8 {
            pinging.send(&Request::Ping);
            pinged = Instant::now();
        }
        cluster.metric(0, "cfgstore_zookeeper_sessions") < 3.0
    });
    assert!(pinging.session.resume_at(address).is_some());
    assert!(silent.session.resume_at(address).is_none());
}

#[test]
fn a_member_that_is_cut_off_stops_responding_a_full_timeout_before_its_sessions_expire() {
    let cluster = Cluster::not_started(3, Kind::Cfgstored, &[], Some(Bridge::new())).serve_zookeeper();
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let address = |index| cluster.member(index).zookeeper_address();
    let mut idle = Session::open(address(follower));
    let mut expiring = Expiring::open(&cluster, follower, leader);
    cluster.isolate(follower);
    wait_until("the member to fall silent", || !expiring.request());
    expiring.assert_expires(address(leader));
    idle.assert_closed();
    let refused = Session::connect_once(address(follower), &idle.0.session());
    assert!(matches!(refused, Err(ClientError::Connection(_))));
    idle.resume_at(address(leader))
        .expect("the session")
        .succeed(create("/moved"));
}

#[test]
fn requests_keep_a_session_alive_and_the_wall_clock_does_not_matter() {
    let mut cluster = Cluster::with_zookeeper(1, &[]);
    let [library, jump] = ["clock_jump.so", "jump"].map(|name| cluster.directory().join(name));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/zookeeper/clock_jump.c");
    succeed(
        Command::new("cc")
            .args(["-shared", "-fPIC", source, "-o"])
            .arg(&library),
    );
    cluster.stop(0);
    let mut command = cluster.command(0);
    command.env("LD_PRELOAD", library).env("CLOCK_JUMP_FILE", &jump);
    cluster.run(0, command);

    let mut expiring = Expiring::open(&cluster, 0, 0);
    let opened = Instant::now();
    std::fs::write(&jump, "").unwrap();
    let node = stat(&expiring.owner.succeed(set("/", b"", -1)));
    let created = stat(&expiring.owner.succeed(get("/live", false))).ctime;
    assert!(node.mtime - created > 3_600_000, "the clock did not jump");
    wait_until("half of the timeout to pass", || {
        assert!(expiring.request());
        opened.elapsed() > SHORT_TIMEOUT / 2
    });
    std::fs::remove_file(&jump).unwrap();
    expiring.assert_expires(cluster.member(0).zookeeper_address());
}
