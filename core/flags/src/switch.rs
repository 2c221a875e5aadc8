//! Turns flags on and off.
//!
//! In flagd's format, the state `DISABLED` gives each caller its own default, which may be true. So a boolean flag that
//! is off is stored *folded*: as an enabled flag without a rule whose variants are all false, which every evaluator
//! answers with false. Its own variants and rule wait as JSON text in `source`. Evaluators ignore that field, whereas
//! some refuse an unknown one, and people replace `metadata`:
//!
//! ```text
//! {"state": "ENABLED", "variants": {"on": false, "off": false, "cfgstore-off": false}, "defaultVariant": "cfgstore-off",
//!  "source": "cfgstore-when-on:{\"variants\":{\"on\":true,\"off\":false},\"defaultVariant\":\"on\"}"}
//! ```
//!
//! Code that edits, compares or merges flags *unfolds* them first. That puts the rule back in its place, and gives the
//! flag the state `OFF`, which is never stored. The state and the rule are then independent fields again.
//!
//! Version 0.6.0 knows nothing of this. The extra variant makes it take a folded flag for one with a custom rule, which
//! it neither edits nor merges. All other variants are false too, so that a rule which somebody writes into the stored
//! JSON does not turn the flag on. Such a rule replaces the one that waits.

use std::borrow::Cow;
use std::collections::BTreeMap;

use cfgstore_paths::{edit, json};
use serde_json::value::RawValue;
use serde_json::{Map, Value as Json};

use crate::flag::{Flag, MAX_DEFINITION_BYTES, parse_definition, stored_boolean, targeting_rule};
use crate::outcome::InvalidFlag;
use crate::wording::DefinitionError;
use crate::{FOLDER, flag_name_in_key};

/// The default variant of a folded flag.
pub(crate) const OFF_VARIANT: &str = "cfgstore-off";
/// In the `source` of a folded flag, this precedes the fields that the flag has when it is on.
const WAITING_LABEL: &str = "cfgstore-when-on:";

/// Whether a flag is on, and what callers get if it is not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagState {
    /// The flag's rule decides.
    On,
    /// Every caller gets false. Only a boolean flag can have this state.
    Off,
    /// Every caller gets its own default.
    Disabled,
}

impl FlagState {
    /// Returns the state of a stored or an unfolded definition, or `None` if it has none.
    pub fn of(definition: &[u8]) -> Option<FlagState> {
        if let Some(is_on) = stored_boolean(definition) {
            return Some(if is_on { FlagState::On } else { FlagState::Off });
        }
        if is_folded_flag(definition) {
            return Some(FlagState::Off);
        }
        let state: String = serde_json::from_slice(json::find(definition, b"state")?).ok()?;
        match state.as_str() {
            "ENABLED" => Some(FlagState::On),
            "OFF" => Some(FlagState::Off),
            "DISABLED" => Some(FlagState::Disabled),
            _ => None,
        }
    }

    /// Returns a stored definition with this state. Its rule stays. A flag that is not boolean cannot be off, and is
    /// disabled instead.
    pub fn apply(self, definition: &[u8]) -> Result<Vec<u8>, InvalidFlag> {
        // Programs may read a stored boolean with `get()`, to which an object would be true.
        if stored_boolean(definition).is_some() {
            return Ok((self == FlagState::On).to_string().into_bytes());
        }
        let members = parse_definition(definition)?;

        let state = match self {
            FlagState::On => r#""ENABLED""#,
            FlagState::Off => r#""OFF""#,
            FlagState::Disabled => r#""DISABLED""#,
        };
        let switched = fold_flag(&set_field(&unfold_flag(definition), "state", state)?)?;
        // A flag that has the state already keeps its bytes, whatever the order and the format of its fields.
        if parse_definition(&switched).is_ok_and(|switched| switched == members) {
            return Ok(definition.to_vec());
        }
        Ok(switched)
    }
}

/// Returns the definition turned on or off. Its rule stays.
pub fn set_enabled(definition: &[u8], is_on: bool) -> Result<Vec<u8>, InvalidFlag> {
    let state = if is_on { FlagState::On } else { FlagState::Off };
    state.apply(definition)
}

/// Returns a stored flag, turned off. Returns `None` unless the key is in a folder of flags and the value compiles.
pub fn turned_off(key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let mut folders = key.split_inclusive(|byte| *byte == b'/');
    folders.find(|folder| *folder == FOLDER.as_bytes())?;
    let name = folders.next()?;
    Flag::compile(name, value).ok()?;
    set_enabled(value, false).ok()
}

/// Returns whether a key holds a flag that is only `true` or `false`.
pub fn is_stored_boolean_flag(key: &[u8], value: &[u8]) -> bool {
    stored_boolean(value).is_some() && str::from_utf8(key).ok().and_then(flag_name_in_key).is_some()
}

/// Returns whether a definition is a boolean flag that gives callers their default, although it could give them false.
pub fn is_disabled_boolean_flag(definition: &[u8]) -> bool {
    json::find(definition, b"state") == Some(br#""DISABLED""#)
        && Flag::compile(b"", definition).is_ok_and(|flag| flag.is_boolean())
}

/// Returns whether a definition is the stored form of a boolean flag that is off.
pub fn is_folded_flag(definition: &[u8]) -> bool {
    waiting_fields(definition).is_some()
}

/// Returns a definition with its rule in place. Only a folded one changes: its state becomes `OFF`.
pub fn unfold_flag(definition: &[u8]) -> Cow<'_, [u8]> {
    let unfolded = waiting_fields(definition).and_then(|waiting| restore_fields(definition, &waiting).ok());
    unfolded.map_or(Cow::Borrowed(definition), Cow::Owned)
}

/// Returns the stored form of an unfolded definition. Only one with the state `OFF` changes.
///
/// # Errors
/// Fails if the result would exceed the limit on a flag's size.
pub fn fold_flag(definition: &[u8]) -> Result<Vec<u8>, InvalidFlag> {
    if json::find(definition, b"state") != Some(br#""OFF""#) {
        return Ok(definition.to_vec());
    }
    let disabled = set_field(definition, "state", r#""DISABLED""#)?;
    let flag = match Flag::compile(b"", &disabled) {
        Ok(flag) if flag.is_boolean() => flag,
        _ => return Ok(disabled),
    };

    let mut folded = put_rule_aside(definition, &flag)?;
    // The white space of a large definition must not keep it from being turned off.
    if folded.len() > MAX_DEFINITION_BYTES {
        let compact = Json::Object(parse_definition(definition)?).to_string();
        folded = put_rule_aside(compact.as_bytes(), &flag)?;
    }
    if folded.len() > MAX_DEFINITION_BYTES {
        return Err(InvalidFlag::at("", DefinitionError::TooLarge));
    }
    Ok(folded)
}

/// Folds the definition of the boolean `flag`. Its fields keep their order, so that unfolding gives the same text.
fn put_rule_aside(definition: &[u8], flag: &Flag) -> Result<Vec<u8>, InvalidFlag> {
    let mut waiting = b"{}".to_vec();
    for field in ["variants", "defaultVariant", "targeting", "source"] {
        if let Some(own) = json::find(definition, field.as_bytes()) {
            waiting = set_field(&waiting, field, own)?;
        }
    }
    let source = format!("{WAITING_LABEL}{}", String::from_utf8_lossy(&waiting));

    let names = flag.variants().iter().map(|variant| variant.name.as_str());
    let all_false = names
        .chain([OFF_VARIANT])
        .map(|name| (name.to_owned(), Json::Bool(false)));
    let mut replacements = vec![
        ("state", Json::from("ENABLED")),
        ("variants", Json::Object(all_false.collect())),
        ("defaultVariant", OFF_VARIANT.into()),
        ("source", source.into()),
    ];
    if json::find(definition, b"targeting").is_some() {
        replacements.push(("targeting", Map::new().into()));
    }

    let mut folded = definition.to_vec();
    for (field, replacement) in replacements {
        folded = set_field(&folded, field, replacement.to_string())?;
    }
    Ok(folded)
}

/// Returns the JSON object with the fields that a folded flag has when it is on, or `None` for any other value.
fn waiting_fields(definition: &[u8]) -> Option<String> {
    if definition.len() > MAX_DEFINITION_BYTES {
        return None;
    }
    let source: String = serde_json::from_slice(json::find(definition, b"source")?).ok()?;
    let waiting = source.strip_prefix(WAITING_LABEL)?.to_owned();
    json::find(waiting.as_bytes(), b"variants")?;

    // Somebody who has written other variants into the stored JSON has replaced the flag.
    let variants: BTreeMap<String, &RawValue> =
        serde_json::from_slice(json::find(definition, b"variants")?).ok()?;
    let are_all_false = variants.values().all(|value| value.get() == "false");
    (are_all_false && variants.contains_key(OFF_VARIANT)).then_some(waiting)
}

/// Undoes [`put_rule_aside`], except for the fields that have been edited since.
fn restore_fields(definition: &[u8], waiting: &str) -> Result<Vec<u8>, InvalidFlag> {
    let mut unfolded = set_field(definition, "state", r#""OFF""#)?;
    let members = parse_definition(&unfolded)?;

    let mut fields = vec!["source", "variants"];
    if members
        .get("defaultVariant")
        .is_some_and(|name| name == OFF_VARIANT)
    {
        fields.push("defaultVariant");
    }
    if targeting_rule(&members).is_none() {
        fields.push("targeting");
    }
    for field in fields {
        unfolded = match json::find(waiting.as_bytes(), field.as_bytes()) {
            Some(own) => set_field(&unfolded, field, own)?,
            None => remove_field(&unfolded, field),
        };
    }
    Ok(unfolded)
}

/// Returns the definition with the JSON text `value` at `path`.
pub(crate) fn set_field(
    definition: &[u8],
    path: &str,
    value: impl AsRef<[u8]>,
) -> Result<Vec<u8>, InvalidFlag> {
    edit::set(definition, path.as_bytes(), value.as_ref())
        .map_err(|error| InvalidFlag::at("", error.to_string()))
}

/// Returns the definition without the field at `path`, which it need not have.
pub(crate) fn remove_field(definition: &[u8], path: &str) -> Vec<u8> {
    edit::remove(definition, path.as_bytes()).unwrap_or_else(|_| definition.to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Form, VariantKind};

    /// Returns the value for a context that no rule could read, or `None` for the caller's default.
    fn value_of(definition: &[u8]) -> Option<String> {
        let flag = Flag::compile(b"f", definition).unwrap();
        let context = serde_json::json!({ "n": "x".repeat(100_000) });
        let outcome = flag.evaluate(VariantKind::Null, &context, || 0);
        outcome.variant.map(|variant| variant.json.clone())
    }

    fn text(definition: Vec<u8>) -> String {
        String::from_utf8(definition).unwrap()
    }

    #[test]
    fn a_boolean_flag_is_false_until_its_text_returns() {
        for on in [
            r#"{"state":"ENABLED","variants":{"on":true}}"#,
            r#"{"targeting":{"if":[{"<":[1.10,{"var":"n"}]},"a.b"]},"variants":{"a.b":true},"state":"ENABLED"}"#,
            r#"{"state":"ENABLED","variants":{"on":false,"off":true},"defaultVariant":null,"metadata":{}}"#,
            r#"{"state":"ENABLED","variants":{"cfgstore-off":true},"defaultVariant":"cfgstore-off"}"#,
            r#"{"state":"ENABLED","source":7,"targeting":null,"variants":{"on":true},"defaultVariant":"on"}"#,
            "{\n  \"state\": \"ENABLED\",\n  \"metadata\": {\n    \"a\": 1\n  },\n  \"variants\": { \"on\": true }\n}",
            "true",
        ] {
            let off = set_enabled(on.as_bytes(), false).unwrap();
            assert_eq!(value_of(&off).as_deref(), Some("false"), "{on}");
            assert_eq!(FlagState::of(&off), Some(FlagState::Off));
            assert_eq!(set_enabled(&off, false).unwrap(), off);
            assert_eq!(text(set_enabled(&off, true).unwrap()), on);
        }
    }

    #[test]
    fn any_other_flag_is_disabled() {
        let on = r#"{"state":"ENABLED","variants":{"on":1,"off":0},"defaultVariant":"on"}"#;
        let off = set_enabled(on.as_bytes(), false).unwrap();
        assert_eq!(value_of(&off), None);
        assert_eq!(text(off), on.replace("ENABLED", "DISABLED"));
    }

    #[test]
    fn a_rule_that_is_written_into_the_stored_form_waits() {
        let rule = r#"{"if":[true,"on"]}"#;
        let edited = set_field(&set_enabled(Form::NEW, false).unwrap(), "targeting", rule).unwrap();
        assert_eq!(value_of(&edited).as_deref(), Some("false"));
        let on = set_enabled(&edited, true).unwrap();
        assert_eq!(json::find(&on, b"targeting"), Some(rule.as_bytes()));
    }

    #[test]
    fn only_a_flag_without_room_cannot_be_turned_off() {
        let with = |padding: &str, note: &str| {
            format!(r#"{{"state":"ENABLED","variants":{{{padding}"on":true}},"description":"{note}"}}"#)
        };
        let spacious = with(&"\n".repeat(MAX_DEFINITION_BYTES - 100), "");
        let off = set_enabled(spacious.as_bytes(), false).unwrap();
        assert_eq!(value_of(&off).as_deref(), Some("false"));
        let full = with("", &"x".repeat(MAX_DEFINITION_BYTES - 100));
        assert!(set_enabled(full.as_bytes(), false).is_err());
    }
}
