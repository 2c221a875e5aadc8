//! Plans the commands that create and delete an environment.
//!
//! An environment exists once it is *declared*, which takes two keys. For `shop/prod`, they are:
//!
//! - `/shop/prod/env/`, the key of the variables' folder itself. It holds the [`Declaration`], which lists the reserved
//!   names that the variables may use nevertheless. A name is *reserved* if it controls how programs run.
//! - `/_cfgstore/env/declared/shop/prod`, which only the server can write. The store lists its environments by these
//!   keys.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_client::environment::{Declaration, Name};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::{
    Caller, Command, DECLARED_PREFIX, KeyRange, Publication, State, Txn, TxnOp, prefix_range_end,
};
use tonic::{Code, Status};

use super::wording::DeclarationError;
use super::{import, visible_environments};
use crate::context::variables::allowed_reserved_names;
use crate::features::change_sets::records::{self, put_or_delete, require_unwritten};
use crate::features::{descriptions, hold_records};

const MAX_ENVIRONMENTS: usize = 1_000;
const MAX_ALLOWED_NAMES: usize = 64;
/// An estimate of the bytes that the declaration and the first encryption key add to the store's size.
pub const ESTIMATED_BYTES: usize = 2_048;

/// Returns the error for an environment that does not exist. It suggests only those that the caller may see.
pub fn not_found_error(state: &State, caller: &Caller, environment: &Name) -> Status {
    let others = visible_environments(state, caller).unwrap_or_default();
    let message =
        cfgstore_client::environments::undeclared(environment, others.iter().map(|other| other.as_str()));
    errors::refusal(Code::NotFound, message)
}

/// Returns the server's key that lists an environment.
pub fn record_key(environment: &Name) -> Bytes {
    format!("{DECLARED_PREFIX}{environment}").into()
}

/// Returns the command that creates an environment or changes its allowed names, or `None` if nothing would change.
pub fn declare_command(
    state: &State,
    environment: &Name,
    request: &pb::DeclareEnvironmentRequest,
) -> Result<Option<Command>, Status> {
    let folder = environment.folder();
    let is_new = !state.has_environment(environment);
    let present = state.get(folder.as_bytes());
    if is_new && (present.is_some() || !state.variables(environment).is_empty()) {
        return Err(DeclarationError::FolderHasKeys { environment }.into());
    }
    if is_new && let Some(id) = find_pending_write(state, folder.as_bytes()) {
        return Err(DeclarationError::WriteIsPending { environment, id }.into());
    }
    if is_new && state.environments().count() >= MAX_ENVIRONMENTS {
        let limit = MAX_ENVIRONMENTS;
        return Err(DeclarationError::TooManyEnvironments { limit }.into());
    }

    let allowed = updated_allowed_names(state, environment, request)?;
    let declaration = Declaration::new(allowed).encode();
    if present.is_some_and(|record| record.value() == declaration) {
        return Ok(None);
    }

    let mut writes = Vec::new();
    if is_new {
        // Stored data can have descriptions that an earlier environment of this name has left.
        writes.push(descriptions::delete_below(folder.as_bytes()));
    }
    writes.push(put_or_delete(folder.into(), Some(declaration.into())));
    writes.push(put_or_delete(record_key(environment), Some("1".into())));
    guarded_command(state, environment, writes).map(Some)
}

/// Returns a change set whose scheduled start or end will write in a folder. The leader cannot tell then whether its
/// author was anonymous or a host, so whoever could write ordinary keys there would choose a variable.
fn find_pending_write(state: &State, folder: &[u8]) -> Option<i64> {
    let writes_in_folder = |id: &i64| {
        let differences = records::differences(state, *id).unwrap_or_default();
        differences
            .iter()
            .any(|difference| difference.key.starts_with(folder))
    };
    let pending = records::newest_first(state).filter(|set| set.awaits_end || set.schedule.is_some());
    pending.map(|set| set.id).find(writes_in_folder)
}

/// Returns the reserved names that an environment allows once the request has been applied.
fn updated_allowed_names(
    state: &State,
    environment: &Name,
    request: &pb::DeclareEnvironmentRequest,
) -> Result<Vec<String>, Status> {
    let mut allowed = BTreeSet::from_iter(allowed_reserved_names(state, environment));
    allowed.extend(request.allow.iter().cloned());
    for name in &request.disallow {
        let was_allowed = allowed.remove(name);
        if was_allowed && state.get(environment.key(name).as_bytes()).is_some() {
            return Err(DeclarationError::NameInUse { name }.into());
        }
    }
    if allowed.len() > MAX_ALLOWED_NAMES {
        let limit = MAX_ALLOWED_NAMES;
        return Err(DeclarationError::TooManyAllowedNames { limit }.into());
    }
    Ok(allowed.into_iter().collect())
}

/// Returns the command that deletes an environment with its variables and records. Its encryption keys stay.
pub fn delete_command(state: &State, caller: &Caller, environment: &Name) -> Result<Command, Status> {
    if !state.has_environment(environment) {
        return Err(not_found_error(state, caller, environment));
    }
    let mut keys = Vec::from_iter(
        state
            .variables(environment)
            .iter()
            .map(|record| record.key_bytes()),
    );
    for key in &keys {
        state
            .check_unprotected(KeyRange::Single(key))
            .map_err(|error| errors::of_command(error.into()))?;
    }

    // Also delete the two keys of the declaration, and the records of imports, exports and forgotten hosts.
    keys.extend([
        environment.folder().into(),
        record_key(environment),
        import::record_key(environment),
        super::exported::record_key(environment),
        super::forgotten::record_key(environment),
    ]);
    // A write without a value is a deletion.
    let mut writes = Vec::from_iter(keys.into_iter().map(|key| put_or_delete(key, None)));
    writes.push(descriptions::delete_below(environment.folder().as_bytes()));
    writes.extend(hold_records::release(state, [&*environment.folder()].into_iter()));
    guarded_command(state, environment, writes)
}

/// Wraps writes in a command that fails if one of the environment's variables was written since `state`.
///
/// A *gradual release* tries out a new value on some requests, and freezes the variable meanwhile. If one is running,
/// this returns an error at once. If one starts after `state`, the command fails.
fn guarded_command(state: &State, environment: &Name, writes: Vec<TxnOp>) -> Result<Command, Status> {
    let folder = environment.folder().into_bytes();
    state
        .check_not_frozen(KeyRange::new(&folder, &prefix_range_end(&folder)))
        .map_err(|error| errors::of_command(error.into()))?;

    // Require that no key was modified after `state`, neither in the folder nor under the prefix where a release stores
    // its values.
    let compare =
        [cfgstore_releases::canary_key(&folder), folder].map(|prefix| require_unwritten(&prefix, state));
    Ok(Command::Publish(Publication::of_environments(Txn {
        compare: compare.into(),
        success: writes,
        failure: Vec::new(),
    })))
}
