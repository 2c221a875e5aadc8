//! PHP files whose value needs no execution, such as `<?php return ['ttl' => 60 * 60];`.
//!
//! The parser computes each value as it reads it, and builds no tree. Nothing is called, included or repeated, so the
//! value depends on the text alone. Any other construct is refused with an error that names it.
//!
//! A file has `return …;` or calls of `define()` and assignments such as `$cfg['a']['b'] = …`. It may use `namespace`,
//! `use`, `const`, `Foo::class`, PHP's constants, operators, casts, heredoc, `...`, and a guard such as
//! `defined('APP') or die();`. Refused are calls, closures, `new`, `__DIR__`, class constants, `if`, `require`,
//! variables inside strings, and a key that is repeated in one literal. [`partial`] skips these instead.
//! A file may also be one [`class`] of properties.

pub(crate) mod array;
mod class;
pub(crate) mod constants;
pub(crate) mod datum;
mod effects;
pub(crate) mod excerpt;
mod expression;
mod literals;
mod names;
mod operators;
pub(crate) mod partial;
mod print;
mod reference;
mod settings;
mod statement;
#[cfg(test)]
mod tests;
mod tokens;

use std::collections::HashMap;

use self::datum::PhpValue;
use self::names::NameResolver;
use self::partial::SkipState;
pub(crate) use self::print::print;
use crate::budget::Budget;
use crate::error::{Mistake, ParseError};
use crate::scanner::{Scanner, shortened};
use crate::value::{MAX_DOCUMENT_BYTES, Value};
use crate::wording::php::EvalError;

/// A namespace is copied into each name that is resolved in it, so its length needs a bound.
const MAX_NAME_BYTES: usize = 1024;

/// PHP code that a refusal suggests for converting a file to JSON. It prints the file's return value, or else its only
/// variable, or all its constants and variables by name. It must cover all three, because the parser stops at the first
/// refusal and cannot know which applies. `$g` has PHP's constants, and that of the file's guard. `serialize()`
/// throws for a closure, which would otherwise become `{}`.
const CONVERT_TO_JSON_SCRIPT: &str = "$g = get_defined_constants(); \
    [$r, $v] = (fn () => [require \"FILE\", get_defined_vars()])(); $c = array_diff_key(get_defined_constants(), $g); \
    if (($r ?? 1) === 1) $r = $c || count($v) > 1 ? $c + $v : array_pop($v) ?? throw new Error(\"no settings\"); \
    serialize($r); echo json_encode($r, JSON_PRESERVE_ZERO_FRACTION | JSON_THROW_ON_ERROR);";

pub(crate) fn parse(text: &str, budget: &mut Budget) -> Result<Value, ParseError> {
    check_document_size(Parser::new(text, budget).parse_file()?.into_value())
}

/// Refuses a value that is too large for a document.
fn check_document_size(value: Value) -> Result<Value, ParseError> {
    if value.size_bytes() > MAX_DOCUMENT_BYTES {
        let message = format!("the value is too large; a document has at most {MAX_DOCUMENT_BYTES} bytes");
        return Err(ParseError::new(0, message));
    }
    Ok(value)
}

/// The state of reading one file. The modules of this folder each add the methods for a part of the grammar.
struct Parser<'a> {
    scanner: Scanner<'a>,
    budget: &'a mut Budget,
    /// The current namespace and its imports.
    names: NameResolver<'a>,
    constants: HashMap<String, DeclaredConstant>,
    /// Whether the file calls `define()`, which makes its value an object of all settings.
    has_define: bool,
    variables: HashMap<&'a str, Variable>,
    /// The constant without which the file exits, as `APP` in `defined('APP') or die();`.
    guard: Option<String>,
    /// The number of expressions that have begun and not ended.
    nesting: usize,
    /// The state for skipping refused code. It is off unless the file is parsed through [`partial`].
    skipping: SkipState<'a>,
}

/// A constant that the file declares.
struct DeclaredConstant {
    /// How many constants were declared before it.
    position: usize,
    value: PhpValue,
}

/// A variable that the file assigns.
struct Variable {
    value: PhpValue,
    /// The offset of the first assignment.
    start: usize,
    /// Whether another value was built from it. It may then be only a helper, and not a setting.
    is_read: bool,
}

/// Returns whether a name may have this character. PHP takes every character beyond ASCII for a letter, but here a
/// curly quote or a no-break space is an error.
fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn is_whitespace(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\n')
}

/// Returns whether a word is in a list that has spaces between its words. As in PHP, case does not matter.
fn is_one_of(word: &str, words: &str) -> bool {
    words.split(' ').any(|other| other.eq_ignore_ascii_case(word))
}

fn is_predefined_variable(variable: &str) -> bool {
    matches!(variable, "this" | "GLOBALS" | "_ENV" | "_SERVER")
}

/// Skips whitespace and comments, and returns the offset after them.
fn skip_trivia(scanner: &mut Scanner) -> Result<usize, ParseError> {
    loop {
        scanner.take_while(is_whitespace);
        let start = scanner.offset();
        if scanner.rest().starts_with("#[") {
            return Err(scanner.error("#[ begins an attribute in PHP 8; write # [ for a comment"));
        } else if scanner.eat("//") || scanner.eat("#") {
            // A line comment ends at the line's end, or earlier at the closing tag `?>`.
            let line = scanner.rest().split('\n').next().unwrap_or_default();
            scanner.advance(line.find("?>").unwrap_or(line.len()));
        } else if !scanner.eat("/*") {
            return Ok(start);
        } else if scanner.take_until("*/").is_none() {
            return Err(scanner.error_at(start, "the comment is not closed"));
        }
    }
}

impl<'a> Parser<'a> {
    fn new(text: &'a str, budget: &'a mut Budget) -> Parser<'a> {
        Parser {
            scanner: Scanner::new(text),
            budget,
            names: NameResolver::default(),
            constants: HashMap::new(),
            has_define: false,
            variables: HashMap::new(),
            guard: None,
            nesting: 0,
            skipping: SkipState::default(),
        }
    }

    fn skip_trivia(&mut self) -> Result<usize, ParseError> {
        skip_trivia(&mut self.scanner)
    }

    /// Consumes a symbol, or a keyword in any case, if it comes next.
    fn eat(&mut self, token: &str) -> Result<bool, ParseError> {
        self.skip_trivia()?;
        Ok(self.eat_here(token))
    }

    /// Like [`Parser::eat`], without skipping white space and comments first.
    fn eat_here(&mut self, token: &str) -> bool {
        let found = self.is_at(token);
        if found {
            self.scanner.advance(token.len());
        }
        found
    }

    /// Returns whether a symbol or a whole keyword comes next.
    fn is_at(&self, token: &str) -> bool {
        let Some((next, after)) = self.scanner.rest().split_at_checked(token.len()) else {
            return false;
        };
        if !next.eq_ignore_ascii_case(token) {
            return false;
        }
        let word_goes_on =
            token.ends_with(is_word_char) && after.starts_with(|c| is_word_char(c) || c == '\\');
        !word_goes_on
    }

    fn expect(&mut self, token: &str) -> Result<(), ParseError> {
        if self.eat(token)? {
            Ok(())
        } else {
            Err(self.expected_error(token))
        }
    }

    /// Consumes a name with its backslashes. It may end with one only before the group of a `use`, as in
    /// `use App\{A, B}`.
    fn parse_name(&mut self) -> Result<&'a str, ParseError> {
        let start = self.skip_trivia()?;
        let name = self.scanner.take_while(|c| is_word_char(c) || c == '\\');

        let mut inner = name.strip_prefix('\\').unwrap_or(name);
        if self.is_at("{") {
            inner = inner.strip_suffix('\\').unwrap_or(inner);
        }
        let mut parts = inner.split('\\');
        if name.len() > MAX_NAME_BYTES || !parts.all(|part| part.starts_with(|c: char| !c.is_ascii_digit())) {
            return Err(self.scanner.error_at(
                start,
                Mistake::expected(&format!("a name of at most {MAX_NAME_BYTES} bytes")),
            ));
        }
        Ok(name)
    }

    /// Consumes the name of a variable after its `$`.
    fn parse_variable_name(&mut self) -> Result<&'a str, ParseError> {
        let start = self.scanner.offset() - 1;
        let name = self.scanner.take_while(is_word_char);
        if !name.starts_with(|c: char| !c.is_ascii_digit()) {
            return Err(self.needs_execution_error(start, "a variable with a computed name"));
        }
        if is_predefined_variable(name) {
            return Err(self.needs_execution_error(start, &format!("the variable ${name}")));
        }
        Ok(name)
    }

    /// Charges a copy of this size to the budget, which limits the memory of computed values.
    fn charge_budget(&mut self, bytes: usize) -> Result<(), ParseError> {
        self.budget.charge_bytes(self.scanner.line(), bytes)
    }

    /// Returns the value of `result`, or its error with the position of `offset`.
    fn or_error_at<T>(&self, offset: usize, result: Result<T, EvalError>) -> Result<T, ParseError> {
        result.map_err(|error| self.scanner.error_at(offset, error))
    }

    /// Returns the error for a place where `wanted` should come next, and does not.
    fn expected_error(&self, wanted: &str) -> ParseError {
        let offset = self.scanner.offset();
        if self.is_at("->") || self.is_at("?->") {
            self.needs_execution_error(offset, "a method or property (->)")
        } else if self.is_at("instanceof") {
            self.needs_execution_error(offset, "instanceof")
        } else if self.is_at("`") {
            self.needs_execution_error(offset, "a shell command in backticks")
        } else if self.is_at("?>") {
            self.scanner.error(Mistake::expected(&format!(
                "{wanted}, but ?> ends PHP, also in a comment"
            )))
        } else if self.scanner.peek().is_none() {
            self.scanner
                .error(Mistake::expected(&format!("{wanted} before the end of the file")))
        } else {
            self.scanner.error(Mistake::expected(wanted))
        }
    }

    /// Returns the error for a name that is neither a known constant nor followed by `::class`.
    fn unknown_name_error(&self, start: usize, name: &str) -> ParseError {
        let name = shortened(name);
        let construct = if is_one_of(name, "function fn static") {
            "a closure or function".to_owned()
        } else if is_one_of(name, KEYWORDS) {
            format!("`{name}`")
        } else if self.is_at("(") {
            format!("the call of {name}()")
        } else if name.contains(char::is_lowercase) && !name.contains(['\\', ':']) {
            // The message does not quote the word, because it may be a password.
            "a word without quotes".to_owned()
        } else {
            format!("the constant {name}")
        };
        self.needs_execution_error(start, &construct)
    }

    /// Returns the error for a construct whose value only a run of PHP can tell, with a command that does so.
    fn needs_execution_error(&self, start: usize, construct: &str) -> ParseError {
        // A file that uses Symfony's configuration builders gets Symfony's own command as its remedy.
        let is_configurator =
            |name: &str| name.starts_with("Symfony\\Config\\") || name.contains("\\Loader\\Configurator");
        let remedy = if is_configurator(self.names.namespace)
            || self.names.classes.values().any(|name| is_configurator(name))
        {
            "Symfony prints the result with `bin/console debug:config BUNDLE --format=json`".to_owned()
        } else {
            let guard = self.guard_definition();
            format!(
                "in Laravel use `php artisan cfgstore:import`, or else convert the file with `php -r '{guard}{CONVERT_TO_JSON_SCRIPT}'`"
            )
        };
        let cause = format!("{construct} needs execution");
        self.scanner
            .error_at(start, Mistake::needs_execution(cause, &remedy))
    }

    /// Returns the PHP code that a suggested command needs, so that the file's guard does not make it exit.
    fn guard_definition(&self) -> String {
        match &self.guard {
            Some(name) => format!("define(\"{name}\", 1); "),
            None => String::new(),
        }
    }
}

/// PHP's keywords that could be mistaken for the name of a constant, a function or a class.
const KEYWORDS: &str = "abstract array class clone die do echo empty eval exit final fn for foreach function global \
    goto if include include_once interface isset list match new parent print require require_once return self static \
    switch throw trait try unset while yield";
