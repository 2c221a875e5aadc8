//! Runs random histories of both protocols. Each command must have the effect that the model predicts, and
//! the same effect on a second member that decodes it and often restarts from a snapshot.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_store::tree::*;
use cfgstore_store::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::access::{bind, user_of};
use super::fixture::*;
use super::model::{Model, Node, Nodes, is_built_in, parent};
use crate::properties::{config, reload};

/// The characters `-` and `0` sort directly around the slash.
const PATHS: &[&str] = &[
    "/",
    "/a",
    "/a",
    "/a/b",
    "/a/b",
    "/a/b/c",
    "/a/b-",
    "/a-b",
    "/a-b/c",
    "/a0",
    "/a/b0000000002",
    "/zookeeper",
    "/zookeeper/quota/a",
];
const HIDDEN_PATHS: &[&str] = &["/a/", "/a//b", "/a/..", "/a/\n"];
const LEASE: i64 = 2;
const STEP_MS: i64 = UNUSED_CONTAINER_MS / 10;

fn key_of(prefix: &str, path: &str) -> Bytes {
    let key = format!("{prefix}{}", &path[1..]);
    bytes(if key.is_empty() { "/" } else { &key })
}

fn path_of(prefix: &str, key: &[u8]) -> Option<String> {
    if key.starts_with(b"/_cfgstore/") {
        return None;
    }
    if key == key_of(prefix, "/") {
        return Some("/".into());
    }
    let path = format!("/{}", str::from_utf8(key).unwrap().strip_prefix(prefix)?);
    (!HIDDEN_PATHS.contains(&path.as_str())).then_some(path)
}

fn any_create() -> BoxedStrategy<Create> {
    let data = select(vec![None, Some(bytes("")), Some(bytes("data"))]);
    let ttl = NodeKind::Ttl { ttl_ms: 3 * STEP_MS };
    let kind = select(vec![NodeKind::Persistent, EPHEMERAL, NodeKind::Container, ttl]);
    // Most ACLs are open, and the others lack one permission.
    let create = |(path, data, kind, missing, dice): (&str, _, _, u8, u8)| Create {
        path: path.into(),
        data,
        acl: acl(31 & !(1 << missing), "world", "anyone"),
        kind,
        sequential: dice == 0,
    };
    (select(PATHS), data, kind, 0..20u8, 0..5u8)
        .prop_map(create)
        .boxed()
}

fn any_ops() -> BoxedStrategy<Vec<Op>> {
    let ops = |(create, version, dice): (Create, i32, u8)| {
        let (Create { path, data, acl, .. }, version) = (create.clone(), version.max(ANY_VERSION));
        match dice {
            0 | 1 => vec![Op::Delete { path, version }],
            2 => vec![Op::SetData { path, data, version }],
            3 => vec![Op::SetAcl { path, acl, version }],
            4 => vec![Op::Check { path, version }],
            5 => vec![Op::Create(create), delete(&path)],
            6 => vec![delete(&path), Op::Create(create)],
            7 => vec![Op::Create(create), set(&path, Some("more data"))],
            _ => vec![Op::Create(create)],
        }
    };
    (any_create(), -6..2, 0..11u8).prop_map(ops).boxed()
}

fn any_import() -> BoxedStrategy<Command> {
    let node = |(create, number): (Create, i32)| ImportedNode {
        path: create.path,
        data: create.data,
        acl: create.acl,
        must_exist: create.sequential,
        stat: Stat {
            mzxid: (number * 50).into(),
            version: number,
            cversion: 2 * number,
            ..Stat::default()
        },
    };
    let nodes = vec((any_create(), 0..4).prop_map(node), 0..3);
    let import = |(source_zxid, overwrite, remove, nodes)| {
        TreeCommand::Import(Import {
            source_zxid,
            overwrite,
            remove,
            nodes,
        })
        .into()
    };
    (0..200i64, any::<bool>(), any_paths(2), nodes)
        .prop_map(import)
        .boxed()
}

fn any_paths(most: usize) -> BoxedStrategy<Vec<String>> {
    vec(select(PATHS).prop_map(String::from), 0..=most).boxed()
}

fn any_key_command(prefix: &'static str) -> BoxedStrategy<Command> {
    let keys = PATHS.iter().chain(HIDDEN_PATHS).map(|path| key_of(prefix, path));
    let key = select(keys.chain([bytes("other")]).collect::<Vec<_>>());
    let command = |([key, start, end], lease, revision, dice): ([Bytes; 3], i64, i64, u8)| {
        let put = Put {
            key,
            value: revision.to_string().into(),
            lease: lease.max(0),
            ..Put::default()
        };
        let range_end = if end > start { end } else { Bytes::new() };
        let delete = DeleteRange {
            key: start,
            range_end,
            prev_kv: false,
        };
        let txn = |success| {
            Command::Txn(Txn {
                success,
                ..Txn::default()
            })
        };
        match dice {
            0 | 1 => Command::DeleteRange(delete),
            2 => txn(vec![TxnOp::Put(put), TxnOp::DeleteRange(delete)]),
            3 => txn(vec![TxnOp::DeleteRange(delete), TxnOp::Put(put)]),
            4 => Command::Compact(Compact { revision }),
            5 => roll_back(revision),
            6 => Command::LeaseRevoke(LeaseRevoke { id: lease.abs() }),
            7 => Command::LeaseGrant(LeaseGrant {
                id: LEASE,
                ttl_secs: 9,
            }),
            _ => Command::Put(put),
        }
    };
    ([key.clone(), key.clone(), key], -2..=LEASE, 1..30i64, 0..14u8)
        .prop_map(command)
        .boxed()
}

fn any_command(prefix: &'static str) -> BoxedStrategy<Command> {
    let moved = TreeCommand::SessionMove {
        id: SESSION,
        owner: 0,
    };
    prop_oneof![
        12 => any_ops().prop_map(|ops| write(&[], ops)),
        6 => (0..4usize, vec(any_ops(), 0..4)).prop_map(|(at, ops)| {
            let ids = [Id::new("ip", "::1"), Id::new("ip", "10.0.0.1"), Id::new("x509", "CN=a")];
            write([&ids[..1], &ids[1..2], &ids[2..], &ids][at], ops.concat())
        }),
        10 => any_key_command(prefix),
        8 => select(vec![open(SESSION), enable(prefix, 4)]),
        1 => select(vec![close(0), moved.into()]),
        2 => any_paths(6).prop_map(|paths| TreeCommand::Reap { paths }.into()),
        2 => any_import(),
    ]
    .boxed()
}

fn nodes_of(tree: TreeView<'_>) -> Nodes {
    let node = |view: NodeView<'_>| Node {
        stat: view.stat(),
        data: view.data().map(Bytes::copy_from_slice),
        acl: view.acl().clone(),
        kind: view.kind(),
        is_key: view.is_explicit(),
    };
    tree.subtree("/", None)
        .map(|view| (view.path().into(), node(view)))
        .collect()
}

fn deleted_acls(state: &State) -> BTreeMap<String, Acl> {
    let mut acls = BTreeMap::new();
    codec::encode_rules(state, |item| {
        codec::decode_rule(item).map(|item| {
            if let codec::RuleItem::DeletedNode { path, acl } = item {
                acls.insert(str::from_utf8(&path).unwrap().to_owned(), acl);
            }
        })
    })
    .unwrap();
    acls
}

/// Checks that the nodes are exactly the keys, their ancestors and the built-in ones.
fn check_keys(state: &State, nodes: &Nodes, prefix: &str) {
    let all = Range {
        key: bytes("\0"),
        range_end: bytes("\0"),
        ..Range::default()
    };
    let records = state.range(&all).unwrap().records;
    let entry = |record: &Record| {
        Some((
            path_of(prefix, record.key())?,
            (record.value_bytes(), record.lease()),
        ))
    };
    let mut keys: BTreeMap<_, _> = records.iter().filter_map(entry).collect();
    let parents: BTreeSet<&str> = nodes.keys().map(|path| parent(path)).collect();
    for (path, node) in nodes {
        let expected = (node.data.clone().unwrap_or_default(), node.stat.ephemeral_owner);
        assert_eq!(keys.remove(path), node.is_key.then_some(expected), "{path}");
        assert!(
            node.is_key || is_built_in(path) || parents.contains(path.as_str()),
            "{path}"
        );
        assert!(nodes.contains_key(parent(path)), "{path}");
    }
    assert_eq!(keys, BTreeMap::new());
}

fn check_reads(tree: TreeView<'_>, nodes: &Nodes, now_ms: i64) {
    let (caller, ids) = (Caller::internal(), [Id::new("super", "")]);
    let reader = tree.reader(&caller, &ids).unwrap();
    for (index, (path, node)) in nodes.iter().enumerate() {
        let directory = format!("{}/", path.trim_end_matches('/'));
        let below = nodes
            .keys()
            .skip(1)
            .filter_map(|other| other.strip_prefix(&directory));
        assert_eq!(reader.descendant_count(path), Ok(below.clone().count()));
        let children: Vec<_> = below.filter(|name| !name.contains('/')).collect();
        assert_eq!(reader.children(path).unwrap().0.collect::<Vec<_>>(), children);
        assert_eq!(node.stat.num_children as usize, children.len());
        assert_eq!(reader.data(path), Ok((node.data.as_deref(), node.stat)));
        assert_eq!(tree.subtree("/", Some(path)).count(), nodes.len() - index - 1);
        assert!(node.stat.mzxid.max(node.stat.pzxid) <= tree.zxid());
    }
    let slice = |after: Option<&str>| tree.reap_candidates(now_ms, after, 2);
    let next = |last: &ReapSlice| last.resume_after.as_deref().map(Some).map(slice);
    let found = std::iter::successors(Some(slice(None)), next).flat_map(|slice| slice.paths);
    assert!(found.eq(nodes.keys().filter(|path| nodes[*path].is_due(now_ms)).cloned()));
}

/// Passes the records of one revision to the model. A run of deletions takes effect in reverse order.
fn follow(model: &mut Model, records: &[Record], prefix: &str) {
    let runs = records.chunk_by(|a, b| a.is_tombstone() && b.is_tombstone());
    for record in runs.flat_map(|run| run.iter().rev()) {
        match path_of(prefix, record.key()) {
            Some(path) if record.is_tombstone() => model.delete_key(&path),
            Some(path) => model.put_key(&path, record),
            None => {}
        }
    }
}

fn check_effect(
    [before, after]: [&State; 2],
    command: &Command,
    outcome: Option<Outcome>,
    now_ms: i64,
    prefix: &str,
) {
    let (Some(old), Some(new)) = (before.tree(), after.tree()) else {
        return;
    };
    let mut model = Model {
        nodes: nodes_of(old),
        events: Vec::new(),
        zxid: old.zxid() + 1,
        deleted: deleted_acls(before),
        is_rollback: matches!(command, Command::Rollback(_)),
        now_ms,
    };
    let events = new.events_after(before.revision()).unwrap();
    assert!(events.clone().all(|event| event.zxid == new.zxid()));
    assert_eq!(new.events_after(after.revision()).unwrap().count(), 0);
    match (command, outcome) {
        (Command::Tree(command), Some(Outcome::Tree(outcome))) => match &**command {
            TreeCommand::Write(write) => assert_eq!(outcome.result, model.multi(&write.ops)),
            TreeCommand::Reap { paths } => {
                for path in paths {
                    if model.nodes.get(path).is_some_and(|node| node.is_due(now_ms)) {
                        model.delete_key(path);
                    }
                }
            }
            // The model does not predict imports. The other checks apply to them.
            TreeCommand::Import(import) => {
                return assert!(outcome.zxid >= old.zxid().max(import.source_zxid + 1));
            }
            _ => {}
        },
        _ => follow(
            &mut model,
            &Vec::from_iter(
                after
                    .records_in_seq_order()
                    .filter(|record| record.seq() >= before.next_seq()),
            ),
            prefix,
        ),
    }
    assert_eq!(nodes_of(new), model.nodes);
    assert_eq!(deleted_acls(after), model.deleted);
    assert_eq!(
        Vec::from_iter(events.map(|event| (event.kind, event.path().to_owned()))),
        model.events
    );
}

/// Returns everything that must be equal on all members.
fn content(state: &State) -> (u64, Vec<Record>, Vec<u8>) {
    let mut items = Vec::new();
    codec::encode_rules(state, |item| std::io::Write::write_all(&mut items, item)).unwrap();
    codec::encode_nodes(state, |item| std::io::Write::write_all(&mut items, item)).unwrap();
    (state.size_bytes(), state.records_in_seq_order().collect(), items)
}

fn encoded(command: &Command) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::encode_command(&Caller::default(), command, &mut bytes);
    bytes
}

fn run(prefix: &str, commands: Vec<Command>) {
    let (mut store, mut restarting) = (Store::new(), Store::new());
    let mut decoded = codec::Decoded::default();
    for (step, command) in (0..).zip(commands) {
        let (before, now_ms) = (store.state(), step * STEP_MS);
        let bytes = encoded(&command).into();
        decoded.overwrite(&bytes, &bytes).unwrap();
        assert_eq!(decoded.command, command);
        let outcome = store.apply(now_ms, &decoded.caller, &command);
        assert_eq!(
            restarting.apply(now_ms, &decoded.caller, &decoded.command),
            outcome
        );
        let after = store.state();
        if step % 3 == 0 {
            restarting = reload(&restarting.state());
            assert_eq!(content(&restarting.state()), content(&after));
        }
        check_effect([&before, &after], &command, outcome.ok(), now_ms, prefix);
        if let Some(tree) = after.tree() {
            let nodes = nodes_of(tree);
            check_keys(&after, &nodes, prefix);
            check_reads(restarting.state().tree().unwrap(), &nodes, now_ms);
        }
    }
}

/// Runs commands where roles and schemas forbid some empty keys. The model does not know pinned nodes.
fn run_restricted(commands: Vec<(Command, bool)>) {
    let mut zk = user_of(PermissionKind::ReadWrite, "/a/b/", "/a/b0");
    for pattern in ["/", "/a/b*"] {
        bind(&mut zk, pattern);
    }
    for (step, (mut command, is_user)) in (0..).zip(commands) {
        let (before, now_ms) = (zk.store.state(), step * STEP_MS);
        if command.has_puts() {
            command = zk.accepted(command);
        }
        let caller = if is_user {
            zk.caller.clone()
        } else {
            Caller::internal()
        };
        let mut restarted = reload(&before);
        assert_eq!(
            zk.store.apply(now_ms, &caller, &command),
            restarted.apply(now_ms, &caller, &command)
        );
        let after = zk.store.state();
        assert_eq!(content(&restarted.state()), content(&after));
        let (old, new) = (before.tree().unwrap(), after.tree().unwrap());
        assert!(after.revision() > before.revision() || nodes_of(old) == nodes_of(new));
        assert_eq!(new.events_after(after.revision()).unwrap().count(), 0);
        check_reads(new, &nodes_of(new), now_ms);
    }
}

proptest! {
    #![proptest_config(config(128))]

    #[test]
    fn the_tree_matches_the_model_on_all_members(
        (prefix, first, then) in select(&["/", "", "/zk/"][..]).prop_flat_map(|prefix| {
            (Just(prefix), vec(any_key_command(prefix), 0..12), vec(any_command(prefix), 0..160))
        })
    ) {
        run(prefix, [first, then].concat());
    }

    #[test]
    fn pinned_nodes_are_equal_on_all_members(
        commands in vec((any_command("/"), proptest::bool::weighted(0.3)), 0..60)
    ) {
        run_restricted(commands);
    }

    #[test]
    fn a_damaged_command_is_refused_or_harmless(command in any_command("/"), byte: u8) {
        let (intact, store) = (encoded(&command), Fixture::new().store);
        for at in 2..intact.len() {
            assert!(codec::decode_command(&intact[..at].to_vec().into()).is_err());
            let mut damaged = intact.clone();
            damaged[at] = byte;
            if let Ok((caller, command)) = codec::decode_command(&damaged.clone().into()) {
                assert_eq!(encoded(&command), damaged);
                let mut store = store.clone();
                let _ = store.apply(0, &caller, &command);
                reload(&store.state());
            }
        }
    }
}
