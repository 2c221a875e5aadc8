//! Releases, which try a change set (a proposed change of several keys) on a part of an application's requests before
//! they publish it.
//!
//! A release goes through steps, in each of which a share of the requests gets the proposed values, or *candidates*.
//! Meanwhile its keys are *frozen* against other writes. The server's *judge* compares the requests with the old and
//! the new values, and advances or withdraws the release.
//!
//! A release has the id of its change set. A call that has already taken effect does nothing, and each one returns the
//! change set without its differences. Against etcd, they fail with
//! [`Unsupported`](crate::ErrorKind::Unsupported).

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::releases_client::ReleasesClient;

use super::ChangeSet;
use crate::client::Client;
use crate::data::comment::checked_comment;
use crate::error::Result;
use crate::transport::call::{Call, send};

pub use cfgstore_proto::cfgstore::v1::release_progress::Verdict as ReleaseVerdict;
pub use cfgstore_proto::cfgstore::v1::{ReleasePlan, ReleaseProgress, ReleaseStep, RequestCounts};

impl Client {
    /// Begins the first step, and freezes the keys. The server has defaults for the fields that the plan leaves unset.
    ///
    /// Fails like [`Client::publish`], and with [`Protected`](crate::ErrorKind::Protected) if another release has frozen a key.
    pub async fn start_release(&self, id: i64, plan: ReleasePlan) -> Result<ChangeSet> {
        checked_comment(plan.expected_difference.as_bytes())?;
        let request = pb::StartReleaseRequest { id, plan: Some(plan) };
        let call = Call::write("starting the release", b"");
        self.change_set_from_response(send!(self, call, ReleasesClient, start, request).await)
    }

    /// Returns a release with its live counts and the judge's verdict, or with its end.
    ///
    /// Fails with [`InvalidArgument`](crate::ErrorKind::InvalidArgument) if the change set has never had a release.
    pub async fn release_status(&self, id: i64) -> Result<ChangeSet> {
        let request = pb::ReleaseStatusRequest { id };
        let call = Call::read("reading the release", b"");
        self.change_set_from_response(send!(self, call, ReleasesClient, status, request).await)
    }

    /// Ends a step without waiting for the judge, and publishes the change set after the last one.
    ///
    /// Steps count from 1, and the call does nothing if `step` has ended already. 0 names whichever step runs, so such a
    /// call must not be repeated.
    pub async fn advance_release(&self, id: i64, step: u32) -> Result<ChangeSet> {
        let request = pb::AdvanceReleaseRequest { id, step };
        let call = Call::write("advancing the release", b"");
        self.change_set_from_response(send!(self, call, ReleasesClient, advance, request).await)
    }

    /// Keeps a release at its step, or lets it go on with `resume`. The judge may still withdraw a paused release.
    pub async fn pause_release(&self, id: i64, resume: bool) -> Result<ChangeSet> {
        let request = pb::PauseReleaseRequest { id, resume };
        let name = if resume {
            "resuming the release"
        } else {
            "pausing the release"
        };
        let call = Call::write(name, b"");
        self.change_set_from_response(send!(self, call, ReleasesClient, pause, request).await)
    }

    /// Takes the candidates back, and closes the change set. The reason may be empty.
    pub async fn withdraw_release(&self, id: i64, reason: &str) -> Result<ChangeSet> {
        let reason = checked_comment(reason.as_bytes())?.to_owned();
        let request = pb::WithdrawReleaseRequest { id, reason };
        let call = Call::write("withdrawing the release", b"");
        self.change_set_from_response(send!(self, call, ReleasesClient, withdraw, request).await)
    }
}
