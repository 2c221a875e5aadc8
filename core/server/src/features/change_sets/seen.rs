//! Makes sure that a scheduled change set only writes values that reviewers have seen.
//!
//! A change set is a reviewed proposal to change several keys. One with a *period* is published at a set time, its
//! *start*, and may have an *end* that restores the earlier values. At the start, its values are merged with what its
//! keys hold by then, so a *result* may differ from the proposed value. A reviewer is shown those results in
//! [timelines](super::timeline), also for the starts of other change sets. The approval stores a digest of each in its
//! field `seen`, and a start waits until its results have enough approvals.
//!
//! `records_seen` says that a change set's approvals store such digests. Stored change sets may lack both.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_client::paths::json;
use cfgstore_promotion::{is_disabled_flag, is_flag, is_same_value};
use cfgstore_proto::cfgstore::v1 as pb;
use pb::change_set::State::Published;
use ring::digest::{Context, SHA256};
use tonic::Status;

use super::forecast::{Forecast, may_share_keys};
use super::records;
use super::view::ChangeSetView;
use super::wording::PeriodError;

/// The most digests that one approval stores. The reviewers of a change set need only one for all of its own results,
/// and the others are for results of other change sets.
pub const MAX_DIGESTS: usize = 256;

/// The merged value of a key that too few reviewers have seen.
pub struct UnseenResult {
    pub key: Bytes,
    pub digest: Bytes,
}

/// Returns a digest that identifies keys with their values as a result of the change sets `ids`.
pub fn digest<'a>(ids: &[i64], values: impl IntoIterator<Item = (&'a Bytes, &'a Option<Bytes>)>) -> Bytes {
    let mut hasher = Context::new(&SHA256);
    for id in ids {
        hasher.update(&id.to_be_bytes());
    }

    // Each key and value is prefixed with its length. A deleted value is hashed as the impossible length `u64::MAX`.
    for (key, value) in values {
        for part in [Some(key), value.as_ref()] {
            match part {
                Some(bytes) => {
                    hasher.update(&(bytes.len() as u64).to_be_bytes());
                    hasher.update(bytes);
                }
                None => hasher.update(&u64::MAX.to_be_bytes()),
            }
        }
    }
    Bytes::copy_from_slice(&hasher.finish().as_ref()[..16])
}

/// Returns the ids that go into the digests of a change set's results. The first is its own, and usually the only one.
///
/// An *amendment* replaces a running temporary change set, and can move its end. Suppose that A and B change the same
/// key, and that the reviewers saw A end first. An amendment of A can make B end first, so that the key has a value
/// between the two ends that nobody has seen. So the ids also include each running change set with a common key, if it
/// or `set` is an amendment. That changes the digests, and only an approval that saw both counts.
pub fn ids_for_digests(forecast: &Forecast<'_>, set: &pb::ChangeSet, merged: &[pb::Difference]) -> Vec<i64> {
    let reordered = forecast.change_sets().filter(|other| {
        let involves_amendment = set.amends != 0 || other.amends != 0;
        let both_end = other.awaits_end && records::end_unix_ms(set) != 0;
        involves_amendment
            && both_end
            && other.id != set.amends
            && may_share_keys(set, other)
            && forecast.find_running(other.id).is_some()
            && !forecast.shared_differences(merged, other.id).is_empty()
    });

    let mut ids = vec![set.id];
    ids.extend(reordered.map(|other| other.id));
    ids
}

/// Returns the digest that covers the result of one key.
pub fn digest_of_one(ids: &[i64], result: &pb::Difference) -> Bytes {
    digest(ids, [(&result.key, &result.proposed)])
}

/// Returns the digest that covers all results of a start at once.
pub fn digest_of_all(ids: &[i64], merged: &[pb::Difference]) -> Bytes {
    digest(ids, merged.iter().map(|result| (&result.key, &result.proposed)))
}

/// Returns the merged values that too few reviewers have seen, ordered by key. A reviewer may have seen a value while
/// approving this change set, or while approving another that is published before it.
pub fn find_unseen_results(
    forecast: &Forecast<'_>,
    set: &pb::ChangeSet,
    merged: &[pb::Difference],
) -> Vec<UnseenResult> {
    let state = forecast.state;
    let ids = &ids_for_digests(forecast, set, merged);
    let whole_digest = digest_of_all(ids, merged);
    let published: Vec<_> = forecast
        .change_sets()
        .filter(|other| other.state() == Published && may_share_keys(set, other))
        .collect();

    // Approvals from an older version have no digests, and an upgrade must not stop their start. So they are enough if
    // all other changes of the same keys were approved under such a version too.
    let changed_a_key_since_upgrade = |other: &&pb::ChangeSet| {
        other.records_seen && !forecast.shared_differences(merged, other.id).is_empty()
    };
    if !set.records_seen
        && records::is_approved(state, set, merged)
        && !published.iter().any(changed_a_key_since_upgrade)
    {
        return Vec::new();
    }

    // A result counts as seen if the approvals of one change set that name it satisfy the key's rules.
    let has_digests = |other: &&pb::ChangeSet| other.steps.iter().any(|step| !step.seen.is_empty());
    let mut reviewed_sets = vec![set];
    reviewed_sets.extend(published.into_iter().filter(has_digests));
    let is_seen = |key: &Bytes, digest: &Bytes| {
        let saw_result =
            |step: &pb::ChangeSetStep| step.seen.contains(&whole_digest) || step.seen.contains(digest);
        reviewed_sets.iter().any(|reviewed| {
            state
                .check_approved(key, &records::consent(reviewed, saw_result))
                .is_ok()
        })
    };

    // A result needs such approvals if it is not the proposed value, or if the ends of its key may have a new order.
    // `ids[0]` is the change set itself.
    let keys_with_reordered_ends: BTreeSet<_> = ids[1..]
        .iter()
        .flat_map(|id| forecast.shared_differences(merged, *id))
        .map(|(_, theirs)| theirs.key)
        .collect();
    let mut unseen = Vec::new();
    for (result, original) in merged.iter().zip(forecast.differences(set.id)) {
        if keys_with_reordered_ends.contains(&result.key)
            || !is_same_value(&result.proposed, &original.proposed)
        {
            let digest = digest_of_one(ids, result);
            if !is_seen(&result.key, &digest) {
                unseen.push(UnseenResult {
                    key: result.key.clone(),
                    digest,
                });
            }
        }
    }
    unseen
}

/// Returns whether a merged value is a feature flag that is on, and whose state or rule is not the proposed one. Such a
/// flag has another *audience*: it reaches other users than its proposal named.
pub fn changes_flag_audience(merged: &pb::Difference, original: &pb::Difference) -> bool {
    let is_a_flag = merged
        .proposed
        .as_ref()
        .is_some_and(|value| is_flag(&merged.key, value));
    if !is_a_flag || is_disabled_flag(&merged.key, &merged.proposed) {
        return false;
    }

    let field_of = |difference: &pb::Difference, field: &str| {
        json::find(difference.proposed.as_ref()?, field.as_bytes()).map(Bytes::copy_from_slice)
    };
    ["state", "variants", "defaultVariant", "targeting"]
        .into_iter()
        .any(|field| !is_same_value(&field_of(merged, field), &field_of(original, field)))
}

/// Fails if publishing now would write a value that lacks its approvals.
pub fn check_results_seen(view: &ChangeSetView<'_>) -> Result<(), Status> {
    match find_unseen_results(&Forecast::of(view.state), &view.set, &view.differences).first() {
        None => Ok(()),
        Some(UnseenResult { key, .. }) => Err(PeriodError::UnseenValue { id: view.set.id, key }.into()),
    }
}
