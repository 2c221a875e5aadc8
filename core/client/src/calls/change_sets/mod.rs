//! Change sets: proposals that are reviewed and then published as one revision. These calls are cfgstore
//! extensions, and fail with [`Unsupported`](crate::ErrorKind::Unsupported) against etcd.
//!
//! A change set is open from its proposal until it is published, rejected or discarded. It can also have:
//!
//! - a *schedule*, which is the time at which the leader publishes it;
//! - a *period*, which is a start and possibly an end. At the end, the earlier values return, so the change set is
//!   *temporary*;
//! - a *release*, which tries it on a part of the requests first (see `releases.rs`).

mod releases;
mod timelines;
mod types;

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::change_sets_client::ChangeSetsClient;
use cfgstore_proto::cfgstore::v1::review_change_set_request::Verdict;

use crate::client::Client;
use crate::data::comment::checked_comment;
use crate::data::kv::Range;
use crate::data::txn::Txn;
use crate::error::{Error, Result};
use crate::transport::call::{Call, send};
pub use releases::{ReleasePlan, ReleaseProgress, ReleaseStep, ReleaseVerdict, RequestCounts};
pub use timelines::{Timeline, TimelineOutcome, TimelineStep, TimelineStepKind};
pub use types::{ChangeSet, ChangeSetState, Period, ProposedChange, Requirement, Review, Schedule};

/// The limit with which a listing returns all change sets.
const NO_LIMIT: usize = 0;

/// Returns the request for a list of change sets in these states, or for only the scheduled ones.
fn list_request(states: &[ChangeSetState], scheduled: bool) -> pb::ListChangeSetsRequest {
    pb::ListChangeSetsRequest {
        states: states.iter().map(|&state| state.into()).collect(),
        scheduled,
        ..Default::default()
    }
}

impl Client {
    /// Proposes the writes of a transaction, with values sealed (encrypted) as for a put. The transaction's conditions
    /// are checked only now. The later publication checks only that the keys which it writes have not changed since.
    ///
    /// Fails with [`InvalidArgument`](crate::ErrorKind::InvalidArgument) if nothing would change, or if the transaction has a lease, a
    /// time to live, or a condition that names no revision.
    pub async fn propose(&self, txn: &Txn, description: &str) -> Result<ChangeSet> {
        self.send_proposal(txn.to_proposal(self.keyspace())?, description)
            .await
    }

    /// Like [`Client::propose`], with the records of [`Client::apply_files`]. The publication stores them.
    pub async fn propose_files(
        &self,
        txn: &Txn,
        files: Vec<pb::AppliedFile>,
        description: &str,
    ) -> Result<ChangeSet> {
        let mut request = txn.to_proposal(self.keyspace())?;
        request.apply.get_or_insert_default().files = files;
        self.send_proposal(request, description).await
    }

    /// Proposes what [`Client::rollback`] would write.
    pub async fn propose_rollback(
        &self,
        range: &Range,
        revision: i64,
        description: &str,
    ) -> Result<ChangeSet> {
        let request = pb::ProposeChangeSetRequest {
            rollback: Some(self.rollback_request(range, revision).await?),
            ..Default::default()
        };
        self.send_proposal(request, description).await
    }

    async fn send_proposal(
        &self,
        mut request: pb::ProposeChangeSetRequest,
        description: &str,
    ) -> Result<ChangeSet> {
        description.trim().clone_into(&mut request.description);
        let call = Call::write("proposal", b"");
        self.change_set_from_response(send!(self, call, ChangeSetsClient, propose, request).await)
    }

    /// Returns a change set. Fails with [`NotFound`](crate::ErrorKind::NotFound) unless the caller may read all its keys.
    pub async fn change_set(&self, id: i64) -> Result<ChangeSet> {
        let at_unix_ms = 0;
        let merges = false;
        self.change_set_at(id, at_unix_ms, merges).await
    }

    /// Like [`Client::change_set`], but the warnings are those for a publication at `at_unix_ms`. With `merges`, they
    /// assume that the change set has a period, and so is merged field by field.
    pub async fn change_set_at(&self, id: i64, at_unix_ms: i64, merges: bool) -> Result<ChangeSet> {
        let request = pb::GetChangeSetRequest {
            id,
            at_unix_ms,
            merges,
        };
        let call = Call::read("reading the change set", b"");
        self.change_set_from_response(send!(self, call, ChangeSetsClient, get, request).await)
    }

    /// Lists the change sets of the whole store, newest first, without their differences and violations. Empty
    /// `states` selects all states, and a `limit` of 0 means no limit.
    pub async fn change_sets(&self, states: &[ChangeSetState], limit: usize) -> Result<Vec<ChangeSet>> {
        let only_scheduled = false;
        self.list_change_sets(list_request(states, only_scheduled), limit)
            .await
    }

    /// Lists the change sets that wait for their time or for their end, like [`Client::change_sets`].
    pub async fn scheduled_change_sets(&self) -> Result<Vec<ChangeSet>> {
        let only_scheduled = true;
        self.list_change_sets(list_request(&[], only_scheduled), NO_LIMIT)
            .await
    }

    /// Like [`Client::change_sets`], for those that have a key in a range. With `running_at`, it lists the temporary
    /// change sets that were in effect at that revision instead.
    pub async fn change_sets_of(
        &self,
        range: &Range,
        states: &[ChangeSetState],
        running_at: Option<i64>,
    ) -> Result<Vec<ChangeSet>> {
        let span = range.span(self.keyspace())?;
        let only_scheduled = running_at.is_some();
        let request = pb::ListChangeSetsRequest {
            key: span.key,
            range_end: span.range_end,
            running_at_revision: running_at.unwrap_or(0),
            ..list_request(states, only_scheduled)
        };
        self.list_change_sets(request, NO_LIMIT).await
    }

    /// Reads page after page, until there are `limit` change sets or no more. A limit of 0 reads all.
    async fn list_change_sets(
        &self,
        filter: pb::ListChangeSetsRequest,
        limit: usize,
    ) -> Result<Vec<ChangeSet>> {
        let mut found: Vec<ChangeSet> = Vec::new();
        loop {
            let request = pb::ListChangeSetsRequest {
                before_id: found.last().map_or(0, |last| last.id),
                ..filter.clone()
            };
            let call = Call::read("listing the change sets", b"");
            let page = send!(self, call, ChangeSetsClient, list, request).await?;
            let is_last = !page.more || page.change_sets.is_empty();
            for wire in page.change_sets {
                found.push(ChangeSet::from_wire(self.keyspace(), wire)?);
                if found.len() == limit {
                    return Ok(found);
                }
            }
            if is_last {
                return Ok(found);
            }
        }
    }

    /// Approves the change set of another user. One with a period needs [`Client::approve_period`].
    pub async fn approve(&self, id: i64, comment: &str) -> Result<ChangeSet> {
        self.approve_period(id, None, comment).await
    }

    /// Approves a change set, unless its period differs from the one that the reviewer has seen.
    pub async fn approve_period(&self, id: i64, seen: Option<Period>, comment: &str) -> Result<ChangeSet> {
        self.approve_values(id, seen, "", comment).await
    }

    /// Like [`Client::approve_period`], and also approves the values that the keys will have over time. `digest` is the
    /// [`ChangeSet::timelines_digest`] that the reviewer has seen.
    pub async fn approve_values(
        &self,
        id: i64,
        seen: Option<Period>,
        digest: &str,
        comment: &str,
    ) -> Result<ChangeSet> {
        self.send_review("approval", id, Verdict::Approve, (seen, digest), comment)
            .await
    }

    /// Rejects a change set, which closes it.
    pub async fn reject(&self, id: i64, comment: &str) -> Result<ChangeSet> {
        let nothing_seen = (None, "");
        self.send_review("rejection", id, Verdict::Reject, nothing_seen, comment)
            .await
    }

    /// Sends an approval or a rejection. An approval names the `period` and the `digest` of the timelines that the
    /// reviewer has seen. A timeline is the sequence of values that a key will have over time.
    async fn send_review(
        &self,
        name: &str,
        id: i64,
        verdict: Verdict,
        (period, digest): (Option<Period>, &str),
        comment: &str,
    ) -> Result<ChangeSet> {
        let request = pb::ReviewChangeSetRequest {
            id,
            verdict: verdict.into(),
            period,
            timelines_digest: digest.to_owned(),
            comment: checked_comment(comment.as_bytes())?.to_owned(),
        };
        let call = Call::write(name, b"");
        self.change_set_from_response(send!(self, call, ChangeSetsClient, review, request).await)
    }

    /// Closes a change set without publishing it. Only its author and root may do so.
    pub async fn discard(&self, id: i64, comment: &str) -> Result<ChangeSet> {
        let comment = checked_comment(comment.as_bytes())?.to_owned();
        let request = pb::DiscardChangeSetRequest { id, comment };
        let call = Call::write("discarding the change set", b"");
        self.change_set_from_response(send!(self, call, ChangeSetsClient, discard, request).await)
    }

    /// Writes all changes in one revision. With the reason for an `emergency`, root needs no approvals.
    ///
    /// Fails with [`Protected`](crate::ErrorKind::Protected) if approvals are missing, and with
    /// [`Conflict`](crate::ErrorKind::Conflict) if a key has changed since the proposal. [`Client::change_set`] then
    /// has the original, the proposed and the current value.
    pub async fn publish(&self, id: i64, emergency: Option<&str>) -> Result<ChangeSet> {
        let emergency_reason = checked_comment(emergency.unwrap_or_default().as_bytes())?.to_owned();
        if emergency.is_some() && emergency_reason.is_empty() {
            return Err(Error::invalid(
                cause!("the reason for the emergency is empty").hint("say why the approvals cannot wait"),
            ));
        }
        let request = pb::PublishChangeSetRequest {
            id,
            emergency_reason,
            fence: self.confirmed_fence().await?,
        };
        let call = Call::write("publication", b"");
        self.change_set_from_response(send!(self, call, ChangeSetsClient, publish, request).await)
    }

    /// Lets the leader publish a change set, or start its release, at a given time and as this caller.
    ///
    /// Fails at once if the publication or the start would fail now. If the step fails later, the change set stays
    /// open, and its last review is [`Missed`](crate::NotificationKind::Missed).
    pub async fn schedule(&self, id: i64, schedule: Schedule) -> Result<ChangeSet> {
        let schedule = Some(schedule);
        let request = pb::ScheduleChangeSetRequest { id, schedule };
        let call = Call::write("scheduling the change set", b"");
        self.change_set_from_response(send!(self, call, ChangeSetsClient, schedule, request).await)
    }

    /// Schedules one's own change set with a period, also before it is approved. A new period voids earlier approvals.
    /// See [`Schedule`] for `grace_ms`.
    ///
    /// With `from_permanent`, the change set also sets the fields that had their proposed values only because of a
    /// temporary change.
    pub async fn set_period(
        &self,
        id: i64,
        period: Period,
        grace_ms: u64,
        from_permanent: bool,
    ) -> Result<ChangeSet> {
        let period = Some(period);
        let request = pb::SetPeriodRequest {
            id,
            period,
            grace_ms,
            from_permanent,
        };
        let call = Call::write("scheduling the change set", b"");
        self.change_set_from_response(send!(self, call, ChangeSetsClient, set_period, request).await)
    }

    /// Returns a new change set that undoes a published one. It stays open with `propose`, or if a key is protected.
    pub async fn revert(&self, id: i64, comment: &str, propose: bool, dry_run: bool) -> Result<ChangeSet> {
        let comment = checked_comment(comment.as_bytes())?.to_owned();
        let request = pb::RevertChangeSetRequest {
            id,
            comment,
            propose,
            dry_run,
        };
        let name = "reverting the change set";
        let call = if dry_run {
            Call::read(name, b"")
        } else {
            Call::write(name, b"")
        };
        self.change_set_from_response(send!(self, call, ChangeSetsClient, revert, request).await)
    }

    /// Returns a new change set that replaces a running temporary one. It takes the values of the caller's open change
    /// set `values_from`, or keeps the values if that is 0. An `end_unix_ms` of 0 keeps the end. It stays open with
    /// `propose`, or if a key is protected.
    pub async fn amend(
        &self,
        id: i64,
        values_from: i64,
        end_unix_ms: i64,
        comment: &str,
        propose: bool,
    ) -> Result<ChangeSet> {
        let comment = checked_comment(comment.as_bytes())?.to_owned();
        let request = pb::AmendChangeSetRequest {
            id,
            values_from,
            end_unix_ms,
            comment,
            propose,
        };
        let call = Call::write("amending the change set", b"");
        self.change_set_from_response(send!(self, call, ChangeSetsClient, amend, request).await)
    }

    /// Turns a protected feature flag off without a review, if the protection rules give that right, the kill switch,
    /// to a role of the caller.
    pub async fn kill_flag(&self, key: &[u8], reason: &str) -> Result<pb::KillFlagResponse> {
        let request = pb::KillFlagRequest {
            key: self.keyspace().joined(key)?,
            reason: checked_comment(reason.as_bytes())?.to_owned(),
        };
        let call = Call::write("kill switch", key);
        send!(self, call, ChangeSetsClient, kill_flag, request).await
    }

    /// Removes the schedule of an open change set, if it has one.
    pub async fn unschedule(&self, id: i64, comment: &str) -> Result<ChangeSet> {
        let cancels_end = false;
        self.send_unschedule(id, comment, cancels_end).await
    }

    /// Cancels the end of a published change set, whose values then stay.
    pub async fn cancel_end(&self, id: i64, comment: &str) -> Result<ChangeSet> {
        let cancels_end = true;
        self.send_unschedule(id, comment, cancels_end).await
    }

    /// Cancels the scheduled end of a change set if `end` is true, and otherwise its scheduled start.
    async fn send_unschedule(&self, id: i64, comment: &str, end: bool) -> Result<ChangeSet> {
        let comment = checked_comment(comment.as_bytes())?.to_owned();
        let request = pb::UnscheduleChangeSetRequest { id, comment, end };
        let call = Call::write("unscheduling the change set", b"");
        self.change_set_from_response(send!(self, call, ChangeSetsClient, unschedule, request).await)
    }

    /// Deletes the values of a closed change set, which the other calls then no longer find. Only root may do so.
    pub async fn erase_change_set(&self, id: i64) -> Result<()> {
        let request = pb::EraseChangeSetRequest { id };
        let call = Call::write("erasing the change set", b"");
        let response = send!(self, call, ChangeSetsClient, erase, request).await;
        response.map(drop)
    }

    /// Converts a response into its change set.
    fn change_set_from_response(&self, response: Result<pb::ChangeSetResponse>) -> Result<ChangeSet> {
        let response = response?;
        self.record_cluster_id(response.header.as_ref());
        ChangeSet::from_wire(self.keyspace(), response.change_set.unwrap_or_default())
    }
}
