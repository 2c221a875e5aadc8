//! The `cfgstore.v1.Protection` service, which manages the rules that the store enforces.

use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_common::namespace::is_reserved;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{
    Auth, AuthTxn, Caller, Command, DeleteRange, KeyRange, Protection, Publication, Put, ROOT, State, Txn,
    TxnOp, prefix_range_end,
};
use tonic::{Code, Response, Status};

use super::fields;
use super::ready_roles::{APPROVER, Additions};
use crate::context::{Context, PUT_COST_BYTES};
use crate::grpc::{Reply, Request};
use crate::{auth, errors};

const MAX_APPROVALS: u32 = 5;
/// Errors quote the prefix, and must fit into a header.
const MAX_PREFIX_BYTES: usize = 1_024;

pub(crate) struct ProtectionService(Arc<Context>);

pub(super) fn start(ctx: &Arc<Context>) -> ProtectionService {
    ProtectionService(ctx.clone())
}

pub(super) fn to_wire(rule: &Protection) -> pb::ProtectionRule {
    let Protection {
        prefix,
        approvals,
        role,
        requires_release,
        compares_responses,
        kill_switch_role,
    } = rule.clone();
    pb::ProtectionRule {
        prefix,
        approvals,
        role,
        require_release: requires_release,
        compare_responses: compares_responses,
        kill_switch_role: Some(kill_switch_role).filter(|role| !role.is_empty()),
        ..pb::ProtectionRule::default()
    }
}

/// Refuses a rule that protects nothing, or that nobody could satisfy.
fn check(rule: &Protection, auth: &Auth) -> Result<(), Status> {
    let invalid = |text: &str| Err(Status::invalid_argument(format!("cfgstore: {text}")));
    if !(1..=MAX_PREFIX_BYTES).contains(&rule.prefix.len()) {
        return invalid(&format!("a protected prefix has 1 to {MAX_PREFIX_BYTES} bytes"));
    }
    if rule.prefix.ends_with(b"*") {
        return invalid("a prefix is not a pattern, and covers all keys that begin with it; leave out the *");
    }
    if is_reserved(&rule.prefix) {
        return invalid("the keys below /_cfgstore/ are cfgstore's own, and cannot be protected");
    }
    if rule.approvals > MAX_APPROVALS {
        return invalid(&format!("a rule can require at most {MAX_APPROVALS} approvals"));
    }
    if rule.approvals > 0 && !auth.is_enabled() {
        return Err(Status::failed_precondition(
            "cfgstore: approvals need authentication; add users and enable it, or require 0 approvals",
        ));
    }
    match rule.role.as_str() {
        "" if rule.approvals > 0 => {
            let scope = String::from_utf8_lossy(&rule.prefix).parse().ok();
            let example = scope
                .map(|it| format!(", such as {}", APPROVER.of(&it)))
                .unwrap_or_default();
            invalid(&format!(
                "a rule with approvals needs the role of the approvers{example}"
            ))
        }
        "" | ROOT => Ok(()),
        role if auth.role(role).is_some() => Ok(()),
        _ => invalid("the role of the approvers does not exist; add it first"),
    }
}

/// A request without the role keeps it. An older client would otherwise remove the kill switch, and nobody would notice
/// before an incident.
fn role_of_kill_switch(
    state: &State,
    auth: &Auth,
    prefix: &[u8],
    asked: Option<String>,
) -> Result<String, Status> {
    let stored = state.protections_of(prefix).find(|rule| rule.prefix == prefix);
    match asked {
        None => Ok(stored
            .map(|rule| rule.kill_switch_role.clone())
            .unwrap_or_default()),
        Some(role) if role.is_empty() || role == ROOT || auth.role(&role).is_some() => Ok(role),
        Some(_) => Err(Status::invalid_argument(
            "cfgstore: the role of the kill switch does not exist; add it first",
        )),
    }
}

/// Says why the role of the nearest kill switch cannot use it below `prefix`.
fn kill_switch_warning(state: &State, prefix: &[u8]) -> Option<String> {
    let role = &state
        .protections_of(prefix)
        .find(|rule| !rule.kill_switch_role.is_empty())?
        .kill_switch_role;
    if role != ROOT && state.auth().role(role).is_none() {
        return Some(format!("The role {role:?} of the kill switch no longer exists."));
    }
    let other = state
        .protections_of(prefix)
        .find(|rule| rule.needs_more_than_change_set() && rule.kill_switch_role != *role)?;
    let [prefix, other] = [prefix, &other.prefix[..]].map(|it| auth::keys_text(KeyRange::Single(it)));
    Some(format!(
        "The role {role:?} is not enough to turn flags off below {prefix}, because the rule of {other} does not name it."
    ))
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
        let shown = auth::keys_text(KeyRange::Single(&prefix));
        request.describe(|_| match &kill_switch_role {
            None => format!("prefix {shown}, {approvals} approvals"),
            Some(role) => format!("prefix {shown}, {approvals} approvals, kill switch {role:?}"),
        });
        let state = self.0.read_as_root(&request.caller()).await?;
        let additions = Additions::plan(&state, &[&role, kill_switch_role.as_deref().unwrap_or_default()])?;
        let kill_switch_role = role_of_kill_switch(&state, &additions.auth, &prefix, kill_switch_role)?;
        let rule = Protection {
            prefix,
            approvals,
            role,
            requires_release: require_release || compare_responses,
            compares_responses: compare_responses,
            kill_switch_role,
        };
        check(&rule, &additions.auth)?;
        // An existing rule guards the keys that could override a field, and may be tightened.
        if state.protections().iter().all(|old| old.prefix != rule.prefix) {
            fields::check(
                &state,
                KeyRange::new(&rule.prefix, &prefix_range_end(&rule.prefix)),
            )?;
        }
        if state.protections().contains(&rule) {
            additions.apply(&self.0, request.caller()).await?;
        } else {
            let put = Put::new(Protection::key(&rule.prefix), rule.value());
            // The store checks this again, but a command raises the feature level even if it fails.
            let checked = move || state.check_new_protection(&put.key, &put.value).map(|()| put);
            let put = self
                .0
                .short_work
                .run(checked)
                .await?
                .map_err(errors::of_command)?;
            self.0
                .check_quota(PUT_COST_BYTES + put.key.len() + put.value.len())
                .await?;
            additions.apply(&self.0, request.caller()).await?;
            if !rule.kill_switch_role.is_empty() {
                // This only raises the feature level, because older members cannot read such a rule.
                self.0
                    .propose(request.caller(), Command::AuthTxn(AuthTxn::default()))
                    .await?;
            }
            self.write(request.caller(), TxnOp::Put(put), Some(&rule)).await?;
        }
        Ok(Response::new(pb::SetProtectionResponse {}))
    }

    pub async fn remove(
        &self,
        request: Request<pb::RemoveProtectionRequest>,
    ) -> Reply<pb::RemoveProtectionResponse> {
        let prefix = &request.get_ref().prefix;
        let shown = auth::keys_text(KeyRange::Single(prefix));
        request.describe(|_| format!("prefix {shown}"));
        let state = self.0.read_as_root(&request.caller()).await?;
        if state.protections().iter().all(|rule| rule.prefix != prefix) {
            return Err(
                cause!("cfgstore: there is no protection rule for the prefix {shown}")
                    .into_status(Code::NotFound),
            );
        }
        let delete = DeleteRange::single(Protection::key(prefix));
        self.write(request.caller(), TxnOp::DeleteRange(delete), None)
            .await?;
        Ok(Response::new(pb::RemoveProtectionResponse {}))
    }

    pub async fn list(
        &self,
        request: Request<pb::ListProtectionRequest>,
    ) -> Reply<pb::ListProtectionResponse> {
        self.0.linearizable().await?;
        let (state, caller) = (self.0.member.state(), request.caller());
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
                    can_compare_responses: true,
                    has_kill_switches: true,
                }))
            })
        };
        self.0.short_work.run(list).await?
    }

    async fn write(&self, caller: Caller, op: TxnOp, rule: Option<&Protection>) -> Result<(), Status> {
        let txn = Txn {
            success: vec![op],
            ..Txn::default()
        };
        // Older members would ignore such a rule, so its command has the feature level that it needs.
        let command = match rule.filter(|rule| rule.requires_release) {
            Some(rule) => Command::Release(Publication {
                txn,
                compares_responses: rule.compares_responses,
                ..Publication::default()
            }),
            None => Command::ServerTxn(txn),
        };
        self.0.propose(caller, command).await.map(drop)
    }
}
