//! Plans the commands that create and delete an environment.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_client::environment::{Declaration, Name};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::{
    Caller, Command, Compare, CompareResult, DECLARED_PREFIX, KeyRange, Publication, State, Txn, TxnOp,
    prefix_range_end,
};
use tonic::{Code, Status};

use super::{import, visible};
use crate::context::variables::allowed_names;
use crate::errors;
use crate::features::change_sets::records::{unchanged, write};
use crate::features::descriptions;

const MAX_ENVIRONMENTS: usize = 1_000;
const MAX_ALLOWED_NAMES: usize = 64;
/// An estimate for the declaration and the first encryption key.
pub const COST_BYTES: usize = 2_048;

pub fn not_found(state: &State, caller: &Caller, environment: &Name) -> Status {
    let others = visible(state, caller).unwrap_or_default();
    let message = cfgstore_client::environments::undeclared(environment, others.iter().map(|it| it.as_str()));
    errors::refusal(Code::NotFound, message)
}

pub fn record_key(environment: &Name) -> Bytes {
    format!("{DECLARED_PREFIX}{environment}").into()
}

/// Returns `None` if nothing would change.
pub fn declare(
    state: &State,
    environment: &Name,
    request: &pb::DeclareEnvironmentRequest,
) -> Result<Option<Command>, Status> {
    let (folder, is_new) = (environment.folder(), !state.has_environment(environment));
    let refuse = |message| Err(errors::refusal(Code::InvalidArgument, message));
    let present = state.get(folder.as_bytes());
    if is_new && (present.is_some() || !state.variables(environment).is_empty()) {
        return refuse(
            cause!("{environment} cannot become an environment, because keys exist below {folder}")
                .hint("move them, or choose another name"),
        );
    } else if is_new && state.environments().count() >= MAX_ENVIRONMENTS {
        return refuse(
            cause!("a store has at most {MAX_ENVIRONMENTS} environments")
                .hint("remove one with `cfgctl env delete`"),
        );
    }
    let mut allowed = BTreeSet::from_iter(allowed_names(state, environment));
    allowed.extend(request.allow.iter().cloned());
    for name in &request.disallow {
        if allowed.remove(name) && state.get(environment.key(name).as_bytes()).is_some() {
            return refuse(cause!("{name} is in use").hint("first run `cfgctl env unset`"));
        }
    }
    if allowed.len() > MAX_ALLOWED_NAMES {
        return refuse(
            cause!("an environment allows at most {MAX_ALLOWED_NAMES} reserved names")
                .hint("remove one with `cfgctl env allow --remove`"),
        );
    }
    let declaration = Declaration::new(allowed.into_iter().collect()).encode();
    if present.is_some_and(|it| it.value() == declaration) {
        return Ok(None);
    }
    // An older member deletes an environment without the descriptions of its variables.
    let mut writes = Vec::from_iter(is_new.then(|| descriptions::delete_below(folder.as_bytes())));
    writes.push(write(folder.into(), Some(declaration.into())));
    writes.push(write(record_key(environment), Some("1".into())));
    command(state, environment, writes).map(Some)
}

pub fn delete(state: &State, caller: &Caller, environment: &Name) -> Result<Command, Status> {
    if !state.has_environment(environment) {
        return Err(not_found(state, caller, environment));
    }
    let mut keys = Vec::from_iter(state.variables(environment).iter().map(|it| it.key_bytes()));
    let unprotected = keys
        .iter()
        .try_for_each(|it| state.check_unprotected(KeyRange::Single(it)));
    unprotected.map_err(|it| errors::of_command(it.into()))?;
    keys.extend([
        environment.folder().into(),
        record_key(environment),
        import::record_key(environment),
        super::exported::record_key(environment),
    ]);
    let mut writes = Vec::from_iter(keys.into_iter().map(|key| write(key, None)));
    writes.push(descriptions::delete_below(environment.folder().as_bytes()));
    command(state, environment, writes)
}

/// The command requires that no variable and no candidate was written since `state`.
fn command(state: &State, environment: &Name, writes: Vec<TxnOp>) -> Result<Command, Status> {
    let folder = environment.folder().into_bytes();
    let unfrozen = state.check_not_frozen(KeyRange::new(&folder, &prefix_range_end(&folder)));
    unfrozen.map_err(|it| errors::of_command(it.into()))?;
    let compare = [cfgstore_releases::canary_key(&folder), folder].map(|prefix| Compare {
        range_end: prefix_range_end(&prefix),
        result: CompareResult::Less,
        ..unchanged(prefix.into(), state.revision() + 1)
    });
    Ok(Command::Publish(Publication::of_environments(Txn {
        compare: compare.into(),
        success: writes,
        failure: Vec::new(),
    })))
}
