//! Sessions and their leases.

use cfgstore_store::tree::*;
use cfgstore_store::*;

use super::access::user_of;
use super::fixture::*;

const REVOKE: Command = Command::LeaseRevoke(LeaseRevoke { id: SESSION });

#[test]
fn a_move_keeps_the_nodes_and_fences_the_former_owner() {
    let mut zk = Fixture::new();
    zk.ok(create_as("/e", EPHEMERAL));
    let moved = TreeCommand::SessionMove {
        id: SESSION,
        owner: 9,
    };
    zk.admin(moved.clone());
    for command in [write(&[], vec![delete("/e")]), close(0)] {
        assert_eq!(zk.apply(command), Err(TreeError::SessionMoved.into()));
    }
    assert!(zk.has_key("/e"));
    assert_eq!(close(9).revoked_lease(), Some(SESSION));
    assert_eq!(zk.admin(close(9)), Outcome::LeaseRevoke);
    assert_eq!(zk.apply(moved), Err(TreeError::SessionExpired.into()));
}

#[test]
fn etcd_clients_cannot_take_over_a_session() {
    let mut zk = user_of(PermissionKind::ReadWrite, "/", "0");
    let import = TreeCommand::Import(Import::default()).into();
    for command in [REVOKE, put("/a", SESSION), close(0), open(2), import] {
        assert_eq!(zk.apply(command), Err(AuthError::PermissionDenied.into()));
    }
    assert_eq!(
        zk.error(create_as("/e", NodeKind::Ephemeral { owner: 2 })),
        TreeError::BadArguments
    );
    zk.caller = Caller::internal();
    assert_eq!(
        zk.apply(put("/a", SESSION)),
        Err(AuthError::PermissionDenied.into())
    );
    zk.admin(REVOKE);
    zk.admin(Command::LeaseGrant(LeaseGrant {
        id: SESSION,
        ttl_secs: 9,
    }));
    assert_eq!(
        zk.apply(write(&[], vec![])),
        Err(TreeError::SessionExpired.into())
    );
    assert_eq!(
        zk.apply(open(SESSION)),
        Err(CommandError::LeaseExists { id: SESSION })
    );
}

#[test]
fn clients_can_connect_and_free_space_during_an_alarm() {
    let mut zk = Fixture::new();
    zk.ok(create("/a"));
    let alarm = Alarm {
        kind: AlarmKind::NoSpace,
        member_id: 1,
    };
    zk.admin(Command::Alarm(AlarmChange { alarm, raised: true }));
    for op in [create("/b"), set("/a", None), set_acl("/a", Acl::default())] {
        assert_eq!(zk.apply(write(&[], vec![op])), Err(CommandError::NoSpace));
    }
    zk.ok(delete("/a"));
    zk.admin(close(0));
    assert_eq!(zk.admin(open(2)), Outcome::LeaseGrant { id: 2, ttl_secs: 6 });
}

#[test]
fn the_number_of_sessions_is_limited() {
    let mut zk = Fixture::new();
    for id in 2..=MAX_SESSIONS as i64 {
        zk.admin(open(id));
    }
    assert_eq!(zk.apply(open(-1)), Err(TreeError::TooManySessions.into()));
    zk.admin(REVOKE);
    zk.admin(open(-1));
}
