//! Collects the constants and variables that a PHP file sets. Unless the file has a `return`, they make up its value.
//!
//! A file that only builds one variable has the value of that variable. Any other file becomes an object with all its
//! constants and variables:
//!
//! ```text
//! $config['port'] = 80;                   {"port": 80}
//! $host = 'db'; $config['host'] = $host;  {"host": "db"}, because $host is only a helper
//! $host = 'db'; $port = 80;               {"host": "db", "port": 80}
//! define('DEBUG', true); $port = 80;      {"DEBUG": true, "port": 80}
//! ```
//!
//! `self.skipping` is on when a file is imported although it has code that would need to run (see `partial.rs`). Such
//! code is skipped, and a value that it may have changed is *partial*, which means wholly or partly unknown.

use super::constants::lookup_builtin_constant;
use super::datum::{PhpArray, PhpValue};
use super::{DeclaredConstant, Parser, Variable, is_one_of, is_word_char};
use crate::error::ParseError;
use crate::scanner::shortened;

impl<'a> Parser<'a> {
    /// Parses the `('NAME', value)` after `define`, and declares the constant. `start` is the statement's offset.
    pub(super) fn parse_define(&mut self, start: usize) -> Result<(), ParseError> {
        self.expect("(")?;
        let name = match self.parse_expression()? {
            PhpValue::String(name) if !name.contains(['\\', ':']) && name.starts_with(is_word_char) => name,
            _ => {
                return Err(self
                    .scanner
                    .error_at(start, "define() needs a name without a namespace"));
            }
        };
        self.expect(",")?;
        let value = self.parse_expression()?;
        // PHP allows a trailing comma.
        self.eat(",")?;
        self.expect(")")?;
        self.has_define = true;
        self.add_constant(start, name, value)
    }

    /// Declares a constant. Fails if it may exist already, because PHP would then keep the first value.
    pub(super) fn add_constant(
        &mut self,
        start: usize,
        key: String,
        value: PhpValue,
    ) -> Result<(), ParseError> {
        let constant_error = |problem: &str| {
            self.scanner
                .error_at(start, format!("the constant {} {problem}", shortened(&key)))
        };
        // A skipped `define('A', f())` has left `A` with an unknown value. A skipped `require` may have defined any
        // name.
        let earlier = self.constants.get(&key);
        let skipped_code_may_define_it = match earlier {
            Some(earlier) => earlier.value.is_partial(),
            None => self.skipping.may_have_defined_any,
        };
        if skipped_code_may_define_it {
            return Err(constant_error("may already be defined by skipped code"));
        }
        let is_built_into_php =
            || lookup_builtin_constant(&key).is_some() || is_one_of(&key, "true false null");
        if earlier.is_some() || is_built_into_php() {
            return Err(constant_error("is already defined"));
        }

        // The name counts against the budget that limits the file's memory.
        self.charge_budget(key.len())?;
        let position = self.constants.len();
        self.constants.insert(key, DeclaredConstant { position, value });
        Ok(())
    }

    /// Returns a variable, which is created if this is its first assignment.
    pub(super) fn get_or_create_variable(&mut self, name: &'a str, start: usize) -> &mut Variable {
        // In a file with code, skipped code or the application may have assigned the variable before.
        let value = if self.skipping.is_enabled() {
            PhpValue::unknown()
        } else {
            PhpValue::Null
        };
        self.variables.entry(name).or_insert(Variable {
            value,
            start,
            is_read: false,
        })
    }

    /// Returns the value of a file that has no `return`: that of its main variable, or else all settings by name.
    pub(super) fn take_file_value(&mut self) -> Result<PhpValue, ParseError> {
        if let Some(value) = self.take_main_variable() {
            return Ok(value);
        }

        let settings = self.take_all_settings();
        if settings.is_empty() {
            return Err(self
                .scanner
                .error("the file has no value: expected return […];, an assignment or define()"));
        }

        let mut by_name = Box::<PhpArray>::default();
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
            let slot = by_name.slot_for(Some(name), depth);
            *self.or_error_at(start, slot)? = value;
        }
        Ok(PhpValue::Array(by_name))
    }

    /// Takes the value of the file's main variable, such as `$config`. A variable is the main one if all others are
    /// helpers: scalars from which another value was built. Returns `None` if there is no such variable, or if the file
    /// calls `define()`.
    fn take_main_variable(&mut self) -> Option<PhpValue> {
        if self.has_define {
            return None;
        }

        let is_alone = self.variables.len() == 1;
        let is_helper = |variable: &Variable| variable.is_read && !is_certainly_array(&variable.value);
        let mut candidates = self
            .variables
            .values_mut()
            .filter(|variable| is_alone || !is_helper(variable));
        let (Some(only), None) = (candidates.next(), candidates.next()) else {
            return None;
        };
        // In a file with skipped code, only an array can be the main variable. A lone `$debug = true;` keeps its name.
        if self.skipping.is_enabled() && !is_certainly_array(&only.value) {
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

        // Constants sort first, because their `start` is 0, and `position` orders them among themselves.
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
    value: PhpValue,
}

/// Returns whether a value is known to be an array. An unknown value is represented as a partial array without items,
/// and does not count.
fn is_certainly_array(value: &PhpValue) -> bool {
    matches!(value, PhpValue::Array(array_value) if !array_value.is_partial || !array_value.array.items().is_empty())
}
