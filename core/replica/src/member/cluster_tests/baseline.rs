//! A store of a low feature level rises to the baseline, and keeps the keys that clients wrote in the server's folders.

use cfgstore_store::{
    Alarm, AlarmChange, AlarmKind, Caller, Command, DeleteRange, FeatureLevel, LeaseGrant, MAX_KEY_BYTES,
    Protection, Put, SchemaRule, SetSchema, Store, Txn, TxnOp,
};

use super::support::{Cluster, put, read, write};
use crate::baseline::Rise;
use crate::proposal::queue::Origin;
use crate::{Member, ProposeError};

const FOLDERS: [&str; 8] = [
    "canary", "change", "env", "invite", "join", "protect", "redact", "release",
];

/// Prepares members whose stores hold the result of `commands`, and starts none.
fn stored(size: usize, commands: impl IntoIterator<Item = Command>) -> Cluster {
    let mut store = Store::new();
    for command in commands {
        store.apply(0, &Caller::default(), &command).unwrap();
    }
    assert!(store.state().feature_level() < FeatureLevel::BASELINE);
    let cluster = Cluster::prepare(size);
    for member in 0..size {
        crate::restore(&cluster.config(member), &store).unwrap();
    }
    cluster
}

async fn apply(member: &Member, command: Command) {
    let applied = member.propose(Caller::default(), command).await.unwrap();
    applied.result.unwrap();
}

#[tokio::test]
async fn a_new_store_is_raised_without_a_revision() {
    let cluster = Cluster::start(1).await;
    let state = cluster.member(0).state();
    assert_eq!(
        (state.feature_level(), state.revision()),
        (FeatureLevel::BASELINE, 1)
    );
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_majority_raises_the_store_and_moves_each_key_once() {
    let keys = FOLDERS.map(|folder| put(&format!("/_cfgstore/{folder}/mine"), folder));
    let mut cluster = stored(3, keys);
    cluster.open(0).await;
    cluster.open(1).await;
    for (_, member) in cluster.running() {
        member.ready().await;
        assert_eq!(member.state().feature_level(), FeatureLevel::BASELINE);
    }

    cluster.open(2).await;
    cluster.member(2).ready().await;
    for (_, member) in cluster.running() {
        for folder in FOLDERS {
            let moved = read(member, &format!("/_cfgstore/moved/{folder}/mine"));
            assert_eq!(moved.unwrap(), folder.as_bytes());
            assert_eq!(read(member, &format!("/_cfgstore/{folder}/mine")), None);
        }
        assert_eq!(member.state().revision(), 1 + 2 * FOLDERS.len() as i64);
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_move_keeps_leases_and_other_keys_and_passes_the_rules() {
    let protect = Protection {
        is_subtree: false,
        prefix: "/".into(),
        approvals: 0,
        role: String::new(),
        requires_release: false,
        compares_responses: false,
        kill_switch_role: String::new(),
    };
    let commands = [
        Command::LeaseGrant(LeaseGrant {
            id: 7,
            ttl_secs: 3_600,
        }),
        Command::Put(Put {
            lease: 7,
            ..Put::new("/_cfgstore/env/leased".into(), "v".into())
        }),
        put("/_cfgstore/env/twin", "new"),
        put("/_cfgstore/moved/env/twin", "there"),
        Command::ServerTxn(Txn {
            success: vec![TxnOp::Put(Put::new(
                Protection::key(&protect.prefix),
                protect.value(),
            ))],
            ..Txn::default()
        }),
        Command::SetSchema(SetSchema {
            pattern: "*".into(),
            schema: Some(SchemaRule::default()),
            checked_revision: 5,
            extended: false,
        }),
    ];
    let mut cluster = stored(1, commands);
    cluster.open(0).await;
    let member = cluster.member(0);
    assert_eq!(
        member
            .state()
            .get(b"/_cfgstore/moved/env/leased")
            .unwrap()
            .lease(),
        7
    );
    assert_eq!(read(member, "/_cfgstore/moved/env/twin").unwrap(), b"there");
    assert_eq!(read(member, "/_cfgstore/moved/env/twin@3").unwrap(), b"new");
    assert!(member.state().get(&Protection::key(&protect.prefix)).is_some());
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_key_that_arrives_during_the_rise_is_kept() {
    let mut cluster = stored(3, []);
    for member in 0..2 {
        cluster.open(member).await;
    }
    // These writes do not wait for the rise, like those of a member of the last release.
    let member = cluster.member(0);
    let mut acknowledged = Vec::new();
    for number in 0.. {
        let command = put(&format!("/_cfgstore/env/{number}"), "v");
        let response = member
            .0
            .proposer
            .enqueue(&Caller::default(), &[command], Origin::Client);
        match response.unwrap().await.unwrap() {
            Ok(applied) if applied[0].result.is_ok() => acknowledged.push(number),
            Ok(_) => break,
            Err(_) => {}
        }
    }

    for (_, member) in cluster.running() {
        member.ready().await;
    }
    member.read_barrier().await.unwrap();
    for number in acknowledged {
        assert!(
            read(member, &format!("/_cfgstore/moved/env/{number}")).is_some(),
            "{number}"
        );
    }
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_key_that_the_rise_has_deleted_is_stored_again() {
    let mut before_rise = Store::new();
    before_rise
        .apply(0, &Caller::default(), &put("/_cfgstore/env/late", "v"))
        .unwrap();
    let cluster = Cluster::start(1).await;
    let member = cluster.member(0);
    Rise::new(&member.0).keep_latecomers(&before_rise.state()).await;
    assert_eq!(read(member, "/_cfgstore/moved/env/late").unwrap(), b"v");
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_full_store_rises_once_it_has_room_for_the_move() {
    let alarm = |raised| {
        let alarm = Alarm {
            kind: AlarmKind::NoSpace,
            member_id: 1,
        };
        Command::Alarm(AlarmChange { alarm, raised })
    };
    let value = "v".repeat(500_000);
    let mut cluster = stored(1, [put("/_cfgstore/env/mine", &value), alarm(true)]);
    cluster.open(0).await;
    let member = cluster.member(0);
    member.ready().await;
    let refused = member.propose(Caller::default(), put("k", "v")).await;
    assert_eq!(refused.unwrap_err(), ProposeError::NoSpace);
    assert!(member.status().log_bytes_written < value.len() as u64);
    assert!(read(member, "/_cfgstore/env/mine").is_some());

    apply(member, alarm(false)).await;
    write(member, "k", "v").await;
    assert!(read(member, "/_cfgstore/moved/env/mine").is_some());
    cluster.shutdown().await;
}

#[tokio::test]
async fn a_key_that_cannot_move_stays_and_is_named() {
    let key = "/_cfgstore/env/".to_owned() + &"k".repeat(MAX_KEY_BYTES - "/_cfgstore/env/".len());
    let mut cluster = stored(1, [put(&key, "v")]);
    cluster.open(0).await;
    let member = cluster.member(0);
    member.ready().await;
    let refused = member.propose(Caller::default(), put("k", "v")).await;
    assert!(matches!(refused, Err(ProposeError::KeyNotMoved { key: named, .. }) if key.starts_with(&named)));
    assert!(read(member, &key).is_some());

    apply(member, Command::DeleteRange(DeleteRange::single(key.into()))).await;
    write(member, "k", "v").await;
    assert_eq!(member.state().feature_level(), FeatureLevel::BASELINE);
    cluster.shutdown().await;
}
