//! Which results of a start its reviewers have seen.
//!
//! A merged value may differ from the proposed one. An approval therefore stores a digest of each such result in the
//! timelines that its reviewer saw, also for the starts of other change sets. An older member drops the digests when it
//! rewrites the record, and the change set then counts as one that it has approved. So they need no feature level.

use std::collections::BTreeSet;

use bytes::Bytes;
use cfgstore_client::paths::json;
use cfgstore_promotion::{is_flag, is_off, is_same};
use cfgstore_proto::ErrorCode;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_store::KeyRange;
use pb::change_set::State::Published;
use ring::digest::{Context, SHA256};
use tonic::Status;

use super::forecast::{Forecast, are_neighbours};
use super::records;
use super::view::View;
use crate::auth;

/// Bounds the record of an approval. A start's own reviewers need only one digest for all its keys.
pub const MAX_DIGESTS: usize = 256;

/// Identifies keys with their values as a result of these change sets.
pub fn digest<'a>(ids: &[i64], values: impl IntoIterator<Item = (&'a Bytes, &'a Option<Bytes>)>) -> Bytes {
    let mut context = Context::new(&SHA256);
    ids.iter().for_each(|id| context.update(&id.to_be_bytes()));
    for part in values
        .into_iter()
        .flat_map(|(key, value)| [Some(key), value.as_ref()])
    {
        context.update(&part.map_or(u64::MAX, |it| it.len() as u64).to_be_bytes());
        context.update(part.map_or(&[], |it| it));
    }
    Bytes::copy_from_slice(&context.finish().as_ref()[..16])
}

/// Returns the id of a change set, and those of the running ones whose ends an amendment may have put in another order
/// than its reviewers saw. Between two ends, a key has a mixture of both changes.
pub fn context(forecast: &Forecast<'_>, set: &pb::ChangeSet, merged: &[pb::Difference]) -> Vec<i64> {
    let others = forecast.sets().filter(|it| {
        it.awaits_end
            && (set.amends != 0 || it.amends != 0)
            && it.id != set.amends
            && records::end_unix_ms(set) != 0
            && are_neighbours(set, it)
            && forecast.running(it.id).is_some()
            && !forecast.common(merged, it.id).is_empty()
    });
    [set].into_iter().chain(others).map(|it| it.id).collect()
}

pub fn of_results(ids: &[i64], merged: &[pb::Difference]) -> Bytes {
    digest(ids, merged.iter().map(|it| (&it.key, &it.proposed)))
}

/// Returns the keys whose merged values too few reviewers have seen, each with its digest. They may have reviewed this
/// change set, or one that is published before it.
pub fn unseen(
    forecast: &Forecast<'_>,
    set: &pb::ChangeSet,
    merged: &[pb::Difference],
) -> Vec<(Bytes, Bytes)> {
    let ids = &context(forecast, set, merged);
    let (state, whole) = (forecast.state, of_results(ids, merged));
    let earlier = forecast
        .sets()
        .filter(|it| it.state() == Published && are_neighbours(set, it));
    let earlier = Vec::from_iter(earlier);
    // An upgrade must not stop a start that an older version has approved, with all changes of its keys.
    let is_newer = |it: &&pb::ChangeSet| it.records_seen && !forecast.common(merged, it.id).is_empty();
    if !set.records_seen && records::is_approved(state, set, merged) && !earlier.iter().any(is_newer) {
        return Vec::new();
    }
    let earlier = earlier
        .into_iter()
        .filter(|it| it.steps.iter().any(|step| !step.seen.is_empty()));
    let reviewed = Vec::from_iter([set].into_iter().chain(earlier));
    let is_seen = |(key, digest): &(Bytes, Bytes)| {
        let saw = |step: &pb::ChangeSetStep| step.seen.contains(&whole) || step.seen.contains(digest);
        reviewed
            .iter()
            .any(|it| state.check_approved(key, &records::consent(it, saw)).is_ok())
    };
    let shared = BTreeSet::from_iter(
        ids[1..]
            .iter()
            .flat_map(|id| forecast.common(merged, *id))
            .map(|it| it.1.key),
    );
    merged
        .iter()
        .zip(forecast.differences(set.id))
        .filter(|(merged, original)| {
            shared.contains(&merged.key) || !is_same(&merged.proposed, &original.proposed)
        })
        .map(|(it, _)| (it.key.clone(), digest(ids, [(&it.key, &it.proposed)])))
        .filter(|it| !is_seen(it))
        .collect()
}

/// Returns whether a merged flag is on, with another state or rule than the proposed one.
pub fn has_other_audience(merged: &pb::Difference, original: &pb::Difference) -> bool {
    let [found, proposed] = [merged, original].map(|it| {
        ["state", "variants", "defaultVariant", "targeting"]
            .map(|field| json::find(it.proposed.as_ref()?, field.as_bytes()).map(Bytes::copy_from_slice))
    });
    merged
        .proposed
        .as_ref()
        .is_some_and(|it| is_flag(&merged.key, it))
        && !is_off(&merged.key, &merged.proposed)
        && found
            .iter()
            .zip(&proposed)
            .any(|(one, other)| !is_same(one, other))
}

/// Fails if publishing now would write a value that lacks its approvals.
pub fn check(view: &View<'_>) -> Result<(), Status> {
    match unseen(&Forecast::of(view.state), &view.set, &view.differences).first() {
        None => Ok(()),
        Some((key, _)) => Err(ErrorCode::Protected.attach(Status::failed_precondition(format!(
            "cfgstore: protected: reviewers have not seen the value that {} would get; ask them to approve change set {} again",
            auth::keys_text(KeyRange::Single(key)),
            view.set.id
        )))),
    }
}
