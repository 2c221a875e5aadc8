//! The relation between keys and nodes.

use cfgstore_store::tree::*;
use cfgstore_store::*;

use super::fixture::*;

#[test]
fn parents_are_implied_until_a_session_uses_them() {
    let mut zk = Fixture::new();
    zk.admin(put("/a/b", 0));
    assert_eq!(
        zk.events(),
        "Created /a, ChildrenChanged /, Created /a/b, ChildrenChanged /a"
    );
    assert!(!zk.has_key("/a"));
    zk.ok(create("/a/c"));
    assert!(zk.has_key("/a"));
    zk.admin(delete_keys("/a", ""));
    assert_eq!(zk.events(), "DataChanged /a");
    // A recursive delete expects the parent to exist after its last child.
    for path in ["/a/b", "/a/c", "/a"] {
        zk.ok(delete(path));
    }
}

#[test]
fn reserved_keys_cannot_be_reached() {
    let mut zk = Fixture::new();
    zk.admin(put("/_cfgstore/lock", 0));
    zk.ok(create("/_cfgstore"));
    assert_eq!(zk.exists("/_cfgstore/lock"), Err(TreeError::NoNode));
    assert_eq!(zk.error(create("/_cfgstore/lock")), TreeError::BadArguments);
    assert_eq!(
        zk.apply(enable("/_cfgstore/", 1)),
        Err(TreeError::BadArguments.into())
    );
}

#[test]
fn enabling_derives_nodes_from_records_in_slices() {
    let mut store = Store::new();
    let mut apply = |command| store.apply(0, &Caller::default(), &command);
    for key in ["/q/n-0000000041", "/q/n-0000000041", "/q/t-2147483646"] {
        apply(put(key, 0)).unwrap();
    }
    apply(enable("/", 3)).unwrap();
    assert_eq!(apply(open(SESSION)), Err(TreeError::NotEnabled.into()));
    assert_eq!(apply(enable("", 3)), Err(TreeError::OtherPrefix.into()));
    assert_eq!(store.state().feature_level(), FeatureLevel::Tree);
    let mut zk = Fixture::on(store);
    let stat = zk.stat("/q/n-0000000041");
    assert_eq!((stat.czxid, stat.mzxid, stat.version), (2, 3, 1));
    assert_eq!(zk.ok(sequential("/q/n-")), "/q/n-0000000043");
}

#[test]
fn the_loader_refuses_a_missing_or_outdated_node() {
    let mut zk = Fixture::new();
    zk.ok(create("/a"));
    let earlier = zk.store.state();
    zk.ok(set("/a", Some("data")));
    let state = zk.store.state();
    let load = |nodes: &State, skipped: usize| {
        let mut loader = StateLoader::new(StateHeader::of(&state))?;
        codec::encode_rules(&state, |item| loader.rule(codec::decode_rule(item).unwrap()))?;
        for record in state.records_in_seq_order() {
            loader.record(codec::RecordView::of(&record))?;
        }
        let mut number = 0;
        codec::encode_nodes(nodes, |item| {
            number += 1;
            if number == skipped {
                Ok(())
            } else {
                loader.node(codec::decode_node(item).unwrap())
            }
        })?;
        loader.finish()
    };
    load(&state, 0).unwrap();
    assert!(matches!(load(&earlier, 0), Err(LoadError::Node { .. })));
    for skipped in 1..=state.tree().unwrap().node_count() {
        assert!(matches!(load(&state, skipped), Err(LoadError::Node { .. })));
    }
}

#[test]
fn an_outdated_backup_keeps_pinned_nodes() {
    let mut zk = Fixture::new();
    super::access::bind(&mut zk, "/*");
    zk.multi([create("/q"), create("/q/a"), delete("/q/a")]).unwrap();
    let state = zk.store.state();
    let mut loader = StateLoader::new(StateHeader::of(&state)).unwrap();
    codec::encode_rules(&state, |item| loader.rule(codec::decode_rule(item).unwrap())).unwrap();
    for record in state.records_in_seq_order() {
        loader.record(codec::RecordView::of(&record)).unwrap();
    }
    loader.derive_nodes().unwrap();
    codec::encode_nodes(&state, |item| {
        codec::decode_node(item).map(|node| loader.outdated_node(node, state.revision()))
    })
    .unwrap();
    assert_eq!(Fixture::on(loader.finish().unwrap()).stat("/q"), zk.stat("/q"));
}
