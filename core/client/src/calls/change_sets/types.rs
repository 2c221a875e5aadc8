//! A change set as a client sees it: a proposal to change several keys, with its reviews.
//!
//! A change set can reach beyond the client's prefix, so all its keys are full keys.
//!
//! A *release* tries a change set on a part of the requests before it is published, and the server's *judge* decides
//! from their outcome whether it goes on. A *listing* is the result of a call that returns many change sets, with fewer
//! details.

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;

use super::{ReleaseProgress, Timeline};
use crate::calls::history::Author;
use crate::calls::notification_kind::NotificationKind;
use crate::calls::protection::ProtectionRule;
use crate::data::key_difference::KeyDifference;
use crate::data::keyspace::Keyspace;
use crate::error::{Error, ErrorKind, Result};
use crate::violations::Violations;

pub use cfgstore_proto::cfgstore::v1::change_set::State as ChangeSetState;
pub use cfgstore_proto::cfgstore::v1::{Period, Schedule};

/// A proposal and its reviews, at the moment of a call.
#[derive(Debug, Clone, PartialEq)]
pub struct ChangeSet {
    /// Counts from 1.
    pub id: i64,
    /// Whether it is open or being released, or how it was closed.
    pub state: ChangeSetState,
    /// The author's reason for the change.
    pub description: String,
    /// Who proposed it.
    pub author: Author,
    /// Time of the proposal, in milliseconds since the Unix epoch.
    pub time_unix_ms: i64,
    /// The steps after the proposal, oldest first.
    pub reviews: Vec<Review>,
    /// Number of keys.
    pub keys: u64,
    /// The longest prefix that the keys share.
    pub prefix: Bytes,
    /// Revision of the last step. For a published change set, it is that of its values.
    pub revision: i64,
    /// The changes, in key order. Empty in a listing.
    pub differences: Vec<ProposedChange>,
    /// The violations of the current schemas, for an open change set. Empty in a listing.
    pub violations: Violations,
    /// Number of keys of an open change set that have changed since the proposal.
    pub conflicts: u64,
    /// One for each protection rule that covers a key of an open change set.
    pub requirements: Vec<Requirement>,
    /// Set from the start of a release on. Only the calls for releases have the counts and the verdict of a running step.
    pub release: Option<ReleaseProgress>,
    /// Set while an open change set waits for its time.
    pub schedule: Option<Schedule>,
    /// Whether the caller may start a release, or control the running one.
    pub may_release: bool,
    /// The start and the optional end of its effect, which reviewers approve with the values. A change set with a
    /// period is merged into the current documents field by field.
    pub period: Option<Period>,
    /// Whether it is published, and its end is still to come.
    pub awaits_end: bool,
    /// Sentences about collisions with scheduled change sets. Empty in a listing.
    pub warnings: Vec<String>,
    /// The future values of each key whose course is not evident from `differences` and `period` alone. They are never
    /// decrypted.
    pub timelines: Vec<Timeline>,
    /// A digest of the timelines, with which an approval names what the reviewer has seen. Empty in a listing.
    pub timelines_digest: String,
    /// The change as it was proposed, for each key whose published change differs from that because it was merged.
    pub as_proposed: Vec<ProposedChange>,
    /// The temporary change set that this one replaces, or 0.
    pub amends: i64,
}

/// An approval, a step of a release, or the step that closed a change set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Review {
    /// The kind of step, such as an approval.
    pub kind: NotificationKind,
    /// Who did it.
    pub author: Author,
    /// Milliseconds since the Unix epoch.
    pub time_unix_ms: i64,
    /// The comment, or the reason for an emergency or for the judge's decision. May be empty.
    pub comment: String,
}

/// The change of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProposedChange {
    /// From the value at the time of the proposal to the proposed one. Its `unopened` also reports a failure to decrypt
    /// `current`.
    pub change: KeyDifference,
    /// Whether the key of an open change set has changed since the proposal.
    pub conflict: bool,
    /// The key's present value if there is a conflict, and otherwise its value at the time of the proposal. `None` if
    /// the key does not exist.
    pub current: Option<Bytes>,
}

/// A rule that a change set must satisfy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Requirement {
    /// The rule, with its full prefix.
    pub rule: ProtectionRule,
    /// The users whose approvals count for it now.
    pub approved_by: Vec<String>,
}

impl ChangeSet {
    pub(super) fn from_wire(keyspace: &Keyspace, wire: pb::ChangeSet) -> Result<ChangeSet> {
        // The generated getter would report an unknown state as open.
        let state = ChangeSetState::try_from(wire.state).map_err(|_| {
            let message =
                cause!("change set {} has a state of a newer version", wire.id).hint("upgrade this client");
            Error::new(ErrorKind::Unsupported, message)
        })?;

        // The first step is the proposal itself. Later steps of a kind that this version does not know are left out.
        let mut steps = wire.steps.into_iter();
        let proposal = steps.next().unwrap_or_default();
        let review = |step: pb::ChangeSetStep| {
            Some(Review {
                kind: NotificationKind::from_wire(step.kind)?,
                author: Author::from_wire(step.author),
                time_unix_ms: step.time_unix_ms,
                comment: step.comment,
            })
        };
        let requirement = |wire: pb::Requirement| Requirement {
            rule: wire.rule.unwrap_or_default(),
            approved_by: wire.approved_by,
        };
        let change = |wire| ProposedChange::from_wire(keyspace, wire);

        Ok(ChangeSet {
            id: wire.id,
            state,
            description: wire.description,
            author: Author::from_wire(proposal.author),
            time_unix_ms: proposal.time_unix_ms,
            reviews: steps.filter_map(review).collect(),
            keys: wire.keys,
            prefix: wire.prefix,
            revision: wire.revision,
            differences: wire.differences.into_iter().map(change).collect(),
            violations: Violations::of_wire(wire.violations.unwrap_or_default()),
            conflicts: wire.conflicts,
            requirements: wire.requirements.into_iter().map(requirement).collect(),
            release: wire.release,
            schedule: wire.schedule,
            may_release: wire.may_release,
            period: wire.period,
            awaits_end: wire.awaits_end,
            warnings: wire.warnings,
            timelines: wire.timelines,
            timelines_digest: wire.timelines_digest,
            as_proposed: wire.as_proposed.into_iter().map(change).collect(),
            amends: wire.amends,
        })
    }
}

impl ProposedChange {
    /// Decrypts the values. The first failure to do so is kept in `unopened`.
    fn from_wire(keyspace: &Keyspace, wire: pb::Difference) -> ProposedChange {
        let opened = KeyDifference::opened(keyspace, wire.key.clone(), wire.base, wire.proposed);
        // `open` returns the value, and the error if it could not be decrypted.
        let (current, current_error) = wire.current.map(|value| keyspace.open(&wire.key, value)).unzip();
        ProposedChange {
            conflict: wire.conflict,
            current: if wire.conflict {
                current
            } else {
                opened.before.clone()
            },
            change: KeyDifference {
                key: wire.key,
                unopened: opened.unopened.or(current_error.flatten()),
                ..opened
            },
        }
    }
}
