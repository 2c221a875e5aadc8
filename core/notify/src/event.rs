//! The events that a team can be notified of besides the changes of keys: the steps of a *change set* (a proposal that
//! is reviewed, and then published or released gradually), and changes of the rules that protect a prefix.

use serde::{Deserialize, Serialize};

/// A step of a change set, or a change of protection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Event {
    /// The kind of step or change.
    pub kind: EventKind,
    /// The id of the change set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change_set: Option<i64>,
    /// The page of the change set, if the team has a console.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// The prefix that the keys share.
    pub prefix: String,
    /// The description of the change set, or the new rule of protection.
    pub description: String,
    /// The comment of the step, or the reason for an emergency or for an automatic decision about a release.
    pub comment: String,
}

/// The kind of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EventKind {
    /// A change set was proposed.
    Proposed,
    /// A user approved it.
    Approved,
    /// A user rejected it.
    Rejected,
    /// It was published with its approvals.
    Published,
    /// It was discarded.
    Discarded,
    /// Root published it without its approvals.
    Emergency,
    /// A rule of protection was set or removed.
    Protection,
    /// The release of a change set began.
    Released,
    /// A release began its next step.
    Advanced,
    /// A release was paused.
    Paused,
    /// A paused release was resumed.
    Resumed,
    /// A release was taken back.
    Withdrawn,
    /// A change set was scheduled for a time.
    Scheduled,
    /// A user removed that time.
    Unscheduled,
    /// A change set could not go ahead at its time.
    Missed,
    /// A temporary change set reached the end of its period.
    Ended,
    /// It reached its end, but some fields were changed meanwhile and keep their values.
    Conflict,
}

impl EventKind {
    /// Returns whether this kind is about a gradual release.
    pub fn is_about_release(self) -> bool {
        matches!(
            self,
            Self::Released | Self::Advanced | Self::Paused | Self::Resumed | Self::Withdrawn
        )
    }
}

impl Event {
    /// Returns a summary that contains no text of a user.
    pub(crate) fn title(&self) -> String {
        let step = match self.kind {
            EventKind::Proposed => "proposed",
            EventKind::Approved => "approved",
            EventKind::Rejected => "rejected",
            EventKind::Published => "published",
            EventKind::Discarded => "discarded",
            EventKind::Emergency => "published in an emergency",
            EventKind::Protection => return "protection changed".to_owned(),
            EventKind::Released => "started",
            EventKind::Advanced => "advanced",
            EventKind::Paused => "paused",
            EventKind::Resumed => "resumed",
            EventKind::Withdrawn => "withdrawn",
            EventKind::Scheduled => "scheduled",
            EventKind::Unscheduled => "unscheduled",
            EventKind::Missed => "missed its schedule",
            EventKind::Ended => "ended",
            EventKind::Conflict => "ended with a conflict",
        };
        let subject = if self.kind.is_about_release() {
            "release"
        } else {
            "change set"
        };
        format!("{subject} {} {step}", self.change_set.unwrap_or_default())
    }
}
