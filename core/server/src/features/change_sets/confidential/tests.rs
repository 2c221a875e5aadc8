//! Steps that are checked in one state, and reach the store after another step, as they do after a stall.

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{
    AuthCommand, Caller, Command, Intent, Permission, PermissionKind, Put, State, Store, Txn, TxnOp,
    prefix_range_end,
};
use tonic::Status;

use self::Step::{DeleteRole, Propose, Read, ReadAllKeys, Release, Revoke, Write};
use super::{RoleStep, plan_role_change};
use crate::features::change_sets::proposal::{ProposalChecks, plan_proposal};
use crate::features::change_sets::role_guard::{GUARD_KEY, is_store_unwritten};
use crate::features::change_sets::view::ChangeSetView;
use crate::features::history::edit::was_applied;
use crate::features::releases::{fleet::Fleet, plan::ReleasePlan, steps::ReleasePlanner};

const ROLE: &str = "ops";

struct NoChecks;

impl ProposalChecks for NoChecks {
    fn max_bytes(&self) -> usize {
        usize::MAX
    }

    fn check_variable_writes(
        &self,
        _: &State,
        _: &Caller,
        _: &[pb::Difference],
        _: Intent,
    ) -> Result<(), Status> {
        Ok(())
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Proposes a value for `app/key`.
    Propose,
    /// Starts the release of the first change set.
    Release,
    /// Lets the role read a prefix.
    Read(&'static str),
    /// Lets the role only write a prefix.
    Write(&'static str),
    ReadAllKeys,
    Revoke(&'static str),
    DeleteRole,
}

fn grant(kind: PermissionKind, key: &'static str, range_end: Bytes) -> AuthCommand {
    AuthCommand::RoleGrantPermission {
        role: ROLE.into(),
        permission: Permission {
            kind,
            key: key.into(),
            range_end,
        },
    }
}

pub fn proposal(state: &State, key: &'static str, value: &'static str) -> Result<Command, Status> {
    let mut apply = pb::ApplyRequest::default();
    apply.entries.resize(1, Default::default());
    apply.entries[0].key = key.into();
    apply.entries[0].value = value.into();
    let request = pb::ProposeChangeSetRequest {
        description: "A change".into(),
        apply: Some(apply),
        ..Default::default()
    };
    let plan = plan_proposal(state, &Caller::internal(), &request, &NoChecks)?;
    Ok(plan.command.unwrap())
}

fn start_of_release(state: &State) -> Result<Command, Status> {
    let caller = Caller::internal();
    let planner = ReleasePlanner {
        view: &ChangeSetView::find(state, &caller, 1)?,
        fleet: &Fleet::empty(),
        cluster_id: 1,
    };
    Ok(planner.start(&ReleasePlan::from_wire(&None)?)?.command.unwrap())
}

/// Checks a step, and returns its last command without applying it.
fn prepare(store: &mut Store, step: Step) -> Result<Command, Status> {
    let end_of = |prefix: &str| prefix_range_end(prefix.as_bytes());
    let change = match step {
        Propose => return proposal(&store.state(), "app/key", "1"),
        Release => return start_of_release(&store.state()),
        Read(prefix) => grant(PermissionKind::Read, prefix, end_of(prefix)),
        Write(prefix) => grant(PermissionKind::Write, prefix, end_of(prefix)),
        ReadAllKeys => grant(PermissionKind::Read, "\0", "\0".into()),
        Revoke(prefix) => AuthCommand::RoleRevokePermission {
            role: ROLE.into(),
            key: prefix.into(),
            range_end: end_of(prefix),
        },
        DeleteRole => AuthCommand::RoleDelete { role: ROLE.into() },
    };
    loop {
        match plan_role_change(&store.state(), ROLE, change.clone())? {
            RoleStep::Announcement(command) => assert!(apply(store, &command)),
            RoleStep::Change(command) => return Ok(command),
        }
    }
}

/// Returns whether the command has taken effect.
fn apply(store: &mut Store, command: &Command) -> bool {
    was_applied(&store.apply(0, &Caller::internal(), command).unwrap()).unwrap()
}

fn take(store: &mut Store, step: Step) {
    let command = prepare(store, step).unwrap();
    assert!(apply(store, &command), "{step:?}");
}

fn store_after(steps: &[Step]) -> Store {
    let mut store = Store::new();
    let add_role = Command::Auth(AuthCommand::RoleAdd { role: ROLE.into() });
    store.apply(0, &Caller::internal(), &add_role).unwrap();
    for step in steps {
        take(&mut store, *step);
    }
    store
}

#[test]
fn of_two_steps_that_together_expose_a_value_the_stalled_one_fails() {
    let rows: [(&[Step], Step, Step); 7] = [
        (&[], Propose, Read("/")),
        (&[], Propose, Read("/_cfgstore/change/")),
        (&[Read("app/"), Read("/")], Propose, Revoke("app/")),
        (&[Read("app/"), Read("/")], Propose, Write("app/")),
        (&[Propose], Release, Read("/_cfgstore/canary/")),
        (&[Read("app/"), Propose], Read("/"), Revoke("app/")),
        (&[Read("app/"), Propose], Read("/"), Write("app/")),
    ];
    for (earlier, one, other) in rows {
        for (stalled, overtaking) in [(one, other), (other, one)] {
            let mut store = store_after(earlier);
            let late = prepare(&mut store, stalled).unwrap();
            take(&mut store, overtaking);
            assert!(!apply(&mut store, &late), "{stalled:?} after {overtaking:?}");
            assert!(
                prepare(&mut store, stalled).is_err(),
                "{stalled:?} after {overtaking:?}"
            );
        }
    }
}

#[test]
fn a_guard_of_a_later_version_is_no_announcement_but_is_cleared_like_one() {
    let mut store = store_after(&[]);
    let put = Put::new(GUARD_KEY.into(), r#"{"version":2,"is_changing":true}"#.into());
    let txn = Txn {
        success: vec![TxnOp::Put(put)],
        ..Txn::default()
    };
    let changes = Vec::new();
    let announcement = Command::AuthTxn(cfgstore_store::AuthTxn { txn, changes });
    assert!(apply(&mut store, &announcement));

    let exposing = grant(PermissionKind::Read, "/", prefix_range_end(b"/"));
    let step = plan_role_change(&store.state(), ROLE, exposing).unwrap();
    assert!(matches!(step, RoleStep::Announcement(_)));

    let late = prepare(&mut store, Propose).unwrap();
    take(&mut store, Read("/shop/"));
    assert!(!apply(&mut store, &late));
}

#[test]
fn a_store_with_only_roles_counts_as_unwritten() {
    assert!(is_store_unwritten(&store_after(&[Read("/")]).state()));
    assert!(!is_store_unwritten(&store_after(&[Propose]).state()));
}

#[test]
fn a_stalled_grant_fails_if_its_role_has_been_deleted() {
    let mut store = store_after(&[Read("app/"), Propose]);
    let late = prepare(&mut store, Read("/")).unwrap();
    take(&mut store, DeleteRole);
    assert!(!apply(&mut store, &late));
}

#[test]
fn a_harmless_change_of_a_role_creates_no_revision_and_stops_no_proposal() {
    let rows: [(&[Step], Step); 7] = [
        (&[], Read("/shop/")),
        (&[], Write("/")),
        (&[], ReadAllKeys),
        (&[Read("/shop/")], Revoke("/shop/")),
        (&[Read("app/"), Read("/")], Read("blog/")),
        (&[Read("app/"), Read("/")], Revoke("/")),
        (&[Read("app/"), Read("/")], DeleteRole),
    ];
    for (earlier, change) in rows {
        let mut store = store_after(earlier);
        let late = prepare(&mut store, Propose).unwrap();
        let revision = store.revision();
        take(&mut store, change);
        assert_eq!(store.revision(), revision, "{change:?}");
        assert!(apply(&mut store, &late), "{change:?}");
    }
}
