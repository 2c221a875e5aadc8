//! Says in words what a write does to a feature flag, for everybody who reviews or follows the write.
//!
//! The main part is the flag's audience before and after, such as `on for 10% of all users`. Whatever the audiences
//! do not show, such as a changed variant, is listed as a detail.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde::Serialize;
use serde_json::Value as Json;
use serde_json::value::RawValue;

use crate::FOLDER;
use crate::audience::{prefix_with_state, state_and_audience};
use crate::flag::{Flag, full_definition, parse_definition, stored_boolean, targeting_rule};
use crate::form::Form;
use crate::switch::{FlagState, set_enabled};

/// A field with a longer value is only said to differ, because such values are easier to compare side by side.
const MAX_QUOTED_BYTES: usize = 120;

/// A flag's audience before and after a write. The texts quote the flag, so escape them for their destination.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FlagChange {
    /// Such as `on for 10% of all users`, or `None` if there was no value.
    pub before: Option<String>,
    /// Likewise for the new value.
    pub after: Option<String>,
    /// The changes that the audiences do not show, such as `users added: bob`.
    pub details: Vec<String>,
    /// If this is false, the words do not cover the whole change, and the caller must show the values too.
    pub complete: bool,
}

impl FlagChange {
    /// Returns `None` unless the key is in a folder of flags, and one of its values is a flag. The caller must have
    /// hidden any secret.
    pub fn of(key: &[u8], before: Option<&[u8]>, after: Option<&[u8]>) -> Option<FlagChange> {
        let is_in_folder = key.windows(FOLDER.len()).any(|part| part == FOLDER.as_bytes());
        // Words would say no more than `true → false` does.
        let are_booleans = before
            .iter()
            .chain(&after)
            .all(|value| stored_boolean(value).is_some());
        if !is_in_folder || are_booleans {
            return None;
        }

        // When a flag is promoted from one environment to another without its on/off state, the caller passes both
        // values without the field `state`. Only the other fields are then compared.
        let lacks_state = |value: Option<&[u8]>| Some(!parse_definition(value?).ok()?.contains_key("state"));
        let omits_state = [before, after].map(lacks_state) == [Some(true); 2];
        let old = before.map(|value| DescribedFlag::of(value, omits_state));
        let new = after.map(|value| DescribedFlag::of(value, omits_state));
        if !old.iter().chain(&new).any(|described| described.is_flag) {
            return None;
        }

        let before = old.as_ref().map(|old| old.audience.clone());
        let after = new.as_ref().map(|new| new.audience.clone());
        let is_edit = old.is_some() && new.is_some();
        // If the flag is created or deleted, its only value becomes `new`, and is compared with a blank flag. The
        // details then list only the parts that the flag has of its own.
        let (old, new) = match (old, new) {
            (Some(old), Some(new)) => (old, new),
            (old, new) => {
                let blank_omits_state = false;
                (DescribedFlag::of(Form::NEW, blank_omits_state), old.or(new)?)
            }
        };

        let details = Details::between(&old, &new, is_edit);
        let shows_difference = before != after || !details.lines.is_empty();
        // The words are complete if both audiences are reliable, no custom rule has changed, no value was too long to
        // quote, and they show some difference at all.
        let complete = old.has_reliable_audience()
            && new.has_reliable_audience()
            && old.custom_rule == new.custom_rule
            && details.quotes_all_values
            && shows_difference;
        Some(FlagChange {
            before,
            after,
            details: details.lines,
            complete,
        })
    }

    /// Returns the audiences with an arrow between them, after `shorten` has been applied to each.
    pub fn audiences(&self, shorten: impl Fn(&str) -> String) -> String {
        let audiences = self.before.iter().chain(&self.after);
        Vec::from_iter(audiences.map(|audience| shorten(audience))).join(" → ")
    }
}

/// The parts of a change that the two audiences do not show.
struct Details {
    lines: Vec<String>,
    /// This is false if a changed value was too long to quote.
    quotes_all_values: bool,
}

impl Details {
    /// `is_edit` says that the key has a value both before and after the write.
    fn between(old: &DescribedFlag, new: &DescribedFlag, is_edit: bool) -> Details {
        let mut details = Details {
            lines: Vec::new(),
            quotes_all_values: true,
        };

        if old.is_flag && new.is_flag {
            let label_of_added = if is_edit { "users added" } else { "users" };
            details
                .lines
                .extend(new.describe_users_not_in(old, label_of_added));
            details
                .lines
                .extend(old.describe_users_not_in(new, "users removed"));
            details.add_changed_fields(old, new, is_edit);
            if is_edit && old.custom_rule != new.custom_rule {
                details.lines.push("the rule differs".to_owned());
            }
            // Both states are called off.
            let note = match (old.state, new.state) {
                (Some(FlagState::Disabled), Some(FlagState::Off)) if is_edit => {
                    Some("callers get false, not their default")
                }
                (Some(FlagState::Off), Some(FlagState::Disabled)) => {
                    Some("callers get their default, not false")
                }
                _ => None,
            };
            details.lines.extend(note.map(str::to_owned));
        }

        if let Some(cause) = &new.validation_error {
            details.lines.push(format!("invalid: {cause}"));
        }
        if new.is_inverted() {
            let note = "note: the variants on and off do not mean true and false";
            details.lines.push(note.to_owned());
        }
        details
    }

    fn add_changed_fields(&mut self, old: &DescribedFlag, new: &DescribedFlag, is_edit: bool) {
        let names = BTreeSet::from_iter(old.fields.keys().chain(new.fields.keys()));
        for name in names {
            let [old_value, new_value] =
                [old, new].map(|flag| flag.fields.get(name).map_or("(none)", String::as_str));
            if old_value == new_value {
                continue;
            }

            if old_value.len().max(new_value.len()) > MAX_QUOTED_BYTES {
                self.lines.push(format!("{name} differs"));
                self.quotes_all_values = false;
            } else if is_edit {
                self.lines.push(format!("{name}: {old_value} → {new_value}"));
            } else if new.fields.contains_key(name) {
                self.lines.push(format!("{name}: {new_value}"));
            }
        }
    }
}

/// One value of the key, divided into its audience and the parts that the audience does not show.
#[derive(Default)]
struct DescribedFlag {
    /// Whether readers can evaluate the value as a flag.
    is_flag: bool,
    state: Option<FlagState>,
    /// The reason why writers refuse the value, or `None` if it is valid.
    validation_error: Option<String>,
    audience: String,
    /// The listed users, in quotes where necessary.
    users: Vec<String>,
    is_for_everybody: bool,
    /// The variants and the fields that only describe the flag, as they are written.
    fields: BTreeMap<String, String>,
    /// If no [`Form`] expresses the rule, these are `defaultVariant` and `targeting`, as they are written.
    custom_rule: Option<[Option<String>; 2]>,
}

impl DescribedFlag {
    /// With `omits_state`, the value has no field `state`, and the audience does not say whether the flag is on.
    fn of(value: &[u8], omits_state: bool) -> DescribedFlag {
        // The words are about the flag as it is when it is on. That also fills in a missing state, without which a
        // definition does not compile.
        let state = FlagState::of(value);
        let when_on = if omits_state || state == Some(FlagState::Off) {
            set_enabled(value, true).ok()
        } else {
            None
        };
        let definition = full_definition(when_on.as_deref().unwrap_or(value));
        let flag = match Flag::compile(b"", definition) {
            Ok(flag) => flag,
            Err(invalid) => {
                return DescribedFlag {
                    audience: "not a valid flag".to_owned(),
                    validation_error: Some(invalid.to_string()),
                    ..DescribedFlag::default()
                };
            }
        };

        // The audience covers the state and the rule, and each variant is compared as a field of its own.
        let members: BTreeMap<String, &RawValue> = serde_json::from_slice(definition).unwrap_or_default();
        let mut fields = BTreeMap::new();
        for (name, json) in &members {
            fields.insert(quote_unless_plain(name), json.get().to_owned());
        }
        fields.remove("state");
        fields.remove("variants");
        let rule = [fields.remove("defaultVariant"), fields.remove("targeting")];
        move_description_out_of_metadata(&members, &mut fields);
        for variant in flag.variants() {
            let label = format!("variant {}", quote_unless_plain(&variant.name));
            fields.insert(label, variant.json.clone());
        }

        let form = Form::read(definition).map(|form| Form {
            users: form.users.iter().map(|id| quote_unless_plain(id)).collect(),
            ..form
        });
        let has_custom_rule = form.is_none()
            && parse_definition(definition).is_ok_and(|members| targeting_rule(&members).is_some());

        let (_, mut audience) = state_and_audience(definition);
        if let Some(form) = &form {
            // Unlike the summary, this has the id of a single user in quotes where necessary.
            audience = format!("for {}", form.describe_audience());
        }
        if !omits_state {
            audience = prefix_with_state(state == Some(FlagState::On), &audience);
        }

        DescribedFlag {
            is_flag: true,
            state,
            validation_error: flag.check().err().map(|invalid| invalid.to_string()),
            audience,
            is_for_everybody: form.as_ref().is_some_and(Form::is_for_everybody),
            users: form.map(|form| form.users).unwrap_or_default(),
            fields,
            custom_rule: has_custom_rule.then_some(rule),
        }
    }

    /// Returns whether the value is a valid flag whose audience can be taken at its word.
    fn has_reliable_audience(&self) -> bool {
        self.is_flag && self.validation_error.is_none() && !self.is_inverted()
    }

    /// Returns whether `on` is false or `off` is true. An audience names those who get `on`, so it would then mislead.
    fn is_inverted(&self) -> bool {
        let has = |name: &str, value: &str| self.fields.get(name).is_some_and(|json| json == value);
        has("variant on", "false") || has("variant off", "true")
    }

    /// Lists the users that `other` lacks, unless there is only one user, whom the audience names already.
    fn describe_users_not_in(&self, other: &DescribedFlag, label: &str) -> Option<String> {
        let known = HashSet::<_>::from_iter(&other.users);
        let users = Vec::from_iter(self.users.iter().filter(|id| !known.contains(id)).cloned());
        let is_named_by_audience = self.users.len() == 1 && !self.is_for_everybody;
        if users.is_empty() || is_named_by_audience {
            return None;
        }
        Some(format!("{label}: {}", users.join(", ")))
    }
}

/// If a flag has its description inside `metadata`, this makes it a field of its own, so that it is compared by itself.
fn move_description_out_of_metadata(
    members: &BTreeMap<String, &RawValue>,
    fields: &mut BTreeMap<String, String>,
) {
    if members.contains_key("description") {
        return;
    }
    let Some(metadata) = members.get("metadata") else {
        return;
    };
    let Ok(mut metadata) = serde_json::from_str::<BTreeMap<String, &RawValue>>(metadata.get()) else {
        return;
    };
    let Some(description) = metadata.remove("description") else {
        return;
    };

    fields.insert("description".to_owned(), description.get().to_owned());
    fields.remove("metadata");
    if !metadata.is_empty()
        && let Ok(rest) = serde_json::to_string(&metadata)
    {
        fields.insert("metadata".to_owned(), rest);
    }
}

/// Quotes a name that could otherwise pass for a part of the sentence.
fn quote_unless_plain(name: &str) -> String {
    let is_plain = |letter: char| letter.is_alphanumeric() || "@._+-".contains(letter);
    if !name.is_empty() && name.chars().all(is_plain) {
        name.to_owned()
    } else {
        Json::from(name).to_string()
    }
}
