//! The `cfgstore.v1.Protection` service, with which root sets and removes the rules of protected prefixes.
//!
//! Below a protected prefix, only the publication of a *change set*, a stored proposal, can write. A rule may also
//! require approvals, or a gradual release that first tries the values on a part of the requests. It may name a role
//! for the *kill switch*, which turns feature flags off without a review.
//!
//! Each rule is stored in a key of the server, and the store enforces it.

mod wording;

use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_client::paths::prefix::is_open_ended;
use cfgstore_common::namespace::is_reserved;
use cfgstore_host::grpc::{Reply, Request, keys_text};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{
    Auth, Caller, Command, DeleteRange, KeyRange, Protection, Put, ROOT, State, Txn, TxnOp, prefix_range_end,
};
use tonic::{Code, Response, Status};

use self::wording::RuleError;
use super::fields;
use super::ready_roles::MissingRoles;
use crate::auth;
use crate::context::{Context, PUT_COST_BYTES};

const MAX_APPROVALS: u32 = 5;
/// The prefix is limited because errors quote it, and must fit into an HTTP header.
const MAX_PREFIX_BYTES: usize = 1_024;

pub(crate) struct ProtectionService {
    ctx: Arc<Context>,
}

pub(super) fn start(ctx: &Arc<Context>) -> ProtectionService {
    ProtectionService { ctx: ctx.clone() }
}

pub(super) fn to_wire(rule: &Protection) -> pb::ProtectionRule {
    let Protection {
        prefix,
        is_subtree,
        approvals,
        role,
        requires_release,
        compares_responses,
        kill_switch_role,
    } = rule.clone();
    pb::ProtectionRule {
        prefix,
        is_subtree,
        approvals,
        role,
        require_release: requires_release,
        compare_responses: compares_responses,
        kill_switch_role: Some(kill_switch_role).filter(|role| !role.is_empty()),
        ..pb::ProtectionRule::default()
    }
}

/// Refuses a rule that protects nothing, or that nobody could satisfy.
fn validate_rule(rule: &Protection, auth: &Auth) -> Result<(), Status> {
    if !(1..=MAX_PREFIX_BYTES).contains(&rule.prefix.len()) {
        return Err(RuleError::PrefixLength {
            max_bytes: MAX_PREFIX_BYTES,
        }
        .into());
    }
    if rule.prefix.ends_with(b"*") {
        return Err(RuleError::PrefixIsPattern.into());
    }
    if is_reserved(&rule.prefix) {
        return Err(RuleError::PrefixIsReserved.into());
    }

    if rule.approvals > MAX_APPROVALS {
        return Err(RuleError::TooManyApprovals { max: MAX_APPROVALS }.into());
    }
    if rule.approvals > 0 && !auth.is_enabled() {
        return Err(RuleError::ApprovalsNeedAuth.into());
    }
    match rule.role.as_str() {
        "" if rule.approvals > 0 => Err(RuleError::MissingApproverRole { prefix: &rule.prefix }.into()),
        "" | ROOT => Ok(()),
        role if auth.role(role).is_some() => Ok(()),
        _ => Err(RuleError::UnknownApproverRole.into()),
    }
}

/// Returns the role of the kill switch for a rule that is being set, or an empty string for no kill switch.
///
/// If the request does not mention the role (`None`), the stored one stays. A script that sets the rule
/// again would otherwise remove the kill switch without anybody noticing before an incident.
fn resolve_kill_switch_role(
    state: &State,
    auth: &Auth,
    prefix: &[u8],
    requested: Option<String>,
) -> Result<String, Status> {
    let stored = state.protections_of(prefix).find(|rule| rule.prefix == prefix);
    match requested {
        None => Ok(stored
            .map(|rule| rule.kill_switch_role.clone())
            .unwrap_or_default()),
        Some(role) if role.is_empty() || role == ROOT || auth.role(&role).is_some() => Ok(role),
        Some(_) => Err(RuleError::UnknownKillSwitchRole.into()),
    }
}

/// Returns a warning if a kill switch would not work below `prefix`. This looks at the nearest covering rule that has
/// one. Its role may have been deleted, or another covering rule may ask for a review and not name that role.
fn kill_switch_warning(state: &State, prefix: &[u8]) -> Option<String> {
    let nearest = state
        .protections_of(prefix)
        .find(|rule| !rule.kill_switch_role.is_empty())?;
    let role = &nearest.kill_switch_role;
    if role != ROOT && state.auth().role(role).is_none() {
        return Some(wording::kill_switch_role_deleted(role));
    }

    let blocking = state
        .protections_of(prefix)
        .find(|rule| rule.needs_more_than_change_set() && rule.kill_switch_role != *role)?;
    Some(wording::kill_switch_blocked(role, prefix, &blocking.prefix))
}

/// The gRPC methods.
impl ProtectionService {
    pub async fn set(&self, request: Request<pb::SetProtectionRequest>) -> Reply<pb::SetProtectionResponse> {
        let pb::ProtectionRule {
            prefix,
            approvals,
            role,
            require_release,
            compare_responses,
            kill_switch_role,
            ..
        } = request.get_ref().rule.clone().unwrap_or_default();
        let prefix_text = keys_text(KeyRange::Single(&prefix));
        request.describe(|_| match &kill_switch_role {
            None => format!("prefix {prefix_text}, {approvals} approvals"),
            Some(role) => format!("prefix {prefix_text}, {approvals} approvals, kill switch {role:?}"),
        });

        // The rule may name predefined roles (viewer, editor or approver), which are only added on first use. So it is
        // checked as if they had been added.
        let state = self.ctx.read_as_root(&request.caller()).await?;
        let missing_roles =
            MissingRoles::find(&state, &[&role, kill_switch_role.as_deref().unwrap_or_default()])?;
        let kill_switch_role =
            resolve_kill_switch_role(&state, &missing_roles.auth, &prefix, kill_switch_role)?;
        // A stored rule keeps its meaning.
        let stored = state.protections().iter().find(|old| old.prefix == prefix);
        let rule = Protection {
            is_subtree: stored.map_or_else(|| is_open_ended(&prefix), |old| old.is_subtree),
            prefix,
            approvals,
            role,
            requires_release: require_release || compare_responses,
            compares_responses: compare_responses,
            kill_switch_role,
        };
        validate_rule(&rule, &missing_roles.auth)?;
        // A new rule must not name a field inside a JSON value, such as `/db/password` if the key `/db` has that field.
        // An existing rule is exempt. It still guards the keys that could override the field, and root must be able to
        // tighten it.
        if stored.is_none() {
            fields::check_not_field_path(
                &state,
                KeyRange::new(&rule.prefix, &prefix_range_end(&rule.prefix)),
            )?;
        }

        // An unchanged rule is not written again, but its roles may be missing.
        if state.protections().contains(&rule) {
            missing_roles.add(&self.ctx, request.caller()).await?;
        } else {
            self.store_rule(state, request.caller(), &rule, &missing_roles)
                .await?;
        }
        Ok(Response::new(pb::SetProtectionResponse {}))
    }

    pub async fn remove(
        &self,
        request: Request<pb::RemoveProtectionRequest>,
    ) -> Reply<pb::RemoveProtectionResponse> {
        let prefix = &request.get_ref().prefix;
        let prefix_text = keys_text(KeyRange::Single(prefix));
        request.describe(|_| format!("prefix {prefix_text}"));
        let state = self.ctx.read_as_root(&request.caller()).await?;
        if state.protections().iter().all(|rule| rule.prefix != prefix) {
            return Err(
                cause!("cfgstore: there is no protection rule for the prefix {prefix_text}")
                    .into_status(Code::NotFound),
            );
        }
        let delete = DeleteRange::single(Protection::key(prefix));
        self.propose_rule_change(request.caller(), TxnOp::DeleteRange(delete))
            .await?;
        Ok(Response::new(pb::RemoveProtectionResponse {}))
    }

    pub async fn list(
        &self,
        request: Request<pb::ListProtectionRequest>,
    ) -> Reply<pb::ListProtectionResponse> {
        self.ctx.linearizable().await?;
        let state = self.ctx.member.state();
        let caller = request.caller();
        let list = move || {
            auth::check(&state, &caller, |access| {
                let is_visible = |rule: &&Protection| {
                    access.reaches_any(KeyRange::new(&rule.prefix, &prefix_range_end(&rule.prefix)))
                };
                let rules = state
                    .protections()
                    .iter()
                    .filter(is_visible)
                    .map(|rule| pb::ProtectionRule {
                        may_kill_flags: state.may_kill_flags(access, &rule.prefix),
                        kill_switch_warning: kill_switch_warning(&state, &rule.prefix).unwrap_or_default(),
                        ..to_wire(rule)
                    })
                    .collect();
                Ok(Response::new(pb::ListProtectionResponse {
                    rules,
                    // These two flags tell clients that this version has those features.
                    can_compare_responses: true,
                    has_kill_switches: true,
                }))
            })
        };
        self.ctx.short_work.run(list).await?
    }

    /// Stores a new or changed rule, after the roles that it needs.
    async fn store_rule(
        &self,
        state: Arc<State>,
        caller: Caller,
        rule: &Protection,
        missing_roles: &MissingRoles,
    ) -> Result<(), Status> {
        // The store makes this check too. It is made here first, so that a refused rule adds no roles.
        let put = Put::new(Protection::key(&rule.prefix), rule.value());
        let checked = move || state.check_new_protection(&put.key, &put.value).map(|()| put);
        let put = self
            .ctx
            .short_work
            .run(checked)
            .await?
            .map_err(errors::of_command)?;
        self.ctx
            .check_quota(PUT_COST_BYTES + put.key.len() + put.value.len())
            .await?;

        missing_roles.add(&self.ctx, caller.clone()).await?;
        self.propose_rule_change(caller, TxnOp::Put(put)).await
    }

    /// Proposes the put or the deletion of a rule.
    async fn propose_rule_change(&self, caller: Caller, op: TxnOp) -> Result<(), Status> {
        let txn = Txn {
            success: vec![op],
            ..Txn::default()
        };
        self.ctx.propose(caller, Command::ServerTxn(txn)).await.map(drop)
    }
}
