//! The kinds of event that a notification rule can select.

/// A change of a key, a step of a change set, or a change of protection. The numbers are those of the protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NotificationKind {
    /// A key was written.
    Put = 0,
    /// A key was deleted.
    Delete = 1,
    /// A change set was proposed.
    Proposed = 2,
    /// A change set was approved.
    Approved = 3,
    /// A change set was rejected.
    Rejected = 4,
    /// A change set was published.
    Published = 5,
    /// A change set was discarded.
    Discarded = 6,
    /// Root published a change set without its approvals. Every rule for one of its keys reports this.
    Emergency = 7,
    /// The protection of a prefix was set or removed. Every rule for one of its keys reports this.
    Protection = 8,
    /// The release of a change set began.
    Released = 9,
    /// A release began its next step.
    Advanced = 10,
    /// A release was paused.
    Paused = 11,
    /// A paused release was resumed.
    Resumed = 12,
    /// A release was taken back.
    Withdrawn = 13,
}

impl NotificationKind {
    /// All kinds, in numeric order.
    pub const ALL: [NotificationKind; 14] = [
        Self::Put,
        Self::Delete,
        Self::Proposed,
        Self::Approved,
        Self::Rejected,
        Self::Published,
        Self::Discarded,
        Self::Emergency,
        Self::Protection,
        Self::Released,
        Self::Advanced,
        Self::Paused,
        Self::Resumed,
        Self::Withdrawn,
    ];

    /// Returns the lowercase name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Delete => "delete",
            Self::Proposed => "proposed",
            Self::Approved => "approved",
            Self::Rejected => "rejected",
            Self::Published => "published",
            Self::Discarded => "discarded",
            Self::Emergency => "emergency",
            Self::Protection => "protection",
            Self::Released => "released",
            Self::Advanced => "advanced",
            Self::Paused => "paused",
            Self::Resumed => "resumed",
            Self::Withdrawn => "withdrawn",
        }
    }

    /// Returns `None` for a kind of a newer version.
    pub(crate) fn from_wire(number: i32) -> Option<NotificationKind> {
        Self::ALL.into_iter().find(|&kind| kind as i32 == number)
    }
}
