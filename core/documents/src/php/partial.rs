//! Imports the literal settings of a PHP file that also has code, such as `wp-config.php`.
//!
//! A statement or an array item that the parser refuses is skipped. Every value that the skipped code may change
//! becomes unknown, and is left out of the result. So each setting that remains is certain, although nothing was run.
//!
//! ```text
//! define('DB_NAME', 'shop');          imported
//! define('DB_HOST', getenv('HOST'));  skipped, so DB_HOST is unknown
//! $a['x'] = 1;                        imported
//! $a['y'] = f();                      skipped, so $a is partial: it has known and unknown items
//! ```

use std::collections::HashSet;
use std::fmt;

use super::datum::PhpValue;
use super::effects::{Effects, VariableWrite, string_literal_value};
use super::names::constant_key;
use super::tokens::{
    Token, TokenKind, WORD_OPERATORS, item_length, statement_length, token_at_offset, tokenize,
};
use super::{DeclaredConstant, Parser, is_word_char};
use crate::budget::Budget;
use crate::error::{MistakeKind, ParseError};
use crate::scanner::{Scanner, shortened};
use crate::value::{MAX_DEPTH, Value, as_index, join_path};

/// The most pieces of code that may be refused. Each error scans the file up to its position to find its line number,
/// so without a limit the time would be quadratic.
const MAX_SKIP_ATTEMPTS: usize = 1000;
/// The suffix of [`SkippedCode::reason`] for code that makes all variables unknown, such as a `require`.
const CLOBBERS_ALL_SUFFIX: &str = "; it may change any variable, so earlier assignments are left out";

/// The parts of a file that [`Format::parse_skipping_code`](crate::Format::parse_skipping_code) did not import.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Omissions {
    /// The skipped code, in order.
    pub code: Vec<SkippedCode>,
    /// The paths of the settings whose values depend on that code.
    pub paths: Vec<String>,
}

/// A statement or an array item that was skipped. It is displayed as its line numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkippedCode {
    /// The first line, starting at 1.
    pub line: usize,
    /// The last line.
    pub last_line: usize,
    /// The cause. It may quote a name, but never a value.
    pub reason: String,
    /// Whether the code has made all variables unknown.
    clobbers_all: bool,
}

impl fmt::Display for SkippedCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.line == self.last_line {
            write!(f, "line {}", self.line)
        } else {
            write!(f, "lines {}-{}", self.line, self.last_line)
        }
    }
}

/// The parser's state for skipping. The default skips nothing.
#[derive(Default)]
pub(super) struct SkipState<'a> {
    /// The tokens of the whole file, which tell where refused code ends.
    tokens: &'a [Token<'a>],
    /// The code that has been skipped so far.
    code: Vec<SkippedCode>,
    /// The number of times that the parser has refused code, for [`MAX_SKIP_ATTEMPTS`].
    skip_attempts: usize,
    /// The variables that a reference or a function may change at any time.
    shared: HashSet<&'a str>,
    /// Whether a reference or a function may change any variable at all.
    shares_all: bool,
    /// Whether skipped code may have defined a constant whose name is not known.
    pub may_have_defined_any: bool,
    /// Whether skipped code may have ended the file, so that no later statement is certain to run.
    pub may_have_returned: bool,
}

impl SkipState<'_> {
    pub fn is_enabled(&self) -> bool {
        !self.tokens.is_empty()
    }

    pub fn is_shared(&self, variable: &str) -> bool {
        self.shares_all || self.shared.contains(variable)
    }
}

/// Returns the certain part of a file's value, and the omissions.
pub(crate) fn parse(text: &str, budget: &mut Budget) -> Result<(Value, Omissions), ParseError> {
    let tokens = tokenize(text)?;
    let effects_at_any_time = Effects::of_file(&tokens);
    let mut parser = Parser::new(text, budget);
    parser.skipping.tokens = &tokens;
    parser.skipping.shared = effects_at_any_time.written_names().collect();
    parser.skipping.shares_all = effects_at_any_time.changes_any_variable;
    parser.make_unknown(&effects_at_any_time);

    let value = parser.parse_file()?;
    let mut paths = Vec::new();
    let value = known_part(value, "", &mut paths, parser.budget)?;
    let code = parser.skipping.code;
    let Some(value) = value else {
        // The error blames the last code that made all variables unknown, or else the last skipped code.
        let cause = code.iter().max_by_key(|code| code.clobbers_all);
        let (line, reason) = cause.map_or((0, ""), |last| (last.line, &last.reason));
        return Err(ParseError::new(
            line,
            format!("no setting is certain without running the file: {reason}"),
        ));
    };
    Ok((super::check_document_size(value)?, Omissions { code, paths }))
}

/// Returns the certain part of a value, or `None` if there is none, and adds the paths of the rest to `omitted`. A list
/// is left out unless all of it is known, because a shorter list is another value.
fn known_part(
    value: PhpValue,
    path: &str,
    omitted: &mut Vec<String>,
    budget: &mut Budget,
) -> Result<Option<Value>, ParseError> {
    let array = match value {
        PhpValue::Array(array_value) if array_value.is_partial => array_value.array,
        known => return Ok(Some(known.into_value())),
    };
    // An array without stored keys is a list, or a value of which nothing is known.
    if array.stored_keys().next().is_none() {
        budget.charge_bytes(0, path.len())?;
        omitted.push(path.to_owned());
        return Ok(None);
    }

    let mut members = Vec::new();
    for (key, item) in array.into_pairs() {
        if let Some(known) = known_part(item, &join_path(path, shortened(&key)), omitted, budget)? {
            members.push((key, known));
        }
    }
    Ok((!members.is_empty()).then_some(Value::Object(members)))
}

impl<'a> Parser<'a> {
    /// Skips the statement at `from`, which has caused `error`, or returns that error.
    pub(super) fn skip_statement(&mut self, from: Scanner<'a>, error: ParseError) -> Result<(), ParseError> {
        let code = self.tokens_to_skip(&from, statement_length, &error)?;
        self.record_early_exit(code)?;

        // Skipping must not hide a mistake in a `define()`, or lose an import on which later names depend. The mistake
        // is a missing semicolon, as in `define('A', 1) define('B', 2);`. The import is a `use` statement. (`code[1]`
        // is the `(` of the call, and `after_call` is the token after its `)`.)
        let arguments_span = token_at_offset(code, 1, 0).distance_to_closer;
        let after_call = token_at_offset(code, arguments_span, 2);
        let lacks_semicolon = code[0].is_any_of("define")
            && after_call.kind != TokenKind::Symbol
            && !after_call.is_any_of(WORD_OPERATORS);
        if lacks_semicolon || (code[0].is_any_of("use") && !self.skipping.may_have_returned) {
            return Err(error);
        }

        // Whether the file's value is one variable or an object of all settings depends on which settings exist. So a
        // skipped `define()` or assignment is still registered, although its value is unknown.
        let effects = Effects::of_code(code);
        self.has_define |= code[0].is_any_of("define");
        if let Some(name) = code[0].text.strip_prefix('$')
            && !super::is_predefined_variable(name)
            && effects.written_names().next() == Some(name)
        {
            self.get_or_create_variable(name, code[0].start);
        }

        let clobbers_all = effects.changes_any_variable && !self.variables.is_empty();
        self.make_unknown(&effects);
        // The error may have come from inside an expression, which has then left its nesting counted.
        self.nesting = 0;
        self.skip_and_record(from, code, &error, clobbers_all);
        Ok(())
    }

    /// Notes whether a skipped statement may end the file. Fails if it may jump, or return a value of its own.
    fn record_early_exit(&mut self, code: &[Token]) -> Result<(), ParseError> {
        for (at, token) in code.iter().enumerate().filter(|(_, token)| !token.is_in_function) {
            let returns_value = token.is_any_of("return") && !token_at_offset(code, at, 1).is_any_of(";");
            if token.is_any_of("goto __halt_compiler") || returns_value {
                let message = format!(
                    "this `{}` cannot be skipped, because it decides the file's value",
                    token.text
                );
                return Err(self.scanner.error_at(token.start, message));
            }
            self.skipping.may_have_returned |=
                token.is_any_of("return") || (at == 0 && token.is_any_of("exit die throw"));
        }
        Ok(())
    }

    /// Skips the value of an array's item if it changes nothing, and otherwise returns its error.
    pub(super) fn skip_item(&mut self, from: Scanner<'a>, error: ParseError) -> Result<PhpValue, ParseError> {
        let code = self.tokens_to_skip(&from, item_length, &error)?;
        if !Effects::of_code(code).is_empty() {
            // Each enclosing item examines this code again, so long code counts as several attempts.
            self.skipping.skip_attempts += code.len() / 1000;
            return Err(error);
        }
        let clobbers_all = false;
        self.skip_and_record(from, code, &error, clobbers_all);
        Ok(PhpValue::unknown())
    }

    /// Returns the tokens of the statement or item at `from`, and counts one refusal. `length` tells how many tokens
    /// belong to it. If the code has no end, this returns `error`.
    fn tokens_to_skip(
        &mut self,
        from: &Scanner,
        length: fn(&[Token]) -> Option<usize>,
        error: &ParseError,
    ) -> Result<&'a [Token<'a>], ParseError> {
        self.skipping.skip_attempts += 1;
        if self.skipping.skip_attempts > MAX_SKIP_ATTEMPTS {
            let message =
                format!("more than {MAX_SKIP_ATTEMPTS} pieces of code would be skipped; split the file");
            return Err(ParseError::new(from.line(), message));
        }

        let tokens = self.skipping.tokens;
        let rest = &tokens[tokens.partition_point(|token| token.start < from.offset())..];
        match length(rest) {
            None | Some(0) => Err(error.clone()),
            Some(length) => Ok(&rest[..length]),
        }
    }

    /// Marks the variables from which skipped code builds another value, as parsing it would have done.
    fn mark_as_read(&mut self, code: &[Token]) {
        // Only an assignment or the item of an array makes a variable a part of another value. A nesting of 0 means a
        // whole statement. In `$a = f($b);`, the first token is the target, so only `$b` is marked.
        let used = match (self.nesting, code[0].kind) {
            (0, TokenKind::Variable) => &code[1..],
            (0, _) => &[],
            _ => code,
        };

        // Every token is searched, because a string can name variables too.
        for token in used {
            for after_dollar in token.text.split('$').skip(1) {
                let name = after_dollar
                    .split(|c| !is_word_char(c))
                    .next()
                    .unwrap_or_default();
                if let Some(variable) = self.variables.get_mut(name) {
                    variable.is_read = true;
                }
            }
        }
    }

    /// Continues parsing after `code`, and records it as skipped. The reason is the cause of `error`.
    fn skip_and_record(
        &mut self,
        mut from: Scanner<'a>,
        code: &[Token],
        error: &ParseError,
        clobbers_all: bool,
    ) {
        self.mark_as_read(code);

        from.advance(code[0].start - from.offset());
        let line = from.line();
        from.advance(code[code.len() - 1].end() - from.offset());

        let cause = match error.kind {
            MistakeKind::Unexpected => "this is not a literal assignment",
            MistakeKind::NeedsExecution | MistakeKind::Other => error.cause(),
        };
        let remark = if clobbers_all { CLOBBERS_ALL_SUFFIX } else { "" };

        // Items that were skipped inside this code are covered by its own record.
        while self.skipping.code.pop_if(|inner| inner.line > line).is_some() {}
        self.skipping.code.push(SkippedCode {
            line,
            last_line: from.line(),
            reason: format!("{cause}{remark}"),
            clobbers_all,
        });
        self.scanner = from;
    }

    /// Marks all variables and constants as unknown that code with these effects may have changed.
    fn make_unknown(&mut self, effects: &Effects) {
        self.skipping.may_have_defined_any |= effects.defines_any_constant;
        // A constant keeps its first value, so only a new one becomes unknown.
        for name in &effects.constants {
            for key in [constant_key(name), constant_key(&self.names.in_namespace(name))] {
                let position = self.constants.len();
                self.constants.entry(key).or_insert(DeclaredConstant {
                    position,
                    value: PhpValue::unknown(),
                });
            }
        }

        if effects.changes_any_variable {
            for variable in self.variables.values_mut() {
                variable.value = PhpValue::unknown();
            }
        }

        // A write to `$a['b'][f()]` makes only `$a['b']` unknown. A key counts as known if it is a literal, or an
        // integer variable that the same code does not change.
        let written: HashSet<&str> = effects.written_names().collect();
        for VariableWrite { name, keys } in &effects.writes {
            let known_key = |token: &Token| match token.kind {
                TokenKind::Variable if written.contains(&token.text[1..]) => None,
                TokenKind::Variable => match &self.variables.get(&token.text[1..])?.value {
                    PhpValue::Int(index) => Some(index.to_string()),
                    _ => None,
                },
                _ => string_literal_value(*token)
                    .or_else(|| as_index(token.text).map(|index| index.to_string())),
            };
            let keys: Vec<String> = keys.iter().take(MAX_DEPTH / 2).map_while(known_key).collect();
            if let Some(variable) = self.variables.get_mut(*name) {
                make_item_unknown(&mut variable.value, &keys);
            }
        }
    }
}

/// Makes the item at a path unknown, and marks the arrays around it as partial.
fn make_item_unknown(value: &mut PhpValue, keys: &[String]) {
    match (value, keys) {
        (PhpValue::Array(array_value), [key, rest @ ..]) => {
            array_value.is_partial = true;
            make_item_unknown(array_value.array.entry(key.clone(), PhpValue::unknown), rest);
        }
        (value, _) => *value = PhpValue::unknown(),
    }
}
