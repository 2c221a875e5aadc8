//! The flags that cfgctl and the console show and change without JsonLogic.
//!
//! An edit replaces single fields of the definition, so its variants and metadata stay as they were written.

use std::collections::HashSet;

use cfgstore_paths::edit;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::FOLDER;
use crate::condition::Condition;
use crate::context::TARGETING_KEY;
use crate::flag::{Flag, parse, targeting};
use crate::outcome::Invalid;
use crate::value::quoted;

/// Who gets the variant `on` instead of `off`: the users, and the share of those who meet all conditions.
///
/// Without a share, that is all who meet them. Without a share and conditions, it is only the users, or everybody if
/// there are none.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Form {
    /// Values of `targetingKey`.
    pub users: Vec<String>,
    /// All must hold.
    pub conditions: Vec<Condition>,
    /// A percentage with at most four decimals.
    pub share: Option<f64>,
}

impl Form {
    /// A flag that is off, and has the default form.
    pub const NEW: &[u8] =
        br#"{"state":"DISABLED","variants":{"on":true,"off":false},"defaultVariant":"on"}"#;

    /// Returns `None` unless [`Form::write`] would give the same rule back.
    pub fn read(definition: &[u8]) -> Option<Form> {
        let members = parse(definition).ok()?;
        let variants = members.get("variants")?;
        let stored = (
            members.get("defaultVariant")?.as_str()?,
            targeting(&members).cloned(),
        );
        let form = Form::guess(stored.0, stored.1.as_ref())?;
        (variants.get("on").and(variants.get("off")).is_some() && form.fields().ok()? == stored)
            .then_some(form)
    }

    fn guess(default: &str, rule: Option<&Json>) -> Option<Form> {
        let mut form = Form::default();
        let Some(rule) = rule else {
            form.share = (default == "off").then_some(0.0);
            return Some(form);
        };
        let mut branches = rule["if"]
            .as_array()
            .map_or(std::slice::from_ref(rule), Vec::as_slice);
        if let [first, _, rest @ ..] = branches
            && let Some(users) = first.pointer("/in/1")
        {
            (form.users, branches) = (Vec::deserialize(users).ok()?, rest);
        }
        if let [first, rest @ ..] = branches
            && let Some(conditions) = first["and"].as_array()
        {
            (form.conditions, branches) = (
                conditions.iter().map(Condition::guess).collect::<Option<_>>()?,
                rest,
            );
        }
        let [on, off] = [0, 1].map(|index| branches.first()?["fractional"][index][1].as_f64());
        form.share = on.zip(off).map(|(on, off)| on * 100.0 / (on + off));
        Some(form)
    }

    /// Returns a warning for the first of `users` that looks like several ids, or like one in quotes.
    pub fn warning_of_users(users: &[String]) -> Option<String> {
        let is_odd = |id: &&String| id.contains([' ', '\t', ';', '"']) || id.starts_with(['\'', '[', '(']);
        let id = quoted(users.iter().find(is_odd)?);
        Some(format!(
            "{id} is taken as one id; separate ids with commas or line breaks, without quotes or brackets"
        ))
    }

    /// Returns the default variant and the rule.
    fn fields(&self) -> Result<(&'static str, Option<Json>), Invalid> {
        let is_plain = self.users.is_empty() && self.conditions.is_empty();
        let chosen = match self.share {
            None if is_plain => return Ok(("on", None)),
            Some(0.0) if is_plain => return Ok(("off", None)),
            None if self.conditions.is_empty() => json!("off"),
            None => json!("on"),
            Some(share) => fractional(share)?,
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
        match conditions.is_empty() {
            true => branches.push(chosen),
            false => branches.extend([json!({ "and": conditions }), chosen, json!("off")]),
        }
        let rule = if is_plain {
            branches.remove(0)
        } else {
            json!({ "if": branches })
        };
        // The default applies to visitors without an id, who belong only to the whole.
        Ok((if self.share == Some(100.0) { "on" } else { "off" }, Some(rule)))
    }

    /// Returns the definition with this form in place of the one that it has.
    pub fn write(&self, definition: &[u8]) -> Result<Vec<u8>, Invalid> {
        let cause = "this flag has a custom rule or custom variants; change it as JSON";
        let before = Form::read(definition).ok_or_else(|| Invalid::at("", cause))?;
        let mut chosen = HashSet::new();
        let mut choices = self
            .conditions
            .iter()
            .filter(|it| ["=", "in"].contains(&&*it.operator));
        if let Some(Condition { attribute, .. }) = choices.find(|it| !chosen.insert(&it.attribute)) {
            let cause =
                format!("{attribute} has two conditions, and both would have to hold; remove the old one");
            return Err(Invalid::at("", cause));
        }
        // Removing the last user or condition must not turn a flag on for everybody.
        let is_emptied = *self == Form::default() && before.share.is_none() && before != *self;
        Condition::check_size(&self.conditions)?;
        let (mut form, stored) = (self.clone(), HashSet::<&Condition>::from_iter(&before.conditions));
        for condition in form.conditions.iter_mut().filter(|it| !stored.contains(&**it)) {
            *condition = condition.clone().normalized()?;
        }
        let (default, rule) = if is_emptied { ("off", None) } else { form.fields()? };
        let definition = set(definition, "defaultVariant", &default.into())?;
        match rule {
            Some(rule) => set(&definition, "targeting", &rule),
            None => Ok(edit::remove(&definition, b"targeting").unwrap_or(definition)),
        }
    }
}

/// A user's place does not depend on the sum of the weights, so that may change.
fn fractional(share: f64) -> Result<Json, Invalid> {
    let millionths = (share * 1e4).round();
    if !(0.0..=100.0).contains(&share) || (millionths - share * 1e4).abs() > 1e-6 {
        return Err(Invalid::at(
            "",
            "a percentage is from 0% to 100%, with at most four decimals",
        ));
    }
    let (on, total) = if share.fract() == 0.0 {
        (share as u32, 100)
    } else {
        (millionths as u32, 1_000_000)
    };
    Ok(json!({ "fractional": [["on", on], ["off", total - on]] }))
}

fn set(definition: &[u8], field: &str, value: &Json) -> Result<Vec<u8>, Invalid> {
    let edited = edit::set(definition, field.as_bytes(), value.to_string().as_bytes());
    edited.map_err(|error| Invalid::at("", error.to_string()))
}

/// Returns the definition turned on or off. Its rule stays.
pub fn switch(definition: &[u8], is_on: bool) -> Result<Vec<u8>, Invalid> {
    parse(definition)?;
    set(
        definition,
        "state",
        &json!(if is_on { "ENABLED" } else { "DISABLED" }),
    )
}

/// Returns the value of a key with only its state changed to off, or `None` unless readers take it for a flag.
pub fn turned_off(key: &[u8], value: &[u8]) -> Option<Vec<u8>> {
    let mut folders = key.split_inclusive(|byte| *byte == b'/');
    folders.find(|it| *it == FOLDER.as_bytes())?;
    Flag::compile(folders.next()?, value).ok()?;
    switch(value, false).ok()
}
