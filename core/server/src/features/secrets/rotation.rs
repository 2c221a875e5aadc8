//! Replaces the data keys that a host or a user had, once it has lost its right to them. It may have kept a copy, which
//! must not decrypt the secrets that are written later.
//!
//! The old keys stay, and no value changes, so running programs notice nothing. The rotation follows the revocation,
//! because the new key must not reach the former holder. A failure therefore undoes nothing, and is only reported.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_client::seal::master::lines;
use cfgstore_proto::cfgstore::v1::KeyRotation;
use cfgstore_store::{Auth, Caller, Command, Put, RoleRevocation, State, Txn, record_revocation};
use tonic::Status;

use super::keys::{MAX_DATA_KEYS, append_line, commit_key_records, contention_error};
use super::master::MAX_BATCH_BYTES;
use super::wording::KeyError;
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::features::hold_records::with_signal;
use crate::secrets::grants::Grant;
use crate::secrets::{
    current_master_key_check, data_keys_key, decrypts_newest_data_key, key_record, locked_error,
};

/// The response to a removal must arrive within the clients' default timeout, even if the rotation hangs.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Who has caused a rotation.
#[derive(Clone, Copy)]
pub(crate) enum CausedBy {
    /// A script may revoke a token after every job. Its rotations leave a tenth of the keys for `cfgctl env rotate`.
    Administrator,
    /// A host with a reusable token can join and leave at will. It must not use up the keys that an environment may
    /// have, so its rotations stop at half of them.
    Host,
}

impl CausedBy {
    fn max_keys(self) -> usize {
        match self {
            CausedBy::Administrator => MAX_DATA_KEYS / 10 * 9,
            CausedBy::Host => MAX_DATA_KEYS / 2,
        }
    }
}

/// One that gets an environment's data keys.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Holder<'a> {
    User(&'a str),
    /// The programs whose local access rules name this role.
    Role(&'a str),
}

/// Returns each environment with each holder of its keys.
fn list_holders(auth: &Auth) -> BTreeSet<(Name, Holder<'_>)> {
    let mut holders = BTreeSet::new();
    let mut decrypted_by_role = BTreeMap::new();
    for (role, _) in auth.roles() {
        let decrypted = Grant::Decrypt.environments(auth, &[role]);
        let offered = Grant::Offer.environments(auth, &[role]);
        for environment in decrypted.union(&offered) {
            holders.insert((environment.clone(), Holder::Role(role)));
        }
        decrypted_by_role.insert(role, decrypted);
    }
    for (name, user) in auth.users() {
        let decrypted = user
            .roles
            .iter()
            .filter_map(|role| decrypted_by_role.get(role.as_str()));
        for environment in decrypted.flatten() {
            holders.insert((environment.clone(), Holder::User(name)));
        }
    }
    holders
}

/// Rotates the keys of each environment that a user or a role could decrypt `before`, and can no longer.
pub(crate) async fn rotate_lost_keys(ctx: &Context, before: &Auth, caused_by: CausedBy) -> KeyRotation {
    let after = ctx.member.state().auth().clone();
    let former_holders = list_holders(before);
    let holders = list_holders(&after);
    let lost = former_holders.difference(&holders);
    let users = lost.clone().filter_map(|(environment, holder)| match holder {
        Holder::User(user) => Some((*user, environment)),
        Holder::Role(_) => None,
    });
    record_revocations(ctx, Vec::from_iter(users)).await;
    let environments = BTreeSet::from_iter(lost.map(|(environment, _)| environment.clone()));
    rotate_keys(ctx, environments, caused_by).await
}

/// Tells the hosts of a restored store that these users have lost these environments. A host cannot tell that from a
/// grant that the backup lacks.
pub(super) async fn record_revocations(ctx: &Context, revoked: Vec<(&str, &Name)>) {
    let state = ctx.member.state();
    // A host without a user is refused altogether.
    let existing = revoked
        .iter()
        .filter(|(user, _)| state.auth().user(user).is_some());
    let records = Vec::from_iter(existing.map(|(user, name)| record_revocation(user, name.as_str())));
    write_revocations(ctx, records).await;
}

/// Does the same for the roles of their access rules.
pub(crate) async fn record_role_revocations(ctx: &Context, revoked: &[RoleRevocation]) {
    write_revocations(ctx, revoked.iter().map(RoleRevocation::record).collect()).await;
}

/// A failure is only logged, because a full store must not prevent a revocation.
async fn write_revocations(ctx: &Context, records: Vec<Put>) {
    if ctx.member.state().ancestors().is_empty() || records.is_empty() {
        return;
    }
    let command = Command::ServerTxn(Txn {
        success: with_signal(records),
        ..Txn::default()
    });
    let proposed = Box::pin(ctx.propose(Caller::internal(), command));
    if !matches!(tokio::time::timeout(TIMEOUT, proposed).await, Ok(Ok(_))) {
        tracing::warn!(
            "a host that holds on to variables since the restore may miss a revocation; repeat it"
        );
    }
}

/// Adds a data key to each environment that has one. That includes deleted environments, whose keys a new one of the
/// same name goes on using. A failure is also logged, and stays in this member's status.
pub(crate) async fn rotate_keys(
    ctx: &Context,
    mut environments: BTreeSet<Name>,
    caused_by: CausedBy,
) -> KeyRotation {
    let state = ctx.member.state();
    environments.retain(|environment| key_record(&state, &data_keys_key(environment)).is_some());

    let mut rotated = BTreeSet::new();
    let rotating = Box::pin(rotate_in_batches(ctx, &environments, caused_by, &mut rotated));
    let result = match tokio::time::timeout(TIMEOUT, rotating).await {
        Ok(result) => result,
        Err(_) => Err(KeyError::RotationUnconfirmed.into()),
    };

    let mut rotation = KeyRotation {
        rotated: rotated.iter().map(ToString::to_string).collect(),
        ..KeyRotation::default()
    };
    if let Err(error) = result {
        rotation.reason = error.message().trim_start_matches("cfgstore: ").to_owned();
        for environment in environments.difference(&rotated) {
            ctx.secrets.failed_rotations.add(&state, environment);
            rotation.failed.push(environment.to_string());
        }
        tracing::warn!(
            environments = rotation.failed.join(" "),
            reason = rotation.reason,
            "an encryption key was not rotated after a revocation; run `cfgctl env rotate` for each environment"
        );
    }
    rotation
}

/// Notes each success in `rotated`. An environment that cannot get a key does not stop the others.
async fn rotate_in_batches(
    ctx: &Context,
    environments: &BTreeSet<Name>,
    caused_by: CausedBy,
    rotated: &mut BTreeSet<Name>,
) -> Result<(), Status> {
    let mut conflicts = 0;
    while conflicts < MAX_PROPOSAL_ATTEMPTS {
        let state = ctx.member.state();
        let mut batch = Vec::new();
        let mut batch_bytes = 0;
        let mut result = Ok(());
        for environment in environments.difference(rotated) {
            match with_new_key(ctx, &state, environment, caused_by) {
                Ok(keys) => {
                    batch_bytes += keys.len();
                    batch.push((environment.clone(), data_keys_key(environment), keys));
                }
                Err(error) => result = Err(error),
            }
            if batch_bytes > MAX_BATCH_BYTES {
                break;
            }
        }
        if batch.is_empty() {
            return result;
        }

        let puts = Vec::from_iter(batch.iter().map(|(_, key, keys)| (key.as_str(), keys.clone())));
        if commit_key_records(ctx, &state, puts).await? {
            rotated.extend(batch.into_iter().map(|(environment, ..)| environment));
        } else {
            conflicts += 1;
        }
    }
    Err(contention_error())
}

/// Returns the record of an environment's data keys with a further key.
fn with_new_key(
    ctx: &Context,
    state: &State,
    environment: &Name,
    caused_by: CausedBy,
) -> Result<Vec<u8>, Status> {
    let key = data_keys_key(environment);
    let record = key_record(state, &key).ok_or_else(locked_error)?;
    let limit = caused_by.max_keys();
    if lines(record.value()).count() >= limit {
        return Err(KeyError::TooManyAutomaticKeys { environment, limit }.into());
    }

    // The new key gets the same master key as the newest one. So every member that serves the environment's secrets can
    // go on doing so, and none has to be asked.
    let master = ctx.secrets.matching_master_keys(current_master_key_check(state));
    if master.is_empty() {
        return Err(locked_error());
    }
    if !decrypts_newest_data_key(&master, record) {
        return Err(KeyError::OtherMasterKey { environment }.into());
    }
    let (_, keys) = append_line(state, &key, &master.new_data_key(key.as_bytes())?);
    Ok(keys)
}
