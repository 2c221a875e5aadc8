//! Keeps keys with a time to live, such as those of a cache, from taking the room that configuration needs.
//!
//! Together with their old revisions, expiring keys may use as much of the store's quota as stays free. So they never
//! raise the alarm of a full store, and use at most half of the room that the other keys leave.

use cfgstore_client::cause;
use cfgstore_common::is_key_lease;
use cfgstore_store::{Put, State};
use tonic::{Code, Status};

use crate::context::{Context, PUT_COST_BYTES};
use crate::tasks::compactor;

/// A compaction must be able to free more than `1 / MIN_GAIN_DIVISOR` of what expiring keys use. Otherwise a cache that
/// is full of live keys would discard all history with each refused write, and cancel every watch that lags.
const MIN_GAIN_DIVISOR: u64 = 32;

/// A write above this size is refused earlier, because it must leave a reserve of an eighth of what expiring keys use.
/// So a cache of pages leaves room for small keys, such as locks, counters and switches. That room must hold enough old
/// revisions for a compaction to be worthwhile.
const MAX_SMALL_WRITE_BYTES: usize = 2_048;

/// Returns the bytes that a put writes to a key that expires, or 0 for another key. A key expires if it has a lease of
/// its own (`is_key_lease`).
pub(super) fn bytes_of_put(ctx: &Context, put: &Put) -> usize {
    // `ignore_lease` and `ignore_value` make a put keep the key's present lease or value.
    let mut lease = put.lease;
    let mut value_bytes = put.value.len();
    if (put.ignore_lease || put.ignore_value)
        && let Some(live) = ctx.member.state().get(&put.key)
    {
        if put.ignore_lease {
            lease = live.lease();
        }
        // Prolonging a key copies its value into a new revision.
        if put.ignore_value {
            value_bytes = live.value().len();
        }
    }

    if !is_key_lease(lease) {
        return 0;
    }
    PUT_COST_BYTES + put.key.len() + value_bytes
}

/// Fails unless `cost_bytes` more bytes of expiring keys fit. To make room, it first compacts old revisions even if
/// their retention has not passed, unless all history is to be kept.
pub(super) async fn check_expiring_quota(ctx: &Context, cost_bytes: usize) -> Result<(), Status> {
    let quota = ctx.config.quota_backend_bytes;
    let fits = |state: &State| {
        let used = state.expiring_bytes();
        let reserved = if cost_bytes > MAX_SMALL_WRITE_BYTES {
            used / 8
        } else {
            0
        };
        // The size includes the expiring keys, and as much again must stay free. So the new bytes count twice too.
        state.size_bytes() + used + reserved + 2 * cost_bytes as u64 <= quota
    };
    if cost_bytes == 0 || fits(&ctx.member.state()) {
        return Ok(());
    }

    let may_compact = ctx.config.auto_compaction.may_compact_early(&ctx.member.state());
    let is_worthwhile = |state: &State| state.history_bytes() * MIN_GAIN_DIVISOR > state.expiring_bytes();
    if may_compact {
        Box::pin(compactor::compact_until(ctx, |state| {
            fits(state) || !is_worthwhile(state)
        }))
        .await;
    }
    let state = ctx.member.state();
    if fits(&state) {
        return Ok(());
    }

    let used = state.expiring_bytes();
    let free = quota.saturating_sub(state.size_bytes());
    let remedy = if !may_compact && is_worthwhile(&state) {
        "run `cfgctl compaction REVISION`, and set --auto-compaction-retention on the members"
    } else {
        "store less or for a shorter time, delete some, or raise --quota-backend-bytes"
    };
    Err(cause!(
        "cfgstore: the quota for keys with a TTL is used up: they use {used} bytes, and about as much must \
         stay free for configuration ({free} bytes are)"
    )
    .hint(remedy)
    .into_status(Code::ResourceExhausted))
}
