//! Keeps a role from reading a key's values in a stored change set, if it may not read the key itself.
//!
//! A change set, a proposal to change several keys, stores their old and new values in *records* below
//! `/_cfgstore/change/`. A gradual release stores each new value, its *candidate*, below `/_cfgstore/canary/`. A
//! permission on `/` covers both places. A value is *exposed* to a role that may read such a copy, but not the key
//! itself. A proposal, the start of a release and a change of a role are each refused if they would expose a value.
//! [`role_guard`] ties each of these checks to its command.

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_common::namespace::{CANARY_PREFIX, CHANGE_PREFIX};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::{Candidate, canary_key};
use cfgstore_server_base::errors;
use cfgstore_store::{
    Access, AlarmKind, AuthCommand, Caller, CheckLimits, Command, Compare, FeatureLevel, KeyRange, Record,
    State, prefix_range_end,
};
use tonic::Status;

use super::role_guard::{self, RoleStep};
use super::wording::{CopyKind, ExposureError, ExposureRemedy};
use super::{proposal_lock, records};
use crate::context::{Context, Done, MAX_PROPOSAL_ATTEMPTS};
use crate::features::history::edit;

/// Fails if a role could read the records of the new change set `id`, but not all of its keys. The proposal must
/// include the returned comparison.
pub fn check_proposal_exposure(
    state: &State,
    id: i64,
    differences: &[pb::Difference],
) -> Result<Compare, Status> {
    for (role, _) in state.auth().roles() {
        let role_caller = caller_with_role(role);
        let access = state.auth().access(&role_caller).map_err(errors::of_auth)?;
        let may_read = |key: &Bytes| access.may_read(KeyRange::Single(key));
        if records::keys(id).iter().any(may_read)
            && let Some(key) = first_exposed_key(differences, may_read)
        {
            return Err(ExposureError::Proposal { role, key }.into());
        }
    }
    Ok(role_guard::require_unchanged_roles(state))
}

/// Fails if a role could read the candidate of a key, but not the key. The start of the release must include the
/// returned comparison.
pub fn check_candidate_exposure(state: &State, differences: &[pb::Difference]) -> Result<Compare, Status> {
    for (role, _) in state.auth().roles() {
        let role_caller = caller_with_role(role);
        let access = state.auth().access(&role_caller).map_err(errors::of_auth)?;
        let may_read = |key: &[u8]| access.may_read(KeyRange::Single(key));
        let is_safe = |key: &Bytes| may_read(key) || !may_read(&canary_key(key));
        if let Some(key) = first_exposed_key(differences, is_safe) {
            return Err(ExposureError::Release { role, key }.into());
        }
    }
    Ok(role_guard::require_unchanged_roles(state))
}

/// Proposes a change of users or roles to Raft, unless it would expose a value.
///
/// Both grants and revocations can expose one, in two ways: the role gains the right to read a copy, or it loses the
/// right to read the key. Even a grant can take a right away, because it replaces the permission on the same range.
pub(crate) async fn change_auth(ctx: &Context, caller: Caller, command: AuthCommand) -> Result<Done, Status> {
    // A deletion exposes nothing, but the check of an overlapping grant may rest on the role's permissions.
    let (AuthCommand::RoleGrantPermission { role, .. }
    | AuthCommand::RoleRevokePermission { role, .. }
    | AuthCommand::RoleDelete { role }) = &command
    else {
        return ctx.propose(caller, Command::Auth(command)).await;
    };

    // This refuses callers other than root, so that they never queue for the lock. It also fails at once if there is no
    // quorum.
    ctx.read_as_root(&caller).await?;
    proposal_lock::with_lock(ctx, Box::pin(change_role(ctx, &caller, role, &command))).await
}

/// Checks and proposes the change of a role until nothing that could void the check comes between the two.
async fn change_role(
    ctx: &Context,
    caller: &Caller,
    role: &str,
    command: &AuthCommand,
) -> Result<Done, Status> {
    for _ in 0..MAX_PROPOSAL_ATTEMPTS {
        let state = ctx.read_as_root(caller).await?;
        let refuses_transactions = state.has_alarm(AlarmKind::Corrupt)
            || state.feature_level() < FeatureLevel::BASELINE
            || ctx.successor().is_some();
        let planning = {
            let role = role.to_owned();
            let command = command.clone();
            move || plan_role_change(&state, &role, command)
        };
        // The check waits for a free worker thread instead of failing. Otherwise a client could prevent the revocation
        // of its own rights by keeping all workers busy.
        let step = ctx.short_work.run_when_free(planning).await??;

        // Such a store takes no proposal either, and its rights must remain revocable.
        if refuses_transactions {
            return ctx.propose(caller.clone(), Command::Auth(command.clone())).await;
        }
        let (RoleStep::Announcement(next) | RoleStep::Change(next)) = &step;
        let done = ctx.propose_authorized(CheckLimits::NONE, caller, next).await?;
        if matches!(step, RoleStep::Change(_)) && edit::was_applied(&done.outcome)? {
            return Ok(done);
        }
    }
    Err(errors::contention(
        cause!("other writes came first in each attempt").hint("the role was not changed, try again"),
    ))
}

/// Fails if `command` is invalid, or would expose a stored value to `role`.
fn plan_role_change(state: &State, role: &str, command: AuthCommand) -> Result<RoleStep, Status> {
    let changed = state.auth().after(&command).map_err(errors::of_auth)?;
    let role_caller = caller_with_role(role);
    if let (Ok(before), Ok(after)) = (state.auth().access(&role_caller), changed.access(&role_caller)) {
        check_no_new_exposure(state, before, after)?;
    }
    Ok(role_guard::plan_step(state, command, changed.role(role)))
}

/// Fails if a role's access `after` a change exposes a stored value that its access `before` did not. Values that are
/// exposed already are ignored, because they must not block the changes that fix the exposure.
fn check_no_new_exposure(state: &State, before: Access<'_>, after: Access<'_>) -> Result<(), Status> {
    let may_read = |access: Access<'_>, key: &[u8]| access.may_read(KeyRange::Single(key));
    let becomes_exposed = |record_key: &[u8], key: &[u8]| {
        let is_exposed = |access| may_read(access, record_key) && !may_read(access, key);
        !is_exposed(before) && is_exposed(after)
    };

    // Check the candidates of releases.
    for record in retained_records(state, after, CANARY_PREFIX) {
        let key = &record.key()[CANARY_PREFIX.len()..];
        if let Some(candidate) = Candidate::decode(record.value())
            && becomes_exposed(record.key(), key)
        {
            return Err(role_change_error(
                state,
                CopyKind::Candidate,
                key,
                candidate.release,
            ));
        }
    }

    // Check the change sets. Each has two records, and the right to read either counts as reading its values.
    for record in retained_records(state, after, CHANGE_PREFIX) {
        let Some(id) = records::id_of_entries(record.key()) else {
            continue;
        };
        if let Some(readable_key) = records::keys(id).iter().find(|key| may_read(after, key))
            && let Some(differences) = records::decode_entries(record)
            && let Some(exposed) = differences
                .iter()
                .find(|difference| becomes_exposed(readable_key, &difference.key))
        {
            return Err(role_change_error(state, CopyKind::Proposal, &exposed.key, id));
        }
    }
    Ok(())
}

/// Returns the server's records below a prefix, unless `access` reaches no key there. Deleted records count until a
/// compaction, because a read can name an earlier revision.
fn retained_records<'a>(state: &'a State, access: Access<'_>, prefix: &[u8]) -> Vec<&'a Record> {
    let end = prefix_range_end(prefix);
    let keys = KeyRange::new(prefix, &end);
    if !access.reaches_any(keys) {
        return Vec::new();
    }

    let mut records = state.retained_puts(keys);
    records.retain(|record| !state.is_redacted(record));
    records
}

/// Returns the error for a change that would let a role read the copy of `key`'s value in the change set `id`.
fn role_change_error(state: &State, copy: CopyKind, key: &[u8], id: i64) -> Status {
    let remedy = match records::get(state, id) {
        Some(_) => ExposureRemedy::EraseAndCompact,
        // The change set is no longer stored, so only old revisions of its records remain.
        None => ExposureRemedy::CompactTo(state.revision()),
    };
    ExposureError::RoleChange {
        copy,
        key,
        id,
        remedy,
    }
    .into()
}

/// Returns a caller that has exactly the rights of one role.
fn caller_with_role(role: &str) -> Caller {
    Caller {
        roles: Some(vec![role.to_owned()]),
        ..Caller::internal()
    }
}

/// Returns the first key for which `is_safe` is false.
fn first_exposed_key(differences: &[pb::Difference], is_safe: impl Fn(&Bytes) -> bool) -> Option<&Bytes> {
    differences
        .iter()
        .map(|difference| &difference.key)
        .find(|key| !is_safe(key))
}

#[cfg(test)]
pub(crate) mod tests;
