//! Lets a machine that has joined already present another token, and gives it the kind and the rights of that token.
//!
//! That is how an application host becomes a member or the reverse, gets other roles, or moves to a new address. The
//! machine's public key stays valid through every step, so that its programs keep their values and locks. A member that
//! has a new address or has lost its Raft log is removed from the membership and added again, because Raft must not
//! rely on the votes and entries that it once acknowledged.
//!
//! A token fixes the *kind* of a machine (a member of the Raft cluster, or an application host) and the roles of its
//! user in the store. An *environment* is a folder of an application's variables, whose secrets need a role to be
//! decrypted. A machine *links* an environment in order to give its variables to a site, and its *local access rules*
//! give roles to its processes.

use std::collections::BTreeSet;

use cfgstore_client::environment::Name;
use cfgstore_join::{Address, Kind, enroll, now, pb};
use cfgstore_replica::MemberInfo;
use cfgstore_server_base::errors::{self, refusal};
use cfgstore_store::{AuthCommand, Caller, READ_ONLY_VARIABLES, ROOT, State};
use tonic::{Code, Status};

use super::enrollment::make_room_for_identity;
use super::records::{self, Identity, JoinRecords, TokenRecord};
use super::roles::ALL_KEYS_ROLE;
use super::wording::{JoinError, MembershipError, TokenError};
use super::{Join, status_from_error};
use crate::features::secrets::rotation::{CausedBy, rotate_lost_keys};
use crate::features::{sign_on, status::probe};
use crate::secrets::grants::Grant;

/// Returns the roles that a machine's user should have after it has presented a token.
fn wanted_roles(state: &State, old: &Identity, token_id: &str, token: &TokenRecord) -> BTreeSet<String> {
    let held = old.roles(state);
    let mut roles = BTreeSet::from_iter(token.roles.clone());

    // Repeating a completed join must not undo what an administrator has granted or revoked since.
    if old.token == token_id && !old.is_changing {
        return held;
    }
    // A fresh token with the same keys takes nothing away either. It only decides whether variables may be changed.
    let gives_rights = |role: &&String| *role != READ_ONLY_VARIABLES;
    let previous = roles_of_previous_token(state, old, &held, &roles);
    // `--env` also gives the Composer package's keys, which the same options did not give in version 0.6.0.
    let is_implied = |role: &String| role.ends_with(".state/") || role.starts_with("cfgstore:keys:");
    let loses_nothing = previous
        .iter()
        .filter(gives_rights)
        .all(|role| roles.contains(role));
    let mut added = roles
        .iter()
        .filter(gives_rights)
        .filter(|role| !previous.contains(role));
    let has_same_options = loses_nothing && added.all(is_implied);
    if has_same_options && old.kind == token.kind && !old.is_changing {
        let is_kept = |role: &&String| gives_rights(role) || !token.writes_variables;
        roles.extend(held.iter().filter(is_kept).cloned());
        return roles;
    }

    // If a member's token names no environment, the member keeps those that it could decrypt. It has the master key
    // anyway, so withholding their data keys would only stop its applications.
    let decrypting_roles: BTreeSet<_> = state
        .environments()
        .map(|environment| Grant::Decrypt.role(environment))
        .collect();
    if token.kind == Kind::Member && roles.is_disjoint(&decrypting_roles) {
        roles.extend(&held & &decrypting_roles);
    }
    roles
}

/// Returns the roles of the token with which a machine has joined.
fn roles_of_previous_token(
    state: &State,
    old: &Identity,
    held: &BTreeSet<String>,
    of_new_token: &BTreeSet<String>,
) -> Vec<String> {
    if let Some(roles) = &old.token_roles {
        return roles.clone();
    }
    if let Some(token) = records::read_token(state, &old.token) {
        return token.roles;
    }

    // The identity is from an old version, and its token has been deleted. So guess: take those of the machine's roles
    // that a token could have given.
    let is_from_token = |role: &&String| {
        role.starts_with("prefix:") || *role == ALL_KEYS_ROLE || of_new_token.contains(*role)
    };
    held.iter().filter(is_from_token).cloned().collect()
}

/// Makes sure that the new `roles` include those that the machine's links and local access rules need, because its
/// sites would otherwise go down. Fails if one is missing. The exception is a member, whose token cannot name roles:
/// the roles of its rules are added to `roles` instead.
fn keep_needed_roles(
    state: &State,
    request: &pb::JoinRequest,
    old: &Identity,
    new_kind: Kind,
    roles: &mut BTreeSet<String>,
) -> Result<(), Status> {
    // A role is lost if the new roles lack it, and the machine may have relied on it. A host relies on the roles that
    // it holds. A member's programs are not limited to its user's roles, so a member that becomes a host may have
    // relied on any role. Even a host that becomes a member is checked, because it serves its programs as a host for a
    // moment longer.
    let held = old.roles(state);
    let becomes_host = old.kind == Kind::Member && new_kind == Kind::Host;
    let is_lost = |role: &String| !roles.contains(role) && (held.contains(role) || becomes_host);

    // The role root includes every other, and a role that does not exist cannot be lost.
    let lost_by_rules: Vec<_> = request
        .rule_roles
        .iter()
        .filter(|role| is_lost(role) && !roles.contains(ROOT) && state.auth().role(role).is_some())
        .cloned()
        .collect();
    let mut missing_options: Vec<_> = state
        .environments()
        .filter(|environment| request.linked_environments.contains(&environment.to_string()))
        .filter(|environment| is_lost(&Grant::Decrypt.role(environment)))
        .map(|environment| format!("--env {environment}"))
        .collect();

    if new_kind == Kind::Member {
        roles.extend(lost_by_rules);
    } else {
        missing_options.extend(lost_by_rules.iter().map(|role| format!("--role {role}")));
    }
    check_no_missing_options(&missing_options)
}

/// Fails if a machine that takes a new identity links an environment that its token cannot decrypt. Unlike
/// [`keep_needed_roles`], this also counts unknown environments, because the links may be from another cluster.
pub(super) fn check_token_covers_links(request: &pb::JoinRequest, token: &TokenRecord) -> Result<(), Status> {
    let missing_options: Vec<_> = request
        .linked_environments
        .iter()
        .filter_map(|name| name.parse::<Name>().ok())
        .filter(|environment| !token.roles.contains(&Grant::Decrypt.role(environment)))
        .map(|environment| format!("--env {environment}"))
        .collect();
    check_no_missing_options(&missing_options)
}

/// Fails if there are options of `cfgctl token create` that the token would have needed.
fn check_no_missing_options(missing_options: &[String]) -> Result<(), Status> {
    if !missing_options.is_empty() {
        return Err(TokenError::LacksOptions { missing_options }.into());
    }
    Ok(())
}

/// Takes one use of the new token, unless an earlier attempt has, and marks the identity as changing.
fn begin_rejoin(records: &mut JoinRecords, key: &str, new: &Identity) -> Result<(), Status> {
    // The record is removed for the moment, so that `make_room_for_identity` does not find its own name and address
    // taken.
    let mut old = records.identities.remove(key).ok_or(JoinError::Removed)?;
    let token = records.tokens.get_mut(&new.token).ok_or(TokenError::Unknown)?;
    if old.token != new.token || token.expires <= now() {
        records::check_usable(token)?;
        token.uses = token.uses.saturating_add(1);
    }
    make_room_for_identity(records, new)?;

    old.token = new.token.clone();
    old.is_changing = true;
    records.identities.insert(key.to_owned(), old);
    Ok(())
}

impl Join {
    /// Gives the owner of a registered key the kind, the address and the roles that a token and its request name.
    pub(super) async fn readmit(
        &self,
        caller: &Caller,
        request: &pb::JoinRequest,
        token_id: &str,
        token: &TokenRecord,
    ) -> Result<pb::Enrolled, Status> {
        let public_key = enroll::verify_proof(request.proof.as_ref(), token_id).map_err(status_from_error)?;
        let key = &public_key.fingerprint();
        let (mut records, state) = self.load_records().await?;
        let old = records::find_valid_identity(&state, key)?;
        if token.kind == Kind::User {
            return Err(TokenError::OnlyForLogin.into());
        }

        // Work out what would change.
        let new = Identity {
            kind: token.kind,
            token: token_id.to_owned(),
            address: request.address.clone().map(Address::from),
            ..old.clone()
        };
        let old_roles = old.roles(&state);
        let mut new_roles = wanted_roles(&state, &old, token_id, token);
        // This may add to `new_roles`. Its error only counts below, if anything changes.
        let needed_roles_check = keep_needed_roles(&state, request, &old, token.kind, &mut new_roles);
        let member = self.member_of(&old);
        let keeps_membership = old.address == new.address
            && match &member {
                // A member that has lost its log no longer knows its id.
                Some(member) => member.id == request.member_id,
                None => new.address.is_none(),
            };
        let finish = |stored: &mut Identity| {
            stored.token = token_id.to_owned();
            stored.token_roles = Some(token.roles.clone());
            stored.writes_variables = token.writes_variables;
            stored.is_changing = false;
        };

        // If nothing changes, only the token is noted, so that the command can be repeated after the token is gone.
        let changes_nothing =
            keeps_membership && old_roles == new_roles && old.kind == new.kind && !old.is_changing;
        if changes_nothing && !request.dry_run {
            // A full store must not make the command fail now.
            let _ = self.update_identity(key, finish).await;
            let no_certificate = "";
            let (_, enrolled) = self.enrollment_response(public_key, no_certificate)?;
            return Ok(enrolled);
        }

        // Check the change. An ephemeral host, such as a container, joins by itself. No person has then confirmed that
        // its disk is the original and not a copy, so it must not change the identity.
        if request.ephemeral {
            return Err(JoinError::EphemeralHostCannotRejoin.into());
        }
        needed_roles_check?;
        // This only changes a copy of the records, to see whether that works.
        begin_rejoin(&mut records, key, &new)?;
        self.check_not_cloned(&old, request.member_id).await?;
        let mut leaving = None;
        if !keeps_membership {
            // A member that an earlier attempt has added at the new address, and that has not started yet, stays.
            leaving = member.filter(|member| member.started || old.address != new.address);
            self.check_membership_change(leaving.as_ref()).await?;
        }
        if request.dry_run {
            return self.check_ports(request, public_key).await;
        }

        // Make the change. The identity stays marked as changing until the last step.
        self.restore_limiting_role(&token.roles).await?;
        self.update_records(|records| begin_rejoin(records, key, &new))
            .await?;
        self.change_membership(key, &old, &new, leaving).await?;
        // The user first gets the union of both sets of roles, and then loses the old ones. So a key of the store that
        // both sets cover stays readable throughout.
        for roles in [&old_roles | &new_roles, new_roles] {
            sign_on::set_user_roles(&self.ctx, (caller, "join"), &old.user(), &roles).await?;
        }
        let rotation = rotate_lost_keys(&self.ctx, state.auth(), CausedBy::Host).await;
        self.update_identity(key, finish).await?;
        Ok(pb::Enrolled {
            rotation: Some(rotation),
            ..self.join_response(public_key)?
        })
    }

    /// Removes `leaving` from Raft's membership, records the new kind and address, and adds a member at that address.
    async fn change_membership(
        &self,
        key: &str,
        old: &Identity,
        new: &Identity,
        leaving: Option<MemberInfo>,
    ) -> Result<(), Status> {
        if let Some(member) = leaving {
            let removed = self.ctx.member.remove_member(member.id).await;
            removed.map_err(errors::of_membership)?;
        }
        // A former member knows the secret that signs people's session tokens, so that is replaced.
        if old.kind == Kind::Member && new.kind == Kind::Host {
            self.change_auth(AuthCommand::ResetTokenSecret).await?;
        }

        let record_kind_and_address = |stored: &mut Identity| {
            stored.kind = new.kind;
            stored.address = new.address.clone();
            // A member is never ephemeral.
            if new.kind == Kind::Member {
                stored.forget_after_secs = None;
            }
        };
        self.update_identity(key, record_kind_and_address).await?;
        self.add_member(new.address.as_ref()).await
    }

    /// Fails if two machines use an identity, so that a clone cannot change or remove that of the original. `member_id`
    /// is the caller's own id in Raft's membership.
    pub(super) async fn check_not_cloned(&self, identity: &Identity, member_id: u64) -> Result<(), Status> {
        if identity.kind == Kind::User {
            return Err(JoinError::NotAMachine.into());
        }

        // Two machines share the identity if both report under it, or if it belongs to another member that responds.
        let mut is_shared = self.hosts.is_identity_shared(&identity.user());
        if let Some(member) = self.member_of(identity)
            && member.id != member_id
            && member.started
        {
            is_shared |= probe::fetch_report(&self.ctx, &self.mirror, member.id)
                .await
                .is_some();
        }
        if is_shared {
            return Err(refusal(
                Code::FailedPrecondition,
                enroll::duplicate_identity_message(&identity.name),
            ));
        }
        Ok(())
    }

    /// Fails unless this member can change the membership now, and remove `leaving` from it.
    async fn check_membership_change(&self, leaving: Option<&MemberInfo>) -> Result<(), Status> {
        let Some(member) = leaving else { return Ok(()) };
        self.check_removable(member).await?;
        // A member that has removed itself could not write the remaining steps.
        if member.id == self.ctx.member_id {
            return Err(MembershipError::CannotChangeItself.into());
        }
        Ok(())
    }
}
