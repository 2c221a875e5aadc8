//! Validates the keywords that apply to scalars or to a value as a whole.

use std::cmp::Ordering;

use serde_json::{Number, Value};

use super::{Path, Stop, Validation, Validator};
use crate::json::canonical;
use crate::message;
use crate::node::{Keyword, OneOf, Types};
use crate::number::{self, Decimal};

/// Cost in steps of converting one value to its canonical form.
const COMPARISON: u64 = 12;

impl Validator<'_, '_> {
    pub(super) fn scalar(
        &mut self,
        keyword: &Keyword,
        pointer: &str,
        value: &Value,
        path: &Path<'_>,
    ) -> Validation {
        match (keyword, value) {
            (Keyword::Never, _) => Ok(self.violates(path, pointer, "", || "is not allowed".to_owned())),
            (Keyword::Type { types, by_notation }, value) => {
                let describe = || message::types(*types, value);
                Ok(types.intersects(types_of(value, *by_notation))
                    || self.violates(path, pointer, "type", describe))
            }
            (Keyword::Enum(allowed), value) => {
                let describe = || format!("must be one of {}", allowed.description);
                Ok(self.is_one_of(allowed, value)? || self.violates(path, pointer, "enum", describe))
            }
            (Keyword::Const(allowed), value) => {
                let describe = || format!("must be {}", allowed.description);
                Ok(self.is_one_of(allowed, value)? || self.violates(path, pointer, "const", describe))
            }
            (keyword, Value::Number(number)) => Ok(self.number(keyword, pointer, number, path)),
            (keyword, Value::String(text)) => self.string(keyword, pointer, text, path),
            _ => Ok(true),
        }
    }

    fn is_one_of(&mut self, allowed: &OneOf, value: &Value) -> Validation {
        self.charge_comparison(value)?;
        Ok(allowed.allowed.contains(&canonical(value)))
    }

    /// Charges the steps for comparing all of `value`.
    pub(super) fn charge_comparison(&mut self, value: &Value) -> Result<(), Stop> {
        match value {
            Value::String(text) => self.steps.take(COMPARISON + text.len() as u64 / 16)?,
            Value::Array(items) => {
                self.steps.take(COMPARISON)?;
                for item in items {
                    self.charge_comparison(item)?;
                }
            }
            Value::Object(members) => {
                self.steps.take(COMPARISON)?;
                for (name, member) in members {
                    self.steps.take(COMPARISON + name.len() as u64 / 16)?;
                    self.charge_comparison(member)?;
                }
            }
            _ => self.steps.take(COMPARISON)?,
        }
        Ok(())
    }

    fn number(&mut self, keyword: &Keyword, pointer: &str, number: &Number, path: &Path<'_>) -> bool {
        let (name, holds, wants, limit) = match keyword {
            Keyword::MultipleOf(divisor, original) => {
                let holds = Decimal::of(number).is_multiple_of(*divisor);
                ("multipleOf", holds, "a multiple of", original)
            }
            Keyword::Maximum(limit) => {
                let holds = number::compare(number, limit) != Ordering::Greater;
                ("maximum", holds, "at most", limit)
            }
            Keyword::ExclusiveMaximum(limit) => {
                let holds = number::compare(number, limit) == Ordering::Less;
                ("exclusiveMaximum", holds, "less than", limit)
            }
            Keyword::Minimum(limit) => {
                let holds = number::compare(number, limit) != Ordering::Less;
                ("minimum", holds, "at least", limit)
            }
            Keyword::ExclusiveMinimum(limit) => {
                let holds = number::compare(number, limit) == Ordering::Greater;
                ("exclusiveMinimum", holds, "more than", limit)
            }
            _ => return true,
        };
        holds || self.violates(path, pointer, name, || format!("must be {wants} {limit}"))
    }

    fn string(&mut self, keyword: &Keyword, pointer: &str, text: &str, path: &Path<'_>) -> Validation {
        match keyword {
            Keyword::MaxLength(limit) => {
                let holds = self.length(text)? <= *limit;
                let describe = || {
                    let limit = message::count(*limit, "character", "characters");
                    format!("must have at most {limit}")
                };
                Ok(holds || self.violates(path, pointer, "maxLength", describe))
            }
            Keyword::MinLength(limit) => {
                let holds = self.length(text)? >= *limit;
                let describe = || {
                    let limit = message::count(*limit, "character", "characters");
                    format!("must have at least {limit}")
                };
                Ok(holds || self.violates(path, pointer, "minLength", describe))
            }
            Keyword::Pattern(regex) => {
                self.steps.take(regex.steps(text))?;
                let describe = || {
                    format!(
                        "must match the regular expression {}",
                        message::clip(&regex.source)
                    )
                };
                Ok(regex.is_match(text) || self.violates(path, pointer, "pattern", describe))
            }
            _ => Ok(true),
        }
    }

    fn length(&mut self, text: &str) -> Result<u64, Stop> {
        self.steps.take(text.len() as u64 / 64)?;
        Ok(text.chars().count() as u64)
    }
}

/// Returns all types that `value` belongs to.
fn types_of(value: &Value, by_notation: bool) -> Types {
    let named = |name| Types::named(name).unwrap_or_default();
    match value {
        Value::Number(number) if by_notation && !number::is_written_as_integer(number) => named("number"),
        Value::Number(number) if number::is_integer(number) => named("integer").with(named("number")),
        value => named(message::type_name(value)),
    }
}
