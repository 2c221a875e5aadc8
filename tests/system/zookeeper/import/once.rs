//! Imports without `--follow`.

use std::time::{Duration, Instant};

use cfgstore_tests::{Authority, free_port};

use super::relay::Relay;
use super::*;
use crate::zookeeper::blocking::{SYNC, create, delete, set};

#[test]
fn an_ensemble_is_copied() {
    let (authority, tls_port) = (Authority::new(), free_port());
    let mut migration = Migration::start(&tls_settings(&authority, tls_port));
    nodes_keep_all_their_properties(&mut migration);
    tls_needs_the_right_certificates(&mut migration, &authority, tls_port);
    hidden_data_is_never_skipped(&mut migration);
    other_keys_are_replaced_only_on_request(&mut migration);
    earlier_copies_are_removed_only_on_request(&mut migration);
    a_changing_source_is_not_in_sync(&mut migration);
    large_trees_need_several_batches_and_pages(&mut migration);
}

fn tls_settings(authority: &Authority, port: u16) -> String {
    let server = authority.server();
    let key_store = server.key_file.with_extension("pem");
    let content = [server.key_file, server.cert_file].map(|file| std::fs::read(file).unwrap());
    std::fs::write(&key_store, content.concat()).unwrap();
    format!(
        "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory
         secureClientPortAddress=127.0.0.1
         secureClientPort={port}
         ssl.keyStore.location={}
         ssl.trustStore.location={}
         ssl.trustStore.type=PEM",
        key_store.display(),
        authority.certificate_file().display()
    )
}

fn nodes_keep_all_their_properties(m: &mut Migration) {
    m.source.fill("/app", 3, CreateMode::Persistent);
    m.source.succeed(set("/app/0", b"\0\xff", -1));
    m.source.succeed(set_acl("/app/1", &[READERS]));
    m.source.succeed(delete("/app/2"));
    m.source.succeed(Create {
        data: None,
        ..sequential("/app/null-é")
    });
    m.source.succeed(Create {
        ttl_ms: Some(3_600_000),
        ..Create::new("/app/ttl", b"", CreateMode::Ttl)
    });
    m.source
        .succeed(Create::new("/locks", b"", CreateMode::Container));
    m.source
        .succeed(Create::new("/locks/held", b"", CreateMode::Ephemeral));
    let client = m.cluster.client(0);
    client.put(b"/shop/database", b"kept").unwrap();

    assert_eq!(m.import("/ --dry-run"), [7, 0]);
    assert_eq!(m.target_stat("/app"), None);
    let source_zxid = m.source.succeed(SYNC).header.zxid;
    assert_eq!(m.import("/"), [7, 0]);
    assert_eq!(m.import("/"), [0, 0]);

    m.assert_copied("/app", "/app");
    assert_eq!(m.target_stat("/locks/held"), None);
    assert_eq!(client.value(b"/app/0").unwrap().unwrap(), b"\0\xff"[..]);
    assert_eq!(client.value(b"/shop/database").unwrap().unwrap(), "kept");
    for prefix in ["/", "/app/", "/locks/"] {
        let [theirs, ours] =
            [&mut m.source, &mut m.target].map(|session| session.succeed(sequential(prefix)));
        assert_eq!(ours.response().unwrap(), theirs.response().unwrap());
        assert!(ours.header.zxid > source_zxid);
    }

    m.import("/ --to /moved/root");
    m.assert_copied("/app", "/moved/root/app");
    assert_eq!(m.target_stat("/moved/root/zookeeper"), None);
}

fn tls_needs_the_right_certificates(m: &mut Migration, authority: &Authority, port: u16) {
    let from = format!("localhost:{},localhost:{port}/app --to /secure", free_port());
    m.assert_fails(&format!("{from} --from-tls"), DENIED, &["certificate"]);
    let options = authority.arguments(Some(&authority.server())).join(" ");
    m.import(&format!("{from} {}", options.replace("--", "--from-")));
    m.assert_copied("/app", "/secure");
}

fn hidden_data_is_never_skipped(m: &mut Migration) {
    m.source.fill("/acl", 3, CreateMode::Persistent);
    m.source.succeed(set_acl("/acl/0", &[OWNER]));
    m.source.succeed(set_acl("/acl/1", &[OWNER, READERS]));
    m.assert_fails("/acl", DENIED, &["reading", "/acl/0", "hashes", "/acl/1"]);
    m.assert_fails("/acl --exclude /acl/0", DENIED, &["/acl/1"]);
    m.import("/acl --exclude /acl/0 --exclude /acl/1");
    assert_eq!(m.import("/acl --from-digest-file logins"), [2, 0]);
    m.assert_fails("/acl --prune", DENIED, &["/acl/0"]);
    m.assert_copied("/acl", "/acl");
}

fn other_keys_are_replaced_only_on_request(m: &mut Migration) {
    let client = m.cluster.client(0);
    m.source.fill("/both", 2, CreateMode::Persistent);
    client.put(b"/both/0", b"ours").unwrap();
    client.put(b"/both/extra", b"ours").unwrap();
    m.assert_fails("/both --prune", CONFLICT, &["/both/0", "--overwrite"]);
    assert_eq!(client.value(b"/both/0").unwrap().unwrap(), "ours");
    m.import("/both --prune --overwrite");
    m.assert_copied("/both/0", "/both/0");
    assert_eq!(client.value(b"/both/extra").unwrap().unwrap(), "ours");

    m.target.succeed(delete("/both/1"));
    m.assert_fails("/both", CONFLICT, &["/both"]);
    assert_eq!(m.target_stat("/both/1"), None);
}

fn earlier_copies_are_removed_only_on_request(m: &mut Migration) {
    m.source.fill("/old", 2, CreateMode::Persistent);
    m.source.succeed(create("/old/0/leaf"));
    m.import("/old");
    m.assert_fails("/missing --to /old --prune", NOT_FOUND, &["/missing"]);
    m.assert_fails("/app --to /old", CONFLICT, &["another path"]);
    m.assert_copied("/old", "/old");

    m.source.succeed(delete("/old/0/leaf"));
    m.source.succeed(delete("/old/0"));
    m.assert_fails("/old", CONFLICT, &["/old/0/leaf", "--prune"]);
    assert_eq!(m.import("/old --prune"), [0, 2]);
    m.assert_copied("/old", "/old");
}

fn a_changing_source_is_not_in_sync(m: &mut Migration) {
    let address = &m.ensemble.addresses()[0];
    let mut writer = Session::open(address);
    writer.succeed(create("/busy"));
    // A whole scan fits between two of these writes.
    let mut written = Instant::now();
    let relay = Relay::start(address, move |_| {
        if written.elapsed() > Duration::from_millis(100) {
            written = Instant::now();
            writer.succeed(set("/busy", b"", -1));
        }
    });
    m.assert_fails(&format!("{}/busy", relay.address), NOT_IN_SYNC, &["/busy"]);
}

fn large_trees_need_several_batches_and_pages(m: &mut Migration) {
    let root = format!("/{}", "long".repeat(200));
    m.source.fill(&root, 1_500, CreateMode::Persistent);
    let large = [0, 1, 2].map(|index| format!("{root}/{index}"));
    for path in &large {
        m.source.succeed(set(path, &vec![7; 1_000_000], -1));
    }
    assert_eq!(m.import(&root), [1_501, 0]);
    assert_eq!(m.import(&root), [0, 0]);
    for path in large.iter().chain([&root]) {
        assert_eq!(
            m.target_stat(path),
            Some(stat(&m.source.succeed(get(path, false))))
        );
    }
}
