//! Applies a stored change to a value that may have been edited since.
//!
//! A scheduled change was written against the value that the key had at that time. When it starts, [`apply_change`]
//! merges it with the key's current value. [`changes_overlap`] and [`would_lose_edit`] tell beforehand whether such a
//! merge is going to conflict or lose an edit.
//!
//! Feature flags are special. The rule of a flag is the fields that decide who gets it, typically by named users,
//! conditions and a percentage ("share"). Two rules are never mixed.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_documents::{Value, diff};
use cfgstore_flags::{FlagState, Form, fold_flag, is_folded_flag, unfold_flag};

use crate::merge::{index_by_name, merge, mixes_flags};
use crate::rows::{RULE_FIELDS, is_flag};
use crate::undo::is_same_value;

/// The value of a key before and after a change. `None` means that the key does not exist.
pub type ValueChange<'a> = [&'a Option<Bytes>; 2];

/// The result of [`apply_change`].
pub struct MergeResult {
    /// The new value of the key.
    pub value: Option<Bytes>,
    /// The paths that both the change and a later edit have set. The whole value has the empty path.
    pub conflicts: Vec<String>,
}

/// Applies the change from `before` to `after` to the `current` value, field by field. In a conflict, `current` wins
/// unless the change `overwrites`. A list, the rule of a flag, a sealed (encrypted) value and anything but a JSON
/// object each count as one field.
pub fn apply_change(
    key: &[u8],
    [before, after]: ValueChange<'_>,
    current: &Option<Bytes>,
    overwrites: bool,
) -> MergeResult {
    let result = |value: &Option<Bytes>, conflicts| MergeResult {
        value: value.clone(),
        conflicts,
    };
    if current == before || current == after {
        return result(after, Vec::new());
    }
    if before == after {
        return result(current, Vec::new());
    }

    let stored = [before, after, current];
    let Some(unfolded) = unfold_flags(key, stored) else {
        return merge_fields(key, stored, overwrites);
    };
    let merged = merge_fields(key, unfolded.each_ref(), overwrites);
    match merged.value.as_deref().map(fold_flag).transpose() {
        Ok(folded) => {
            // A result that equals one of the stored values keeps the bytes of that value.
            let folded = folded.map(Bytes::from);
            let same = [current, after]
                .into_iter()
                .find(|side| is_same_value(side, &folded));
            result(same.unwrap_or(&folded), merged.conflicts)
        }
        Err(_) => result(if overwrites { after } else { current }, vec![String::new()]),
    }
}

/// Returns the versions of a flag with their rules in place, or `None` if they all have that anyway. The stored form of
/// a boolean flag that is off mixes its state with its rule, which a merge must keep apart.
///
/// A version that is disabled then counts as off too, so that turning such a flag off again conflicts with nothing.
fn unfold_flags<const N: usize>(key: &[u8], versions: [&Option<Bytes>; N]) -> Option<[Option<Bytes>; N]> {
    let mut values = versions.into_iter().flatten();
    if !values.any(|value| is_flag(key, value) && is_folded_flag(value)) {
        return None;
    }
    Some(versions.map(|version| {
        let mut value = version.as_ref()?.to_vec();
        if FlagState::of(&value) == Some(FlagState::Disabled) {
            value = FlagState::Off.apply(&value).unwrap_or(value);
        }
        Some(unfold_flag(&value).into_owned().into())
    }))
}

/// The merge of [`apply_change`]. The `sides` are the values before the change, after it, and now.
fn merge_fields(key: &[u8], sides: [&Option<Bytes>; 3], overwrites: bool) -> MergeResult {
    let [_, after, current] = sides;
    let result = |value: &Option<Bytes>, conflicts| MergeResult {
        value: value.clone(),
        conflicts,
    };

    // The change is "mine", and the later edit is "theirs".
    let [Some(base), Some(mine), Some(theirs)] = sides.map(parse_unsealed) else {
        // A missing or encrypted value cannot be merged, so the whole value, which has the empty path, is in conflict.
        let winner = if overwrites { after } else { current };
        return result(winner, vec![String::new()]);
    };
    let [mut with_mine, mut with_theirs] =
        merge(Some(&base), Some(&mine), Some(&theirs)).map(|merged| merged.unwrap_or(Value::Null));
    if mixes_flags(&String::from_utf8_lossy(key), sides.map(Option::as_deref)) {
        copy_rule(&mine, &mut with_mine);
        copy_rule(&theirs, &mut with_theirs);
    }

    // `with_mine` lets the change win each conflict, and `with_theirs` the edit. So the conflicts are where they
    // differ.
    let differences = diff(&with_mine, &with_theirs).into_iter();
    let conflicts = differences
        .filter(|difference| !difference.is_order())
        .map(|difference| difference.path)
        .collect();

    // A result that equals one of the stored values keeps the bytes of that value.
    let merged = if overwrites { with_mine } else { with_theirs };
    if merged == theirs {
        result(current, conflicts)
    } else if merged == mine {
        result(after, conflicts)
    } else {
        result(&Some(merged.to_json().into()), conflicts)
    }
}

/// Returns whether overwriting `current` with a change would lose a later edit that the change's author has not meant
/// to replace, such as a new item of a list. Replacing a simple value, or the percentage of a flag, is no such loss.
pub fn would_lose_edit(key: &[u8], change: ValueChange<'_>, current: &Option<Bytes>) -> bool {
    let overwrites = true;
    if apply_change(key, change, current, overwrites)
        .conflicts
        .is_empty()
    {
        return false;
    }

    let [before, after] = change;
    let unfolded = unfold_flags(key, [before, after, current]);
    let sides = unfolded
        .as_ref()
        .map_or([before, after, current], <[_; 3]>::each_ref);
    let documents = sides.map(parse_unsealed);
    let has_unreadable_side = sides
        .iter()
        .zip(&documents)
        .any(|(side, document)| side.is_some() && document.is_none());
    if has_unreadable_side {
        return true;
    }
    if !sides.into_iter().flatten().any(|value| is_flag(key, value)) {
        return both_change_compound_value(documents.each_ref().map(Option::as_ref));
    }

    // Of a flag's rule, everything but the percentage counts. `side` is an index into `sides`. The result is `None` if
    // that value is missing, or has a rule that is too complex to take apart, and then a loss is assumed.
    let rule_without_share = |side: usize| {
        let form = Form::read(sides[side].as_ref()?)?;
        let fields = index_by_name(object_members(documents[side].as_ref()?)?);
        Some((form.users, form.conditions, fields.get("variants").copied()))
    };
    let [before, after, current] = [0, 1, 2].map(rule_without_share);
    if current.is_none() || after.is_none() {
        return true;
    }
    // The edit is lost if it has produced a rule that is neither the change's old one nor its new one.
    current != before && current != after
}

/// Returns whether a change and a later edit have both set a list, an object as a whole, or a text of several lines.
fn both_change_compound_value(sides: [Option<&Value>; 3]) -> bool {
    let [before, after, current] = sides;
    if before == after || current == before || current == after {
        return false;
    }

    let [Some(before), Some(after), Some(current)] = sides.map(members_by_name) else {
        return sides.into_iter().flatten().any(|value| match value {
            Value::String(text) => text.trim_end().contains('\n'),
            other => matches!(other, Value::Array(_) | Value::Object(_)),
        });
    };
    names_in_either(&before, &after).any(|name| {
        both_change_compound_value([&before, &after, &current].map(|side| side.get(name).copied()))
    })
}

/// Returns whether two changes of a key set a common field.
pub fn changes_overlap(key: &[u8], changes: [ValueChange<'_>; 2]) -> bool {
    // A change that changes nothing overlaps no other. Otherwise, a missing or encrypted value overlaps any change.
    if changes.iter().any(|[before, after]| before == after) {
        return false;
    }
    let [[before, after], [other_before, other_after]] = changes;
    let unfolded = unfold_flags(key, [before, after, other_before, other_after]);
    let changes = match &unfolded {
        Some([before, after, other_before, other_after]) => [[before, after], [other_before, other_after]],
        None => changes,
    };
    let documents = changes.map(|change| change.map(parse_unsealed));
    let [
        [Some(before), Some(after)],
        [Some(other_before), Some(other_after)],
    ] = &documents
    else {
        return true;
    };

    // The whole rule of a flag counts as one field.
    let mut values = changes.into_iter().flatten().flatten();
    let has_flag = values.any(|value| is_flag(key, value));
    let both_change_rule = has_flag
        && rule_fields(before) != rule_fields(after)
        && rule_fields(other_before) != rule_fields(other_after);
    both_change_rule || fields_overlap([before, after, other_before, other_after].map(Some))
}

/// Returns whether two changes set a common field, at any depth. The `sides` are the values before and after one
/// change, and those before and after the other. Anything but an object counts as a single field.
fn fields_overlap(sides: [Option<&Value>; 4]) -> bool {
    let [before, after, other_before, other_after] = sides;
    if before == after || other_before == other_after {
        return false;
    }

    let [Some(before), Some(after), Some(other_before), Some(other_after)] = sides.map(members_by_name)
    else {
        return true;
    };
    let objects = [&before, &after, &other_before, &other_after];
    names_in_either(&before, &after).any(|name| fields_overlap(objects.map(|side| side.get(name).copied())))
}

/// Parses a value, unless it is missing or encrypted.
pub(crate) fn parse_unsealed(value: &Option<Bytes>) -> Option<Value> {
    let parsed = Value::of_stored(value.as_ref()?).ok();
    parsed.filter(|document| !document.is_sealed())
}

fn object_members(value: &Value) -> Option<&[(String, Value)]> {
    match value {
        Value::Object(members) => Some(members),
        _ => None,
    }
}

/// Returns `None` unless the value is an object.
fn members_by_name(value: Option<&Value>) -> Option<HashMap<&str, &Value>> {
    object_members(value?).map(index_by_name)
}

/// Returns each name once that one of two objects has.
fn names_in_either<'a>(
    one: &'a HashMap<&str, &Value>,
    other: &'a HashMap<&str, &Value>,
) -> impl Iterator<Item = &'a str> {
    let only_in_other = other.keys().filter(|name| !one.contains_key(*name));
    one.keys().chain(only_in_other).copied()
}

/// Returns the values of a flag's [`RULE_FIELDS`].
fn rule_fields(flag: &Value) -> [Option<&Value>; 3] {
    RULE_FIELDS.map(|field| {
        let (_, value) = object_members(flag)?.iter().find(|(name, _)| name == field)?;
        Some(value)
    })
}

/// Gives `target` the whole rule of `source`. A mixture of two rules could reach users whom neither author chose.
fn copy_rule(source: &Value, target: &mut Value) {
    let Value::Object(members) = target else {
        return;
    };
    for (field, value) in RULE_FIELDS.into_iter().zip(rule_fields(source)) {
        // The target's field is replaced, removed or added, so that it equals the source's.
        match (members.iter().position(|(name, _)| name == field), value) {
            (Some(index), Some(value)) => members[index].1 = value.clone(),
            (Some(index), None) => drop(members.remove(index)),
            (None, value) => members.extend(value.map(|value| (field.to_owned(), value.clone()))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `-` is a key that does not exist.
    fn stored(text: &str) -> Option<Bytes> {
        (text != "-").then(|| text.replace('\'', "\"").into())
    }

    #[test]
    fn later_edits_stay_and_conflicts_are_named() {
        let flag = |state, rule| format!("{{'state':'{state}','variants':{{'on':1}},'targeting':{rule}}}");
        let [low, high] = [flag("off", "{'a':1,'b':1}"), flag("on", "{'a':2,'b':1}")];
        let [edited, restored] = [flag("on", "{'a':2,'b':2}"), flag("off", "{'a':2,'b':2}")];
        #[rustfmt::skip]
        let cases: [([&str; 4], &[&str]); 10] = [
            (["{'a':2}", "{ 'a': 1 }", "{'a':2}", "{ 'a': 1 }"], &[]),
            (["{'a':2,'b':1}", "{'a':1,'b':1}", "{'a':2,'b':1.10}", "{'a':1,'b':1.10}"], &[]),
            (["{'a':2,'b':2}", "{'a':1,'b':1}", "{'a':2,'b':3}", "{'a':1,'b':3}"], &["b"]),
            (["{'a':2,'new':1}", "{'a':2}", "{'a':3,'new':1}", "{'a':3}"], &[]),
            (["{'a':1}", "-", "{'a':1,'b':1}", "{'a':1,'b':1}"], &[""]),
            (["{'a':2}", "{'a':1}", "-", "-"], &[""]),
            (["two", "one", "three", "three"], &[""]),
            (["[1,2]", "[1,1]", "[3,2]", "[3,2]"], &["0", "1"]),
            (["{'$sealed':'x'}", "{'a':1}", "{'$sealed':'y'}", "{'$sealed':'y'}"], &[""]),
            ([&high, &low, &edited, &restored], &["targeting.a", "targeting.b"]),
        ];
        for (texts, conflicts) in cases {
            let [before, after, current, expected] = texts.map(stored);
            let replayed = apply_change(b"/flags/f", [&before, &after], &current, false);
            assert_eq!(replayed.value, expected, "{texts:?}");
            assert_eq!(replayed.conflicts, conflicts, "{texts:?}");
        }
    }

    #[test]
    fn changes_overlap_only_in_a_common_field() {
        for (texts, expected) in [
            (
                [
                    "{'a':{'x':1}}",
                    "{'a':{'x':2}}",
                    "{'a':{'x':1}}",
                    "{'a':{'x':1,'y':1}}",
                ],
                false,
            ),
            (["{'a':1}", "{'a':2}", "{'a':1}", "{'a':2}"], true),
            (["{'a':[1,1]}", "{'a':[2,1]}", "{'a':[1,1]}", "{'a':[1,2]}"], true),
            (["{'a':1}", "-", "{'a':1}", "{'a':1,'b':1}"], true),
            (
                [
                    "{'variants':1}",
                    "{'variants':2}",
                    "{'variants':1}",
                    "{'variants':1,'targeting':1}",
                ],
                true,
            ),
            (["x", "x", "x", "y"], false),
        ] {
            let [a, b, c, d] = texts.map(stored);
            assert_eq!(
                changes_overlap(b"/flags/f", [[&a, &b], [&c, &d]]),
                expected,
                "{texts:?}"
            );
        }
    }
}
