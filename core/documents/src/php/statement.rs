//! Parses the statements of a PHP settings file, and carries out the few that need no execution: `return`, assignments,
//! `define()`, `const`, `namespace`, `use`, `declare`, and a guard against a direct request for the file. The guard is
//! a line such as `defined('APP') or exit;`.
//!
//! `self.skipping` is on when a file is imported despite its code (see `partial.rs`). A refused statement is then
//! skipped, and the values that it may change become *partial*, or unknown.

use super::datum::PhpValue;
use super::names::{NameResolver, constant_key};
use super::operators::{self, Precedence};
use super::{Parser, is_one_of, is_whitespace, is_word_char};
use crate::error::ParseError;
use crate::scanner::shortened;
use crate::wording::php::{EvalError, SyntaxError};

impl<'a> Parser<'a> {
    /// Parses the whole file, and returns its value.
    pub(super) fn parse_file(&mut self) -> Result<PhpValue, ParseError> {
        self.expect_opening_tag()?;

        let mut returned = None;
        let mut is_in_namespace_block = false;
        loop {
            let start = self.skip_trivia()?;
            if self.scanner.peek().is_none() || self.is_at("?>") {
                break;
            }
            if self.eat_here(";") {
                continue;
            }
            if is_in_namespace_block && self.eat_here("}") {
                is_in_namespace_block = false;
                continue;
            }
            if returned.is_some() {
                return Err(self.scanner.error(SyntaxError::TextAfterReturn));
            }

            // A `return` gives the file's value only if it has an operand, and is certain to be reached.
            if !self.skipping.may_have_returned && !self.is_at("return;") && self.eat_here("return") {
                returned = Some(self.parse_return_value()?);
                self.expect_statement_end()?;
            } else if self.is_at_settings_class() {
                returned = Some(self.parse_settings_class(start)?);
            } else if self.eat_here("namespace") {
                is_in_namespace_block |= self.parse_namespace()?;
            } else {
                // If skipping is off, `skip_statement` returns the error.
                let from = self.scanner;
                self.parse_statement(start)
                    .or_else(|error| self.skip_statement(from, error))?;
            }
        }
        if is_in_namespace_block {
            return Err(self.expected_error("}"));
        }

        self.expect_end_of_file()?;
        returned.map_or_else(|| self.take_file_value(), Ok)
    }

    fn expect_opening_tag(&mut self) -> Result<(), ParseError> {
        self.scanner.take_while(is_whitespace);
        if !self.eat_here("<?php") || !self.scanner.peek().is_none_or(is_whitespace) {
            return Err(self.scanner.error(SyntaxError::MissingOpeningTag));
        }
        Ok(())
    }

    /// Consumes the optional closing tag, after which only white space may follow.
    fn expect_end_of_file(&mut self) -> Result<(), ParseError> {
        self.scanner.eat("?>");
        self.scanner.take_while(char::is_whitespace);
        if self.scanner.peek().is_some() {
            return Err(self.scanner.error(SyntaxError::TextAfterClosingTag));
        }
        Ok(())
    }

    /// Returns whether a class comes next whose properties are the file's value. That requires that no other setting
    /// precedes it, and that no code is being skipped.
    fn is_at_settings_class(&self) -> bool {
        !self.skipping.is_enabled()
            && self.variables.is_empty()
            && self.constants.is_empty()
            && (self.is_at("class") || self.is_at("final"))
    }

    /// Parses a class, which must be the last statement of the file.
    fn parse_settings_class(&mut self, start: usize) -> Result<PhpValue, ParseError> {
        let properties = self.parse_class()?;
        self.skip_trivia()?;
        // Only `?>`, `;` or the `}` of a namespace may follow.
        if self.scanner.peek().is_some_and(|c| !"?;}".contains(c)) {
            return Err(self.needs_execution_error(start, "`class`"));
        }
        Ok(properties)
    }

    /// Parses the rest of a `namespace` statement, and returns whether that opens a block.
    fn parse_namespace(&mut self) -> Result<bool, ParseError> {
        self.skip_trivia()?;
        let namespace = if self.is_at("{") {
            ""
        } else {
            self.parse_qualified_name()?
        };
        // Imports end with their namespace.
        self.names = NameResolver {
            namespace,
            ..NameResolver::default()
        };

        if self.eat("{")? {
            return Ok(true);
        }
        self.expect_statement_end()?;
        Ok(false)
    }

    /// Parses any other statement, up to and including its end.
    fn parse_statement(&mut self, start: usize) -> Result<(), ParseError> {
        if self.skipping.may_have_returned {
            Err(self.scanner.error(SyntaxError::MayBeUnreachable))
        } else if self.eat_here("if") {
            self.parse_if_guard(start)
        } else {
            self.parse_statement_body(start)?;
            self.expect_statement_end()
        }
    }

    fn expect_statement_end(&mut self) -> Result<(), ParseError> {
        self.skip_trivia()?;
        if self.is_at("?>") {
            Ok(())
        } else {
            self.expect(";")
        }
    }

    fn parse_statement_body(&mut self, start: usize) -> Result<(), ParseError> {
        if self.eat_here("$") {
            self.parse_assignment(start)
        } else if self.eat_here("define") || self.eat_here("\\define") {
            self.parse_define(start)
        } else if self.eat_here("use") {
            self.parse_imports()
        } else if self.eat_here("const") {
            self.parse_const_declarations()
        } else if self.eat_here("declare") {
            self.parse_declare()
        } else if let Some(constant) = self.eat_defined()? {
            // A call of `defined()` is accepted only in the guard `defined('APP') or exit`.
            if !(self.eat("or")? || self.eat("||")?) || !self.eat_exit(constant)? {
                return Err(self.needs_execution_error(start, "the call of defined()"));
            }
            Ok(())
        } else {
            // Most such statements are refused by the name of their first construct.
            self.parse_expression()?;
            Err(self.scanner.error_at(start, SyntaxError::UnsupportedStatement))
        }
    }

    /// Parses the value after `return`.
    fn parse_return_value(&mut self) -> Result<PhpValue, ParseError> {
        self.skip_trivia()?;
        // For `return $config;`, the variable is moved and not copied, so it costs nothing of the memory budget.
        if let Some(after_dollar) = self.scanner.rest().strip_prefix('$')
            && let Some((name, _)) = after_dollar.split_once(';')
            && let Some(variable) = self.variables.remove(name)
        {
            self.scanner.advance(1 + name.len());
            return Ok(variable.value);
        }
        self.parse_expression()
    }

    /// Parses and carries out an assignment such as `$a['b'] .= 'c'`, after its `$`.
    fn parse_assignment(&mut self, start: usize) -> Result<(), ParseError> {
        let name = self.parse_variable_name()?;
        let keys = self.parse_keys()?;
        let tokens = ["=", "++", "--", ".=", "+=", "-=", "*=", "|=", "&="];
        let Some(token) = tokens.into_iter().find(|token| self.eat_here(token)) else {
            return Err(self.expected_error("= after the variable"));
        };
        let right = match token {
            "++" | "--" => PhpValue::Int(1),
            _ => self.parse_expression_down_to(Precedence::Conditional)?,
        };

        if token != "=" && !self.variables.contains_key(name) {
            return Err(self.unassigned_error(start, name));
        }
        if self.skipping.is_shared(name) {
            return Err(self
                .scanner
                .error_at(start, SyntaxError::AssignmentToSharedVariable { name }));
        }

        let variable = self.get_or_create_variable(name, start);
        let result = assign(&mut variable.value, keys, token, right);
        self.or_error_at(start, result)
    }

    /// Consumes a declared name that may have a namespace, such as `App\Config`.
    fn parse_qualified_name(&mut self) -> Result<&'a str, ParseError> {
        let may_be_qualified = true;
        self.parse_declared_name(may_be_qualified)
    }

    /// Consumes a declared name without a namespace.
    fn parse_unqualified_name(&mut self) -> Result<&'a str, ParseError> {
        let may_be_qualified = false;
        self.parse_declared_name(may_be_qualified)
    }

    /// Consumes the name that a statement declares.
    fn parse_declared_name(&mut self, may_be_qualified: bool) -> Result<&'a str, ParseError> {
        let start = self.skip_trivia()?;
        let name = self.parse_name()?;
        let is_complete = name.starts_with(is_word_char) && name.ends_with(is_word_char);
        if !is_complete || !may_be_qualified && name.contains('\\') || is_one_of(name, "true false null") {
            return Err(self.scanner.error_at(start, SyntaxError::UndeclarableName));
        }
        Ok(name)
    }

    /// Parses the arguments of `declare`, which do not affect the file's value.
    fn parse_declare(&mut self) -> Result<(), ParseError> {
        self.expect("(")?;
        loop {
            if !(self.eat("strict_types")? || self.eat("ticks")?) {
                return Err(self.expected_error("strict_types or ticks"));
            }
            self.expect("=")?;
            self.parse_expression()?;
            if !self.eat(",")? {
                return self.expect(")");
            }
        }
    }

    /// Parses the declarations after the keyword `const`.
    fn parse_const_declarations(&mut self) -> Result<(), ParseError> {
        loop {
            let start = self.skip_trivia()?;
            let name = self.parse_unqualified_name()?;
            let key = constant_key(&self.names.in_namespace(name));
            self.expect("=")?;
            let value = self.parse_expression()?;
            // The statement must not fail after the constant is declared, because skipping it would not undo that. In
            // `const A = 1 instanceof B;`, the expression has stopped early, and `A` must not become 1.
            if ![",", ";", "?>"].iter().any(|end| self.is_at(end)) {
                return Err(self.expected_error(";"));
            }
            self.add_constant(start, key, value)?;
            if !self.eat(",")? {
                return Ok(());
            }
        }
    }

    /// Consumes the `function` or `const` of a `use`. Without one, a class or a namespace is imported.
    fn eat_import_kind(&mut self) -> Result<Option<&'static str>, ParseError> {
        self.skip_trivia()?;
        Ok(["function", "const"].into_iter().find(|kind| self.eat_here(kind)))
    }

    /// Parses the imports after the keyword `use`: names, or groups such as `App\{A, B}`.
    fn parse_imports(&mut self) -> Result<(), ParseError> {
        let kind = self.eat_import_kind()?;
        loop {
            let name = self.parse_name()?.trim_start_matches('\\');
            if name.ends_with('\\') {
                self.expect("{")?;
                while !self.eat("}")? {
                    let kind = kind.or(self.eat_import_kind()?);
                    let member = self.parse_qualified_name()?;
                    self.add_import(kind, format!("{name}{member}"))?;
                    if !self.eat(",")? && !self.is_at("}") {
                        return Err(self.expected_error(", or }"));
                    }
                }
            } else {
                self.add_import(kind, name.to_owned())?;
            }
            if !self.eat(",")? {
                return Ok(());
            }
        }
    }

    /// Records one imported name, under the alias after `as` or else under its last part.
    fn add_import(&mut self, kind: Option<&str>, full_name: String) -> Result<(), ParseError> {
        let start = self.scanner.offset();
        self.charge_budget(full_name.len())?;
        let last = full_name.rsplit('\\').next().unwrap_or_default();
        let alias = if self.eat("as")? {
            self.parse_unqualified_name()?
        } else {
            last
        };

        let (imports, key) = match kind {
            None => (&mut self.names.classes, alias.to_ascii_lowercase()),
            Some("const") => (&mut self.names.constants, alias.to_owned()),
            // No function is ever called, so its name does not matter.
            Some(_) => return Ok(()),
        };
        if imports.contains_key(&key) {
            return Err(self
                .scanner
                .error_at(start, SyntaxError::DuplicateImport { alias }));
        }
        imports.insert(key, full_name);
        Ok(())
    }

    /// Parses the rest of `if (!defined('APP')) exit;`. Like `defined('APP') or exit;`, it guards against a
    /// request for the file itself, and changes nothing wherever the file yields a value.
    fn parse_if_guard(&mut self, start: usize) -> Result<(), ParseError> {
        if self.eat("(")?
            && self.eat("!")?
            && let Some(constant) = self.eat_defined()?
            && self.eat(")")?
        {
            let is_block = self.eat("{")?;
            if self.eat_exit(constant)? && self.eat(";")? && (!is_block || self.eat("}")?) {
                return Ok(());
            }
        }
        Err(self.needs_execution_error(start, "`if`"))
    }

    /// Consumes a call of `defined()`, and returns its argument.
    fn eat_defined(&mut self) -> Result<Option<PhpValue>, ParseError> {
        if !(self.eat("defined")? || self.eat("\\defined")?) {
            return Ok(None);
        }
        self.expect("(")?;
        let constant = self.parse_expression()?;
        self.expect(")").map(|()| Some(constant))
    }

    /// Consumes the `exit` or `die` of a guard, and returns whether one came next. `constant` is the name that the
    /// guard tests, which is recorded for messages.
    fn eat_exit(&mut self, constant: PhpValue) -> Result<bool, ParseError> {
        let exits = self.eat("die")? || self.eat("exit")?;
        if !exits {
            return Ok(false);
        }

        // Messages put the name into a shell command, so only a plain word is kept.
        if let PhpValue::String(name) = constant
            && name.chars().all(is_word_char)
        {
            self.guard = Some(shortened(&name).to_owned());
        }

        if self.eat("(")? && !self.eat(")")? {
            self.parse_expression()?;
            self.expect(")")?;
        }
        Ok(true)
    }
}

/// Applies an operator such as `=` or `.=` to the item at `keys` in a variable's value. As in PHP, missing arrays on
/// the way are created, and a key of `None` appends.
fn assign(
    mut target: &mut PhpValue,
    keys: Vec<Option<String>>,
    token: &str,
    right: PhpValue,
) -> Result<(), EvalError> {
    // In each round, `depth` is the depth of the value that the next slot will hold, for the limit on nesting.
    let mut depth = keys.len() + right.depth();
    for key in keys {
        if matches!(target, PhpValue::Null) {
            *target = PhpValue::Array(Box::default());
        }
        depth -= 1;
        target = match target {
            PhpValue::Array(array_value) if !array_value.is_object => {
                // Skipped code may have set this item, so a missing one is unknown, and not null.
                if array_value.is_partial {
                    let key = key.clone().ok_or(EvalError::AppendToPartialArray)?;
                    array_value.array.entry(key, PhpValue::unknown);
                }
                array_value.is_partial |= right.is_partial();
                array_value.slot_for(key, depth)?
            }
            _ => return Err(EvalError::IndexOfNonArray),
        };
    }

    // For a compound assignment, the token's first character is the operator. `++` and `--` have 1 as `right`.
    *target = match (token, std::mem::take(target)) {
        ("=", _) => right,
        (_, left) if left.is_partial() || right.is_partial() => return Err(EvalError::DependsOnUnknown),
        (_, PhpValue::Null) => {
            return Err(EvalError::CompoundAssignmentToNull);
        }
        ("++" | "--", PhpValue::Bool(_) | PhpValue::String(_)) => {
            return Err(EvalError::IncrementOfNonNumber);
        }
        (_, left) => operators::apply_binary(&token[..1], left, right)?,
    };
    Ok(())
}
