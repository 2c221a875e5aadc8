//! Checks the locks on which a caller has made its write depend.

use cfgstore_client::{KEY_GONE, MAX_FENCE_BYTES, MAX_FENCING_LOCKS, RESTORED, cause, lock_lost_message};
use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1::FencingLock;
use cfgstore_server_base::errors;
use cfgstore_store::{Caller, Compare, CompareTarget, KeyRange, State};
use tonic::{Code, Status};

use crate::auth;

/// Refuses a fence that is beyond the limits. Those of a transaction do not apply to it.
pub(crate) fn check_size(fence: &[FencingLock]) -> Result<(), Status> {
    let size_bytes: usize = fence.iter().map(|lock| lock.key.len()).sum();
    if fence.len() > MAX_FENCING_LOCKS || size_bytes > MAX_FENCE_BYTES {
        return Err(errors::too_large());
    }
    Ok(())
}

/// Fails unless `state`, which is that of the cluster `cluster_id`, has all locks.
pub(crate) fn check_held(
    fence: &[FencingLock],
    state: &State,
    cluster_id: u64,
    caller: &Caller,
) -> Result<(), Status> {
    for lock in fence {
        auth::check(state, caller, |access| {
            access.check_read(KeyRange::Single(&lock.key))
        })?;
        let token = state.get(&lock.key).map(|record| record.create_revision());
        let reason = if ![0, cluster_id].contains(&lock.cluster_id) {
            RESTORED
        } else if token != Some(lock.token) {
            KEY_GONE
        } else {
            continue;
        };
        let key = lock.key.escape_ascii().to_string();
        let message = cause!("cfgstore").because(lock_lost_message(&key, reason));
        return Err(ErrorCode::LockLost.attach(message.into_status(Code::FailedPrecondition)));
    }
    Ok(())
}

/// Returns the comparisons that keep a transaction from committing after one of the locks has ended.
pub(crate) fn comparisons(fence: &[FencingLock]) -> impl Iterator<Item = Compare> {
    fence
        .iter()
        .map(|lock| Compare::equal(lock.key.clone(), CompareTarget::Create(lock.token)))
}
