//! Generates random commands and reads. They use few keys and leases so that they often collide.

use bytes::Bytes;
use cfgstore_store::*;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

/// The names of users and of roles.
pub const NAMES: [&str; 3] = ["alice", "bob", ROOT];
/// The records of this key share it, because it is too long to be repeated in each one.
const LONG_KEY: &[u8] = &[b'b'; 50];
pub const KEYS: [&[u8]; 9] = [
    b"\0", b"a", b"a\0", b"ab", b"b", LONG_KEY, b"b\xff", b"c", b"\xff",
];
pub const ENDS: [&[u8]; 9] = [b"", b"", b"\0", b"a", b"a\0", b"b", b"c", b"\xff", b"\xff\xff"];
const VALUES: [&[u8]; 4] = [b"", b"x", b"y", b"longer"];

/// Maps a generated revision (any `u16`) into `0..=current + 1`.
pub fn resolve(raw: i64, current: i64) -> i64 {
    if raw == 0 { 0 } else { raw % (current + 2) }
}

pub fn key() -> impl Strategy<Value = Bytes> {
    prop_oneof![60 => select(&KEYS[..]), 1 => Just(b"".as_slice())].prop_map(Bytes::from_static)
}

pub fn range_end() -> impl Strategy<Value = Bytes> {
    select(&ENDS[..]).prop_map(Bytes::from_static)
}

fn value() -> impl Strategy<Value = Bytes> {
    select(&VALUES[..]).prop_map(Bytes::from_static)
}

fn revision() -> impl Strategy<Value = i64> {
    prop_oneof![1 => Just(0), 2 => 1..=i64::from(u16::MAX)]
}

fn rarely() -> impl Strategy<Value = bool> {
    proptest::bool::weighted(0.2)
}

fn lease() -> impl Strategy<Value = i64> {
    prop_oneof![3 => Just(0i64), 1 => (1..4i64).prop_map(lease_id)]
}

/// One of the leases is that of a key that expires.
fn lease_id(number: i64) -> i64 {
    match number {
        2 => cfgstore_common::key_lease_id(2),
        _ => number,
    }
}

fn put() -> impl Strategy<Value = Put> {
    (key(), value(), lease(), any::<bool>(), rarely(), rarely()).prop_map(
        |(key, value, lease, prev_kv, ignore_value, ignore_lease)| {
            // Most puts are valid. Only the value "longer" and lease 3 may conflict with the ignore flags.
            let value = if ignore_value && value != "longer" {
                Bytes::new()
            } else {
                value
            };
            let lease = if ignore_lease && lease != 3 { 0 } else { lease };
            Put {
                key,
                value,
                lease,
                prev_kv,
                ignore_value,
                ignore_lease,
            }
        },
    )
}

fn delete_range() -> impl Strategy<Value = DeleteRange> {
    (key(), range_end(), any::<bool>()).prop_map(|(key, range_end, prev_kv)| DeleteRange {
        key,
        range_end,
        prev_kv,
    })
}

pub fn range() -> impl Strategy<Value = Range> {
    let sort_order = select(vec![SortOrder::None, SortOrder::Ascend, SortOrder::Descend]);
    let sort_target = select(vec![
        SortTarget::Key,
        SortTarget::Key,
        SortTarget::Version,
        SortTarget::Create,
        SortTarget::Mod,
        SortTarget::Value,
    ]);
    let filter = || prop_oneof![4 => Just(0), 1 => revision()];
    (
        (key(), range_end(), revision(), -1..5i64, sort_order, sort_target),
        (any::<bool>(), rarely(), filter(), filter(), filter(), filter()),
    )
        .prop_map(
            |((key, range_end, revision, limit, sort_order, sort_target), rest)| {
                let (keys_only, count_only, min_mod, max_mod, min_create, max_create) = rest;
                Range {
                    key,
                    range_end,
                    limit,
                    revision,
                    sort_order,
                    sort_target,
                    keys_only,
                    count_only,
                    min_mod_revision: min_mod,
                    max_mod_revision: max_mod,
                    min_create_revision: min_create,
                    max_create_revision: max_create,
                }
            },
        )
}

fn compare() -> impl Strategy<Value = Compare> {
    let result = select(vec![
        CompareResult::Equal,
        CompareResult::Greater,
        CompareResult::Less,
        CompareResult::NotEqual,
    ]);
    let target = prop_oneof![
        (0..4i64).prop_map(CompareTarget::Version),
        revision().prop_map(CompareTarget::Create),
        revision().prop_map(CompareTarget::Mod),
        value().prop_map(CompareTarget::Value),
        lease().prop_map(CompareTarget::Lease),
    ];
    (key(), range_end(), result, target).prop_map(|(key, range_end, result, target)| Compare {
        key,
        range_end,
        result,
        target,
    })
}

pub fn txn() -> impl Strategy<Value = Txn> {
    let txn_of = |op: BoxedStrategy<TxnOp>| {
        (vec(compare(), 0..3), vec(op.clone(), 0..4), vec(op, 0..4)).prop_map(
            |(compare, success, failure)| Txn {
                compare,
                success,
                failure,
            },
        )
    };
    let plain = prop_oneof![
        3 => range().prop_map(TxnOp::Range),
        4 => put().prop_map(TxnOp::Put),
        1 => delete_range().prop_map(TxnOp::DeleteRange),
    ]
    .boxed();
    let nested = prop_oneof![3 => plain.clone(), 1 => txn_of(plain.clone()).prop_map(TxnOp::Txn)].boxed();
    let deeper = prop_oneof![5 => plain, 2 => txn_of(nested).prop_map(TxnOp::Txn)].boxed();
    txn_of(deeper)
}

/// Puts enough keys for a later command to use the map's bulk update.
fn many_puts() -> impl Strategy<Value = Txn> {
    let put = |number, value: &Bytes, lease| {
        TxnOp::Put(Put {
            key: format!("a/{number}").into(),
            value: value.clone(),
            lease,
            ..Put::default()
        })
    };
    (10..50u8, value(), lease()).prop_map(move |(count, value, lease)| Txn {
        success: (0..count).map(|number| put(number, &value, lease)).collect(),
        ..Txn::default()
    })
}

pub fn command() -> impl Strategy<Value = Command> {
    prop_oneof![
        4 => many_puts().prop_map(Command::Txn),
        30 => put().prop_map(Command::Put),
        8 => delete_range().prop_map(Command::DeleteRange),
        20 => txn().prop_map(Command::Txn),
        6 => revision().prop_map(|revision| Command::Compact(Compact { revision })),
        6 => (0..4i64, prop_oneof![Just(0), Just(60), Just(9_000_000_000i64), Just(9_000_000_001i64)])
            .prop_map(|(id, ttl_secs)| Command::LeaseGrant(LeaseGrant { id: lease_id(id), ttl_secs })),
        3 => (0..4i64).prop_map(|id| Command::LeaseRevoke(LeaseRevoke { id: lease_id(id) })),
        3 => alarm(),
    ]
}

/// Grants more often than it revokes, so that rights accumulate.
pub fn auth_command() -> impl Strategy<Value = AuthCommand> {
    let name = || select(&NAMES[..]).prop_map(str::to_owned);
    let kind = select(PermissionKind::ALL.to_vec());
    let fields = (0..32u8, name(), name(), value(), kind, key(), range_end());
    fields.prop_map(|(choice, name, role, value, kind, key, range_end)| {
        let secret = Secret::new(&value);
        match choice {
            0..3 => AuthCommand::Enable,
            3 => AuthCommand::Disable,
            4 => AuthCommand::InitTokenSecret { secret },
            5 | 6 => AuthCommand::UserAdd {
                name,
                password_hash: (choice == 5).then_some(secret),
            },
            7 => AuthCommand::UserDelete { name },
            8 => AuthCommand::UserChangePassword {
                name,
                password_hash: secret,
            },
            9..12 => AuthCommand::UserGrantRole { name, role },
            12 => AuthCommand::UserRevokeRole { name, role },
            13 | 14 => AuthCommand::RoleAdd { role },
            15 => AuthCommand::RoleDelete { role },
            16..19 => AuthCommand::RoleRevokePermission { role, key, range_end },
            _ => AuthCommand::RoleGrantPermission {
                role,
                permission: Permission { kind, key, range_end },
            },
        }
    })
}

/// Lowers alarms more often than it raises them, because an active alarm blocks most commands.
fn alarm() -> impl Strategy<Value = Command> {
    let kind = prop_oneof![
        2 => Just(AlarmKind::NoSpace),
        1 => Just(AlarmKind::DiskFull),
        1 => Just(AlarmKind::Corrupt)
    ];
    let raised = prop_oneof![2 => Just(false), 1 => Just(true)];
    (kind, 0..2u64, raised).prop_map(|(kind, member_id, raised)| {
        Command::Alarm(AlarmChange {
            alarm: Alarm { kind, member_id },
            raised,
        })
    })
}

/// Moves the keys from `a` to `c` into and between two namespaces of the server. Their order stays the same.
pub fn move_to_server_keys(command: &mut Command) {
    match command {
        Command::Put(put) => move_keys([&mut put.key]),
        Command::DeleteRange(delete) => move_keys([&mut delete.key, &mut delete.range_end]),
        Command::Txn(txn) => move_txn(txn),
        _ => {}
    }
}

fn move_txn(txn: &mut Txn) {
    for compare in &mut txn.compare {
        move_keys([&mut compare.key, &mut compare.range_end]);
    }
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match op {
            TxnOp::Range(range) => move_keys([&mut range.key, &mut range.range_end]),
            TxnOp::Put(put) => move_keys([&mut put.key]),
            TxnOp::DeleteRange(delete) => move_keys([&mut delete.key, &mut delete.range_end]),
            TxnOp::Txn(nested) => move_txn(nested),
        }
    }
}

fn move_keys<const N: usize>(keys: [&mut Bytes; N]) {
    for key in keys {
        let prefix = match key.first() {
            Some(b'a') => "/_cfgstore/canary/",
            Some(b'b') => "/_cfgstore/canary0",
            Some(b'c') => "/_cfgstore/protect/c",
            _ => continue,
        };
        *key = [prefix.as_bytes(), &key[1..]].concat().into();
    }
}

/// Applies [`resolve`] to every revision in a command.
pub fn resolve_command(command: &mut Command, current: i64) {
    match command {
        Command::Txn(txn) | Command::ServerTxn(txn) => resolve_txn(txn, current),
        Command::Compact(compact) => compact.revision = resolve(compact.revision, current),
        _ => {}
    }
}

pub fn resolve_txn(txn: &mut Txn, current: i64) {
    for compare in &mut txn.compare {
        if let CompareTarget::Create(revision) | CompareTarget::Mod(revision) = &mut compare.target {
            *revision = resolve(*revision, current);
        }
    }
    for op in txn.success.iter_mut().chain(&mut txn.failure) {
        match op {
            TxnOp::Range(range) => resolve_range(range, current),
            TxnOp::Txn(nested) => resolve_txn(nested, current),
            TxnOp::Put(_) | TxnOp::DeleteRange(_) => {}
        }
    }
}

pub fn resolve_range(range: &mut Range, current: i64) {
    for revision in [
        &mut range.revision,
        &mut range.min_mod_revision,
        &mut range.max_mod_revision,
        &mut range.min_create_revision,
        &mut range.max_create_revision,
    ] {
        *revision = resolve(*revision, current);
    }
}
