//! Keeps the protection that prefixes have gained, because it has taken from their editors the right to write at once.

use cfgstore_store::Protection;

use super::{Kept, KeptChange, Sides, Writes};

/// Copies each rule that was added or tightened. One that was removed or only loosened returns with the backup.
pub(super) fn keep_stricter(sides: Sides<'_>, writes: &mut Writes<'_>, kept: &mut Kept) {
    for now in sides.present.protections() {
        let old = sides
            .backup
            .protections()
            .iter()
            .find(|old| old.prefix == now.prefix);
        if !sides.base.protections().contains(now) && old.is_none_or(|old| forbids_more(now, old)) {
            writes.copy(sides.present, &Protection::key(&now.prefix));
            kept.add(
                KeptChange::ProtectedPrefixes,
                now.prefix.escape_ascii().to_string(),
            );
        }
    }
}

/// Returns whether `new` refuses a change that `old` allows.
fn forbids_more(new: &Protection, old: &Protection) -> bool {
    new.approvals > old.approvals
        || (new.approvals > 0 && new.role != old.role)
        || (new.requires_release && !old.requires_release)
        || (new.compares_responses && !old.compares_responses)
        || (old.is_subtree && !new.is_subtree)
        || (!old.kill_switch_role.is_empty() && new.kill_switch_role != old.kill_switch_role)
}
