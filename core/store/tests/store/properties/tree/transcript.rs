//! Behaviour that was recorded from ZooKeeper 3.9.3.

use cfgstore_store::tree::*;

use super::fixture::*;

fn with_parent() -> Fixture {
    let mut zk = Fixture::new();
    zk.ok(create("/t"));
    zk
}

#[test]
fn a_new_tree_has_only_built_in_nodes() {
    let mut zk = Fixture::new();
    assert_eq!(zk.children("/"), ["zookeeper"]);
    assert_eq!(zk.children("/zookeeper"), ["config", "quota"]);
    assert_eq!((zk.stat("/").czxid, zk.stat("/").cversion), (0, -1));
    assert_eq!(zk.data("/zookeeper/config"), Ok(Some(bytes(""))));
    assert_eq!(zk.error(set("/zookeeper/config", None)), TreeError::NoAuth);
    for path in ["/", "/zookeeper"] {
        assert_eq!(zk.error(delete(path)), TreeError::BadArguments);
        assert_eq!(zk.error(create(path)), TreeError::NodeExists);
    }
    assert_eq!(zk.store.state().key_count(), 0);
}

#[test]
fn a_parent_counts_only_creations_and_deletions() {
    let mut zk = with_parent();
    let start = zk.zxid();
    for (op, cversion, pzxid, events) in [
        (create("/t/c"), 1, 1, "Created /t/c, ChildrenChanged /t"),
        (set("/t/c", None), 1, 1, "DataChanged /t/c"),
        (delete("/t/c"), 2, 3, "Deleted /t/c, ChildrenChanged /t"),
    ] {
        zk.ok(op);
        let stat = zk.stat("/t");
        assert_eq!((stat.cversion, stat.pzxid - start), (cversion, pzxid));
        assert_eq!((stat.mzxid, stat.version), (start, 0));
        assert_eq!(zk.events(), events);
    }
}

#[test]
fn sequential_names_count_all_creations() {
    let mut zk = with_parent();
    zk.ok(create("/t/c"));
    zk.ok(delete("/t/c"));
    assert_eq!(zk.ok(sequential("/t/n-")), "/t/n-0000000001");
    zk.multi([sequential("/t/n-"), sequential("/t/n-")]).unwrap();
    assert_eq!(zk.children("/t")[1..], ["n-0000000002", "n-0000000003"]);
    assert_eq!(zk.ok(sequential("/t/")), "/t/0000000004");
    zk.ok(create("/t/n-0000000007"));
    assert_eq!(zk.ok(sequential("/t/n-")), "/t/n-0000000006");
    assert_eq!(zk.error(sequential("/t/n-")), TreeError::NodeExists);
    assert_eq!(zk.error(sequential("/t/n-")), TreeError::NodeExists);
}

#[test]
fn null_data_differs_from_empty_data() {
    let mut zk = Fixture::new();
    zk.ok(create_with("/t", |create| create.data = Some(bytes(""))));
    assert_eq!(zk.data("/t"), Ok(Some(bytes(""))));
    zk.ok(set("/t", None));
    assert_eq!((zk.data("/t"), zk.stat("/t").data_length), (Ok(None), 0));
}

#[test]
fn a_multi_changes_one_node_many_times_with_one_put() {
    let mut zk = Fixture::new();
    zk.multi([create("/m"), set("/m", Some("x")), create("/m/c"), delete("/m/c")])
        .unwrap();
    let stat = zk.stat("/m");
    assert_eq!((stat.version, stat.cversion), (1, 2));
    assert_eq!([stat.czxid, stat.mzxid, stat.pzxid], [zk.zxid(); 3]);
    assert_eq!(zk.store.state().record_count(), 1);

    zk.multi([delete("/m"), create("/m")]).unwrap();
    assert_eq!((zk.stat("/m").czxid, zk.stat("/m").version), (stat.czxid + 1, 0));
    assert_eq!(
        zk.events(),
        "Deleted /m, ChildrenChanged /, Created /m, ChildrenChanged /"
    );
}

#[test]
fn a_multi_that_cancels_itself_out_has_events() {
    let mut zk = with_parent();
    zk.multi([create("/t/p"), set("/t/p", None), delete("/t/p")])
        .unwrap();
    let expected = "Created /t/p, ChildrenChanged /t, DataChanged /t/p, Deleted /t/p, ChildrenChanged /t";
    assert_eq!(zk.events(), expected);
    zk.multi([sequential("/n"), delete("/n0000000001")]).unwrap();
    assert_eq!(zk.ok(sequential("/n")), "/n0000000002");
}

#[test]
fn the_acl_of_the_configuration_has_no_version() {
    assert_eq!(Fixture::new().stat("/zookeeper/config").aversion, -1);
}

#[test]
fn failed_and_empty_requests_change_nothing() {
    let mut zk = with_parent();
    let before = (zk.zxid(), zk.stat("/t"), zk.events());
    let failure = zk
        .multi([create("/t/a"), check_version("/t", 5), create("/t/b")])
        .unwrap_err();
    assert_eq!((failure.index, failure.error), (1, TreeError::BadVersion));
    assert_eq!(zk.error(delete("/t/a")), TreeError::NoNode);
    assert_eq!(zk.multi([]), Ok(Vec::new()));
    assert_eq!((zk.zxid(), zk.stat("/t"), zk.events()), before);
}

#[test]
fn a_new_acl_has_a_zxid_but_no_event() {
    let mut zk = with_parent();
    let before = zk.stat("/t");
    zk.ok(set_acl("/t", acl(1, "world", "anyone")));
    assert_eq!(
        zk.stat("/t"),
        Stat {
            aversion: 1,
            ..before
        }
    );
    assert_eq!((zk.zxid(), zk.events()), (before.czxid + 1, String::new()));
}

#[test]
fn ephemeral_nodes_end_at_one_zxid() {
    let mut zk = Fixture::new();
    zk.ok(create_as("/e1", EPHEMERAL));
    zk.ok(create_as("/e2", EPHEMERAL));
    assert_eq!(zk.stat("/e1").ephemeral_owner, SESSION);
    assert_eq!(zk.error(create("/e1/c")), TreeError::NoChildrenForEphemerals);
    zk.read(|reader| assert!(reader.ephemerals(SESSION, "/e2").eq(["/e2"])));
    zk.admin(close(0));
    assert_eq!(
        zk.events(),
        "Deleted /e2, ChildrenChanged /, Deleted /e1, ChildrenChanged /"
    );
}

#[test]
fn invalid_paths_kinds_and_acls_are_refused() {
    let mut zk = with_parent();
    for path in ["x", "/t/.", "", "/t/", "//t", "/t/\u{1}", "/t/\u{1f600}"] {
        assert_eq!(zk.error(create(path)), TreeError::BadArguments, "{path:?}");
    }
    for path in ["/a//b", "/t/x/"] {
        assert_eq!(zk.error(create(path)), TreeError::NoNode, "{path:?}");
    }
    for ttl_ms in [0, MAX_TTL_MS + 1] {
        assert_eq!(
            zk.error(create_as("/a", NodeKind::Ttl { ttl_ms })),
            TreeError::BadArguments
        );
    }
    let malformed = ["unknown", "super", "world", "digest", "ip", "auth"].map(|scheme| acl(31, scheme, "x"));
    for acl in malformed.into_iter().chain([Acl::from_iter([])]) {
        assert_eq!(
            zk.error(create_with("/a", |create| create.acl = acl)),
            TreeError::InvalidAcl
        );
    }
}
