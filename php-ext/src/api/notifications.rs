//! Notification rules, and the notifications that could not be delivered.

use bytes::Bytes;
use cfgstore_client::{ChangeKind, NotificationRule, NotificationTarget};
use ext_php_rs::types::Zval;

use super::session::Session;
use super::watch::ChangeType;
use crate::engine::arguments::List;
use crate::engine::class::data_class;
use crate::engine::convert::{Type, convert};
use crate::engine::json::Stored;
use crate::engine::zval::{self, Shared};
use crate::failure::{Result, invalid};

const KINDS: [ChangeKind; 2] = [ChangeKind::Put, ChangeKind::Delete];

data_class! {
    /// A rule and its progress. The target is null if a newer version has set the rule.
    pub struct Notification {
        name: String,
        target: Stored<{ Type::ARRAY | Type::NULL }>,
        prefix: Bytes,
        kinds: Vec<ChangeType>,
        values: bool,
        done_through_revision: i64,
        dead_letters: u64,
        last_error: Option<String>,
        trouble: Option<String>,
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

/// Converts a list of `ChangeType` cases, without duplicates.
pub fn parse_kinds(list: &List) -> Result<Vec<ChangeKind>> {
    let mut unknown: Vec<&Zval> = list.values().collect();
    let mut kinds = Vec::new();
    for kind in KINDS {
        let case = Shared::new(convert(&ChangeType::from(kind))?);
        if unknown.extract_if(.., |value| value.is_identical(&case)).count() > 0 {
            kinds.push(kind);
        }
    }
    match unknown.first().copied().map(zval::type_name) {
        Some(name) => Err(invalid(format!(
            "kinds has a value of type {name}; expected cases of Cfgstore\\ChangeType"
        ))),
        None => Ok(kinds),
    }
}

pub fn set(
    session: &Session,
    name: &[u8],
    target: &[u8],
    prefix: &[u8],
    kinds: Vec<ChangeKind>,
    values: bool,
) -> Result {
    let target = serde_json::from_slice(target)
        .map_err(|error| invalid(format!("the notification target is invalid: {error}")))?;
    let rule = NotificationRule {
        name: rule_name(name)?.to_owned(),
        prefix: session.scope.prefixed(prefix),
        kinds,
        target: NotificationTarget::from_json(&target)?,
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
        let is_selected = |kind: &ChangeKind| rule.is_some_and(|rule| rule.kinds.contains(kind));
        let last_error = Some(status.last_error).filter(|error| !error.is_empty());
        Notification {
            name: status.name,
            target: rule
                .map(|rule| Bytes::from(rule.target.to_json().to_string()))
                .into(),
            prefix: rule.map(|rule| rule.prefix.clone().into()).unwrap_or_default(),
            kinds: KINDS.into_iter().filter(is_selected).map(Into::into).collect(),
            values: rule.is_some_and(|rule| rule.values),
            done_through_revision: status.done_through_revision,
            dead_letters: status.dead_letters,
            trouble: last_error.clone(),
            last_error,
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
