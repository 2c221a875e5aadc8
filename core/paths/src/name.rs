//! Decides which values have fields, and what a layer must hold to override a field that it inherits.

use crate::edit::{self, EditError};
use crate::json::{self, Container};
use crate::sealed;

/// The only member of a variable that refers to other variables.
const TEMPLATE_MEMBER: &str = "$template";

/// Returns whether a value has fields, because it is a JSON object or list. The wrapper of an encrypted value or of a
/// variable has none.
pub fn is_document(value: &[u8]) -> bool {
    if !matches!(value.trim_ascii_start().first(), Some(b'{' | b'[')) || sealed::content(value).is_some() {
        return false;
    }
    let Some(container) = json::parse(value).and_then(Container::of) else {
        return false;
    };
    match &container.items[..] {
        [only] => only.decoded_name().as_deref() != Some(TEMPLATE_MEMBER) || !only.value.starts_with('"'),
        _ => true,
    }
}

/// Returns the first layer's document `own` with an override that puts `value` at `path`. `merged` is the document that
/// all layers give together.
///
/// The override spells the path as `merged` does, whose members may have dots in their names. A merge replaces lists
/// whole, so the override of an item has all other items too.
pub fn set_override(own: &[u8], merged: &[u8], path: &[u8], value: &[u8]) -> Result<Vec<u8>, EditError> {
    let edited = edit::set(merged, path, value)?;

    // The value may equal the old one, so another one marks the place.
    let marker: &[u8] = if json::find(merged, path) == Some(b"0") {
        b"1"
    } else {
        b"0"
    };
    let marked = edit::set(merged, path, marker)?;
    let members = members_leading_to_change(merged, &marked);
    if members.is_empty() {
        return Ok(edited);
    }

    let escape = |member: &String| member.replace('\\', r"\\").replace('.', r"\.");
    let exact_path = members.iter().map(escape).collect::<Vec<_>>().join(".");
    let changed_part = json::find(&edited, exact_path.as_bytes()).ok_or(EditError::Missing)?;
    edit::set(own, exact_path.as_bytes(), changed_part)
}

/// Follows the only difference between two documents for as long as both have objects, and returns the members' names.
fn members_leading_to_change(before: &[u8], after: &[u8]) -> Vec<String> {
    fn object(text: Option<&str>) -> Option<Container<'_>> {
        text.and_then(Container::of)
            .filter(|container| container.is_object)
    }

    let mut names = Vec::new();
    let mut before = json::parse(before);
    let mut after = json::parse(after);
    while let (Some(old), Some(new)) = (object(before), object(after)) {
        // An edit replaces a member in its place, or appends one.
        let old_value = |position: usize| old.items.get(position).map(|item| item.value);
        let mut members = new.items.iter().enumerate();
        let Some((position, changed)) =
            members.find(|(position, item)| old_value(*position) != Some(item.value))
        else {
            break;
        };
        names.push(changed.decoded_name().unwrap_or_default().into_owned());
        before = old_value(position);
        after = Some(changed.value);
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_objects_and_lists_are_documents() {
        for value in ["{}", " []", r#"{"$template":1}"#, r#"{"$template":"a","b":1}"#] {
            assert!(is_document(value.as_bytes()), "{value}");
        }
        for value in [
            "",
            "1",
            r#""{}""#,
            "{",
            "[section]",
            r#"{"$template":"${A}"}"#,
            r#"{"$sealed":"v1.a.b.c"}"#,
        ] {
            assert!(!is_document(value.as_bytes()), "{value}");
        }
    }

    #[test]
    fn an_override_has_only_what_a_merge_needs() {
        let merged = r#"{"host":"a","pool":{"min":0,"max":2},"replicas":["b","c"]}"#;
        for (path, value, expected) in [
            ("host", r#""a""#, r#"{"host":"a"}"#),
            ("pool.min", "0", r#"{"pool":{"min":0}}"#),
            ("pool", r#"{"min":1}"#, r#"{"pool":{"min":1}}"#),
            ("tls.ca", "1", r#"{"tls":{"ca":1}}"#),
            ("replicas.1", r#""d""#, r#"{"replicas":["b","d"]}"#),
        ] {
            let own = set_override(b"{}", merged.as_bytes(), path.as_bytes(), value.as_bytes());
            assert_eq!(String::from_utf8(own.unwrap()).unwrap(), expected);
        }
        assert_eq!(set_override(b"{}", b"[1,2]", b"0", b"3").unwrap(), b"[3,2]");
    }
}
