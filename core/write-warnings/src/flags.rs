//! Finds writes that make a feature flag invalid, or let it reach other users than its author expects.

use cfgstore_flags::{Flag, audience_warning, is_disabled_boolean_flag, is_folded_flag, set_enabled};
use cfgstore_promotion::is_disabled_flag;

use crate::change::Change;

const STAYS_ON_BY_DEFAULT: &str = "with the state DISABLED, the flag stays on for callers whose default is true; \
    `cfgctl flag kill` turns it off for all";

/// A problem with a feature flag. Each variant has the explanation of `cfgstore_flags`, which may quote the flag's
/// rule: the part of its definition that decides which users get it.
pub(crate) enum FlagFinding {
    /// The new value is no valid flag.
    Invalid(String),
    /// The same, but the flag was invalid before, and is off now. Nothing may hinder a kill switch.
    InvalidButOff(String),
    /// The rule is valid, but probably does not do what its author expects.
    SuspiciousRule(String),
    /// The flag gains or loses more users than its edit suggests.
    ChangedAudience(String),
}

/// Checks the write of a key, if it is a flag. A deletion, or a value that cannot be decrypted, has no findings.
pub(crate) fn check(change: &Change<'_>) -> Vec<FlagFinding> {
    let Some(after) = &change.after else {
        return Vec::new();
    };
    if !change.is_flag() {
        return Vec::new();
    }
    let before = change.before.as_deref().unwrap_or_default();

    // Returns the warnings about a definition, or an error if it is invalid.
    let rule_warnings = |definition: &[u8]| {
        let mut flag = Flag::compile(&change.write.key, definition)?;
        // A flag that is off keeps its rule for later.
        if is_folded_flag(definition) {
            flag = Flag::compile(&change.write.key, &set_enabled(definition, true)?)?;
        }
        flag.check().map(|()| flag.warnings(&serde_json::Value::Null))
    };
    let new_warnings = match rule_warnings(after) {
        Ok(warnings) => warnings,
        Err(invalid)
            if !before.is_empty()
                && rule_warnings(before).is_err()
                && is_disabled_flag(&change.write.key, &change.after) =>
        {
            return vec![FlagFinding::InvalidButOff(invalid.to_string())];
        }
        Err(invalid) => return vec![FlagFinding::Invalid(invalid.to_string())],
    };

    // A doubt that the stored rule raises as well is not the fault of this write.
    let old_warnings = rule_warnings(before).unwrap_or_default();
    let added_warnings = new_warnings.difference(&old_warnings).cloned();
    let mut findings = Vec::from_iter(added_warnings.map(FlagFinding::SuspiciousRule));
    findings.extend(audience_warning(before, after).map(FlagFinding::ChangedAudience));

    // Only a document or a file stores this state for a boolean flag. `cfgctl flag kill` stores one that gives false.
    let was_on = !before.is_empty() && !is_disabled_flag(&change.write.key, &change.before);
    if was_on && is_disabled_boolean_flag(after) {
        findings.push(FlagFinding::SuspiciousRule(STAYS_ON_BY_DEFAULT.to_owned()));
    }
    findings
}
