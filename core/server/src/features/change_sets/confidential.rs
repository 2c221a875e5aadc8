//! Keeps a role from reading values in a stored change set whose keys it may not read.
//!
//! The records are keys below `/_cfgstore/change/`, which a permission on `/` covers. So neither a proposal nor a change
//! of a role may create such a case.

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_common::namespace::{CANARY_PREFIX, CHANGE_PREFIX};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::{Candidate, canary_key};
use cfgstore_store::{Access, AuthCommand, Caller, Command, KeyRange, State, prefix_range_end};
use tonic::{Code, Status};

use super::{records, turn};
use crate::context::{Context, Done};
use crate::{auth, errors};

pub fn check_proposal(state: &State, id: i64, differences: &[pb::Difference]) -> Result<(), Status> {
    for (role, _) in state.auth().roles() {
        let narrowed = with_only(role);
        let access = state.auth().access(&narrowed).map_err(errors::of_auth)?;
        let may_read = |key: &Bytes| access.may_read(KeyRange::Single(key));
        if records::keys(id).iter().any(may_read)
            && let Some(hidden) = first_hidden(differences, may_read)
        {
            return Err(cause!(
                "cfgstore: the role {role:?} may read the proposals below /_cfgstore/change/, but \
                 not {hidden}"
            )
            .hint("ask an administrator to narrow the role, or to let it read that key")
            .into_status(Code::FailedPrecondition));
        }
    }
    Ok(())
}

/// A candidate is a key below `/_cfgstore/canary/`, which a permission can cover too.
pub fn check_candidates(state: &State, differences: &[pb::Difference]) -> Result<(), Status> {
    for (role, _) in state.auth().roles() {
        let narrowed = with_only(role);
        let access = state.auth().access(&narrowed).map_err(errors::of_auth)?;
        let may_read = |key: &[u8]| access.may_read(KeyRange::Single(key));
        if let Some(hidden) = first_hidden(differences, |key| may_read(key) || !may_read(&canary_key(key))) {
            return Err(cause!(
                "cfgstore: the role {role:?} may read the candidates below /_cfgstore/canary/, but \
                 not {hidden}"
            )
            .hint("ask an administrator to narrow the role, or to let it read that key")
            .into_status(Code::FailedPrecondition));
        }
    }
    Ok(())
}

/// Proposes a change of users or roles, unless it would expose a value. A grant can also take a right away, because it
/// replaces the one on the same range.
pub(crate) async fn change_auth(ctx: &Context, caller: Caller, command: AuthCommand) -> Result<Done, Status> {
    let (AuthCommand::RoleGrantPermission { role, .. } | AuthCommand::RoleRevokePermission { role, .. }) =
        &command
    else {
        return ctx.propose(caller, Command::Auth(command)).await;
    };
    ctx.read_as_root(&caller).await?;
    let change = async {
        check_role_change(ctx, &caller, role, &command).await?;
        ctx.propose(caller.clone(), Command::Auth(command.clone())).await
    };
    turn::take(ctx, Box::pin(change)).await
}

async fn check_role_change(
    ctx: &Context,
    caller: &Caller,
    role: &str,
    command: &AuthCommand,
) -> Result<(), Status> {
    let state = ctx.read_as_root(caller).await?;
    let (narrowed, command) = (with_only(role), command.clone());
    let check = move || {
        // A command that fails does so by itself, with etcd's message.
        if let Ok(changed) = state.auth().after(&command)
            && let (Ok(before), Ok(after)) = (state.auth().access(&narrowed), changed.access(&narrowed))
        {
            return check_retained(&state, before, after);
        }
        Ok(())
    };
    // A client that keeps the workers busy must not make its own revocation fail.
    ctx.short_work.run_when_free(check).await?
}

/// Deleted records count until a compaction, because a read can name an earlier revision.
fn check_retained(state: &State, before: Access<'_>, after: Access<'_>) -> Result<(), Status> {
    let reads = |access: Access<'_>, key: &[u8]| access.may_read(KeyRange::Single(key));
    // What is exposed already must not block the changes that mend it.
    let exposes = |record: &[u8], key: &[u8]| {
        [before, after].map(|access| reads(access, record) && !reads(access, key)) == [false, true]
    };
    let retained = |prefix: &[u8]| {
        let end = prefix_range_end(prefix);
        let keys = KeyRange::new(prefix, &end);
        if !after.reaches_any(keys) {
            return Vec::new();
        }
        let mut records = state.retained_puts(keys);
        records.retain(|record| state.is_server_key(record.key()) && !state.is_redacted(record));
        records
    };
    let refusal = |what: &str, key: &[u8], id: i64| {
        let removal = match records::get(state, id) {
            Some(_) => "discard or withdraw the change set, erase it, and compact the store up to its newest revision".to_owned(),
            None => format!("remove the old revisions of that change set with `cfgctl compaction {}`", state.revision()),
        };
        Err(cause!(
            "cfgstore: the role would have a permission that covers the {what}, but could not read {} of \
             change set {id}",
            auth::keys_text(KeyRange::Single(key))
        )
        .hint(format!(
            "let it read that key, or first replace that permission (such as the prefix /) by narrower \
             ones, or {removal}"
        ))
        .into_status(Code::FailedPrecondition))
    };
    for record in retained(CANARY_PREFIX) {
        let key = &record.key()[CANARY_PREFIX.len()..];
        if let Some(candidate) = Candidate::decode(record.value())
            && exposes(record.key(), key)
        {
            return refusal("candidates below /_cfgstore/canary/", key, candidate.release);
        }
    }
    for record in retained(CHANGE_PREFIX) {
        let Some(id) = records::id_of_entries(record.key()) else {
            continue;
        };
        if let Some(covered) = records::keys(id).iter().find(|key| reads(after, key))
            && let Some(differences) = records::decode_entries(record)
            && let Some(hidden) = differences.iter().find(|found| exposes(covered, &found.key))
        {
            return refusal("proposals below /_cfgstore/change/", &hidden.key, id);
        }
    }
    Ok(())
}

fn with_only(role: &str) -> Caller {
    Caller {
        roles: Some(vec![role.to_owned()]),
        ..Caller::internal()
    }
}

fn first_hidden(differences: &[pb::Difference], may_read: impl Fn(&Bytes) -> bool) -> Option<String> {
    let hidden = differences.iter().find(|difference| !may_read(&difference.key))?;
    Some(auth::keys_text(KeyRange::Single(&hidden.key)))
}
