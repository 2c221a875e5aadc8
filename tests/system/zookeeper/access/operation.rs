//! Enabling the tree, deleting unused nodes, and monitoring.

use cfgstore_tests::{Cluster, HttpConnection, Kind, wait_for};
use cfgstore_zookeeper::EventKind;

use super::*;

/// Waits until a node is gone.
fn deleted(client: &mut Session, path: &str) {
    if run(client, Read::GetData { path, watch: true }.into()) != Err(ErrorCode::NoNode) {
        let event = client.event();
        assert_eq!((event.kind, &*event.path), (EventKind::Deleted, path));
    }
}

fn with_ttl(path: &str, ttl_ms: i64) -> Create<'_> {
    Create {
        ttl_ms: Some(ttl_ms),
        ..Create::new(path, b"", CreateMode::Ttl)
    }
}

#[test]
fn only_unused_container_and_ttl_nodes_are_deleted() {
    let store = Store::start(&["--zookeeper-reap-interval=20ms"]);
    let mut client = store.session();
    let container = |path| Create::new(path, b"", CreateMode::Container);
    let plain = |path| Create::new(path, b"", CreateMode::Persistent);
    let nodes = [
        container("/new"),
        container("/used"),
        plain("/used/child"),
        with_ttl("/long", 3_600_000),
        with_ttl("/parent", 1),
        plain("/parent/child"),
        with_ttl("/zz", 50),
    ];
    // These nodes come last in a pass, and need several of its steps.
    let names = Vec::from_iter((0..600).map(|number| format!("/z{number}")));
    let all = nodes
        .into_iter()
        .chain(names.iter().map(|path| with_ttl(path, 1)));
    run(&mut client, Request::Multi(all.map(Write::Create).collect())).unwrap();
    for path in names.iter().map(String::as_str).chain(["/zz"]) {
        deleted(&mut client, path);
    }
    assert_eq!(text(&mut client, children("/")), "long new parent used zookeeper");
    for path in ["/used", "/parent"] {
        run(&mut client, delete(&format!("{path}/child"))).unwrap();
        deleted(&mut client, path);
    }
    assert_eq!(text(&mut client, children("/")), "long new zookeeper");
}

#[test]
fn existing_keys_become_nodes_and_the_prefix_is_final() {
    let host = Host::new();
    let before = host.cfgstored(&[]);
    host.cfgctl(&["put", "app/db", "1"]);
    before.kill();
    let store = Store::start_on(host, &["--zookeeper-prefix="]);
    assert_eq!(text(&mut store.session(), get("/app/db")), "1");
    store.process.kill();
    let again = Process::spawn(
        store
            .host
            .cfgstored_command()
            .arg("--listen-zookeeper-urls=http://127.0.0.1:0"),
    );
    assert!(!again.wait().success());
    let log = std::fs::read_to_string(store.host.path("cfgstored.err")).unwrap();
    assert!(log.contains("--zookeeper-prefix: is \"/\""), "{log}");
}

#[test]
fn the_tree_waits_for_a_majority_and_any_leader_maintains_it() {
    let flags = ["--zookeeper-reap-interval=20ms", "--quota-backend-bytes=200000"];
    let mut cluster = Cluster::with_flags(3, Kind::Cfgstored, &flags);
    (0..3).for_each(|index| cluster.kill(index));
    let addresses = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
    let listen = |cluster: &mut Cluster, index: usize| {
        let mut command = cluster.command(index);
        command.arg(format!("--listen-zookeeper-urls=http://{}", addresses[index]));
        command.arg(format!("--zookeeper-prefix=/{index}/"));
        cluster.run(index, command);
    };
    let connect = |index: usize| connect(&addresses[index]);
    let has_logged = |cluster: &Cluster, index, text| cluster.member(index).log().contains(text);

    listen(&mut cluster, 0);
    wait_until("the port responds", || word(&addresses[0], "ruok") == "imok");
    assert!(word(&addresses[0], "srvr").contains("not currently serving") && connect(0).is_err());
    listen(&mut cluster, 1);
    let loser = wait_for("one prefix wins", || {
        (0..2).find(|index| has_logged(&cluster, *index, "--zookeeper-prefix: is"))
    });
    assert!(connect(loser).is_err());
    cluster.start_member(2);
    cluster.wait_serving(2);
    wait_until("the member without a listener leads", || {
        cluster
            .client(cluster.leader())
            .move_leader(cluster.id(2))
            .is_ok()
    });
    let mut client = wait_for("a session", || connect(1 - loser).ok());
    run(&mut client, with_ttl("/short", 1).into()).unwrap();
    deleted(&mut client, "/short");
    for _ in 0..15 {
        client.succeed(set("/", &"x".repeat(10_000)));
    }
    cluster.wait_caught_up();
    wait_until("the history is compacted", || {
        cluster.metric(2, "cfgstore_store_history_bytes") < 100_000.0
    });
}

#[test]
fn words_and_metrics_describe_the_member() {
    let port = free_port();
    let store = Store::start(&[&format!("--listen-metrics-urls=http://127.0.0.1:{port}")]);
    let mut client = store.session();
    run(&mut client, Create::new("/e", b"", CreateMode::Ephemeral).into()).unwrap();
    run(
        &mut client,
        Read::Exists {
            path: "/e",
            watch: true,
        }
        .into(),
    )
    .unwrap();
    let ask = |name| word(&store.address, name);
    let labels = |name| Vec::from_iter(ask(name).lines().filter_map(|line| line.split(':').next())).join(",");
    let figures = "Latency min/avg/max,Received,Sent,Connections,Outstanding,Zxid,Mode,Node count";
    assert_eq!(labels("srvr"), format!("Zookeeper version,{figures}"));
    assert_eq!(
        labels("stat"),
        format!("Zookeeper version,Clients, /127.0.0.1,,{figures}")
    );
    assert!(
        ask("srvr")
            .contains("Received: 3\nSent: 3\nConnections: 1\nOutstanding: 0\nZxid: 0x2\nMode: standalone\n"),
        "{}",
        ask("srvr")
    );
    assert!(ask("mntr").lines().all(|line| line.split('\t').count() == 2));
    assert!(
        ask("conf")
            .lines()
            .all(|line| line.split_terminator('=').count() == 2)
    );
    assert!(ask("envi").contains("\nzookeeper.version=3.9."));
    assert_eq!(ask("wchs"), "1 connections watching 1 paths\nTotal watches:1\n");
    assert_eq!(
        ask("dump"),
        "dump is not executed because it is not in the whitelist.\n"
    );
    assert_eq!(monitored(&store.address, "zk_ephemerals_count"), Some(1));
    let page = HttpConnection::get_once(port, "/metrics").unwrap().body;
    for sample in [
        "serving 1",
        "connections 1",
        "sessions 1",
        "watches 1",
        "requests_total 3",
    ] {
        assert!(
            page.contains(&format!("\ncfgstore_zookeeper_{sample}\n")),
            "{sample}"
        );
    }
}
