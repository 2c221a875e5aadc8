//! The three-way merge of JSON values.
//!
//! Two authors have each changed the same `base`, one to `mine` and the other to `theirs`. Changes of different members
//! are combined. Where both have changed the same member, the caller gets a result in favour of each, and chooses.

use std::collections::HashMap;

use cfgstore_documents::Value;

use crate::rows::{RULE_FIELDS, is_flag};

/// Applies both changes of `base`, member by member. Returns two results: in the first `mine` wins each conflict, and
/// in the second `theirs` does. So the two are equal if nothing conflicts.
///
/// A list counts as one value, because the positions of its items can change. `None` is a value that does not exist.
pub fn merge(base: Option<&Value>, mine: Option<&Value>, theirs: Option<&Value>) -> [Option<Value>; 2] {
    match (base, mine, theirs) {
        _ if mine == base => [theirs.cloned(), theirs.cloned()],
        _ if theirs == base => [mine.cloned(), mine.cloned()],
        (Some(Value::Object(base)), Some(Value::Object(mine)), Some(Value::Object(theirs))) => {
            merge_members(base, mine, theirs).map(|members| Some(Value::Object(members)))
        }
        _ => [mine.cloned(), theirs.cloned()],
    }
}

type Member = (String, Value);

/// Like [`merge`], for the members of three objects.
fn merge_members(base: &[Member], mine: &[Member], theirs: &[Member]) -> [Vec<Member>; 2] {
    let in_base = index_by_name(base);
    let in_mine = index_by_name(mine);
    let in_theirs = index_by_name(theirs);

    // Programs see the order of the members, so a reordering is merged too. The result has the order of `mine`, unless
    // `theirs` has reordered the members of `base`. Members that only the other side has come last.
    let theirs_keeps_order = shared_names(base, &in_theirs) == shared_names(theirs, &in_base);
    let (leading, in_leading, other) = if theirs_keeps_order {
        (mine, &in_mine, theirs)
    } else {
        (theirs, &in_theirs, mine)
    };
    let only_in_other = other
        .iter()
        .filter(|(name, _)| !in_leading.contains_key(name.as_str()));

    // The first result is in favour of `mine`, and the second in favour of `theirs`.
    let mut results = [Vec::new(), Vec::new()];
    for (name, _) in leading.iter().chain(only_in_other) {
        let [base, mine, theirs] =
            [&in_base, &in_mine, &in_theirs].map(|side| side.get(name.as_str()).copied());
        for (members, merged) in results.iter_mut().zip(merge(base, mine, theirs)) {
            if let Some(value) = merged {
                members.push((name.clone(), value));
            }
        }
    }
    results
}

/// Returns the names that are both in `members` and in `others`, in the order of `members`.
fn shared_names<'a>(members: &'a [Member], others: &HashMap<&str, &Value>) -> Vec<&'a str> {
    let names = members.iter().map(|(name, _)| name.as_str());
    names.filter(|name| others.contains_key(name)).collect()
}

/// Returns whether two authors have changed the rule of a feature flag in different ways. The rule is the fields that
/// decide who gets the flag, without its on/off state. The `versions` are the base, mine and theirs.
pub fn mixes_flags(key: &str, versions: [Option<&[u8]>; 3]) -> bool {
    let rule_of = |version: Option<&[u8]>| {
        let definition = version.filter(|value| is_flag(key.as_bytes(), value))?;
        let mut flag = Value::of_stored(definition).ok()?;
        if let Value::Object(members) = &mut flag {
            members.retain(|(name, _)| RULE_FIELDS.contains(&name.as_str()));
        }
        Some(flag)
    };
    let [base, mine, theirs] = versions.map(rule_of);
    mine != base && theirs != base && mine != theirs
}

pub(crate) fn index_by_name(members: &[(String, Value)]) -> HashMap<&str, &Value> {
    members
        .iter()
        .map(|(name, value)| (name.as_str(), value))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the results in favour of each side.
    fn merged(texts: [&str; 3]) -> [String; 2] {
        let [base, mine, theirs] = texts.map(|text| Value::of_stored(text.as_bytes()).unwrap());
        merge(Some(&base), Some(&mine), Some(&theirs)).map(|result| result.unwrap().to_json())
    }

    #[test]
    fn independent_changes_are_combined() {
        let base = r#"{"a":1,"b":{"x":1,"y":1},"c":1}"#;
        let sides = [
            base,
            r#"{"a":2,"b":{"x":2,"y":1},"m":1}"#,
            r#"{"a":2,"b":{"x":1},"c":1,"t":1.10}"#,
        ];
        assert_eq!(merged(sides), [r#"{"a":2,"b":{"x":2},"m":1,"t":1.10}"#; 2]);
        let sides = [r#"{"a":1,"b":1}"#, r#"{"a":2,"b":1}"#, r#"{"b":1,"a":1}"#];
        assert_eq!(merged(sides), [r#"{"b":1,"a":2}"#; 2]);
    }

    #[test]
    fn overlapping_changes_give_two_results() {
        let sides = [r#"{"a":1,"b":1}"#, r#"{"a":2,"b":1}"#, r#"{"b":3}"#];
        assert_eq!(merged(sides), [r#"{"a":2,"b":3}"#, r#"{"b":3}"#]);
        assert_eq!(merged(["[1,2]", "[1,3]", "[2]"]), ["[1,3]", "[2]"]);
    }
}
