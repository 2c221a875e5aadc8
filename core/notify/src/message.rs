//! The content of a notification.

use bytes::Bytes;

use crate::event::Event;
use crate::rule::Kind;

/// Maximum number of changes in a message. Further changes are only counted.
pub const MAX_CHANGES: usize = 1000;

/// The changes of one revision that match a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The rule's name.
    pub rule: String,
    /// The cluster id, which distinguishes equal revision numbers of different clusters.
    pub cluster_id: u64,
    /// The revision that made the changes.
    pub revision: i64,
    /// The time of the revision by the leader's clock, in milliseconds since 1970.
    pub time_unix_ms: i64,
    /// The author of the changes.
    pub author: Author,
    /// The author's reason, which may be empty.
    pub comment: String,
    /// The changes, at most [`MAX_CHANGES`].
    pub changes: Vec<Change>,
    /// Number of matching changes omitted from `changes`.
    pub more_changes: u64,
    /// The event of the revision, if the rule selects it. `changes` may then be empty.
    pub event: Option<Event>,
}

/// The author of a change.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize)]
pub struct Author {
    /// The authenticated user, or empty.
    pub user: String,
    /// The name that the client reported. It is not verified.
    pub client: String,
    /// The client's address.
    pub address: String,
}

/// One change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The kind of change.
    pub kind: Kind,
    /// The key.
    pub key: Bytes,
    /// The key's version: 1 for a creation, 0 for a delete.
    pub version: i64,
    /// The revision of the key's previous change, or 0.
    pub previous_revision: i64,
    /// The value written, if the rule asks for values and there is one.
    pub value: Option<Bytes>,
    /// The value before, if the rule asks for values, and it is known.
    pub previous_value: Option<Bytes>,
}

impl Message {
    /// Returns a unique id that stays the same across retries and leader changes.
    pub fn id(&self) -> String {
        format!("{}.{}.{:x}", self.rule, self.revision, self.cluster_id)
    }

    /// Returns the address of the event's page in the console.
    pub(crate) fn url(&self) -> Option<&str> {
        self.event.as_ref()?.url.as_deref()
    }

    /// Returns the comment of the event, or else that of the revision.
    pub(crate) fn reason(&self) -> &str {
        let of_event = self.event.as_ref().map(|event| &event.comment);
        of_event
            .filter(|comment| !comment.is_empty())
            .unwrap_or(&self.comment)
    }

    /// Returns the number of matching changes, including omitted ones.
    pub fn count(&self) -> u64 {
        self.changes.len() as u64 + self.more_changes
    }
}

impl Author {
    /// Returns a name for display.
    pub(crate) fn name(&self) -> String {
        match (self.user.as_str(), self.client.as_str(), self.address.as_str()) {
            ("", "", "") => "an unknown client".to_owned(),
            // A client can choose these names too, but it has an address.
            ("", "judge", "") => "the canary analysis".to_owned(),
            ("", "scheduler", "") => "the scheduler".to_owned(),
            ("", "", address) => address.to_owned(),
            ("", client, _) => format!("{client} (not verified)"),
            (user, _, _) => cfgstore_common::person::display_name(user).into_owned(),
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn message() -> Message {
        Message {
            rule: "ops".into(),
            cluster_id: 0xabc,
            revision: 12,
            time_unix_ms: 1_795_698_000_123,
            author: Author {
                user: "alice".into(),
                ..Author::default()
            },
            comment: "move to db2".into(),
            changes: vec![Change {
                kind: Kind::Put,
                key: "app/database".into(),
                version: 3,
                previous_revision: 9,
                value: Some(r#"{"host":"db2"}"#.into()),
                previous_value: Some(r#"{"host":"db1"}"#.into()),
            }],
            more_changes: 0,
            event: None,
        }
    }

    #[test]
    fn the_display_name_prefers_the_user() {
        let author = |user: &str, client: &str, address: &str| Author {
            user: user.into(),
            client: client.into(),
            address: address.into(),
        };
        assert_eq!(author("alice", "ci", "10.0.0.1").name(), "alice");
        assert_eq!(author("", "ci", "10.0.0.1").name(), "ci (not verified)");
        assert_eq!(author("", "", "unix:uid=33").name(), "unix:uid=33");
        assert_eq!(author("", "judge", "").name(), "the canary analysis");
        assert_eq!(author("", "judge", "10.0.0.1").name(), "judge (not verified)");
        assert_eq!(author("", "", "").name(), "an unknown client");
    }
}
