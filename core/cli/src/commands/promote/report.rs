//! Prints a comparison as text or JSON.

use bytes::Bytes;
use cfgstore_client::{ChangeSet, KeyDifference};
use cfgstore_promotion::{Plan, Reason};
use serde::Serialize;
use serde_json::{Value, json};

use super::sides::Sides;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::difference::{JsonDifference, counts};
use crate::print::secrets::{HIDDEN, for_log};
use crate::print::show::Style;
use crate::value::to_line;

#[derive(Serialize)]
struct Report {
    changes: Vec<JsonDifference>,
    #[serde(flatten)]
    rest: Value,
}

/// Returns the changes and the skipped differences, named as `--only` takes them. Every value that is printed comes
/// from here. A secret has one change without values, because the names in it are a part of the secret.
fn lines(plan: &Plan, sides: &Sides) -> (Vec<KeyDifference>, Vec<(Bytes, Reason)>) {
    let (mut changes, mut skipped) = (Vec::new(), Vec::new());
    for key in &plan.keys {
        let whole = key.key.slice(sides.target.prefix.len()..);
        let (first_change, first_skipped) = (changes.len(), skipped.len());
        for row in &key.rows {
            let name = match key.is_secret {
                true => whole.clone(),
                false => row.name(&whole),
            };
            let stays = row.after.is_some() || !row.path.is_empty();
            let [before, after] = match row.skipped {
                Some(reason) => {
                    if !key.is_secret || !skipped[first_skipped..].contains(&(name.clone(), reason)) {
                        skipped.push((name, reason));
                    }
                    continue;
                }
                None if !key.is_secret => [row.before.clone(), row.after.clone()],
                None if changes.len() > first_change => continue,
                None => [key.revision != 0, stays].map(|exists| exists.then_some(HIDDEN)),
            };
            changes.push(KeyDifference {
                key: name,
                before,
                after,
                unopened: None,
            });
        }
    }
    (changes, skipped)
}

/// `outcome` begins the last line of text.
pub fn print(
    plan: &Plan,
    sides: &Sides,
    set: Option<&ChangeSet>,
    outcome: &str,
    output: &mut Output,
) -> Result<(), Failure> {
    let (changes, skipped) = lines(plan, sides);
    let sides = [&sides.source, &sides.target];
    if output.is_json() {
        let [source, target] = sides.map(|it| json!({ "prefix": it.prefix, "revision": it.revision }));
        let skip =
            |(name, why): &(Bytes, Reason)| json!({ "key": String::from_utf8_lossy(name), "reason": why.0 });
        let rest = json!({
            "source": source, "target": target, "skipped": Vec::from_iter(skipped.iter().map(skip)),
            "change_set": set.map(|set| set.id), "keys": plan.changed().count(),
            "violations": set.map_or(0, |set| set.violations.count),
        });
        let changes = changes.iter().map(JsonDifference::of).collect();
        return Ok(output.json(&Report { changes, rest })?);
    }
    let [from, to] = sides.map(|it| format!("{} at revision {}", it.prefix, it.revision));
    output.line(&format!("from {from} to {to}"))?;
    let style = Style::of_stdout();
    for change in &changes {
        let prefix = sides[1].prefix.as_ref();
        style.change_below(output, prefix, &for_log(&sides[1].client, prefix, change))?;
    }
    for (name, Reason(_, why)) in &skipped {
        output.line(&format!("skipped {}: it {why}", to_line(name)))?;
    }
    let (counts, skipped) = (counts(&changes), skipped.len());
    Ok(output.line(&format!("{outcome}{counts}, {skipped} skipped"))?)
}
