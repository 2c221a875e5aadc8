//! Notification rules, and the notifications that could not be delivered.

use bytes::Bytes;
use cfgstore_client::{NotificationKind, NotificationRule, NotificationTarget, on_spare_stack};
use ext_php_rs::class::RegisteredClass;
use ext_php_rs::php_enum;
use ext_php_rs::types::Zval;

use super::session::Session;
use super::watch::ChangeType;
use crate::engine::arguments::List;
use crate::engine::class::data_class;
use crate::engine::convert::{ToPhp, Type, plain};
use crate::engine::json::Stored;
use crate::failure::{Result, invalid};

/// These are no cases of `ChangeType`, because programs match on that without a default.
#[php_enum]
#[php(name = "Cfgstore\\EventType")]
#[derive(Clone, Copy)]
pub enum EventType {
    #[php(value = "proposed")]
    Proposed,
    #[php(value = "approved")]
    Approved,
    #[php(value = "rejected")]
    Rejected,
    #[php(value = "published")]
    Published,
    #[php(value = "discarded")]
    Discarded,
    #[php(value = "emergency")]
    Emergency,
    #[php(value = "protection")]
    Protection,
    #[php(value = "released")]
    Released,
    #[php(value = "advanced")]
    Advanced,
    #[php(value = "paused")]
    Paused,
    #[php(value = "resumed")]
    Resumed,
    #[php(value = "withdrawn")]
    Withdrawn,
    #[php(value = "scheduled")]
    Scheduled,
    #[php(value = "unscheduled")]
    Unscheduled,
    #[php(value = "missed")]
    Missed,
    #[php(value = "ended")]
    Ended,
    #[php(value = "conflict")]
    Conflict,
}

impl ToPhp for NotificationKind {
    /// A put or a delete appears only in lists, whose items have no declared type.
    const TYPE: Type = Type::class(EventType::CLASS_NAME);

    fn to_php(&self) -> Zval {
        match self {
            Self::Put => plain(ChangeType::Put),
            Self::Delete => plain(ChangeType::Delete),
            Self::Proposed => plain(EventType::Proposed),
            Self::Approved => plain(EventType::Approved),
            Self::Rejected => plain(EventType::Rejected),
            Self::Published => plain(EventType::Published),
            Self::Discarded => plain(EventType::Discarded),
            Self::Emergency => plain(EventType::Emergency),
            Self::Protection => plain(EventType::Protection),
            Self::Released => plain(EventType::Released),
            Self::Advanced => plain(EventType::Advanced),
            Self::Paused => plain(EventType::Paused),
            Self::Resumed => plain(EventType::Resumed),
            Self::Withdrawn => plain(EventType::Withdrawn),
            Self::Scheduled => plain(EventType::Scheduled),
            Self::Unscheduled => plain(EventType::Unscheduled),
            Self::Missed => plain(EventType::Missed),
            Self::Ended => plain(EventType::Ended),
            Self::Conflict => plain(EventType::Conflict),
        }
    }
}

data_class! {
    /// A rule and its progress. The target is null if a newer version has set the rule.
    pub struct Notification {
        name: String,
        target: Stored<{ Type::ARRAY | Type::NULL }>,
        prefix: Bytes,
        kinds: Vec<NotificationKind>,
        values: bool,
        done_through_revision: i64,
        dead_letters: u64,
        last_error: Option<String>,
    }
}

data_class! {
    /// A notification that could not be delivered.
    pub struct DeadLetter {
        id: u64,
        name: String,
        from_revision: i64,
        to_revision: i64,
        reason: String,
        time: f64,
    }
}

pub fn parse_kinds(list: &List) -> Result<Vec<NotificationKind>> {
    list.cases(
        "kinds",
        &NotificationKind::ALL,
        r"Cfgstore\ChangeType or Cfgstore\EventType",
    )
}

pub fn set(
    session: &Session,
    name: &[u8],
    target: &[u8],
    prefix: &[u8],
    kinds: Vec<NotificationKind>,
    values: bool,
) -> Result {
    let target = on_spare_stack(|| -> Result<_> {
        let target = serde_json::from_slice(target)
            .map_err(|error| invalid(format!("the notification target is invalid: {error}")))?;
        Ok(NotificationTarget::from_json(&target)?)
    })?;
    let rule = NotificationRule {
        name: rule_name(name)?.to_owned(),
        prefix: session.scope.prefixed(prefix),
        kinds,
        target,
        values,
    };
    session.run(async |client| client.set_notification(&rule).await)
}

pub fn remove(session: &Session, name: &[u8]) -> Result {
    let name = rule_name(name)?;
    session.run(async |client| client.remove_notification(name).await)
}

pub fn list(session: &Session) -> Result<Vec<Notification>> {
    let statuses = session.run(async |client| client.notifications().await)?;
    let notifications = statuses.into_iter().map(|status| {
        let rule = status.rule.as_ref();
        let is_selected = |kind: &NotificationKind| rule.is_some_and(|rule| rule.kinds.contains(kind));
        Notification {
            name: status.name,
            target: rule
                .map(|rule| Bytes::from(rule.target.to_json().to_string()))
                .into(),
            prefix: rule.map(|rule| rule.prefix.clone().into()).unwrap_or_default(),
            kinds: NotificationKind::ALL.into_iter().filter(is_selected).collect(),
            values: rule.is_some_and(|rule| rule.values),
            done_through_revision: status.done_through_revision,
            dead_letters: status.dead_letters,
            last_error: Some(status.last_error).filter(|error| !error.is_empty()),
        }
    });
    Ok(notifications.collect())
}

pub fn dead_letters(session: &Session, name: &[u8]) -> Result<Vec<DeadLetter>> {
    let name = rule_name(name)?;
    let letters = session.run(async |client| client.dead_letters(name).await)?;
    let letters = letters.into_iter().map(|letter| DeadLetter {
        id: letter.id,
        name: letter.name,
        from_revision: letter.from_revision,
        to_revision: letter.to_revision,
        reason: letter.reason,
        time: letter.time_unix_ms as f64 / 1000.0,
    });
    Ok(letters.collect())
}

/// Sends dead letters again, or only discards them. Returns the number that were delivered.
pub fn retry(session: &Session, name: &[u8], ids: &List, discard: bool) -> Result<u64> {
    let ids: Option<Vec<u64>> = ids.values().map(|id| id.long()?.try_into().ok()).collect();
    let ids =
        ids.ok_or_else(|| invalid("ids must contain only the ids of dead letters, which are integers"))?;
    let name = rule_name(name)?;
    let (delivered, _) = session.run(async |client| client.retry_dead_letters(name, &ids, discard).await)?;
    Ok(delivered)
}

fn rule_name(name: &[u8]) -> Result<&str> {
    str::from_utf8(name)
        .map_err(|_| invalid("the name of the notification: letters, digits, '-', '_' and '.' are allowed"))
}
