//! Flags that are invalid, or reach other users than their author expects.

use cfgstore_flags::{Flag, audience_warning};

use crate::change::Change;
use crate::warning::{Kind, Warning};

/// Replaces a warning that may quote a sealed rule or its users.
pub const SEALED_RULE: &str = "the sealed rule may not reach the users that you expect";

pub(crate) fn check(change: &Change<'_>) -> Vec<Warning> {
    let Some(after) = change.after.as_ref().filter(|_| change.is_flag()) else {
        return Vec::new();
    };
    let (name, before) = (&change.name, change.before.as_deref().unwrap_or_default());
    let doubts = |definition| {
        let flag = Flag::compile(&change.write.key, definition)?;
        flag.check().map(|()| flag.warnings(&serde_json::Value::Null))
    };
    let new = match doubts(after) {
        Ok(new) => new,
        Err(invalid) => {
            let why = if change.is_secret {
                String::new()
            } else {
                format!(": {invalid}")
            };
            let cause = format!("the new value of {name} is not a valid flag{why}");
            return vec![change.warning(Kind::InvalidFlag, cause)];
        }
    };
    let warning = |kind, cause: &String| match change.is_secret {
        true => change
            .warning(kind, format!("{name}: {SEALED_RULE}"))
            .with_hint("check it with `cfgctl flag eval`"),
        false => change.warning(kind, format!("{name}: {cause}")),
    };
    let audience = audience_warning(before, after).map(|cause| warning(Kind::FlagAudience, &cause));
    let old = doubts(before).unwrap_or_default();
    new.difference(&old)
        .map(|cause| warning(Kind::FlagRule, cause))
        .chain(audience)
        .collect()
}
