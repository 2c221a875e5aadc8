//! Parses the operands in a PHP file that name something, and looks up their values: `$variable['key']`, constants and
//! `Name::class`.
//!
//! A key is an expression, so parsing it recurses. The work before and after that is in functions of its own, which
//! keeps the frames on the recursive path small.
//!
//! A *partial* value is one that skipped code may have changed (see `partial.rs`), so it cannot be used. Copies of
//! values are charged to the budget that limits the file's memory.

use super::constants::{BuiltinConstant, lookup_builtin_constant};
use super::datum::PhpValue;
use super::expression::ValueResult;
use super::{KEYWORDS, Parser, is_one_of};
use crate::error::ParseError;
use crate::scanner::shortened;
use crate::value::MAX_DEPTH;
use crate::wording::php::EvalError;

impl Parser<'_> {
    /// Parses the `[key]`s after a name. An empty pair of brackets is `None`.
    pub(super) fn parse_keys(&mut self) -> Result<Vec<Option<String>>, ParseError> {
        let mut keys = Vec::new();
        while self.eat("[")? {
            let key = if self.is_key_missing(keys.len())? {
                None
            } else {
                Some(self.parse_expression()?)
            };
            self.end_key(key, &mut keys)?;
        }
        Ok(keys)
    }

    /// Returns whether the bracket that was just opened closes at once. `depth` is the number of keys before it.
    fn is_key_missing(&mut self, depth: usize) -> Result<bool, ParseError> {
        self.skip_trivia()?;
        if depth >= MAX_DEPTH {
            Err(self.scanner.error(EvalError::TooDeep))
        } else {
            Ok(self.is_at("]"))
        }
    }

    /// Adds a key that was just read to `keys`, and consumes its `]`.
    fn end_key(&mut self, key: Option<PhpValue>, keys: &mut Vec<Option<String>>) -> Result<(), ParseError> {
        let converted = key.map(PhpValue::into_key).transpose();
        keys.push(self.or_error_at(self.scanner.offset(), converted)?);
        self.expect("]")
    }

    /// Parses `$name` with any keys after it, and returns a copy of that value.
    pub(super) fn parse_variable(&mut self) -> ValueResult {
        let start = self.scanner.offset();
        self.scanner.next();
        let name = self.parse_variable_name()?;
        let keys = self.parse_keys()?;
        self.read_variable(start, name, &keys)
    }

    fn read_variable(&mut self, start: usize, name: &str, keys: &[Option<String>]) -> ValueResult {
        let Some(variable) = self.variables.get_mut(name) else {
            return Err(self.unassigned_error(start, name));
        };
        variable.is_read = true;
        let Some(value) = lookup_item(&variable.value, keys) else {
            return Err(self.unassigned_error(start, name));
        };
        if value.is_partial() {
            return Err(self.scanner.error_at(start, EvalError::DependsOnUnknown));
        }
        self.budget
            .charge_bytes(self.scanner.line(), value.memory_bytes())?;
        Ok(value.clone())
    }

    /// Returns the error for reading a variable, or an item of it, that the file has not assigned.
    pub(super) fn unassigned_error(&self, start: usize, name: &str) -> ParseError {
        if self.skipping.is_enabled() {
            return self.scanner.error_at(start, EvalError::DependsOnUnknown);
        }
        let what = if self.variables.contains_key(name) {
            "an item of"
        } else {
            "the variable"
        };
        self.needs_execution_error(
            start,
            &format!("{what} ${}, which the file has not assigned,", shortened(name)),
        )
    }

    /// Parses an operand that begins with a name: a constant with any keys after it, or `Name::class`.
    pub(super) fn parse_named_operand(&mut self) -> ValueResult {
        let start = self.scanner.offset();
        let name = self.parse_name()?;
        let keys = self.parse_keys()?;
        self.evaluate_name(start, name, &keys)
    }

    /// Returns the value of a name that was just parsed: a keyword, a constant or an item of one, or `Name::class`.
    fn evaluate_name(&mut self, start: usize, name: &str, keys: &[Option<String>]) -> ValueResult {
        if keys.is_empty() && self.eat_here("::") {
            return self.parse_class_constant(start, name);
        }
        if self.is_at("(") {
            return Err(self.unknown_name_error(start, name));
        }

        // A keyword cannot be declared. Any other name may be a constant of the file, or else one of PHP's own.
        let keyword = match &name.strip_prefix('\\').unwrap_or(name).to_ascii_lowercase()[..] {
            "true" => Some(PhpValue::Bool(true)),
            "false" => Some(PhpValue::Bool(false)),
            "null" => Some(PhpValue::Null),
            "__namespace__" => Some(PhpValue::String(self.names.namespace.to_owned())),
            _ => None,
        };
        // The candidates are the full names that PHP tries. In `namespace App`, `X` is `App\X`, or else the global `X`.
        let candidates = if keyword.is_some() {
            Vec::new()
        } else {
            self.names.constant_candidates(name)
        };
        // PHP's own constants are global, so only the last candidate can name one.
        let built_in = keyword.or_else(|| match lookup_builtin_constant(candidates.last()?)? {
            BuiltinConstant::Fixed(value) => Some(value),
            BuiltinConstant::Unresolved => None,
        });
        let declared = candidates
            .iter()
            .find_map(|name| Some(&self.constants.get(name)?.value));

        let Some(value) = declared
            .or(built_in.as_ref())
            .and_then(|value| lookup_item(value, keys))
        else {
            return Err(self.unknown_name_error(start, name));
        };
        if value.is_partial() {
            return Err(self.scanner.error_at(start, EvalError::DependsOnUnknown));
        }
        if !matches!(value, PhpValue::Null | PhpValue::Bool(_) | PhpValue::Int(_)) {
            self.budget
                .charge_bytes(self.scanner.line(), value.memory_bytes())?;
        }
        Ok(value.clone())
    }

    /// Parses the rest of `Name::class`, and returns the full name. Any other member of a class needs execution.
    fn parse_class_constant(&mut self, start: usize, class: &str) -> ValueResult {
        let member = if self.eat("$")? {
            "$…"
        } else {
            self.parse_name()?
        };
        self.skip_trivia()?;

        let shown = format!("{}::{}", shortened(class), shortened(member));
        if self.is_at("(") {
            return Err(self.needs_execution_error(start, &format!("the call of {shown}()")));
        }
        if !member.eq_ignore_ascii_case("class") || is_one_of(class, KEYWORDS) {
            return Err(self.needs_execution_error(start, &format!("the class constant {shown}")));
        }

        let full_name = self.names.resolve(class);
        self.charge_budget(full_name.len())?;
        Ok(PhpValue::String(full_name))
    }
}

/// Follows keys through nested arrays. Returns `None` if an item is missing, or a key is the empty `[]`.
fn lookup_item<'a>(value: &'a PhpValue, keys: &[Option<String>]) -> Option<&'a PhpValue> {
    keys.iter().try_fold(value, |value, key| match value {
        PhpValue::Array(array_value) if !array_value.is_object => array_value.array.get(key.as_ref()?),
        _ => None,
    })
}
