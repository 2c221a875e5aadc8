//! The kinds of event that a notification rule can select.
//!
//! A notification rule tells the server whom to inform about which events. A change set is a proposed change of several
//! keys, and a release tries one on a part of the requests. Protected keys change only through reviewed change sets.

use crate::kinds::kinds;

kinds! {
    /// A change of a key, a step of a change set, or a change of protection. The numbers are those of the protocol.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub enum NotificationKind {
        /// A key was written.
        Put = 0 as "put",
        /// A key was deleted.
        Delete = 1 as "delete",
        /// A change set was proposed.
        Proposed = 2 as "proposed",
        /// A change set was approved.
        Approved = 3 as "approved",
        /// A change set was rejected.
        Rejected = 4 as "rejected",
        /// A change set was published.
        Published = 5 as "published",
        /// A change set was discarded.
        Discarded = 6 as "discarded",
        /// Root published a change set without its approvals. Every rule for one of its keys reports this.
        Emergency = 7 as "emergency",
        /// The protection of a prefix was set or removed. Every rule for one of its keys reports this.
        Protection = 8 as "protection",
        /// The release of a change set began.
        Released = 9 as "released",
        /// A release began its next step.
        Advanced = 10 as "advanced",
        /// A release was paused.
        Paused = 11 as "paused",
        /// A paused release was resumed.
        Resumed = 12 as "resumed",
        /// A release was taken back.
        Withdrawn = 13 as "withdrawn",
        /// A change set got a set time.
        Scheduled = 14 as "scheduled",
        /// A user removed that time.
        Unscheduled = 15 as "unscheduled",
        /// A change set could not go ahead at its time. Every rule for one of its keys reports this.
        Missed = 16 as "missed",
        /// A change set reached its end, and the earlier values are restored.
        Ended = 17 as "ended",
        /// A change set ended, but some fields keep a later value. Every rule for one of its keys reports this.
        Conflict = 18 as "conflict",
    }
}

impl NotificationKind {
    /// Returns `None` for a kind of a newer version.
    pub(crate) fn from_wire(number: i32) -> Option<NotificationKind> {
        Self::ALL.into_iter().find(|&kind| kind as i32 == number)
    }
}
