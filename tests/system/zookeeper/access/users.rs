//! The store's users and roles.

use std::process::Command;

use cfgstore_tests::succeed;
use cfgstore_zookeeper::ErrorCode::{AuthFailed, ConnectionLoss, NoAuth, NodeExists};

use super::*;

pub const ENABLE: &str = "user add root:pw; role add root; user grant-role root root; auth enable";
const ALICE: &str = "alice:wonder";
const HASH_OF_ALICE: &str = "8y0lhh/7xkdEiwhX7vo9i+/Nmzc=";

/// Starts a store in which alice may use only the keys below `/shop/`.
fn store_with_users(flags: &[&str]) -> Store {
    let store = Store::start(flags);
    store.cfgctl("put /shop/db 1; put /bank/pin 2; role add shop; role grant-permission shop readwrite /shop/ --prefix");
    store.cfgctl(&format!("user add {ALICE}; user grant-role alice shop; {ENABLE}"));
    store
}

#[test]
fn roles_limit_reads_writes_lists_and_events() {
    let store = store_with_users(&[SUPER_DIGEST]);
    for mut stranger in [
        store.session(),
        store.session_as("eve:pw"),
        store.session_as("super:secret"),
    ] {
        let requests = [
            get("/shop/db"),
            get("/missing"),
            children("/"),
            create("/n", ""),
            delete("/shop/db"),
        ];
        expect(&mut stranger, &requests.map(|request| (request, Err(NoAuth))));
    }
    let mut alice = store.session();
    expect(
        &mut alice,
        &[
            (digest(ALICE), Ok(())),
            (create("/shop", ""), Err(NodeExists)),
            (create("/shop/new", "1"), Ok(())),
            (set("/bank/pin", "0"), Err(NoAuth)),
            (set("/shop/new", "2"), Ok(())),
            (
                Create::new("/shop/", b"", CreateMode::EphemeralSequential).into(),
                Ok(()),
            ),
            (
                Create::new("/shop", b"", CreateMode::EphemeralSequential).into(),
                Err(NoAuth),
            ),
            (get("/bank/pin"), Err(NoAuth)),
            (get("/bank/missing"), Err(NoAuth)),
            (delete("/bank/missing"), Err(NoAuth)),
            (create("/bank/pin", ""), Err(NoAuth)),
            (blocking::watch_below("/"), Ok(())),
        ],
    );
    let names = text(&mut alice, children("/"));
    assert!(names.contains("shop") && !names.contains("bank"), "{names}");

    store.cfgctl("put /bank/pin 3; put /shop/db 4");
    run(&mut alice, Request::Sync { path: "/" }).unwrap();
    store.cfgctl("user revoke-role alice shop; put /shop/new 5");
    expect(
        &mut alice,
        &[
            (Request::Sync { path: "/" }, Ok(())),
            (get("/shop/db"), Err(NoAuth)),
            (delete("/shop/db"), Err(NoAuth)),
        ],
    );
    assert_eq!(
        Vec::from_iter(alice.0.take_events().into_iter().map(|event| event.path)),
        ["/shop/db"]
    );

    let log = store.log();
    for parts in [
        ["login", "alice", "zookeeper/auth"],
        ["alice", "zookeeper/setData", "/bank/pin"],
        ["alice", "zookeeper/getData", "/bank/pin"],
    ] {
        assert!(
            log.lines()
                .any(|line| parts.iter().all(|part| line.contains(part))),
            "{parts:?}: {log}"
        );
    }
    assert!(word(&store.address, "stat").contains("Clients:\n\nLatency"));
    assert_eq!(word(&store.address, "cons"), "\n");
}

#[test]
fn a_password_leaves_no_hash_and_its_change_ends_the_connection() {
    let store = store_with_users(&[]);
    let mut alice = store.session_as(ALICE);
    run(&mut alice, create_for("/shop/own", "auth", "")).unwrap();
    assert_eq!(
        text(&mut alice, Read::GetAcl { path: "/shop/own" }.into()),
        "digest:alice:*"
    );
    assert!(store.cfgctl("history /shop/own").contains("alice"));
    let is_stored = |text| {
        let paths = [store.host.data_dir(), store.host.path("cfgstored.err")];
        Command::new("grep")
            .args(["-rqF", text])
            .args(paths)
            .status()
            .unwrap()
            .success()
    };
    assert_eq!(
        ["alice:*", HASH_OF_ALICE, "wonder"].map(is_stored),
        [true, false, false]
    );
    run(
        &mut alice,
        create_for("/shop/old", "digest", &format!("alice:{HASH_OF_ALICE}")),
    )
    .unwrap();

    let passwd = "echo new | ./cfgctl --data-dir $PWD/store --timeout 60 user passwd alice";
    succeed(
        Command::new("sh")
            .args(["-c", passwd])
            .current_dir(store.host.path("")),
    );
    assert_eq!(run(&mut alice, get("/shop/own")), Err(ConnectionLoss));
    assert_eq!(run(&mut store.session(), digest(ALICE)), Err(AuthFailed));
    let mut alice = alice.resume_at(&store.address).unwrap();
    expect(
        &mut alice,
        &[
            (get("/shop/db"), Err(NoAuth)),
            (digest("alice:new"), Ok(())),
            (get("/shop/own"), Ok(())),
            (get("/shop/old"), Ok(())),
        ],
    );

    let mut early = store.session_as("bob:pw");
    store.cfgctl("user delete alice; user add bob:pw");
    for client in [&mut alice, &mut early] {
        assert_eq!(run(client, get("/shop/db")), Err(ConnectionLoss));
    }
}

#[test]
fn a_login_replaces_the_default_user_and_guesses_are_limited() {
    let store = store_with_users(&["--zookeeper-user=alice"]);
    expect(
        &mut store.session(),
        &[
            (set("/shop/db", "2"), Ok(())),
            (get("/bank/pin"), Err(NoAuth)),
            (digest("root:pw"), Ok(())),
            (get("/bank/pin"), Ok(())),
            (digest(ALICE), Err(AuthFailed)),
        ],
    );
    for n in 0..10 {
        assert_eq!(
            run(&mut store.session(), digest(&format!("root:guess{n}"))),
            Err(AuthFailed)
        );
    }
    assert_eq!(run(&mut store.session(), digest("root:pw")), Err(ConnectionLoss));
}

#[test]
fn a_forbidden_write_raises_no_alarm() {
    let store = store_with_users(&["--quota-backend-bytes=100000"]);
    let mut alice = store.session_as(ALICE);
    expect(
        &mut alice,
        &[
            (set("/bank/pin", &"x".repeat(200_000)), Err(NoAuth)),
            (set("/shop/db", "2"), Ok(())),
        ],
    );
}
