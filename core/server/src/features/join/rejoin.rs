//! Gives a registered machine the role and rights of a token.
//!
//! Its key stays valid through every step, so that its programs keep their values and locks. A member with a new address
//! or without its log leaves the membership and is added again, because Raft must not count on what it once promised.

use std::collections::BTreeSet;

use cfgstore_client::{cause, environment::Name};
use cfgstore_join::{Address, Kind, enroll, now, pb};
use cfgstore_replica::MemberInfo;
use cfgstore_store::{AuthCommand, Caller, ROOT, State};
use tonic::{Code, Status};

use super::enrollment::{make_room, unknown_token};
use super::records::{self, Identity, Records, TokenRecord};
use super::tokens::ALL_KEYS_ROLE;
use super::{Join, status_of};
use crate::errors::{self, refusal};
use crate::features::{sign_on, status::probe};
use crate::secrets::grants::Grant;

fn wanted_roles(state: &State, old: &Identity, (id, token): (&str, &TokenRecord)) -> BTreeSet<String> {
    let (held, mut roles) = (old.roles(state), BTreeSet::from_iter(token.roles.clone()));
    // A repetition must not undo what an administrator has granted or revoked since.
    if old.token == id && !old.is_changing {
        return held;
    }
    // Nor must a fresh token with the same options. Without a record of those, the roles that tokens create stand for them.
    let is_of_token = |it: &&String| it.starts_with("prefix:") || *it == ALL_KEYS_ROLE || roles.contains(*it);
    let previous = old
        .token_roles
        .clone()
        .or_else(|| Some(records::token(state, &old.token)?.roles));
    let previous = previous.unwrap_or_else(|| held.iter().filter(is_of_token).cloned().collect());
    if previous == token.roles && old.kind == token.kind && !old.is_changing {
        return &held | &roles;
    }
    // A member has the master key anyway, so withholding data keys would only stop its applications.
    let grants = BTreeSet::from_iter(state.environments().map(|it| Grant::Decrypt.role(it)));
    if token.kind == Kind::Member && roles.is_disjoint(&grants) {
        roles.extend(&held & &grants);
    }
    roles
}

/// Fails if the new `roles` would take the machine's sites down.
fn keep_needed(
    state: &State,
    request: &pb::JoinRequest,
    old: &Identity,
    kind: Kind,
    roles: &mut BTreeSet<String>,
) -> Result<(), Status> {
    let held = old.roles(state);
    // A member's programs need no role of its user. A future member's agent still serves them for a moment.
    let is_lost = |role: &String| {
        !roles.contains(role) && (held.contains(role) || (old.kind, kind) == (Kind::Member, Kind::Host))
    };
    let of_rules = request
        .rule_roles
        .iter()
        .filter(|it| is_lost(it) && !roles.contains(ROOT) && state.auth().role(it).is_some());
    let of_rules = Vec::from_iter(of_rules.cloned());
    let linked = state
        .environments()
        .filter(|it| request.linked_environments.contains(&it.to_string()));
    let mut lacking = Vec::from_iter(
        linked
            .filter(|it| is_lost(&Grant::Decrypt.role(it)))
            .map(|it| format!("--env {it}")),
    );
    match kind {
        Kind::Member => roles.extend(of_rules),
        _ => lacking.extend(of_rules.iter().map(|it| format!("--role {it}"))),
    }
    refuse_if_lacking(&lacking)
}

/// Like [`keep_needed`], for a machine that takes a new identity. Its links may name another cluster's environments.
pub(super) fn check_links(request: &pb::JoinRequest, token: &TokenRecord) -> Result<(), Status> {
    let linked = request
        .linked_environments
        .iter()
        .filter_map(|it| it.parse::<Name>().ok());
    let lacking = linked.filter(|it| !token.roles.contains(&Grant::Decrypt.role(it)));
    refuse_if_lacking(&Vec::from_iter(lacking.map(|it| format!("--env {it}"))))
}

fn refuse_if_lacking(lacking: &[String]) -> Result<(), Status> {
    if !lacking.is_empty() {
        let message = cause!("the token lacks what this host's links or access rules need");
        let hint = format!("create one with {} too, or first remove them", lacking.join(" "));
        return Err(refusal(Code::FailedPrecondition, message.hint(hint)));
    }
    Ok(())
}

/// Takes one use of the token, unless an earlier attempt has.
fn claim(records: &mut Records, key: &str, new: &Identity) -> Result<(), Status> {
    let mut old = records.identities.remove(key).ok_or_else(records::removed)?;
    let token = records.tokens.get_mut(&new.token).ok_or_else(unknown_token)?;
    if old.token != new.token || token.expires <= now() {
        token.check_usable()?;
        token.uses = token.uses.saturating_add(1);
    }
    make_room(records, new)?;
    (old.token, old.is_changing) = (new.token.clone(), true);
    records.identities.insert(key.to_owned(), old);
    Ok(())
}

impl Join {
    pub(super) async fn readmit(
        &self,
        caller: &Caller,
        request: &pb::JoinRequest,
        (id, token): (&str, &TokenRecord),
    ) -> Result<pb::Enrolled, Status> {
        let public = enroll::verify(request.proof.as_ref(), id).map_err(status_of)?;
        let (key, (mut records, state)) = (&public.fingerprint(), self.records().await?);
        let old = records::valid_identity(&state, key)?;
        if token.kind == Kind::User {
            return Err(Status::permission_denied("this token is for `cfgctl login`"));
        }
        let new = Identity {
            kind: token.kind,
            token: id.to_owned(),
            address: request.address.clone().map(Address::from),
            ..old.clone()
        };
        let (held, mut roles) = (old.roles(&state), wanted_roles(&state, &old, (id, token)));
        let is_safe = keep_needed(&state, request, &old, token.kind, &mut roles);
        let member = self.member_of(&old);
        let stays = old.address == new.address
            && member
                .as_ref()
                .map_or(new.address.is_none(), |it| it.id == request.member_id);
        let finish = |it: &mut Identity| {
            (it.token, it.token_roles, it.is_changing) = (id.to_owned(), Some(token.roles.clone()), false)
        };
        if stays && held == roles && old.kind == new.kind && !old.is_changing && !request.dry_run {
            // With the id, the command can be repeated after the token is gone. A full store must not refuse it now.
            let _ = self.update_identity(key, finish).await;
            return Ok(self.enrolled(public, "")?.1);
        }
        // Nobody has said that this disk is the original.
        if request.ephemeral {
            return Err(Status::already_exists(
                "the token differs from this host's; join under a new name",
            ));
        }
        is_safe?;
        claim(&mut records, key, &new)?;
        self.check_original(&old, request.member_id).await?;
        let leaving = member.filter(|it| !stays && (it.started || old.address != new.address));
        if !stays {
            self.check_membership_change(leaving.as_ref()).await?;
        }
        if request.dry_run {
            return self.check_ports(request, public).await;
        }

        self.update(|records| claim(records, key, &new)).await?;
        if let Some(member) = leaving {
            let removed = self.ctx.member.remove_member(member.id).await;
            removed.map_err(errors::of_membership)?;
        }
        if (old.kind, new.kind) == (Kind::Member, Kind::Host) {
            self.change_auth(AuthCommand::ResetTokenSecret).await?;
        }
        let assume = |it: &mut Identity| {
            (it.kind, it.address) = (new.kind, new.address.clone());
            it.forget_after_secs.take_if(|_| new.kind == Kind::Member);
        };
        self.update_identity(key, assume).await?;
        self.add_member(new.address.as_ref()).await?;
        // Keys that both the old and the new roles cover must stay readable in between.
        for roles in [&held | &roles, roles] {
            sign_on::update_user(&self.ctx, (caller, "join"), &old.user(), &roles).await?;
        }
        self.update_identity(key, finish).await?;
        self.welcome(public)
    }

    /// Keeps the copy of a machine from changing or removing the identity that the original uses.
    pub(super) async fn check_original(&self, identity: &Identity, member_id: u64) -> Result<(), Status> {
        if identity.kind == Kind::User {
            return Err(Status::permission_denied(
                "this key belongs to a login, not to a machine",
            ));
        }
        let mut is_shared = self.hosts.is_shared(&identity.user());
        if let Some(other) = self
            .member_of(identity)
            .filter(|it| it.id != member_id && it.started)
        {
            is_shared |= probe::ask(&self.ctx, &self.mirror, other.id).await.is_some();
        }
        match is_shared {
            true => Err(refusal(
                Code::FailedPrecondition,
                enroll::shared_identity(&identity.name),
            )),
            false => Ok(()),
        }
    }

    async fn check_membership_change(&self, leaving: Option<&MemberInfo>) -> Result<(), Status> {
        // An older leader forgets a member as soon as the membership lacks it.
        let leader = self.ctx.member.status().leader_id.unwrap_or(self.ctx.member_id);
        let report = probe::ask(&self.ctx, &self.mirror, leader).await;
        if report.is_some_and(|it| it.version != env!("CARGO_PKG_VERSION")) {
            let message = cause!("the members run different versions").hint("finish their upgrade first");
            return Err(refusal(Code::FailedPrecondition, message));
        }
        let Some(member) = leaving else { return Ok(()) };
        self.check_remaining(member).await?;
        match member.id == self.ctx.member_id {
            // It could not write the remaining steps.
            true => Err(Status::unavailable(
                "another member must change this one; check that it reaches them",
            )),
            false => Ok(()),
        }
    }
}
