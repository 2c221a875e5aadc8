//! What a notification reports besides the changes of keys.

use serde::{Deserialize, Serialize};

/// A step of a change set, or a change of protection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Event {
    /// What happened.
    pub kind: EventKind,
    /// The id of the change set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change_set: Option<i64>,
    /// The prefix that the keys share.
    pub prefix: String,
    /// The description of the change set, or the new rule of protection.
    pub description: String,
    /// The comment of the step, or the reason for an emergency.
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
        };
        format!("change set {} {step}", self.change_set.unwrap_or_default())
    }
}
