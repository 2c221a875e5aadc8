//! The roles viewer, editor and approver of an application or an environment.
//!
//! They are ordinary roles, which the server adds on first use. None reveals secrets: all jobs except reading or copying
//! one work without that, and a link that goes astray must not give away a database's password.

use std::sync::Arc;

use cfgstore_client::environment::Name;
use cfgstore_client::{Message, cause};
use cfgstore_store::{
    APPROVER_PREFIX, Auth, AuthCommand, AuthTxn, Caller, Command, KeyRange, Permission, PermissionKind,
    State, prefix_range_end,
};
use tonic::{Code, Status};

use crate::context::Context;
use crate::errors;
use crate::secrets::grants::Grant;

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
pub(super) const APPROVER: ReadyRole = ReadyRole {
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

    fn permission(&self, scope: &Name) -> Permission {
        Permission {
            kind: self.permission,
            key: scope.prefix().into(),
            range_end: prefix_range_end(scope.prefix().as_bytes()),
        }
    }

    /// Says where an invited user would get more or less than the description promises.
    pub fn warnings(&self, state: &State, scope: &Name) -> Vec<String> {
        let (auth, own, roles) = (state.auth(), scope.prefix().into_bytes(), self.granted(scope));
        let revealed = Vec::from_iter(
            state
                .environments()
                .filter(|it| Grant::Reveal.is_held(auth, &roles, it)),
        );
        let usual = self.permission(scope);
        let is_changed = |role: &&String| {
            let all = auth.role(role).into_iter().flat_map(|it| it.permissions());
            !all.filter(|it| revealed.iter().all(|name| it.key != Grant::Reveal.key(name)))
                .eq([&usual])
        };
        let changed = roles.iter().filter(is_changed).map(|role| {
            format!("the permissions of this role were changed; check them with `cfgctl role get {role}`")
        });
        let secrets = revealed
            .iter()
            .map(|it| format!("this role may also reveal the secrets of {it}"));
        let others = state.protections().iter().filter(|rule| {
            let overlaps = rule.prefix.starts_with(&own) || own.starts_with(&rule.prefix);
            *self == APPROVER && overlaps && rule.approvals > 0 && !rule.accepts(state, &roles)
        });
        let approvals = others.take(MAX_WARNINGS).map(|rule| {
            format!(
                "this user's approvals will not count below {}, which needs the role {:?}; grant that too, or let the \
                 rule name {}",
                rule.prefix.escape_ascii(),
                rule.role,
                self.of(scope)
            )
        });
        // A kill switch counts only the role that it names, although "editor of shop" sounds as if it covered shop/prod.
        let for_other_editors = state.protections().iter().filter(|rule| {
            let overlaps = rule.prefix.starts_with(&own) || own.starts_with(&rule.prefix);
            let role = &rule.kill_switch_role;
            *self != VIEWER && overlaps && role.starts_with(EDITOR.prefix) && !roles.contains(role)
        });
        let kill_switches = for_other_editors.take(MAX_WARNINGS).map(|rule| {
            format!(
                "this user cannot use the kill switch below {}, which needs the role {}; grant that too, or let the \
                 rule name {}",
                rule.prefix.escape_ascii(),
                rule.kill_switch_role,
                EDITOR.of(scope)
            )
        });
        changed
            .chain(secrets.take(MAX_WARNINGS))
            .chain(approvals)
            .chain(kill_switches)
            .collect()
    }
}

/// A scope without keys is most likely misspelt.
pub(super) fn find_scope(state: &State, name: &str) -> Result<Name, Message> {
    let has_keys = |scope: &Name| {
        let prefix = scope.prefix().into_bytes();
        super::fields::has_key(state, KeyRange::new(&prefix, &prefix_range_end(&prefix)))
    };
    name.parse().ok().filter(has_keys).ok_or_else(|| {
        cause!("there is no application or environment {name:?}")
            .hint("name one that has keys, such as shop or shop/prod")
    })
}

/// Returns the commands that add a scope's missing roles. One that an administrator has changed stays as it is.
pub(super) fn missing(auth: &Auth, scope: &Name) -> Vec<AuthCommand> {
    let missing = ALL.iter().filter(|it| auth.role(&it.of(scope)).is_none());
    let commands = missing.flat_map(|ready| {
        let (role, permission) = (ready.of(scope), ready.permission(scope));
        [
            AuthCommand::RoleAdd { role: role.clone() },
            AuthCommand::RoleGrantPermission { role, permission },
        ]
    });
    commands.collect()
}

fn scope_of(role: &str) -> Option<Name> {
    ALL.iter().find_map(|it| {
        role.strip_prefix(it.prefix)?
            .parse()
            .ok()
            .filter(|scope| it.of(scope) == role)
    })
}

/// The ready roles that a call names before their first invitation. Adding them raises the feature level for good, so
/// the call is checked first.
pub(super) struct Additions {
    /// The users and roles afterwards.
    pub auth: Arc<Auth>,
    changes: Vec<AuthCommand>,
}

impl Additions {
    pub fn plan(state: &State, roles: &[&str]) -> Result<Additions, Status> {
        let (mut auth, mut changes) = (state.auth().clone(), Vec::new());
        for scope in roles
            .iter()
            .filter(|it| state.auth().role(it).is_none())
            .filter_map(|it| scope_of(it))
        {
            find_scope(state, scope.as_str()).map_err(|it| errors::refusal(Code::FailedPrecondition, it))?;
            for change in missing(&auth, &scope) {
                auth = auth.after(&change).map_err(errors::of_auth)?;
                changes.push(change);
            }
        }
        Ok(Additions { auth, changes })
    }

    pub async fn apply(&self, ctx: &Context, caller: Caller) -> Result<(), Status> {
        // Another call may add them at the same time.
        let is_missing = |it: &AuthCommand| matches!(it, AuthCommand::RoleAdd { role } if ctx.member.state().auth().role(role).is_none());
        if self.changes.is_empty() {
            return Ok(());
        }
        let command = Command::AuthTxn(AuthTxn {
            changes: self.changes.clone(),
            ..AuthTxn::default()
        });
        match ctx.propose(caller, command).await {
            Err(error) if self.changes.iter().any(is_missing) => Err(error),
            _ => Ok(()),
        }
    }
}

/// Adds the ready role that `command` grants, unless the command would fail even then.
pub(crate) async fn prepare(ctx: &Context, caller: Caller, command: &AuthCommand) -> Result<(), Status> {
    match command {
        AuthCommand::UserGrantRole { role, .. } if scope_of(role).is_some() => {
            let additions = Additions::plan(&*ctx.read_as_root(&caller).await?, &[role])?;
            additions.auth.after(command).map_err(errors::of_auth)?;
            additions.apply(ctx, caller).await
        }
        _ => Ok(()),
    }
}
