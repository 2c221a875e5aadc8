//! Prints the differences that `cfgctl compare` and `cfgctl promote` have found, as text or JSON.

use bytes::Bytes;
use cfgstore_client::{ChangeSet, KeyDifference};
use cfgstore_promotion::{Comparison, SkipReason};
use serde::Serialize;
use serde_json::{Value, json};

use super::sides::Sides;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::difference::{JsonDifference, counts};
use crate::print::secrets::{SEALED_PLACEHOLDER, mask_for_log};
use crate::print::show::DifferenceStyle;
use crate::value::to_line;

#[derive(Serialize)]
struct JsonReport {
    changes: Vec<JsonDifference>,
    #[serde(flatten)]
    rest: Value,
}

/// The differences as they are printed. Each is named without the prefix, as in `db.port`, which `--only` accepts.
#[derive(Default)]
struct PrintableDifferences {
    changes: Vec<KeyDifference>,
    skipped: Vec<(Bytes, SkipReason)>,
}

/// Returns the printable form of a comparison, which has a row for each field that differs. A secret gets only one
/// change, without values or paths, because the names of its fields are a part of the secret.
fn printable_differences(comparison: &Comparison, sides: &Sides) -> PrintableDifferences {
    let mut differences = PrintableDifferences::default();
    for key in &comparison.keys {
        let key_name = key.key.slice(sides.target.prefix.len()..);
        let mut changes = Vec::new();
        let mut skipped = Vec::new();
        for row in &key.rows {
            let name = if key.is_secret {
                key_name.clone()
            } else {
                row.name(&key_name)
            };
            if let Some(reason) = row.skipped {
                let is_repeated = key.is_secret && skipped.contains(&(name.clone(), reason));
                if !is_repeated {
                    skipped.push((name, reason));
                }
            } else if !key.is_secret {
                changes.push(difference(name, row.before.clone(), row.after.clone()));
            } else if changes.is_empty() {
                // The first row of a secret stands for all. It only shows whether the key is added, changed or deleted.
                let existed = key.revision != 0;
                // A row with an empty path is about the whole key.
                let is_deleted = row.after.is_none() && row.path.is_empty();
                changes.push(difference(
                    name,
                    existed.then_some(SEALED_PLACEHOLDER),
                    (!is_deleted).then_some(SEALED_PLACEHOLDER),
                ));
            }
        }
        differences.changes.extend(changes);
        differences.skipped.extend(skipped);
    }
    differences
}

fn difference(key: Bytes, before: Option<Bytes>, after: Option<Bytes>) -> KeyDifference {
    KeyDifference {
        key,
        before,
        after,
        unopened: None,
    }
}

/// Prints the differences. `set` is the change set (the stored proposal) that has them, if one was created. `outcome`
/// begins the last line of text, and may be empty.
pub fn print(
    comparison: &Comparison,
    sides: &Sides,
    set: Option<&ChangeSet>,
    outcome: &str,
    output: &mut Output,
) -> Result<(), Failure> {
    let PrintableDifferences { changes, skipped } = printable_differences(comparison, sides);
    let both_sides = [&sides.source, &sides.target];
    if output.is_json() {
        let [source, target] =
            both_sides.map(|side| json!({ "prefix": side.prefix, "revision": side.revision }));
        let skip = |(name, SkipReason(code, _)): &(Bytes, SkipReason)| json!({ "key": String::from_utf8_lossy(name), "reason": code });
        let rest = json!({
            "source": source, "target": target, "skipped": Vec::from_iter(skipped.iter().map(skip)),
            "change_set": set.map(|set| set.id), "keys": comparison.changed().count(),
            "violations": set.map_or(0, |set| set.violations.count),
        });
        let prefix = sides.target.prefix.as_ref();
        let masked = |change| JsonDifference::of(&mask_for_log(&sides.target.client, prefix, change));
        let changes = changes.iter().map(masked).collect();
        return Ok(output.json(&JsonReport { changes, rest })?);
    }

    let [from, to] = both_sides.map(|side| format!("{} at revision {}", side.prefix, side.revision));
    output.line(&format!("from {from} to {to}"))?;
    let style = DifferenceStyle::of_stdout();
    for change in &changes {
        let prefix = sides.target.prefix.as_ref();
        style.print_change_with_prefix(
            output,
            prefix,
            &mask_for_log(&sides.target.client, prefix, change),
        )?;
    }
    for (name, SkipReason(_, why)) in &skipped {
        output.line(&format!("skipped {}: it {why}", to_line(name)))?;
    }
    let counts = counts(&changes);
    let skipped = skipped.len();
    Ok(output.line(&format!("{outcome}{counts}, {skipped} skipped"))?)
}
