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
}

impl NotificationKind {
    /// All kinds, in numeric order.
    pub const ALL: [NotificationKind; 9] = [
        Self::Put,
        Self::Delete,
        Self::Proposed,
        Self::Approved,
        Self::Rejected,
        Self::Published,
        Self::Discarded,
        Self::Emergency,
        Self::Protection,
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
        }
    }

    /// Returns `None` for a kind of a newer version.
    pub(crate) fn from_wire(number: i32) -> Option<NotificationKind> {
        Self::ALL.into_iter().find(|&kind| kind as i32 == number)
    }
}
