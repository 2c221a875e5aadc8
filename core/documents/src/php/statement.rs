//! The statements of a file.

use super::datum::{Datum, Refusal, UNCERTAIN};
use super::names::{Names, constant_key};
use super::operators::{self, Level};
use super::{Parser, is_one_of, is_whitespace, is_word};
use crate::error::ParseError;
use crate::scanner::shortened;

impl<'a> Parser<'a> {
    pub(super) fn file(&mut self) -> Result<Datum, ParseError> {
        self.scanner.take_while(is_whitespace);
        if !self.eat_here("<?php") || !self.scanner.peek().is_none_or(is_whitespace) {
            return Err(self
                .scanner
                .error("expected <?php and a space or a line end at the beginning of the file"));
        }
        let (mut returned, mut is_in_block) = (None, false);
        loop {
            let start = self.skip()?;
            if self.scanner.peek().is_none() || self.is_at("?>") {
                break;
            } else if self.eat_here(";") {
                continue;
            } else if is_in_block && self.eat_here("}") {
                is_in_block = false;
                continue;
            } else if returned.is_some() {
                return Err(self.scanner.error("unexpected text after the return statement"));
            } else if !self.skipping.may_have_returned && !self.is_at("return;") && self.eat_here("return") {
                returned = Some(self.returned()?);
            } else if !self.skipping.is_on()
                && self.variables.is_empty()
                && self.constants.is_empty()
                && (self.is_at("class") || self.is_at("final"))
            {
                returned = Some(self.class()?);
                self.skip()?;
                if self.scanner.peek().is_some_and(|c| !"?;}".contains(c)) {
                    return Err(self.needs_execution(start, "`class`"));
                }
                continue;
            } else if self.eat_here("namespace") {
                self.skip()?;
                let namespace = if self.is_at("{") {
                    ""
                } else {
                    self.declared_name(true)?
                };
                self.names = Names {
                    namespace,
                    ..Names::default()
                };
                if self.eat("{")? {
                    is_in_block = true;
                    continue;
                }
            } else {
                let from = self.scanner;
                self.whole_statement(start)
                    .or_else(|error| self.skip_statement(from, error))?;
                continue;
            }
            self.end_statement()?;
        }
        if is_in_block {
            return Err(self.unexpected("}"));
        }
        self.scanner.eat("?>");
        self.scanner.take_while(char::is_whitespace);
        if self.scanner.peek().is_some() {
            return Err(self
                .scanner
                .error("unexpected text after ?>, which ends PHP, also in a comment"));
        }
        returned.map_or_else(|| self.settings(), Ok)
    }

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

    fn returned(&mut self) -> Result<Datum, ParseError> {
        self.skip()?;
        // A variable that is returned as a whole needs no copy, and so nothing of the budget.
        let whole = self
            .scanner
            .rest()
            .strip_prefix('$')
            .and_then(|rest| rest.split_once(';'));
        if let Some((name, variable)) = whole.and_then(|(name, _)| self.variables.remove_entry(name)) {
            self.scanner.advance(1 + name.len());
            return Ok(variable.value);
        }
        self.expression()
    }

    fn assignment(&mut self, start: usize) -> Result<(), ParseError> {
        let name = self.variable_name()?;
        let keys = self.keys()?;
        let tokens = ["=", "++", "--", ".=", "+=", "-=", "*=", "|=", "&="];
        let Some(token) = tokens.into_iter().find(|token| self.eat_here(token)) else {
            return Err(self.unexpected("= after the variable"));
        };
        let right = match token {
            "++" | "--" => Datum::Int(1),
            _ => self.expression_from(Level::Conditional)?,
        };
        if token != "=" && !self.variables.contains_key(name) {
            return Err(self.unassigned(start, name));
        }
        if self.skipping.is_shared(name) {
            let message = format!("a reference or a function may change ${}", shortened(name));
            return Err(self.scanner.error_at(start, message));
        }
        let result = assign(
            &mut self.variable_to_assign(name, start).value,
            keys,
            token,
            right,
        );
        self.located(start, result)
    }

    /// Consumes the name that a statement declares.
    fn declared_name(&mut self, may_be_qualified: bool) -> Result<&'a str, ParseError> {
        let (start, name) = (self.skip()?, self.name()?);
        let is_complete = name.starts_with(is_word) && name.ends_with(is_word);
        if !is_complete || !may_be_qualified && name.contains('\\') || is_one_of(name, "true false null") {
            return Err(self.scanner.error_at(start, "this name cannot be declared"));
        }
        Ok(name)
    }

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

    fn constant_declarations(&mut self) -> Result<(), ParseError> {
        loop {
            let (start, name) = (self.skip()?, self.declared_name(false)?);
            let key = constant_key(&self.names.in_namespace(name));
            self.expect("=")?;
            let value = self.expression()?;
            // Skipping cannot take a constant back, so its value must be complete.
            if ![",", ";", "?>"].iter().any(|end| self.is_at(end)) {
                return Err(self.unexpected(";"));
            }
            self.add_constant(start, key, value)?;
            if !self.eat(",")? {
                return Ok(());
            }
        }
    }

    fn import_kind(&mut self) -> Result<Option<&'static str>, ParseError> {
        self.skip()?;
        Ok(["function", "const"].into_iter().find(|kind| self.eat_here(kind)))
    }

    fn imports(&mut self) -> Result<(), ParseError> {
        let kind = self.import_kind()?;
        loop {
            let name = self.name()?.trim_start_matches('\\');
            if name.ends_with('\\') {
                self.expect("{")?;
                while !self.eat("}")? {
                    let kind = kind.or(self.import_kind()?);
                    let member = self.declared_name(true)?;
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

    fn import(&mut self, kind: Option<&str>, full_name: String) -> Result<(), ParseError> {
        let start = self.scanner.offset();
        self.spend(full_name.len())?;
        let last = full_name.rsplit('\\').next().unwrap_or_default();
        let alias = if self.eat("as")? {
            self.declared_name(false)?
        } else {
            last
        };
        let (imports, key) = match kind {
            None => (&mut self.names.classes, alias.to_ascii_lowercase()),
            Some("const") => (&mut self.names.constants, alias.to_owned()),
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

    /// Consumes the exit that happens without `constant`.
    fn eat_exit(&mut self, constant: Datum) -> Result<bool, ParseError> {
        let exits = self.eat("die")? || self.eat("exit")?;
        // The name becomes a part of a shell command.
        if let (true, Datum::String(name)) = (exits, constant)
            && name.chars().all(is_word)
        {
            self.guard = Some(shortened(&name).to_owned());
        }
        if exits && self.eat("(")? && !self.eat(")")? {
            self.expression()?;
            self.expect(")")?;
        }
        Ok(exits)
    }
}

fn assign(
    mut place: &mut Datum,
    keys: Vec<Option<String>>,
    token: &str,
    right: Datum,
) -> Result<(), Refusal> {
    let mut depth = keys.len() + right.depth();
    for key in keys {
        if matches!(place, Datum::Null) {
            *place = Datum::Array(Box::default());
        }
        depth -= 1;
        place = match place {
            Datum::Array(nested) if !nested.is_object => {
                if nested.is_partial {
                    let key = key
                        .clone()
                        .ok_or("this appends to an array that other code may fill")?;
                    nested.array.entry(key, Datum::unknown);
                }
                nested.is_partial |= right.is_partial();
                nested.place(key, depth)?
            }
            _ => return Err("this assigns an item of a value that is not an array"),
        };
    }
    *place = match (token, std::mem::take(place)) {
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
