//! Searches the titles and descriptions in a JSON Schema, so that a search can find a setting by what its schema says
//! about it.

use std::collections::{HashSet, VecDeque};

use serde_json::Value;

use crate::message::{clip, clip_to};

const MAX_PATH_BYTES: usize = 256;

/// A title or a description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Label {
    /// The field that it describes, such as `zones.*.fee`, where `*` is any item. It is empty for the whole value.
    pub path: String,
    /// Its first 200 bytes.
    pub text: String,
}

/// Returns the outermost title or description that contains `text`. Each subschema is visited at most once.
pub fn find_label(schema: &[u8], text: &str, case_sensitive: bool) -> Option<Label> {
    let fold_case = |text: &str| {
        if case_sensitive {
            text.to_owned()
        } else {
            text.to_lowercase()
        }
    };
    let root = serde_json::from_slice::<Value>(schema).ok()?;
    let wanted = fold_case(text);

    // The search is breadth-first. References can form a cycle, so it remembers what it has seen.
    let mut queue = VecDeque::from([(&root, String::new())]);
    let mut seen = HashSet::new();
    while let Some((schema, path)) = queue.pop_front() {
        if !seen.insert(std::ptr::from_ref(schema)) {
            continue;
        }

        let mut labels = ["title", "description"]
            .into_iter()
            .filter_map(|name| schema[name].as_str());
        if let Some(label) = labels.find(|label| fold_case(label).contains(&wanted)) {
            let text = clip(label);
            return Some(Label { path, text });
        }
        add_subschemas(&root, schema, &path, &mut queue);
    }
    None
}

/// Appends the direct subschemas of the schema for the field at `path`, each with the path of the field that it
/// describes.
fn add_subschemas<'a>(
    root: &'a Value,
    schema: &'a Value,
    path: &str,
    queue: &mut VecDeque<(&'a Value, String)>,
) {
    // This extends the path by one field. `*` stands for any item or member.
    let child_path = |name: &str| match path {
        "" => clip_to(name, MAX_PATH_BYTES),
        path => clip_to(&format!("{path}.{name}"), MAX_PATH_BYTES),
    };

    for (keyword, content) in schema.as_object().into_iter().flatten() {
        // Depending on its keyword, the content is one subschema, a list of them, or an object of them.
        let parts = content
            .as_array()
            .map_or(std::slice::from_ref(content), Vec::as_slice);
        let members = content.as_object().into_iter().flatten();
        match keyword.as_str() {
            "properties" => {
                for (name, part) in members {
                    let escaped = name.replace('\\', r"\\").replace('.', r"\.");
                    queue.push_back((part, child_path(&escaped)));
                }
            }
            "patternProperties" => queue.extend(members.map(|(_, part)| (part, child_path("*")))),
            "items" | "prefixItems" | "additionalProperties" => {
                queue.extend(parts.iter().map(|part| (part, child_path("*"))));
            }
            "allOf" | "anyOf" | "oneOf" | "then" | "else" => {
                queue.extend(parts.iter().map(|part| (part, path.to_owned())));
            }
            "$ref" => {
                let pointer = content.as_str().and_then(|reference| reference.strip_prefix('#'));
                if let Some(target) = pointer.and_then(|pointer| root.pointer(pointer)) {
                    queue.push_back((target, path.to_owned()));
                }
            }
            _ => {}
        }
    }
}
