//! Keeps the deletions and changes of notification rules, so that no change is sent to a receiver that was withdrawn.

use bytes::Bytes;
use cfgstore_store::{State, Store};

use super::{Kept, KeptChange, Sides};

/// Repeats in `store` what has happened to the backup's rules since. A rule that was added goes.
pub(super) fn follow_changes(sides: Sides<'_>, store: &mut Store, kept: &mut Kept) {
    for (name, old) in sides.backup.notifications() {
        let now = rule_of(sides.present, name);
        if now != rule_of(sides.base, name) && now != Some(&old.rule) {
            store.replace_notification(name, now);
            kept.add(KeptChange::NotificationRules, name);
        }
    }
}

fn rule_of<'a>(state: &'a State, name: &str) -> Option<&'a Bytes> {
    let (_, found) = state.notifications().find(|(other, _)| *other == name)?;
    Some(&found.rule)
}
