//! Puts the findings of [`period`](super::period) into sentences for the author and the reviewers of a change set.
//!
//! A change set is a proposal to change several keys. The *end* of a temporary one and a *revert* both undo it. A *kill
//! switch* is an emergency write that turns a feature flag off.

use bytes::Bytes;
use cfgstore_notify::one_line;

use super::period::{Collision, FateOfLater, KeptField, KeptFields};

const MAX_NAMED_FIELDS: usize = 5;
const MAX_NAME_CHARS: usize = 120;

/// Warns of a collision with the change set `id`.
pub fn collision(id: i64, collision: Collision) -> String {
    match collision {
        Collision::SameField(fate) => {
            let effect = match fate {
                FateOfLater::Replaces => "replace the value of the earlier one",
                FateOfLater::FailsUnlessEnded => {
                    "fail with a conflict, unless the earlier one has ended by then"
                }
                FateOfLater::Fails => "fail with a conflict",
            };
            format!("Change set {id} sets the same field, so the later one will {effect}.")
        }
        Collision::OtherFails => {
            format!("Change set {id} is scheduled for the same key, and will fail if this change goes first.")
        }
        Collision::ThisFails => {
            format!("Change set {id} will change the same key first, so this one will fail with a conflict.")
        }
    }
}

/// Warns that a change set turns on a flag that a kill switch has turned off.
pub fn revived_flag(key: &Bytes) -> String {
    let key = one_line(&String::from_utf8_lossy(key), MAX_NAME_CHARS);
    format!("A kill switch has turned {key} off, and this turns it on again.")
}

/// Says what the end or the revert of the change set `id` leaves alone. Returns `None` if it restores everything.
pub fn kept_fields(id: i64, kept: &KeptFields<'_>) -> Option<String> {
    let mut sentences = Vec::new();
    if let Some(names) = list(&kept.edited) {
        sentences.push(format!(
            "Somebody has changed {names} since, and that change stays."
        ));
    }
    if let Some(names) = list(&kept.referred_to) {
        sentences.push(format!(
            "Other variables now refer to {names}, which must therefore stay."
        ));
    }
    if let Some(names) = list(&kept.with_broken_reference) {
        sentences.push(format!(
            "The earlier value of {names} refers to a deleted variable; add that, and then revert change set {id}."
        ));
    }

    if sentences.is_empty() {
        return None;
    }
    Some(sentences.join(" "))
}

/// Names the first fields, and counts the others. Returns `None` if there are no fields.
fn list(fields: &[KeptField<'_>]) -> Option<String> {
    if fields.is_empty() {
        return None;
    }

    let names: Vec<_> = fields.iter().take(MAX_NAMED_FIELDS).map(name).collect();
    let mut text = names.join(", ");
    if fields.len() > MAX_NAMED_FIELDS {
        text += &format!(" and {} more", fields.len() - MAX_NAMED_FIELDS);
    }
    Some(text)
}

/// Returns a field's name, such as `/shop/db.host`, or only the key for its whole value.
fn name(KeptField { key, path }: &KeptField<'_>) -> String {
    let dot = if path.is_empty() { "" } else { "." };
    one_line(
        &format!("{}{dot}{path}", String::from_utf8_lossy(key)),
        MAX_NAME_CHARS,
    )
}
