//! Schemas, sealed values, history, notifications and the quota, for writes of ZooKeeper's clients.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use cfgstore_tests::{HttpSink, StopOnDrop};
use cfgstore_zookeeper::ErrorCode::{BadArguments, NoAuth, NoNode, NodeExists, QuotaExceeded};
use cfgstore_zookeeper::OpResult;

use super::*;

fn require_integers(store: &Store, pattern: &str) {
    let file = store.host.path("schema.json");
    std::fs::write(&file, r#"{"type": "integer"}"#).unwrap();
    store.cfgctl(&format!("schema bind {pattern} {}", file.display()));
}

#[test]
fn a_schema_refuses_only_the_invalid_writes() {
    let store = Store::start(&["--zookeeper-prefix=zk/"]);
    require_integers(&store, "zk/n/*");
    require_integers(&store, "zk/q/0000000001");
    store.cfgctl("put zk/n/implied/a 1");
    let sequential = |path, data| Create::new(path, data, CreateMode::PersistentSequential).into();
    let mut client = store.session();
    expect(
        &mut client,
        &[
            (create("/n/a", "1"), Ok(())),
            (set("/n/a", "x"), Err(BadArguments)),
            (delete("/n/a"), Ok(())),
            (create("/n/a", "x"), Err(BadArguments)),
            (create("/n/a", "2"), Ok(())),
            (create("/n/implied/b", "2"), Ok(())),
            (create("/n/directory", ""), Ok(())),
            (create("/n/directory/a", "1"), Ok(())),
            (sequential("/n/", b"x"), Err(BadArguments)),
            (sequential("/n/", b"3"), Ok(())),
            (create("/q", ""), Ok(())),
            (create("/q/first", ""), Ok(())),
            (sequential("/q/", b"x"), Err(BadArguments)),
        ],
    );
    let writes = [b"4", b"x"].map(|data| blocking::set("/n/a", data, -1));
    let reply = client.call(Request::Multi(writes.into())).unwrap();
    assert_eq!(
        reply.response().unwrap(),
        Response::Multi(vec![OpResult::RolledBack, OpResult::Failed(BadArguments)])
    );
    assert_eq!(text(&mut client, get("/n/a")), "2");
    // An implied node must not become a key with an empty value.
    let set_acl = Write::SetAcl {
        path: "/n/implied",
        acl: vec![Acl::OPEN],
        version: -1,
    };
    run(&mut client, set_acl.into()).unwrap();
    assert_eq!(store.host.etcdctl(&["get", "zk/n/implied"]), "");
}

#[test]
fn the_acl_of_a_folder_cannot_hide_protected_keys() {
    let store = Store::start(&["--zookeeper-prefix=zk/"]);
    store.cfgctl("put zk/shop/prod/a 1");
    store.cfgctl("put zk/shop/dev/a 1");
    store.cfgctl("protect set zk/shop/prod/ --approvals 0");
    store.cfgctl("protect set zk/shop/new/ --approvals 0");
    let hide = |path| {
        let acl = vec![Acl {
            permissions: 16,
            ..Acl::OPEN
        }];
        Write::SetAcl {
            path,
            acl,
            version: -1,
        }
        .into()
    };
    let unchanged = Write::SetAcl {
        path: "/shop",
        acl: vec![Acl::OPEN],
        version: -1,
    };
    let private = |path| create_for(path, "ip", "10.0.0.1");
    let mut client = store.session();
    expect(
        &mut client,
        &[
            (hide("/shop/prod"), Err(NoAuth)),
            (hide("/shop"), Err(NoAuth)),
            (hide("/"), Err(NoAuth)),
            (hide("/shop/dev"), Ok(())),
            (unchanged.into(), Ok(())),
            (private("/shop/new"), Err(NoAuth)),
            (create("/shop/new", ""), Ok(())),
            (private("/shop/new"), Err(NodeExists)),
            (delete("/shop/new"), Ok(())),
            (private("/shop/new"), Err(NoAuth)),
            (private("/shop/other"), Ok(())),
        ],
    );
    assert_eq!(text(&mut client, children("/shop/prod")), "a");
}

#[test]
fn changing_schemas_neither_reorders_nor_repeats_writes() {
    let (store, is_done) = (Store::start(&[]), AtomicBool::new(false));
    let mut client = store.session();
    let write = || {
        run(&mut client, create("/n", "")).unwrap();
        while !is_done.load(Relaxed) {
            let pair = [(delete("/n"), Ok(())), (create("/n", ""), Ok(()))];
            expect(&mut client, &vec![pair; 4].concat());
        }
    };
    std::thread::scope(|scope| {
        let _stop = StopOnDrop(&is_done);
        scope.spawn(write);
        // A group is validated up to ten times.
        (0..9).for_each(|number| require_integers(&store, &format!("/other/{number}")));
    });
}

#[test]
fn sealed_values_stay_sealed() {
    let store = Store::start(&[]);
    let keyring = format!("--keyring {}", store.host.path("keys.json").display());
    store.cfgctl(&format!(
        "{keyring} keys new --pattern /secret/*; schema bind /secret/* --sealed"
    ));
    store.cfgctl(&format!("{keyring} put /secret/db hunter2"));
    let mut client = store.session();
    let sealed = text(&mut client, get("/secret/db"));
    assert!(
        sealed.contains("$sealed") && !sealed.contains("hunter2"),
        "{sealed}"
    );
    expect(
        &mut client,
        &[
            (set("/secret/db", "plain"), Err(BadArguments)),
            (delete("/secret/db"), Ok(())),
            (create("/secret/db", &sealed), Ok(())),
        ],
    );
    assert!(
        store
            .cfgctl(&format!("{keyring} get /secret/db"))
            .contains("hunter2")
    );
}

#[test]
fn writes_are_notified_recorded_and_rolled_back() {
    let (store, sink) = (Store::start(&[]), HttpSink::start());
    store.cfgctl(&format!(
        "notify set site --prefix /app --webhook {}",
        sink.url("/hook")
    ));
    let mut client = store.session();
    let revision = client.call(create("/app", "first")).unwrap().header.zxid;
    let posted = String::from_utf8(sink.next().body).unwrap();
    assert!(
        posted.contains("/app") && posted.contains("zookeeper"),
        "{posted}"
    );
    run(&mut client, set("/app", "second")).unwrap();
    let history = store.cfgctl("history /app --author zookeeper --json");
    assert!(
        ["first", "second", "127.0.0.1"]
            .iter()
            .all(|part| history.contains(part)),
        "{history}"
    );

    run(
        &mut client,
        Read::Exists {
            path: "/app",
            watch: true,
        }
        .into(),
    )
    .unwrap();
    store.cfgctl(&format!("rollback /app --to {revision}"));
    run(&mut client, Request::Sync { path: "/" }).unwrap();
    assert_eq!(client.0.take_events().len(), 1);
    assert_eq!(text(&mut client, get("/app")), "first");
}

#[test]
fn history_yields_to_writes_and_a_full_store_accepts_deletes() {
    // With a client URL and without ZooKeeper's clients, the store would keep all history.
    let store = Store::start(&[
        "--quota-backend-bytes=500000",
        "--listen-client-urls=http://127.0.0.1:0",
    ]);
    let mut client = store.session();
    run(&mut client, create("/a", "")).unwrap();
    for _ in 0..30 {
        run(&mut client, set("/a", &"x".repeat(50_000))).unwrap();
    }
    assert_eq!(
        run(&mut client, create("/b", &"x".repeat(480_000))),
        Err(QuotaExceeded)
    );
    let steps = [
        (set("/a", ""), Err(QuotaExceeded)),
        (delete("/a"), Ok(())),
        (create("/a", ""), Err(QuotaExceeded)),
        (get("/a"), Err(NoNode)),
    ];
    expect(&mut store.session(), &steps);
    store.cfgctl("alarm disarm");
    run(&mut client, create("/a", "")).unwrap();
}
