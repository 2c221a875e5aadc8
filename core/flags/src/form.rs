//! The simple form of a feature flag: listed users, conditions and a percentage.
//!
//! A flag stores its rule as JsonLogic. cfgctl and the console show and change a [`Form`] instead, if the rule is
//! exactly what some form generates. An edit replaces single fields of the definition, so its variants and metadata
//! stay as they were written.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::condition::Condition;
use crate::context::TARGETING_KEY;
use crate::flag::{parse_definition, stored_boolean, targeting_rule};
use crate::outcome::InvalidFlag;
use crate::switch::{fold_flag, remove_field, set_enabled, set_field, unfold_flag};
use crate::value::quoted;
use crate::wording::DefinitionError;

/// Describes who gets the variant `on` instead of `off`. The listed users always get it. Of the other users who meet
/// all conditions, a percentage gets it, which is called the share.
///
/// Without a share, all who meet the conditions get `on`. Without a share and without conditions, only the listed users
/// get it, or everybody if no user is listed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Form {
    /// The ids of the users who always get `on`, as values of the attribute `targetingKey`.
    pub users: Vec<String>,
    /// The conditions that any other user must all meet.
    pub conditions: Vec<Condition>,
    /// A percentage with at most four decimals.
    pub share: Option<f64>,
}

impl Form {
    /// The definition of a new flag, which has the default form. Its writer turns it on or off.
    pub const NEW: &[u8] =
        br#"{"state":"DISABLED","variants":{"on":true,"off":false},"defaultVariant":"on"}"#;

    /// Reads the form of a definition. Returns `None` unless [`Form::write`] would give the same rule back.
    pub fn read(definition: &[u8]) -> Option<Form> {
        if stored_boolean(definition).is_some() {
            return Some(Form::default());
        }
        let members = parse_definition(&unfold_flag(definition)).ok()?;
        let variants = members.get("variants")?;
        let default = members.get("defaultVariant")?.as_str()?;
        let rule = targeting_rule(&members);
        let form = Form::guess_from_rule(default, rule)?;
        if variants.get("on").is_none() || variants.get("off").is_none() {
            return None;
        }

        let (generated_default, generated_rule) = form.default_and_rule().ok()?;
        let is_exact = generated_default == default && generated_rule.as_ref() == rule;
        is_exact.then_some(form)
    }

    /// Converts a rule back into a form, as the inverse of [`Form::default_and_rule`]. For a custom rule, the result
    /// may be wrong.
    fn guess_from_rule(default: &str, rule: Option<&Json>) -> Option<Form> {
        let mut form = Form::default();
        let Some(rule) = rule else {
            form.share = (default == "off").then_some(0.0);
            return Some(form);
        };

        // The whole rule is `{"if": [USERS, "on", CONDITIONS, SHARE, "off"]}`, but each part may be absent.
        let mut branches = rule["if"]
            .as_array()
            .map_or(std::slice::from_ref(rule), Vec::as_slice);
        if let [first, _, rest @ ..] = branches
            && let Some(users) = first.pointer("/in/1")
        {
            form.users = Vec::deserialize(users).ok()?;
            branches = rest;
        }
        if let [first, rest @ ..] = branches
            && let Some(conditions) = first["and"].as_array()
        {
            form.conditions = conditions
                .iter()
                .map(Condition::guess_from_rule)
                .collect::<Option<_>>()?;
            branches = rest;
        }

        // A share is `{"fractional": [["on", WEIGHT], ["off", WEIGHT]]}`.
        let weight = |index: usize| branches.first()?["fractional"][index][1].as_f64();
        if let (Some(on), Some(off)) = (weight(0), weight(1)) {
            form.share = Some(on * 100.0 / (on + off));
        }
        Some(form)
    }

    /// Returns a warning for the first of `users` that looks like several ids, or like one in quotes.
    pub fn user_list_warning(users: &[String]) -> Option<String> {
        let is_odd = |id: &&String| id.contains([' ', '\t', ';', '"']) || id.starts_with(['\'', '[', '(']);
        let id = quoted(users.iter().find(is_odd)?);
        Some(format!(
            "{id} is taken as one id; separate ids with commas or line breaks, without quotes or brackets"
        ))
    }

    /// Returns the values of the fields `defaultVariant` and `targeting` that express this form.
    fn default_and_rule(&self) -> Result<(&'static str, Option<Json>), InvalidFlag> {
        let has_no_users_or_conditions = self.users.is_empty() && self.conditions.is_empty();
        // This is the variant, or the rollout, for an unlisted user who meets the conditions.
        let chosen = match self.share {
            None if has_no_users_or_conditions => return Ok(("on", None)),
            Some(0.0) if has_no_users_or_conditions => return Ok(("off", None)),
            None if self.conditions.is_empty() => json!("off"),
            None => json!("on"),
            Some(share) => rollout_rule(share)?,
        };

        let mut branches = Vec::new();
        if !self.users.is_empty() {
            branches.extend([
                json!({ "in": [{ "var": TARGETING_KEY }, self.users] }),
                json!("on"),
            ]);
        }
        let conditions = self
            .conditions
            .iter()
            .map(Condition::to_rule)
            .collect::<Result<Vec<_>, _>>()?;
        if conditions.is_empty() {
            branches.push(chosen);
        } else {
            branches.extend([json!({ "and": conditions }), chosen, json!("off")]);
        }
        let rule = if has_no_users_or_conditions {
            branches.remove(0)
        } else {
            json!({ "if": branches })
        };

        // The default variant applies to anonymous users. They have no id to hash, so a percentage rollout chooses
        // nothing for them, and they get `on` only at 100%.
        let default = if self.share == Some(100.0) { "on" } else { "off" };
        Ok((default, Some(rule)))
    }

    /// Returns the definition with this form in place of the one that it has. A flag that is off stays off.
    pub fn write(&self, definition: &[u8]) -> Result<Vec<u8>, InvalidFlag> {
        if let Some(is_on) = stored_boolean(definition) {
            if *self == Form::default() {
                return Ok(definition.to_vec());
            }
            return set_enabled(&self.write(Form::NEW)?, is_on);
        }

        let before =
            Form::read(definition).ok_or_else(|| InvalidFlag::at("", DefinitionError::NotASimpleForm))?;
        self.check_no_repeated_attribute()?;
        Condition::check_size(&self.conditions)?;

        // Only new conditions are normalized, because that may refuse or change one that is already stored.
        let stored = HashSet::<&Condition>::from_iter(&before.conditions);
        let mut form = self.clone();
        for condition in &mut form.conditions {
            if !stored.contains(&*condition) {
                *condition = condition.clone().normalized()?;
            }
        }

        // Removing the last user or condition must not turn a flag on for everybody.
        let is_emptied = *self == Form::default() && before.share.is_none() && before != *self;
        let (default, rule) = if is_emptied {
            ("off", None)
        } else {
            form.default_and_rule()?
        };
        let definition = set_field(
            &unfold_flag(definition),
            "defaultVariant",
            json!(default).to_string(),
        )?;
        fold_flag(&match rule {
            Some(rule) => set_field(&definition, "targeting", rule.to_string())?,
            None => remove_field(&definition, "targeting"),
        })
    }

    /// Refuses a second `=` or `in` for one attribute. Its author probably meant to replace the first.
    fn check_no_repeated_attribute(&self) -> Result<(), InvalidFlag> {
        let mut seen = HashSet::new();
        for Condition {
            attribute, operator, ..
        } in &self.conditions
        {
            if ["=", "in"].contains(&operator.as_str()) && !seen.insert(attribute) {
                return Err(InvalidFlag::at(
                    "",
                    DefinitionError::RepeatedAttribute { attribute },
                ));
            }
        }
        Ok(())
    }
}

/// Returns the rule that gives `on` to a percentage of the users. The weights add up to 100 or to a million. A user's
/// position between 0% and 100% does not depend on that sum, so an edit may change it.
fn rollout_rule(share: f64) -> Result<Json, InvalidFlag> {
    let millionths = (share * 1e4).round();
    if !(0.0..=100.0).contains(&share) || (millionths - share * 1e4).abs() > 1e-6 {
        return Err(InvalidFlag::at("", DefinitionError::InvalidPercentage));
    }

    let (on, total) = if share.fract() == 0.0 {
        (share as u32, 100)
    } else {
        (millionths as u32, 1_000_000)
    };
    Ok(json!({ "fractional": [["on", on], ["off", total - on]] }))
}
