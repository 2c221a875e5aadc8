//! The roles viewer, editor and approver of an application or an environment.
//!
//! They are ordinary roles, which the server adds on first use. None reveals secrets: all jobs except reading or copying
//! one work without that, and a link that goes astray must not give away a database's password.

use cfgstore_client::environment::Name;
use cfgstore_store::{
    APPROVER_PREFIX, AuthCommand, AuthTxn, Caller, Command, Permission, PermissionKind, State,
    prefix_range_end,
};
use tonic::Status;

use crate::context::Context;

const MAX_WARNINGS: usize = 10;

#[derive(PartialEq)]
pub(super) struct ReadyRole {
    pub name: &'static str,
    pub description: &'static str,
    prefix: &'static str,
    permission: PermissionKind,
}

const VIEWER: ReadyRole = ReadyRole {
    name: "viewer",
    description: "Sees variables, flags, settings and their history. Secrets stay hidden.",
    prefix: "cfgstore:viewer:",
    permission: PermissionKind::Read,
};
const EDITOR: ReadyRole = ReadyRole {
    name: "editor",
    description: "Makes changes, or proposes them where a review is required. Can replace secrets, but not reveal them.",
    prefix: "cfgstore:editor:",
    permission: PermissionKind::ReadWrite,
};
const APPROVER: ReadyRole = ReadyRole {
    name: "approver",
    description: "Does all that an editor does, and approves other people's changes in protected environments.",
    prefix: APPROVER_PREFIX,
    permission: PermissionKind::ReadWrite,
};
pub(super) const ALL: [ReadyRole; 3] = [VIEWER, EDITOR, APPROVER];

impl ReadyRole {
    pub fn of(&self, scope: &Name) -> String {
        format!("{}{scope}", self.prefix)
    }

    /// An approver is also an editor, so that a rule or a grant for the editors includes them.
    pub fn granted(&self, scope: &Name) -> Vec<String> {
        let editor = (*self == APPROVER).then(|| EDITOR.of(scope));
        editor.into_iter().chain([self.of(scope)]).collect()
    }

    /// Names the rules for which an approver does not count, although they cover keys of the scope.
    pub fn warnings(&self, state: &State, scope: &Name) -> Vec<String> {
        let (own, roles) = (scope.prefix().into_bytes(), self.granted(scope));
        let others = state.protections().iter().filter(|rule| {
            let overlaps = rule.prefix.starts_with(&own) || own.starts_with(&rule.prefix);
            *self == APPROVER && overlaps && rule.approvals > 0 && !rule.accepts(state, &roles)
        });
        let warnings = others.take(MAX_WARNINGS).map(|rule| {
            format!(
                "approving changes below {} needs the role {:?}; grant that too, or let the rule name {}",
                rule.prefix.escape_ascii(),
                rule.role,
                self.of(scope)
            )
        });
        warnings.collect()
    }
}

/// Returns the commands that add a scope's missing roles. One that an administrator has changed stays as it is.
pub(super) fn missing(state: &State, scope: &Name) -> Vec<AuthCommand> {
    let missing = ALL.iter().filter(|it| state.auth().role(&it.of(scope)).is_none());
    let commands = missing.flat_map(|ready| {
        let role = ready.of(scope);
        let permission = Permission {
            kind: ready.permission,
            key: scope.prefix().into(),
            range_end: prefix_range_end(scope.prefix().as_bytes()),
        };
        [
            AuthCommand::RoleAdd { role: role.clone() },
            AuthCommand::RoleGrantPermission { role, permission },
        ]
    });
    commands.collect()
}

/// Adds a scope's roles if `role` is one of them, so that an administrator can name it before the first invitation.
pub(crate) async fn prepare(ctx: &Context, caller: &Caller, role: &str) -> Result<(), Status> {
    let scope_of = |it: &ReadyRole| {
        role.strip_prefix(it.prefix)?
            .parse()
            .ok()
            .filter(|scope| it.of(scope) == role)
    };
    let Some(scope) = ALL.iter().find_map(scope_of) else {
        return Ok(());
    };
    let state = ctx.read_as_root(caller).await?;
    let exists = || ctx.member.state().auth().role(role).is_some();
    if exists() {
        return Ok(());
    }
    let command = Command::AuthTxn(AuthTxn {
        changes: missing(&state, &scope),
        ..AuthTxn::default()
    });
    match ctx.propose(caller.clone(), command).await {
        Err(error) if !exists() => Err(error),
        _ => Ok(()),
    }
}
