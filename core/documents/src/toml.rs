//! Reads TOML 1.1. Dates and times become strings, as they are written.
//!
//! `toml_parser` checks the syntax and decodes names and scalars, and this module builds the tables. The `toml` crate
//! would build them too, but has two problems. It takes quadratic time if many headers such as `[a]` follow those of
//! their children (`[a.b]`). And dotted names in inline tables let it nest thousands of levels deep.
//!
//! The parser yields a flat list of events. Without white space and separators, `a.b = [1]` is: key, key, `=`, array
//! open, scalar, array close.

use std::borrow::Cow;

use indexmap::IndexMap;
use toml_parser::decoder::ScalarKind;
use toml_parser::parser::{Event, EventKind, RecursionGuard, ValidateWhitespace, parse_document};
use toml_parser::{Expected, Raw, Source};

use crate::error::ParseError;
use crate::number::Number;
use crate::value::{MAX_DEPTH, Value, too_deep};

/// How deep arrays and inline tables may nest, as in the `toml` crate. Each level costs kilobytes of stack.
pub(crate) const MAX_BRACKETS: usize = 80;

/// Limit for the tables that dotted names create. Two bytes of input create one, which takes some hundred bytes of
/// memory.
const MAX_IMPLIED_TABLES: usize = 200_000;

pub(crate) fn parse(text: &str) -> Result<Value, ParseError> {
    let source = Source::new(text);
    let mut events = Vec::new();
    let mut error = None;
    let mut keep = |event: Event| {
        use EventKind::{Comment, KeySep, Newline, ValueSep, Whitespace};
        if !matches!(event.kind(), Comment | KeySep | Newline | ValueSep | Whitespace) {
            events.push(event);
        }
    };
    let mut validated = ValidateWhitespace::new(&mut keep, source);
    let mut guarded = RecursionGuard::new(&mut validated, MAX_BRACKETS as u32);
    parse_document(&source.lex().into_vec(), &mut guarded, &mut error);

    let mut reader = TableBuilder {
        text,
        events: &events,
        implied_tables: 0,
    };
    reader.check(error)?;
    reader.document()
}

/// A table to which later lines may still add members.
#[derive(Default)]
struct Table<'a> {
    members: IndexMap<Cow<'a, str>, Node<'a>>,
    defined_by: Option<Definition>,
}

/// How a table was defined, which TOML allows only once. A table that only the header of a child has mentioned is not
/// yet defined. `[a.b]` defines `b` by a header and leaves `a` undefined, while `a.b = 1` defines `a` by a dotted name.
#[derive(Clone, Copy, PartialEq)]
enum Definition {
    Header,
    DottedName,
}

enum Node<'a> {
    /// A value after an `=`. Nothing can be added to it.
    Complete(Value),
    Table(Table<'a>),
    /// An array to which each `[[name]]` appends a table.
    Tables(Vec<Table<'a>>),
}

impl Table<'_> {
    fn into_value(self) -> Value {
        let mut members = Vec::with_capacity(self.members.len());
        for (name, node) in self.members {
            let value = match node {
                Node::Complete(value) => value,
                Node::Table(table) => table.into_value(),
                Node::Tables(tables) => Value::Array(tables.into_iter().map(Table::into_value).collect()),
            };
            members.push((name.into_owned(), value));
        }
        Value::Object(members)
    }
}

/// Builds the tables from the events of a document whose syntax is valid. Each `depth` counts the enclosing arrays and
/// tables.
struct TableBuilder<'a> {
    text: &'a str,
    /// The events that are not consumed yet.
    events: &'a [Event],
    /// The number of tables that dotted names have created so far.
    implied_tables: usize,
}

impl<'a> TableBuilder<'a> {
    fn document(&mut self) -> Result<Value, ParseError> {
        let mut root = Table::default();
        self.pairs(&mut root, 1)?;

        // Each round reads a header, `[name]` or `[[name]]`, and the pairs below it.
        while let Some(open) = self.events.split_off_first() {
            let mut depth = 1;
            let (parent, last) = self.path(&mut root, &mut depth, Definition::Header)?;
            let is_array = open.kind() == EventKind::ArrayTableOpen;
            let node = parent.members.entry(self.name(last)?).or_insert_with(|| {
                if is_array {
                    Node::Tables(Vec::new())
                } else {
                    Node::Table(Table::default())
                }
            });
            let table = match node {
                Node::Tables(tables) if is_array => {
                    let index = tables.len();
                    tables.push(Table::default());
                    &mut tables[index]
                }
                Node::Table(table) if !is_array && table.defined_by.is_none() => table,
                _ => return Err(self.already_defined(last)),
            };
            table.defined_by = Some(Definition::Header);
            // `[[name]]` adds two levels: the array, and the table in it.
            let inner_depth = self.deeper(depth + usize::from(is_array), last)?;
            self.pairs(table, inner_depth)?;
        }
        Ok(root.into_value())
    }

    /// Reads `name = value` pairs into a table, until something else comes.
    fn pairs(&mut self, table: &mut Table<'a>, depth: usize) -> Result<(), ParseError> {
        while self.next_is(EventKind::SimpleKey) {
            let mut depth = depth;
            let (parent, last) = self.path(table, &mut depth, Definition::DottedName)?;
            let value = Node::Complete(self.value(depth)?);
            if parent.members.insert(self.name(last)?, value).is_some() {
                return Err(self.already_defined(last));
            }
        }
        Ok(())
    }

    /// Reads a dotted name and the `=` or `]` after it. Returns the table that holds its last part, and that part.
    /// Missing tables on the way are created, and `depth` grows with each level. `within` says whether the name stands
    /// in a header. For `a.b.c = 1`, the result is the table `a.b` and the event of `c`.
    fn path<'t>(
        &mut self,
        mut table: &'t mut Table<'a>,
        depth: &mut usize,
        within: Definition,
    ) -> Result<(&'t mut Table<'a>, Event), ParseError> {
        let mut part = self.next()?;
        while self.next_is(EventKind::SimpleKey) {
            let node = table.members.entry(self.name(part)?).or_insert_with(|| {
                self.implied_tables += 1;
                Node::Table(Table::default())
            });
            if self.implied_tables > MAX_IMPLIED_TABLES {
                let message =
                    format!("dotted names create more than {MAX_IMPLIED_TABLES} tables; split the file");
                return Err(self.error(part, message));
            }

            // A header may pass through any table. A dotted name may not enter one that a header has defined.
            let child = match (node, within) {
                (Node::Table(child), Definition::Header) => Some(child),
                (Node::Table(child), Definition::DottedName) => {
                    let defined_by = *child.defined_by.get_or_insert(Definition::DottedName);
                    (defined_by == Definition::DottedName).then_some(child)
                }
                (Node::Tables(tables), Definition::Header) => {
                    *depth += 1;
                    tables.last_mut()
                }
                _ => None,
            };
            table = child.ok_or_else(|| self.already_defined(part))?;
            *depth = self.deeper(*depth, part)?;
            part = self.next()?;
        }
        // This is the `=` or the closing bracket of the header.
        self.next()?;
        Ok((table, part))
    }

    fn value(&mut self, depth: usize) -> Result<Value, ParseError> {
        let event = self.next()?;
        let value = match event.kind() {
            EventKind::ArrayOpen => {
                let depth = self.deeper(depth, event)?;
                let mut items = Vec::new();
                while !self.next_is(EventKind::ArrayClose) {
                    items.push(self.value(depth)?);
                }
                Value::Array(items)
            }
            EventKind::InlineTableOpen => {
                let mut table = Table::default();
                self.pairs(&mut table, self.deeper(depth, event)?)?;
                table.into_value()
            }
            _ => return self.scalar(event),
        };
        // This is the closing bracket.
        self.next()?;
        Ok(value)
    }

    fn scalar(&self, event: Event) -> Result<Value, ParseError> {
        let mut text = Cow::Borrowed("");
        let mut error = None;
        let kind = self.raw(event).decode_scalar(&mut text, &mut error);
        self.check(error)?;

        match kind {
            ScalarKind::String => Ok(Value::String(text.into_owned())),
            ScalarKind::Boolean(value) => Ok(Value::Bool(value)),
            ScalarKind::DateTime => {
                if text.parse::<toml_datetime::Datetime>().is_err() {
                    let problem =
                        "not a valid date or time, such as 2024-01-31T12:00:00Z; put text in quotes";
                    return Err(self.error(event, problem));
                }
                Ok(Value::String(text.into_owned()))
            }
            ScalarKind::Float => {
                let problem = "not a finite 64-bit float, and JSON has no inf or nan; put text in quotes";
                let number = Number::of_decimal(&text);
                number
                    .map(Value::Number)
                    .ok_or_else(|| self.error(event, problem))
            }
            ScalarKind::Integer(radix) => {
                // A decimal integer keeps its digits, except -0, which PHP would read from JSON as a float.
                let number = match radix.value() {
                    10 if text != "-0" => Number::of_decimal(&text),
                    base => {
                        let is_negative = false;
                        Number::of_digits(is_negative, &text, base)
                    }
                };
                let problem = "not a valid 64-bit integer; put text in quotes";
                number
                    .map(Value::Number)
                    .ok_or_else(|| self.error(event, problem))
            }
        }
    }

    fn name(&self, event: Event) -> Result<Cow<'a, str>, ParseError> {
        let mut name = Cow::Borrowed("");
        let mut error = None;
        self.raw(event).decode_key(&mut name, &mut error);
        self.check(error)?;
        Ok(name)
    }

    fn raw(&self, event: Event) -> Raw<'a> {
        let span = event.span();
        Raw::new_unchecked(&self.text[span.start()..span.end()], event.encoding(), span)
    }

    fn next(&mut self) -> Result<Event, ParseError> {
        let event = self.events.split_off_first().copied();
        event.ok_or_else(|| ParseError::at_offset(self.text, self.text.len(), "the file ends too early"))
    }

    fn next_is(&self, kind: EventKind) -> bool {
        self.events.first().is_some_and(|event| event.kind() == kind)
    }

    /// Returns the depth inside one more array or table, unless that is too deep.
    fn deeper(&self, depth: usize, event: Event) -> Result<usize, ParseError> {
        if depth >= MAX_DEPTH {
            return Err(self.error(event, too_deep(0).message));
        }
        Ok(depth + 1)
    }

    fn error(&self, event: Event, message: impl Into<String>) -> ParseError {
        ParseError::at_offset(self.text, event.span().start(), message)
    }

    fn already_defined(&self, event: Event) -> ParseError {
        let name: String = self.name(event).unwrap_or_default().chars().take(60).collect();
        self.error(
            event,
            format!("the name {name:?} is already defined; define each value and table in one place"),
        )
    }

    /// Converts an error of the library, whose messages are constants and so quote no value.
    fn check(&self, error: Option<toml_parser::ParseError>) -> Result<(), ParseError> {
        let Some(error) = error else { return Ok(()) };
        let mut message = match error.description() {
            text if text.contains("recursion") => {
                format!("brackets are nested deeper than {MAX_BRACKETS} levels")
            }
            text => text.to_owned(),
        };
        for (i, expected) in error.expected().unwrap_or_default().iter().enumerate() {
            message.push_str(if i == 0 { "; expected " } else { " or " });
            message.push_str(match expected {
                Expected::Literal("\n") => "the end of the line",
                Expected::Literal(text) | Expected::Description(text) => text,
                _ => "something else",
            });
        }
        Err(match error.unexpected().or(error.context()) {
            Some(span) => ParseError::at_offset(self.text, span.start(), message),
            None => ParseError::new(0, message),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_digits_and_dates_are_kept() {
        let text =
            "z = [1.10, +1_000, 0xff, -0, 1E+05]\nd = 1979-05-27 07:32:00.50Z\n[b.x]\n[a]\n[b]\ny.k = 1";
        assert_eq!(
            parse(text).unwrap().to_json(),
            r#"{"z":[1.10,1000,255,0,1E+05],"d":"1979-05-27 07:32:00.50Z","b":{"x":{},"y":{"k":1}},"a":{}}"#
        );
    }

    #[test]
    fn a_refusal_has_its_place_and_cause_and_no_value() {
        for (text, line, column, cause) in [
            ("a = 1\nb = secret", 2, 5, "quoted"),
            ("a = \"secret", 1, 12, "expected \""),
            ("a = -inf", 1, 5, "inf"),
            ("a = nan", 1, 5, "nan"),
            ("a = 1e999", 1, 5, "finite"),
            ("a = 0xffffffffffffffff", 1, 5, "64-bit"),
            ("a = 2023-02-30", 1, 5, "date"),
            ("a = 1\na = 'secret'", 2, 1, "\"a\" is already defined"),
            ("[a.b]\n[a]\nb.c = 1", 3, 1, "\"b\" is already defined"),
        ] {
            let error = parse(text).unwrap_err();
            assert_eq!((error.line, error.column), (line, column), "{text}: {error}");
            assert!(error.message.contains(cause), "{text}: {error}");
            assert!(!error.message.contains("secret"), "{text}: {error}");
        }
    }

    #[test]
    fn every_kind_of_nesting_is_bounded() {
        let forms: [fn(usize) -> String; 5] = [
            |n| format!("{}a = {}{}", "a.".repeat(n - 80), "[".repeat(80), "]".repeat(80)),
            |n| {
                format!(
                    "a = {}{}a=1{}",
                    "{a.a=".repeat(79) + "{",
                    "a.".repeat(n - 159),
                    "}".repeat(80)
                )
            },
            |n| format!("{}a = 1", "a.".repeat(n)),
            |n| format!("[{}a]", "a.".repeat(n - 1)),
            |n| format!("[[a]]\n[[{}a]]", "a.".repeat(n - 3)),
        ];
        for form in forms {
            assert_eq!(parse(&form(MAX_DEPTH - 1)).unwrap().depth(), MAX_DEPTH);
            for levels in [MAX_DEPTH, 50_000] {
                assert!(parse(&form(levels)).unwrap_err().message.contains("deeper"));
            }
        }
        for open in ["[", "{a="] {
            let error = parse(&format!("a = {}", open.repeat(50_000))).unwrap_err();
            assert!(error.message.contains("deeper than 80"), "{error}");
        }
        let lines = (0..=MAX_IMPLIED_TABLES / 100).map(|i| format!("k{i}{} = 1\n", ".a".repeat(100)));
        assert!(
            parse(&lines.collect::<String>())
                .unwrap_err()
                .message
                .contains("split the file")
        );
    }
}
