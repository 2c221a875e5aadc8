//! Parses the operands in a PHP file that name something, and looks up their values: `$variable['key']`, constants and
//! `Name::class`.
//!
//! A key is an expression, so parsing it recurses. The work before and after that is in functions of its own, which
//! keeps the frames on the recursive path small.
//!
//! A *partial* value is one that skipped code may have changed (see `partial.rs`), so it cannot be used. Copies of
//! values are charged to the budget that limits the file's memory.

use super::constants::{Constant, constant};
use super::datum::{Datum, TOO_DEEP, UNCERTAIN};
use super::expression::Parsed;
use super::{KEYWORDS, Parser, is_one_of};
use crate::error::ParseError;
use crate::scanner::shortened;
use crate::value::MAX_DEPTH;

impl Parser<'_> {
    /// Parses the `[key]`s after a name. An empty pair of brackets is `None`.
    pub(super) fn keys(&mut self) -> Result<Vec<Option<String>>, ParseError> {
        let mut keys = Vec::new();
        while self.eat("[")? {
            let key = if self.is_key_missing(keys.len())? {
                None
            } else {
                Some(self.expression()?)
            };
            self.end_key(key, &mut keys)?;
        }
        Ok(keys)
    }

    /// Returns whether the bracket that was just opened closes at once. `depth` is the number of keys before it.
    fn is_key_missing(&mut self, depth: usize) -> Result<bool, ParseError> {
        self.skip()?;
        if depth >= MAX_DEPTH {
            Err(self.scanner.error(TOO_DEEP))
        } else {
            Ok(self.is_at("]"))
        }
    }

    /// Adds a key that was just read to `keys`, and consumes its `]`.
    fn end_key(&mut self, key: Option<Datum>, keys: &mut Vec<Option<String>>) -> Result<(), ParseError> {
        let converted = key.map(Datum::into_key).transpose();
        keys.push(self.or_error_at(self.scanner.offset(), converted)?);
        self.expect("]")
    }

    /// Parses `$name` with any keys after it, and returns a copy of that value.
    pub(super) fn variable(&mut self) -> Parsed {
        let start = self.scanner.offset();
        self.scanner.next();
        let name = self.variable_name()?;
        let keys = self.keys()?;
        self.read_variable(start, name, &keys)
    }

    fn read_variable(&mut self, start: usize, name: &str, keys: &[Option<String>]) -> Parsed {
        let Some(variable) = self.variables.get_mut(name) else {
            return Err(self.unassigned(start, name));
        };
        variable.is_read = true;
        let Some(value) = item(&variable.value, keys) else {
            return Err(self.unassigned(start, name));
        };
        if value.is_partial() {
            return Err(self.scanner.error_at(start, UNCERTAIN));
        }
        self.budget.spend(self.scanner.line(), value.memory_bytes())?;
        Ok(value.clone())
    }

    /// Returns the error for reading a variable, or an item of it, that the file has not assigned.
    pub(super) fn unassigned(&self, start: usize, name: &str) -> ParseError {
        if self.skipping.is_on() {
            return self.scanner.error_at(start, UNCERTAIN);
        }
        let what = if self.variables.contains_key(name) {
            "an item of"
        } else {
            "the variable"
        };
        self.needs_execution(
            start,
            &format!("{what} ${}, which the file has not assigned,", shortened(name)),
        )
    }

    /// Parses an operand that begins with a name: a constant with any keys after it, or `Name::class`.
    pub(super) fn named(&mut self) -> Parsed {
        let start = self.scanner.offset();
        let name = self.name()?;
        let keys = self.keys()?;
        self.read_name(start, name, &keys)
    }

    /// Returns the value of a name that was just parsed: a keyword, a constant or an item of one, or `Name::class`.
    fn read_name(&mut self, start: usize, name: &str, keys: &[Option<String>]) -> Parsed {
        if keys.is_empty() && self.eat_here("::") {
            return self.class_name(start, name);
        }
        if self.is_at("(") {
            return Err(self.refuse_name(start, name));
        }

        // A keyword cannot be declared. Any other name may be a constant of the file, or else one of PHP's own.
        let keyword = match &name.strip_prefix('\\').unwrap_or(name).to_ascii_lowercase()[..] {
            "true" => Some(Datum::Bool(true)),
            "false" => Some(Datum::Bool(false)),
            "null" => Some(Datum::Null),
            "__namespace__" => Some(Datum::String(self.names.namespace.to_owned())),
            _ => None,
        };
        // The candidates are the full names that PHP tries. In `namespace App`, `X` is `App\X`, or else the global `X`.
        let candidates = if keyword.is_some() {
            Vec::new()
        } else {
            self.names.of_constant(name)
        };
        // PHP's own constants are global, so only the last candidate can name one.
        let built_in = keyword.or_else(|| match constant(candidates.last()?)? {
            Constant::Fixed(value) => Some(value),
            Constant::Unresolved => None,
        });
        let declared = candidates
            .iter()
            .find_map(|name| Some(&self.constants.get(name)?.value));

        let Some(value) = declared.or(built_in.as_ref()).and_then(|value| item(value, keys)) else {
            return Err(self.refuse_name(start, name));
        };
        if value.is_partial() {
            return Err(self.scanner.error_at(start, UNCERTAIN));
        }
        if !matches!(value, Datum::Null | Datum::Bool(_) | Datum::Int(_)) {
            self.budget.spend(self.scanner.line(), value.memory_bytes())?;
        }
        Ok(value.clone())
    }

    /// Parses the rest of `Name::class`, and returns the full name. Any other member of a class needs execution.
    fn class_name(&mut self, start: usize, class: &str) -> Parsed {
        let member = if self.eat("$")? { "$…" } else { self.name()? };
        self.skip()?;

        let shown = format!("{}::{}", shortened(class), shortened(member));
        if self.is_at("(") {
            return Err(self.needs_execution(start, &format!("the call of {shown}()")));
        }
        if !member.eq_ignore_ascii_case("class") || is_one_of(class, KEYWORDS) {
            return Err(self.needs_execution(start, &format!("the class constant {shown}")));
        }

        let full_name = self.names.resolve(class);
        self.spend(full_name.len())?;
        Ok(Datum::String(full_name))
    }
}

/// Follows keys through nested arrays. Returns `None` if an item is missing, or a key is the empty `[]`.
fn item<'a>(value: &'a Datum, keys: &[Option<String>]) -> Option<&'a Datum> {
    keys.iter().try_fold(value, |value, key| match value {
        Datum::Array(nested) if !nested.is_object => nested.array.get(key.as_ref()?),
        _ => None,
    })
}
