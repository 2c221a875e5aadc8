//! Notification rules and dead letters.

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::notification::Target as WireTarget;
use cfgstore_proto::cfgstore::v1::notifications_client::NotificationsClient;

use crate::calls::notification_kind::NotificationKind;
use crate::calls::notification_target::NotificationTarget;
use crate::client::Client;
use crate::error::Result;
use crate::transport::call::{Call, send};

pub use cfgstore_proto::cfgstore::v1::DeadLetter;

/// A rule that selects changes and sends them to a target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NotificationRule {
    /// Rule name: at most 64 letters, digits, `-`, `_` and `.`.
    pub name: String,
    /// Key prefix, relative to the client's prefix. Empty matches all keys.
    pub prefix: Vec<u8>,
    /// Kinds of event to report. Empty selects puts and deletes.
    pub kinds: Vec<NotificationKind>,
    /// Destination of the notifications.
    pub target: NotificationTarget,
    /// Whether to include the old and new values. Sealed values are never included.
    pub values: bool,
}

/// A rule and its delivery progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NotificationStatus {
    /// The rule; `None` if it was set by a newer version, and cannot be read.
    pub rule: Option<NotificationRule>,
    /// Rule name.
    pub name: String,
    /// Every change up to this revision has been delivered or has become a dead letter.
    pub done_through_revision: i64,
    /// Number of dead letters.
    pub dead_letters: u64,
    /// Error of the last delivery attempt. Empty if it succeeded, or if the responding member is not the
    /// leader.
    pub last_error: String,
}

impl Client {
    /// Creates or replaces a rule. A new rule starts at the next change, and a replaced rule keeps its
    /// progress.
    pub async fn set_notification(&self, rule: &NotificationRule) -> Result<()> {
        let span = self.keyspace().below(&rule.prefix)?;
        let request = pb::SetNotificationRequest {
            notification: Some(to_wire(rule, span.key, span.range_end)),
        };
        let call = Call::write("setting the notification", rule.name.as_bytes());
        send!(self, call, NotificationsClient, set, request).await?;
        Ok(())
    }

    /// Removes a rule and discards its pending notifications.
    pub async fn remove_notification(&self, name: &str) -> Result<()> {
        let request = pb::RemoveNotificationRequest {
            name: name.to_owned(),
        };
        let call = Call::write("removing the notification", name.as_bytes());
        send!(self, call, NotificationsClient, remove, request).await?;
        Ok(())
    }

    /// Lists the rules of the whole cluster, sorted by name. Secrets in URLs are redacted.
    pub async fn notifications(&self) -> Result<Vec<NotificationStatus>> {
        let request = pb::ListNotificationsRequest {};
        let call = Call::read("listing the notifications", b"");
        let response = send!(self, call, NotificationsClient, list, request).await?;
        let status = |status: pb::NotificationStatus| {
            let wire = status.notification.unwrap_or_default();
            NotificationStatus {
                name: wire.name.clone(),
                rule: from_wire(wire),
                done_through_revision: status.done_through_revision,
                dead_letters: status.dead_letters,
                last_error: status.last_error,
            }
        };
        Ok(response.notifications.into_iter().map(status).collect())
    }

    /// Lists the dead letters of a rule, oldest first. An empty `name` selects all rules.
    pub async fn dead_letters(&self, name: &str) -> Result<Vec<DeadLetter>> {
        let request = pb::DeadLettersRequest {
            name: name.to_owned(),
        };
        let call = Call::read("listing the dead letters", name.as_bytes());
        let response = send!(self, call, NotificationsClient, dead_letters, request).await?;
        Ok(response.dead_letters)
    }

    /// Resends a rule's dead letters for a few seconds and removes the delivered ones. With `only_forget`,
    /// discards them without sending. Empty `ids` selects all. Returns the numbers of delivered and remaining
    /// dead letters.
    pub async fn retry_dead_letters(&self, name: &str, ids: &[u64], only_forget: bool) -> Result<(u64, u64)> {
        let request = pb::RetryDeadLettersRequest {
            name: name.to_owned(),
            ids: ids.to_vec(),
            only_forget,
        };
        let call = Call::write("retrying the dead letters", name.as_bytes());
        let response = send!(self, call, NotificationsClient, retry_dead_letters, request).await?;
        Ok((response.delivered, response.left))
    }
}

fn to_wire(rule: &NotificationRule, key: Bytes, range_end: Bytes) -> pb::Notification {
    let target = match rule.target.clone() {
        NotificationTarget::Webhook(webhook) => WireTarget::Webhook(webhook),
        NotificationTarget::Slack(slack) => WireTarget::Slack(slack),
        NotificationTarget::Email(email) => WireTarget::Email(email),
        NotificationTarget::Dogstatsd => WireTarget::Dogstatsd(pb::Dogstatsd {}),
    };
    pb::Notification {
        name: rule.name.clone(),
        key,
        range_end,
        kinds: rule.kinds.iter().map(|&kind| kind as i32).collect(),
        target: Some(target),
        values: rule.values,
    }
}

fn from_wire(wire: pb::Notification) -> Option<NotificationRule> {
    let target = match wire.target? {
        WireTarget::Webhook(webhook) => NotificationTarget::Webhook(webhook),
        WireTarget::Slack(slack) => NotificationTarget::Slack(slack),
        WireTarget::Email(email) => NotificationTarget::Email(email),
        WireTarget::Dogstatsd(_) => NotificationTarget::Dogstatsd,
    };
    Some(NotificationRule {
        name: wire.name,
        // On the wire, the range of all keys starts at "\0".
        prefix: if wire.key == b"\0"[..] {
            Vec::new()
        } else {
            wire.key.to_vec()
        },
        kinds: wire
            .kinds
            .into_iter()
            .map(NotificationKind::from_wire)
            .collect::<Option<_>>()?,
        target,
        values: wire.values,
    })
}
