//! The predefined *ready roles* viewer, editor and approver, which exist for each *scope*: an application such as
//! `shop`, or an environment such as `shop/prod`. Each grants the keys below its scope's prefix.
//!
//! They are ordinary roles of the store, with names such as `cfgstore:editor:shop/prod`. The server adds them on first
//! use, usually for the invitation of a new user. None may reveal secrets, because only reading or copying a secret
//! needs that right, and an invitation link that goes astray must not give away a database's password.

mod wording;

use std::sync::Arc;

use cfgstore_client::environment::Name;
use cfgstore_client::{Message, cause};
use cfgstore_server_base::errors;
use cfgstore_store::{
    APPROVER_PREFIX, Auth, AuthCommand, AuthTxn, Caller, Command, KeyRange, Permission, PermissionKind,
    Protection, READ_ONLY_VARIABLES, State, prefix_range_end,
};
use tonic::{Code, Status};

use crate::context::Context;
use crate::secrets::grants::Grant;

/// An invitation gets at most this many warnings of each kind.
const MAX_WARNINGS: usize = 10;

#[derive(PartialEq)]
pub(super) struct ReadyRole {
    pub name: &'static str,
    pub description: &'static str,
    /// The name of the store's role is this prefix and the scope.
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

/// A way in which an invited user gets more or less than the description of the role promises.
enum RoleWarning<'a> {
    /// An administrator has changed the permissions of this role.
    ChangedRole(&'a str),
    /// The user may reveal the secrets of this environment.
    RevealsSecrets(&'a Name),
    /// This rule of protection, which requires approvals for changes below a prefix, does not count those of the user.
    ApprovalsIgnored(&'a Protection),
    /// The kill switch of this rule, which turns feature flags off without approvals, is for the editors of another
    /// scope.
    NoKillSwitch(&'a Protection),
}

impl ReadyRole {
    /// Returns the name of the store's role for a scope.
    pub fn name_for(&self, scope: &Name) -> String {
        format!("{}{scope}", self.prefix)
    }

    /// Returns the store's roles that an invited user gets. An approver is also an editor, so that a rule or a grant
    /// for the editors includes them.
    pub fn granted_roles(&self, scope: &Name) -> Vec<String> {
        if *self == APPROVER {
            vec![EDITOR.name_for(scope), self.name_for(scope)]
        } else {
            vec![self.name_for(scope)]
        }
    }

    /// Returns the one permission with which the role is added for a scope.
    fn permission(&self, scope: &Name) -> Permission {
        Permission {
            kind: self.permission,
            key: scope.prefix().into(),
            range_end: prefix_range_end(scope.prefix().as_bytes()),
        }
    }

    /// Returns a warning for each way in which an invited user would get more or less than the description promises.
    pub fn warnings(&self, state: &State, scope: &Name) -> Vec<String> {
        let roles = self.granted_roles(scope);
        let revealed: Vec<_> = state
            .environments()
            .filter(|environment| Grant::Reveal.is_held(state.auth(), &roles, environment))
            .collect();
        let prefix = scope.prefix().into_bytes();
        let rules = state
            .protections()
            .iter()
            .filter(|rule| rule.prefix.starts_with(&prefix) || rule.covers(&prefix));

        let mut warnings = Vec::new();
        for role in &roles {
            if !self.has_default_permission(state.auth(), role, scope, &revealed) {
                warnings.push(RoleWarning::ChangedRole(role));
            }
        }
        warnings.extend(
            revealed
                .iter()
                .copied()
                .take(MAX_WARNINGS)
                .map(RoleWarning::RevealsSecrets),
        );
        if *self == APPROVER {
            let ignoring = rules
                .clone()
                .filter(|rule| rule.approvals > 0 && !rule.accepts(state, &roles));
            warnings.extend(ignoring.take(MAX_WARNINGS).map(RoleWarning::ApprovalsIgnored));
        }
        if *self != VIEWER {
            // A kill switch accepts only the exact role that it names. An editor of `shop` cannot use a switch for the
            // editors of `shop/prod`, although the name suggests so.
            let for_other_editors = rules.filter(|rule| {
                rule.kill_switch_role.starts_with(EDITOR.prefix) && !roles.contains(&rule.kill_switch_role)
            });
            warnings.extend(
                for_other_editors
                    .take(MAX_WARNINGS)
                    .map(RoleWarning::NoKillSwitch),
            );
        }
        warnings.iter().map(|warning| warning.to_text(scope)).collect()
    }

    /// Returns whether a role has exactly the permission with which it was added. The rights to reveal the secrets of
    /// the environments in `revealed` are left out, because they have their own warning.
    fn has_default_permission(&self, auth: &Auth, role: &str, scope: &Name, revealed: &[&Name]) -> bool {
        let reveals = |permission: &Permission| {
            revealed
                .iter()
                .any(|environment| permission.key == Grant::Reveal.key(environment))
        };
        let permissions = auth.role(role).into_iter().flat_map(|role| role.permissions());
        permissions
            .filter(|permission| !reveals(permission))
            .eq([&self.permission(scope)])
    }
}

/// Parses the name of a scope. One without keys is refused, because it is most likely misspelt.
pub(super) fn parse_existing_scope(state: &State, name: &str) -> Result<Name, Message> {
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
pub(super) fn add_missing_roles_commands(auth: &Auth, scope: &Name) -> Vec<AuthCommand> {
    let mut commands = Vec::new();
    for ready in &ALL {
        let role = ready.name_for(scope);
        if auth.role(&role).is_none() {
            let permission = ready.permission(scope);
            commands.push(AuthCommand::RoleAdd { role: role.clone() });
            commands.push(AuthCommand::RoleGrantPermission { role, permission });
        }
    }
    commands
}

/// Returns the scope of a ready role, or `None` for any other name.
fn scope_of(role: &str) -> Option<Name> {
    ALL.iter().find_map(|ready| {
        let scope = role.strip_prefix(ready.prefix)?.parse().ok();
        // Parsing also accepts other spellings of a scope, but only the canonical one names a ready role.
        scope.filter(|scope| ready.name_for(scope) == role)
    })
}

/// The ready roles that a call names although they have not been added yet.
///
/// A refused call must leave nothing behind. So the call
/// is first checked against [`MissingRoles::auth`], and the roles are only added if it passes.
pub(super) struct MissingRoles {
    /// The users and roles as they will be once these are added.
    pub auth: Arc<Auth>,
    /// The commands that add them.
    changes: Vec<AuthCommand>,
}

impl MissingRoles {
    /// For each of `roles` that is a missing ready role, this finds all missing roles of its scope.
    pub fn find(state: &State, roles: &[&str]) -> Result<MissingRoles, Status> {
        let mut auth = state.auth().clone();
        let mut changes = Vec::new();
        let unknown = roles.iter().filter(|role| state.auth().role(role).is_none());
        for scope in unknown.filter_map(|role| scope_of(role)) {
            parse_existing_scope(state, scope.as_str())
                .map_err(|message| errors::refusal(Code::FailedPrecondition, message))?;
            for change in add_missing_roles_commands(&auth, &scope) {
                auth = auth.after(&change).map_err(errors::of_auth)?;
                changes.push(change);
            }
        }
        Ok(MissingRoles { auth, changes })
    }

    /// Adds the missing roles to the store.
    pub async fn add(&self, ctx: &Context, caller: Caller) -> Result<(), Status> {
        if self.changes.is_empty() {
            return Ok(());
        }
        let command = Command::AuthTxn(AuthTxn {
            changes: self.changes.clone(),
            ..AuthTxn::default()
        });

        // Another call may add them at the same time, so a failure only counts if one is still missing.
        let is_still_missing = |change: &AuthCommand| match change {
            AuthCommand::RoleAdd { role } => ctx.member.state().auth().role(role).is_none(),
            _ => false,
        };
        match ctx.propose(caller, command).await {
            Err(error) if self.changes.iter().any(is_still_missing) => Err(error),
            _ => Ok(()),
        }
    }
}

/// Adds the role that keeps its users from changing variables, unless it is in effect already. That needs a feature
/// level, so it fails while a member is too old or silent.
pub(super) async fn add_read_only_variables(ctx: &Context, caller: Caller) -> Result<(), Status> {
    let is_added = || ctx.member.state().auth().has_read_only_variables();
    if is_added() {
        return Ok(());
    }
    let command = Command::AuthTxn(AuthTxn::add_read_only_variables());
    match ctx.propose(caller, command).await {
        // The command also raises the level if it fails because the role exists.
        Err(error) if !is_added() => Err(wording::cannot_limit_hosts(error)),
        _ => Ok(()),
    }
}

/// If `command` grants a ready role that does not exist yet, this adds the roles of its scope first, unless the command
/// would fail even then. The role that keeps its users from changing variables is added on first use too.
pub(crate) async fn add_roles_before_grant(
    ctx: &Context,
    caller: Caller,
    command: &AuthCommand,
) -> Result<(), Status> {
    match command {
        AuthCommand::UserGrantRole { role, .. } if role == READ_ONLY_VARIABLES => {
            add_read_only_variables(ctx, caller).await
        }
        AuthCommand::UserGrantRole { role, .. } if scope_of(role).is_some() => {
            let missing_roles = MissingRoles::find(&*ctx.read_as_root(&caller).await?, &[role])?;
            missing_roles.auth.after(command).map_err(errors::of_auth)?;
            missing_roles.add(ctx, caller).await
        }
        _ => Ok(()),
    }
}
