//! Replaces the master key, which encrypts the data keys of all environments, for `cfgctl env rotate --master FILE`.
//!
//! First [`propose_master_key`] returns the present keys with a new one, and the administrator saves them in the file.
//! Then [`rotate_master_key`] gets that file and takes three steps. If it is interrupted, another call with the same
//! file continues.
//!
//! 1. This member saves the key, and commits the check by which members recognise it. New data keys use it from then on.
//! 2. A majority fetches it, as [for the first key](super::keys).
//! 3. Each environment gets a new data key. So does a deleted one, because it uses its keys again if its name returns.
//!
//! No key is ever removed, so no step can make a secret unreadable.
//!
//! A *data key* encrypts one environment's secrets. The store has a *check* for each master key, but never the key
//! itself. The *recovery key* is the administrator's file with all master keys.

use cfgstore_client::seal::MAX_KEYS;
use cfgstore_client::seal::master::{CHECKS_KEY, MasterKeys, SEALING_CHECK_KEY, lines};
use cfgstore_store::State;
use tonic::Status;

use super::keys::{
    KeyHolders, append_line, check_can_distribute, commit_key_records, contention_error, ensure_master_key,
    wait_for_key_holders,
};
use super::wording::KeyError;
use crate::context::{Context, MAX_PROPOSAL_ATTEMPTS};
use crate::secrets::{SAVED_CHECK_KEY, current_master_key_check, key_record_value};

/// New data keys are committed in batches of this size, because those of many environments would exceed one log entry.
pub const MAX_BATCH_BYTES: usize = 256 << 10;

fn check_master_key_limit(state: &State) -> Result<(), Status> {
    if lines(key_record_value(state, CHECKS_KEY)).count() < MAX_KEYS {
        return Ok(());
    }
    Err(KeyError::TooManyMasterKeys { limit: MAX_KEYS }.into())
}

/// Returns the present keys and a new one, which no member keeps yet.
pub async fn propose_master_key(ctx: &Context) -> Result<MasterKeys, Status> {
    if !ctx.config.auth.master_keys.is_empty() {
        return Err(KeyError::MasterKeyComesFromFile.into());
    }
    check_can_distribute(ctx)?;
    let recovery_key_is_lost = false;
    let state = ensure_master_key(ctx, recovery_key_is_lost).await?;
    check_master_key_limit(&state)?;
    let mut all = ctx
        .secrets
        .matching_master_keys(key_record_value(&state, CHECKS_KEY));
    all.extend(MasterKeys::generate()?);
    Ok(all)
}

/// Runs those of the three steps that remain. `saved` has the keys of the administrator's file.
pub async fn rotate_master_key(ctx: &Context, state: &State, saved: MasterKeys) -> Result<(), Status> {
    // The file must have the current master key, every other key of the store that this member holds, and at most one
    // new key.
    let checks = key_record_value(state, CHECKS_KEY);
    let is_held_but_not_saved = |check: &[u8]| {
        saved.matching(check).is_empty() && !ctx.secrets.matching_master_keys(check).is_empty()
    };
    let lacks_held_key = lines(checks).any(is_held_but_not_saved);
    let new = saved.except(checks);
    if lacks_held_key || saved.matching(current_master_key_check(state)).is_empty() || new.len() > 1 {
        return Err(KeyError::NotRotationFile.into());
    }

    // The member that began an earlier attempt may be gone, so the file supplies the keys that this member lacks.
    let missing_here = saved.matching(&ctx.secrets.missing_checks(state));
    ctx.secrets.add(missing_here).await?;

    // Step 1. `SAVED_CHECK_KEY` records that the administrator has saved the new key, so it can seal the backups at once.
    // A file without a new key either continues an interrupted rotation, or is refused by one of the last two branches.
    let puts = if !new.is_empty() {
        let check = save_new_master_key(ctx, state, new).await?;
        vec![
            append_line(state, CHECKS_KEY, &check),
            (SAVED_CHECK_KEY, check.clone()),
            (SEALING_CHECK_KEY, check),
        ]
    } else if !ctx.secrets.outdated_data_keys(state).is_empty() {
        // An earlier attempt has committed the check. An empty commit makes the other members fetch the key.
        Vec::new()
    } else if ctx.config.auth.master_keys.is_empty() {
        return Err(KeyError::RotationFinished.into());
    } else {
        return Err(KeyError::MasterKeyComesFromFile.into());
    };
    if !commit_key_records(ctx, state, puts).await? {
        return Err(contention_error());
    }

    renew_data_keys(ctx).await
}

/// Saves the new key on this member, unless it has it already, and returns its check.
async fn save_new_master_key(ctx: &Context, state: &State, new: MasterKeys) -> Result<Vec<u8>, Status> {
    check_master_key_limit(state)?;
    let check = new.check()?;
    ctx.check_quota(check.len()).await?;
    // A member with `--master-key-file` must already have the new key from that file.
    if ctx.secrets.matching_master_keys(&check).is_empty() {
        if !ctx.config.auth.master_keys.is_empty() {
            return Err(KeyError::MasterKeyComesFromFile.into());
        }
        check_can_distribute(ctx)?;
        ctx.secrets.add(new).await?;
    }
    Ok(check)
}

/// Runs steps 2 and 3: waits until enough members have the new master key, and then adds a data key under it to each
/// environment's record that lacks one.
async fn renew_data_keys(ctx: &Context) -> Result<(), Status> {
    let check = current_master_key_check(&ctx.member.state()).to_vec();
    wait_for_key_holders(ctx, &check, KeyHolders::for_rotation(ctx)).await?;

    // Each round commits one batch, until no record is outdated. Only rounds that lose a race count toward the limit.
    let mut conflicts = 0;
    loop {
        let state = ctx.member.state();
        if current_master_key_check(&state) != check || conflicts == MAX_PROPOSAL_ATTEMPTS {
            return Err(contention_error());
        }

        let outdated_records = ctx.secrets.outdated_data_keys(&state);
        let master = ctx.secrets.matching_master_keys(&check);
        let mut puts = Vec::new();
        let mut batch_bytes = 0;
        for key in &outdated_records {
            let (key, data_keys) = append_line(&state, key, &master.new_data_key(key.as_bytes())?);
            batch_bytes += key.len() + data_keys.len();
            puts.push((key, data_keys));
            if batch_bytes > MAX_BATCH_BYTES {
                break;
            }
        }
        if puts.is_empty() {
            return Ok(());
        }
        if !commit_key_records(ctx, &state, puts).await? {
            conflicts += 1;
        }
    }
}
