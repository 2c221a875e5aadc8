//! Keeps a role from reading values in a stored change set whose keys it may not read.
//!
//! The records are keys below `/_cfgstore/change/`, which a permission on `/` covers. So neither a proposal nor a new
//! permission may create such a case.

use bytes::Bytes;
use cfgstore_common::namespace::{CANARY_PREFIX, CHANGE_PREFIX};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_releases::canary_key;
use cfgstore_store::{Caller, KeyRange, Permission, PermissionKind, State};
use tonic::Status;

use super::records;
use crate::context::Context;
use crate::{auth, errors};

pub fn check_proposal(state: &State, id: i64, differences: &[pb::Difference]) -> Result<(), Status> {
    for (role, _) in state.auth().roles() {
        let narrowed = with_only(role);
        let access = state.auth().access(&narrowed).map_err(errors::of_auth)?;
        let may_read = |key: &Bytes| access.may_read(KeyRange::Single(key));
        if records::keys(id).iter().any(may_read)
            && let Some(hidden) = first_hidden(differences, may_read)
        {
            return Err(Status::failed_precondition(format!(
                "cfgstore: the role {role:?} may read the proposals below /_cfgstore/change/, but not {hidden}; ask an administrator to narrow the role, or to let it read that key"
            )));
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
            return Err(Status::failed_precondition(format!(
                "cfgstore: the role {role:?} may read the candidates below /_cfgstore/canary/, but not {hidden}; ask an administrator to narrow the role, or to let it read that key"
            )));
        }
    }
    Ok(())
}

pub(crate) async fn check_grant(
    ctx: &Context,
    caller: &Caller,
    role: &str,
    permission: &Permission,
) -> Result<(), Status> {
    let reaches = |prefix| permission.keys().contains(prefix) || permission.key.starts_with(prefix);
    let reaches_records = reaches(CHANGE_PREFIX) || reaches(CANARY_PREFIX);
    if permission.kind == PermissionKind::Write || !reaches_records {
        return Ok(());
    }
    let state = ctx.read_as_root(caller).await?;
    let (role, permission) = (role.to_owned(), permission.clone());
    let check = move || check_stored(&state, &role, permission.keys());
    ctx.short_work.run(check).await?
}

fn check_stored(state: &State, role: &str, granted: KeyRange<'_>) -> Result<(), Status> {
    let narrowed = with_only(role);
    // The command itself refuses an unknown role, with etcd's message.
    let Ok(access) = state.auth().access(&narrowed) else {
        return Ok(());
    };
    let may_read = |key: &Bytes| granted.contains(key) || access.may_read(KeyRange::Single(key));
    for candidate in state.candidates(KeyRange::From(b"")) {
        let key = candidate.key_bytes().slice(CANARY_PREFIX.len()..);
        if granted.contains(candidate.key()) && !may_read(&key) {
            return Err(Status::failed_precondition(format!(
                "cfgstore: this permission covers the candidates below /_cfgstore/canary/, but the role may not read {}; grant a narrower prefix, or that key first",
                auth::keys_text(KeyRange::Single(&key))
            )));
        }
    }
    for pb::ChangeSet { id, .. } in records::newest_first(state) {
        if records::keys(id).iter().any(|key| granted.contains(key))
            && let Some(hidden) = records::differences(state, id).and_then(|all| first_hidden(&all, may_read))
        {
            return Err(Status::failed_precondition(format!(
                "cfgstore: this permission covers the proposals below /_cfgstore/change/, but the role may not read {hidden} of change set {id}; grant a narrower prefix, grant that key first, or erase the change set"
            )));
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
