//! Parses the statements of a PHP settings file, and carries out the few that need no execution: `return`, assignments,
//! `define()`, `const`, `namespace`, `use`, `declare`, and a guard against a direct request for the file. The guard is
//! a line such as `defined('APP') or exit;`.
//!
//! `self.skipping` is on when a file is imported despite its code (see `partial.rs`). A refused statement is then
//! skipped, and the values that it may change become *partial*, or unknown.

use super::datum::{Datum, Refusal, UNCERTAIN};
use super::names::{Names, constant_key};
use super::operators::{self, Precedence};
use super::{Parser, is_one_of, is_whitespace, is_word};
use crate::error::ParseError;
use crate::scanner::shortened;

impl<'a> Parser<'a> {
    /// Parses the whole file, and returns its value.
    pub(super) fn file(&mut self) -> Result<Datum, ParseError> {
        self.opening_tag()?;

        let mut returned = None;
        let mut is_in_namespace_block = false;
        loop {
            let start = self.skip()?;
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
                return Err(self.scanner.error("unexpected text after the return statement"));
            }

            // A `return` gives the file's value only if it has an operand, and is certain to be reached.
            if !self.skipping.may_have_returned && !self.is_at("return;") && self.eat_here("return") {
                returned = Some(self.returned()?);
                self.end_statement()?;
            } else if self.is_at_class_of_settings() {
                returned = Some(self.class_of_settings(start)?);
            } else if self.eat_here("namespace") {
                is_in_namespace_block |= self.namespace()?;
            } else {
                // If skipping is off, `skip_statement` returns the error.
                let from = self.scanner;
                self.whole_statement(start)
                    .or_else(|error| self.skip_statement(from, error))?;
            }
        }
        if is_in_namespace_block {
            return Err(self.unexpected("}"));
        }

        self.end_of_file()?;
        returned.map_or_else(|| self.settings(), Ok)
    }

    fn opening_tag(&mut self) -> Result<(), ParseError> {
        self.scanner.take_while(is_whitespace);
        if !self.eat_here("<?php") || !self.scanner.peek().is_none_or(is_whitespace) {
            return Err(self
                .scanner
                .error("expected <?php and a space or a line end at the beginning of the file"));
        }
        Ok(())
    }

    /// Consumes the optional closing tag, after which only white space may follow.
    fn end_of_file(&mut self) -> Result<(), ParseError> {
        self.scanner.eat("?>");
        self.scanner.take_while(char::is_whitespace);
        if self.scanner.peek().is_some() {
            return Err(self
                .scanner
                .error("unexpected text after ?>, which ends PHP, also in a comment"));
        }
        Ok(())
    }

    /// Returns whether a class comes next whose properties are the file's value. That requires that no other setting
    /// precedes it, and that no code is being skipped.
    fn is_at_class_of_settings(&self) -> bool {
        !self.skipping.is_on()
            && self.variables.is_empty()
            && self.constants.is_empty()
            && (self.is_at("class") || self.is_at("final"))
    }

    /// Parses a class, which must be the last statement of the file.
    fn class_of_settings(&mut self, start: usize) -> Result<Datum, ParseError> {
        let properties = self.class()?;
        self.skip()?;
        // Only `?>`, `;` or the `}` of a namespace may follow.
        if self.scanner.peek().is_some_and(|c| !"?;}".contains(c)) {
            return Err(self.needs_execution(start, "`class`"));
        }
        Ok(properties)
    }

    /// Parses the rest of a `namespace` statement, and returns whether that opens a block.
    fn namespace(&mut self) -> Result<bool, ParseError> {
        self.skip()?;
        let namespace = if self.is_at("{") {
            ""
        } else {
            self.qualified_name()?
        };
        // Imports end with their namespace.
        self.names = Names {
            namespace,
            ..Names::default()
        };

        if self.eat("{")? {
            return Ok(true);
        }
        self.end_statement()?;
        Ok(false)
    }

    /// Parses any other statement, up to and including its end.
    fn whole_statement(&mut self, start: usize) -> Result<(), ParseError> {
        if self.skipping.may_have_returned {
            Err(self.scanner.error("the file may have ended before this line"))
        } else if self.eat_here("if") {
            self.guarding_if(start)
        } else {
            self.statement(start)?;
            self.end_statement()
        }
    }

    fn end_statement(&mut self) -> Result<(), ParseError> {
        self.skip()?;
        if self.is_at("?>") {
            Ok(())
        } else {
            self.expect(";")
        }
    }

    fn statement(&mut self, start: usize) -> Result<(), ParseError> {
        if self.eat_here("$") {
            self.assignment(start)
        } else if self.eat_here("define") || self.eat_here("\\define") {
            self.define(start)
        } else if self.eat_here("use") {
            self.imports()
        } else if self.eat_here("const") {
            self.constant_declarations()
        } else if self.eat_here("declare") {
            self.directives()
        } else if let Some(constant) = self.eat_defined()? {
            // A call of `defined()` is accepted only in the guard `defined('APP') or exit`.
            if !(self.eat("or")? || self.eat("||")?) || !self.eat_exit(constant)? {
                return Err(self.needs_execution(start, "the call of defined()"));
            }
            Ok(())
        } else {
            // Most such statements are refused by the name of their first construct.
            self.expression()?;
            Err(self
                .scanner
                .error_at(start, "expected return, define(), or an assignment to a variable"))
        }
    }

    /// Parses the value after `return`.
    fn returned(&mut self) -> Result<Datum, ParseError> {
        self.skip()?;
        // For `return $config;`, the variable is moved and not copied, so it costs nothing of the memory budget.
        if let Some(after_dollar) = self.scanner.rest().strip_prefix('$')
            && let Some((name, _)) = after_dollar.split_once(';')
            && let Some(variable) = self.variables.remove(name)
        {
            self.scanner.advance(1 + name.len());
            return Ok(variable.value);
        }
        self.expression()
    }

    /// Parses and carries out an assignment such as `$a['b'] .= 'c'`, after its `$`.
    fn assignment(&mut self, start: usize) -> Result<(), ParseError> {
        let name = self.variable_name()?;
        let keys = self.keys()?;
        let tokens = ["=", "++", "--", ".=", "+=", "-=", "*=", "|=", "&="];
        let Some(token) = tokens.into_iter().find(|token| self.eat_here(token)) else {
            return Err(self.unexpected("= after the variable"));
        };
        let right = match token {
            "++" | "--" => Datum::Int(1),
            _ => self.expression_from(Precedence::Conditional)?,
        };

        if token != "=" && !self.variables.contains_key(name) {
            return Err(self.unassigned(start, name));
        }
        if self.skipping.is_shared(name) {
            let message = format!("a reference or a function may change ${}", shortened(name));
            return Err(self.scanner.error_at(start, message));
        }

        let variable = self.variable_to_assign(name, start);
        let result = assign(&mut variable.value, keys, token, right);
        self.or_error_at(start, result)
    }

    /// Consumes a declared name that may have a namespace, such as `App\Config`.
    fn qualified_name(&mut self) -> Result<&'a str, ParseError> {
        let may_be_qualified = true;
        self.declared_name(may_be_qualified)
    }

    /// Consumes a declared name without a namespace.
    fn unqualified_name(&mut self) -> Result<&'a str, ParseError> {
        let may_be_qualified = false;
        self.declared_name(may_be_qualified)
    }

    /// Consumes the name that a statement declares.
    fn declared_name(&mut self, may_be_qualified: bool) -> Result<&'a str, ParseError> {
        let start = self.skip()?;
        let name = self.name()?;
        let is_complete = name.starts_with(is_word) && name.ends_with(is_word);
        if !is_complete || !may_be_qualified && name.contains('\\') || is_one_of(name, "true false null") {
            return Err(self.scanner.error_at(start, "this name cannot be declared"));
        }
        Ok(name)
    }

    /// Parses the arguments of `declare`, which do not affect the file's value.
    fn directives(&mut self) -> Result<(), ParseError> {
        self.expect("(")?;
        loop {
            if !(self.eat("strict_types")? || self.eat("ticks")?) {
                return Err(self.unexpected("strict_types or ticks"));
            }
            self.expect("=")?;
            self.expression()?;
            if !self.eat(",")? {
                return self.expect(")");
            }
        }
    }

    /// Parses the declarations after the keyword `const`.
    fn constant_declarations(&mut self) -> Result<(), ParseError> {
        loop {
            let start = self.skip()?;
            let name = self.unqualified_name()?;
            let key = constant_key(&self.names.in_namespace(name));
            self.expect("=")?;
            let value = self.expression()?;
            // The statement must not fail after the constant is declared, because skipping it would not undo that. In
            // `const A = 1 instanceof B;`, the expression has stopped early, and `A` must not become 1.
            if ![",", ";", "?>"].iter().any(|end| self.is_at(end)) {
                return Err(self.unexpected(";"));
            }
            self.add_constant(start, key, value)?;
            if !self.eat(",")? {
                return Ok(());
            }
        }
    }

    /// Consumes the `function` or `const` of a `use`. Without one, a class or a namespace is imported.
    fn import_kind(&mut self) -> Result<Option<&'static str>, ParseError> {
        self.skip()?;
        Ok(["function", "const"].into_iter().find(|kind| self.eat_here(kind)))
    }

    /// Parses the imports after the keyword `use`: names, or groups such as `App\{A, B}`.
    fn imports(&mut self) -> Result<(), ParseError> {
        let kind = self.import_kind()?;
        loop {
            let name = self.name()?.trim_start_matches('\\');
            if name.ends_with('\\') {
                self.expect("{")?;
                while !self.eat("}")? {
                    let kind = kind.or(self.import_kind()?);
                    let member = self.qualified_name()?;
                    self.import(kind, format!("{name}{member}"))?;
                    if !self.eat(",")? && !self.is_at("}") {
                        return Err(self.unexpected(", or }"));
                    }
                }
            } else {
                self.import(kind, name.to_owned())?;
            }
            if !self.eat(",")? {
                return Ok(());
            }
        }
    }

    /// Records one imported name, under the alias after `as` or else under its last part.
    fn import(&mut self, kind: Option<&str>, full_name: String) -> Result<(), ParseError> {
        let start = self.scanner.offset();
        self.spend(full_name.len())?;
        let last = full_name.rsplit('\\').next().unwrap_or_default();
        let alias = if self.eat("as")? {
            self.unqualified_name()?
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
                .error_at(start, format!("the name {} is imported twice", shortened(alias))));
        }
        imports.insert(key, full_name);
        Ok(())
    }

    /// Parses the rest of `if (!defined('APP')) exit;`. Like `defined('APP') or exit;`, it guards against a
    /// request for the file itself, and changes nothing wherever the file yields a value.
    fn guarding_if(&mut self, start: usize) -> Result<(), ParseError> {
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
        Err(self.needs_execution(start, "`if`"))
    }

    /// Consumes a call of `defined()`, and returns its argument.
    fn eat_defined(&mut self) -> Result<Option<Datum>, ParseError> {
        if !(self.eat("defined")? || self.eat("\\defined")?) {
            return Ok(None);
        }
        self.expect("(")?;
        let constant = self.expression()?;
        self.expect(")").map(|()| Some(constant))
    }

    /// Consumes the `exit` or `die` of a guard, and returns whether one came next. `constant` is the name that the
    /// guard tests, which is recorded for messages.
    fn eat_exit(&mut self, constant: Datum) -> Result<bool, ParseError> {
        let exits = self.eat("die")? || self.eat("exit")?;
        if !exits {
            return Ok(false);
        }

        // Messages put the name into a shell command, so only a plain word is kept.
        if let Datum::String(name) = constant
            && name.chars().all(is_word)
        {
            self.guard = Some(shortened(&name).to_owned());
        }

        if self.eat("(")? && !self.eat(")")? {
            self.expression()?;
            self.expect(")")?;
        }
        Ok(true)
    }
}

/// Applies an operator such as `=` or `.=` to the item at `keys` in a variable's value. As in PHP, missing arrays on
/// the way are created, and a key of `None` appends.
fn assign(
    mut target: &mut Datum,
    keys: Vec<Option<String>>,
    token: &str,
    right: Datum,
) -> Result<(), Refusal> {
    // In each round, `depth` is the depth of the value that the next slot will hold, for the limit on nesting.
    let mut depth = keys.len() + right.depth();
    for key in keys {
        if matches!(target, Datum::Null) {
            *target = Datum::Array(Box::default());
        }
        depth -= 1;
        target = match target {
            Datum::Array(nested) if !nested.is_object => {
                // Skipped code may have set this item, so a missing one is unknown, and not null.
                if nested.is_partial {
                    let key = key
                        .clone()
                        .ok_or("this appends to an array that other code may fill")?;
                    nested.array.entry(key, Datum::unknown);
                }
                nested.is_partial |= right.is_partial();
                nested.slot_for(key, depth)?
            }
            _ => return Err("this assigns an item of a value that is not an array"),
        };
    }

    // For a compound assignment, the token's first character is the operator. `++` and `--` have 1 as `right`.
    *target = match (token, std::mem::take(target)) {
        ("=", _) => right,
        (_, left) if left.is_partial() || right.is_partial() => return Err(UNCERTAIN),
        (_, Datum::Null) => {
            return Err("this changes a value that the file has not assigned, or that is null");
        }
        ("++" | "--", Datum::Bool(_) | Datum::String(_)) => return Err("++ and -- need a number"),
        (_, left) => operators::binary(&token[..1], left, right)?,
    };
    Ok(())
}
