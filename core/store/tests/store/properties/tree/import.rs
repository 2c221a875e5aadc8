//! Imports from another ensemble.

use cfgstore_store::tree::*;
use cfgstore_store::*;

use super::fixture::*;

const SOURCE_ZXID: i64 = 7 << 32;

fn node(path: &str, cversion: i32, num_children: i32) -> ImportedNode {
    let stat = Stat {
        czxid: SOURCE_ZXID - 3,
        mzxid: SOURCE_ZXID - 2,
        pzxid: SOURCE_ZXID - 1,
        ctime: 10,
        mtime: 20,
        version: -2,
        aversion: 4,
        cversion,
        num_children,
        ..Stat::default()
    };
    ImportedNode {
        path: path.into(),
        stat,
        ..ImportedNode::default()
    }
}

fn import(nodes: &[ImportedNode], remove: &[&str], overwrite: bool) -> TreeCommand {
    TreeCommand::Import(Import {
        source_zxid: SOURCE_ZXID,
        overwrite,
        remove: remove.iter().map(ToString::to_string).collect(),
        nodes: nodes.to_vec(),
    })
}

#[test]
fn an_import_keeps_stats_and_counters_and_can_be_repeated() {
    let mut zk = Fixture::new();
    let nodes = [node("/", 8, 2), node("/q", 19, 1), node("/q/a", 0, 0)];
    zk.admin(import(&nodes, &[], false));
    for node in &nodes {
        assert_eq!(zk.stat(&node.path), node.stat);
    }
    let zxid = zk.zxid();
    assert!(zxid > SOURCE_ZXID && !zk.has_key("/"));
    zk.admin(import(&nodes, &["/missing"], false));
    assert_eq!(zk.zxid(), zxid);
    assert_eq!(zk.ok(sequential("/q/n")), "/q/n0000000010");
    zk.ok(set("/q", None));
    assert_eq!((zk.stat("/q").version, zk.stat("/q").mzxid), (0, zxid + 2));
}

#[test]
fn an_import_replaces_the_changes_of_clients_only_on_request() {
    let ops = [set("/a", None), set_acl("/a", Acl::default()), create("/a/b")];
    for change in ops
        .map(|op| write(&[], vec![op]))
        .into_iter()
        .chain([put("/a", 0)])
    {
        let mut zk = Fixture::new();
        let nodes = [node("/new", 0, 0), node("/a", 0, 0)];
        zk.admin(import(&nodes[1..], &[], false));
        zk.admin(change);
        let (path, error) = ("/a".into(), TreeError::NodeExists);
        let conflict = Err(CommandError::Import { path, error });
        assert_eq!(zk.apply(import(&nodes, &[], false)), conflict);
        assert_eq!(zk.apply(import(&[], &["/a"], false)), conflict);
        assert_eq!(zk.exists("/new"), Err(TreeError::NoNode));
        zk.admin(import(&nodes, &[], true));
        zk.admin(import(&[], &["/a"], false));
        assert!(!zk.has_key("/a"));
    }
}

#[test]
fn invalid_nodes_are_refused() {
    let mut zk = Fixture::new();
    let faults: [fn(&mut ImportedNode); 3] = [
        |node| node.path = "/_cfgstore/a".into(),
        |node| node.acl = Acl::from_iter([]),
        |node| node.stat.mzxid = i64::MAX,
    ];
    for fault in faults {
        let mut node = node("/a", 0, 0);
        fault(&mut node);
        zk.apply(import(&[node], &[], true)).unwrap_err();
        assert_eq!(zk.zxid(), 1);
    }
}

#[test]
fn a_deleted_node_returns_only_on_request() {
    let mut zk = Fixture::new();
    let mut nodes = [node("/", -1, 0), node("/a", 0, 0)];
    zk.admin(import(&nodes, &[], false));
    nodes.iter_mut().for_each(|node| node.must_exist = true);
    zk.admin(import(&nodes, &[], false));
    zk.ok(delete("/a"));
    zk.apply(import(&nodes, &[], false)).unwrap_err();
    zk.admin(import(&nodes, &[], true));
    assert!(zk.has_key("/a"));
}

#[test]
fn directories_are_imported_below_a_schema() {
    let mut zk = Fixture::new();
    super::access::bind(&mut zk, "/*");
    let mut nodes = [node("/q", 20, 0)];
    assert_eq!(
        zk.store
            .state()
            .tree()
            .unwrap()
            .values(&import(&nodes, &[], false)),
        []
    );
    for must_exist in [false, true] {
        nodes[0].must_exist = must_exist;
        zk.admin(zk.accepted(import(&nodes, &[], false)));
        assert_eq!(
            (zk.stat("/q"), zk.has_key("/q"), zk.store.revision()),
            (nodes[0].stat, false, 2)
        );
    }
    zk.admin(zk.accepted(import(&[], &["/q"], false)));
    assert_eq!(zk.events(), "Deleted /q, ChildrenChanged /");
}
