//! Lets a write or a choice end the hold that the hosts of a restored store have on their newer variables.

use cfgstore_client::environment::Name;
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, Command, KeyRange, State, Txn, prefix_range_end, release_variables};
use tonic::Status;

use crate::auth;
use crate::features::hold_records::with_signal;

/// Returns whether a host may hold on to a variable, although the store has it. That ends with any write, so a write of
/// the same value must not be skipped.
pub(super) fn may_be_held(state: &State, environment: &Name, key: &[u8]) -> bool {
    let (Some(backup), Some(record)) = (state.ancestors().last(), state.get(key)) else {
        return false;
    };
    let is_accepted = |(scope, revision): &(String, i64)| {
        *revision > backup.revision && (scope.is_empty() || *scope == environment.folder())
    };
    record.mod_revision() <= backup.revision && !state.released_variables().iter().any(is_accepted)
}

/// Returns the command that gives an environment's stored variables to all hosts, or `None` if the store was never
/// restored. That changes what the sites get, so the caller must be able to write all variables without an approval, or
/// be root.
pub(super) fn accept_command(
    state: &State,
    caller: &Caller,
    environment: &Name,
) -> Result<Option<Command>, Status> {
    let folder = environment.folder();
    // The folder's own key holds the declaration, so the variables begin just after it.
    let (first_key, end) = (environment.key("\0"), prefix_range_end(folder.as_bytes()));
    let variables = KeyRange::new(first_key.as_bytes(), &end);
    let is_root = auth::check(state, caller, |access| {
        access.check_write(variables)?;
        Ok(access.is_root())
    })?;
    if !is_root {
        if !state.has_environment(environment) {
            return Err(super::declaration::not_found_error(state, caller, environment));
        }
        let unprotected = state.check_unprotected(variables);
        unprotected.map_err(|error| errors::of_command(error.into()))?;
    }

    let txn = Txn {
        success: with_signal(vec![release_variables(&folder)]),
        ..Txn::default()
    };
    Ok((!state.ancestors().is_empty()).then_some(Command::ServerTxn(txn)))
}
