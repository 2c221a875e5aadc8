//! Collects the constants and variables that a PHP file sets. Unless the file has a `return`, they make up its value.
//!
//! A file that only builds `$config` has the value of that variable. Any other has an object with all its constants and
//! variables. Where code is being skipped (see `partial.rs`), a value that such code may have changed is *partial*.

use super::constants::constant;
use super::datum::{ArrayDatum, Datum};
use super::{DeclaredConstant, Parser, Variable, is_one_of, is_word};
use crate::error::ParseError;
use crate::scanner::shortened;

impl<'a> Parser<'a> {
    /// Parses the arguments of `define()`.
    pub(super) fn define(&mut self, start: usize) -> Result<(), ParseError> {
        self.expect("(")?;
        let name = match self.expression()? {
            Datum::String(name) if !name.contains(['\\', ':']) && name.starts_with(is_word) => name,
            _ => {
                return Err(self
                    .scanner
                    .error_at(start, "define() needs a name without a namespace"));
            }
        };
        self.expect(",")?;
        let value = self.expression()?;
        self.eat(",")?;
        self.expect(")")?;
        self.has_define = true;
        self.add_constant(start, name, value)
    }

    /// Declares a constant. Fails if it may exist already, because PHP would then keep the first value.
    pub(super) fn add_constant(&mut self, start: usize, key: String, value: Datum) -> Result<(), ParseError> {
        let refusal = |problem: &str| {
            self.scanner
                .error_at(start, format!("the constant {} {problem}", shortened(&key)))
        };
        let earlier = self.constants.get(&key);
        let skipped_code_may_define_it = match earlier {
            Some(earlier) => earlier.value.is_partial(),
            None => self.skipping.may_have_defined_any,
        };
        if skipped_code_may_define_it {
            return Err(refusal("may already be defined by skipped code"));
        }
        if earlier.is_some() || constant(&key).is_some() || is_one_of(&key, "true false null") {
            return Err(refusal("is already defined"));
        }

        self.spend(key.len())?;
        let position = self.constants.len();
        self.constants.insert(key, DeclaredConstant { position, value });
        Ok(())
    }

    /// Returns a variable, which is created if this is its first assignment.
    pub(super) fn variable_to_assign(&mut self, name: &'a str, start: usize) -> &mut Variable {
        // In a file with code, skipped code or the application may have assigned the variable before.
        let value = if self.skipping.is_on() {
            Datum::unknown()
        } else {
            Datum::Null
        };
        self.variables.entry(name).or_insert(Variable {
            value,
            start,
            is_read: false,
        })
    }

    /// Returns the value of a file that has no `return`: that of its main variable, or else all settings by name.
    pub(super) fn settings(&mut self) -> Result<Datum, ParseError> {
        if let Some(value) = self.take_main_variable() {
            return Ok(value);
        }

        let settings = self.take_all_settings();
        if settings.is_empty() {
            return Err(self
                .scanner
                .error("the file has no value: expected return […];, an assignment or define()"));
        }

        let mut by_name = Box::<ArrayDatum>::default();
        for Setting {
            start, name, value, ..
        } in settings
        {
            if by_name.array.get(&name).is_some() {
                let message = format!(
                    "{} names both a constant and a variable; rename one",
                    shortened(&name)
                );
                return Err(self.scanner.error_at(start, message));
            }
            by_name.is_partial |= value.is_partial();
            let depth = value.depth();
            *self.located(start, by_name.place(Some(name), depth))? = value;
        }
        Ok(Datum::Array(by_name))
    }

    /// If the file only builds one variable, such as `$config`, this returns its value. Scalar variables that went into
    /// another value do not count.
    fn take_main_variable(&mut self) -> Option<Datum> {
        if self.has_define {
            return None;
        }

        let is_alone = self.variables.len() == 1;
        let mut candidates = self
            .variables
            .values_mut()
            .filter(|variable| is_alone || !variable.is_read || is_certainly_array(&variable.value));
        let (Some(only), None) = (candidates.next(), candidates.next()) else {
            return None;
        };
        if self.skipping.is_on() && !is_certainly_array(&only.value) {
            return None;
        }
        Some(std::mem::take(&mut only.value))
    }

    /// Returns the constants and then the variables, each in the order of the file.
    fn take_all_settings(&mut self) -> Vec<Setting> {
        let constants = self.constants.drain().map(|(name, constant)| Setting {
            start: 0,
            position: constant.position,
            name,
            value: constant.value,
        });
        let variables = self.variables.drain().map(|(name, variable)| Setting {
            start: variable.start,
            position: 0,
            name: name.to_owned(),
            value: variable.value,
        });

        let mut settings = Vec::from_iter(constants.chain(variables));
        settings.sort_by_key(|setting| (setting.start, setting.position));
        settings
    }
}

/// A constant or a variable, as a member of the file's value.
struct Setting {
    /// The offset of a variable's first assignment, or 0 for a constant.
    start: usize,
    /// The position of a constant among the constants, or 0 for a variable.
    position: usize,
    name: String,
    value: Datum,
}

/// Returns whether a value is known to be an array. An unknown value is represented as a partial array without items,
/// and does not count.
fn is_certainly_array(value: &Datum) -> bool {
    matches!(value, Datum::Array(nested) if !nested.is_partial || !nested.array.items().is_empty())
}
