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
use crate::wording::toml::TomlError;

/// How deep arrays and inline tables may nest, as in the `toml` crate. Each level costs kilobytes of stack.
pub(crate) const MAX_BRACKET_DEPTH: usize = 80;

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
    let mut guarded = RecursionGuard::new(&mut validated, MAX_BRACKET_DEPTH as u32);
    parse_document(&source.lex().into_vec(), &mut guarded, &mut error);

    let mut builder = TableBuilder {
        text,
        events: &events,
        implied_tables: 0,
    };
    builder.convert_library_error(error)?;
    builder.build_document()
}

/// A table to which later lines may still add members.
#[derive(Default)]
struct Table<'a> {
    members: IndexMap<Cow<'a, str>, Node<'a>>,
    defined_by: Option<DefinedBy>,
}

/// How a table was defined, which TOML allows only once. A table that only the header of a child has mentioned is not
/// yet defined. `[a.b]` defines `b` by a header and leaves `a` undefined, while `a.b = 1` defines `a` by a dotted name.
#[derive(Clone, Copy, PartialEq)]
enum DefinedBy {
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
    fn build_document(&mut self) -> Result<Value, ParseError> {
        let mut root = Table::default();
        self.read_pairs(&mut root, 1)?;

        // Each round reads a header, `[name]` or `[[name]]`, and the pairs below it.
        while let Some(open) = self.events.split_off_first() {
            let mut depth = 1;
            let (parent, last) = self.read_dotted_name(&mut root, &mut depth, DefinedBy::Header)?;
            let is_array = open.kind() == EventKind::ArrayTableOpen;
            let node = parent.members.entry(self.decode_name(last)?).or_insert_with(|| {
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
                _ => return Err(self.already_defined_error(last)),
            };
            table.defined_by = Some(DefinedBy::Header);
            // `[[name]]` adds two levels: the array, and the table in it.
            let inner_depth = self.nested_depth(depth + usize::from(is_array), last)?;
            self.read_pairs(table, inner_depth)?;
        }
        Ok(root.into_value())
    }

    /// Reads `name = value` pairs into a table, until something else comes.
    fn read_pairs(&mut self, table: &mut Table<'a>, depth: usize) -> Result<(), ParseError> {
        while self.next_is(EventKind::SimpleKey) {
            let mut depth = depth;
            let (parent, last) = self.read_dotted_name(table, &mut depth, DefinedBy::DottedName)?;
            let value = Node::Complete(self.read_value(depth)?);
            if parent.members.insert(self.decode_name(last)?, value).is_some() {
                return Err(self.already_defined_error(last));
            }
        }
        Ok(())
    }

    /// Reads a dotted name and the `=` or `]` after it. Returns the table that holds its last part, and that part.
    /// Missing tables on the way are created, and `depth` grows with each level. `within` says whether the name stands
    /// in a header. For `a.b.c = 1`, the result is the table `a.b` and the event of `c`.
    fn read_dotted_name<'t>(
        &mut self,
        mut table: &'t mut Table<'a>,
        depth: &mut usize,
        within: DefinedBy,
    ) -> Result<(&'t mut Table<'a>, Event), ParseError> {
        let mut part = self.next_event()?;
        while self.next_is(EventKind::SimpleKey) {
            let node = table.members.entry(self.decode_name(part)?).or_insert_with(|| {
                self.implied_tables += 1;
                Node::Table(Table::default())
            });
            if self.implied_tables > MAX_IMPLIED_TABLES {
                return Err(self.error(
                    part,
                    TomlError::TooManyImpliedTables {
                        limit: MAX_IMPLIED_TABLES,
                    },
                ));
            }

            // A header may pass through any table. A dotted name may not enter one that a header has defined.
            let child = match (node, within) {
                (Node::Table(child), DefinedBy::Header) => Some(child),
                (Node::Table(child), DefinedBy::DottedName) => {
                    let defined_by = *child.defined_by.get_or_insert(DefinedBy::DottedName);
                    (defined_by == DefinedBy::DottedName).then_some(child)
                }
                (Node::Tables(tables), DefinedBy::Header) => {
                    *depth += 1;
                    tables.last_mut()
                }
                _ => None,
            };
            table = child.ok_or_else(|| self.already_defined_error(part))?;
            *depth = self.nested_depth(*depth, part)?;
            part = self.next_event()?;
        }
        // This is the `=` or the closing bracket of the header.
        self.next_event()?;
        Ok((table, part))
    }

    fn read_value(&mut self, depth: usize) -> Result<Value, ParseError> {
        let event = self.next_event()?;
        let value = match event.kind() {
            EventKind::ArrayOpen => {
                let depth = self.nested_depth(depth, event)?;
                let mut items = Vec::new();
                while !self.next_is(EventKind::ArrayClose) {
                    items.push(self.read_value(depth)?);
                }
                Value::Array(items)
            }
            EventKind::InlineTableOpen => {
                let mut table = Table::default();
                self.read_pairs(&mut table, self.nested_depth(depth, event)?)?;
                table.into_value()
            }
            _ => return self.decode_scalar(event),
        };
        // This is the closing bracket.
        self.next_event()?;
        Ok(value)
    }

    fn decode_scalar(&self, event: Event) -> Result<Value, ParseError> {
        let mut text = Cow::Borrowed("");
        let mut error = None;
        let kind = self.raw_text(event).decode_scalar(&mut text, &mut error);
        self.convert_library_error(error)?;

        match kind {
            ScalarKind::String => Ok(Value::String(text.into_owned())),
            ScalarKind::Boolean(value) => Ok(Value::Bool(value)),
            ScalarKind::DateTime => {
                if text.parse::<toml_datetime::Datetime>().is_err() {
                    return Err(self.error(event, TomlError::InvalidDateTime));
                }
                Ok(Value::String(text.into_owned()))
            }
            ScalarKind::Float => {
                let number = Number::of_decimal(&text);
                number
                    .map(Value::Number)
                    .ok_or_else(|| self.error(event, TomlError::InvalidFloat))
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
                number
                    .map(Value::Number)
                    .ok_or_else(|| self.error(event, TomlError::InvalidInteger))
            }
        }
    }

    fn decode_name(&self, event: Event) -> Result<Cow<'a, str>, ParseError> {
        let mut name = Cow::Borrowed("");
        let mut error = None;
        self.raw_text(event).decode_key(&mut name, &mut error);
        self.convert_library_error(error)?;
        Ok(name)
    }

    fn raw_text(&self, event: Event) -> Raw<'a> {
        let span = event.span();
        Raw::new_unchecked(&self.text[span.start()..span.end()], event.encoding(), span)
    }

    fn next_event(&mut self) -> Result<Event, ParseError> {
        let event = self.events.split_off_first().copied();
        event.ok_or_else(|| ParseError::at_offset(self.text, self.text.len(), "the file ends too early"))
    }

    fn next_is(&self, kind: EventKind) -> bool {
        self.events.first().is_some_and(|event| event.kind() == kind)
    }

    /// Returns the depth inside one more array or table, unless that is too deep.
    fn nested_depth(&self, depth: usize, event: Event) -> Result<usize, ParseError> {
        if depth >= MAX_DEPTH {
            return Err(self.error(event, too_deep(0).message));
        }
        Ok(depth + 1)
    }

    fn error(&self, event: Event, message: impl Into<String>) -> ParseError {
        ParseError::at_offset(self.text, event.span().start(), message)
    }

    fn already_defined_error(&self, event: Event) -> ParseError {
        let name: String = self
            .decode_name(event)
            .unwrap_or_default()
            .chars()
            .take(60)
            .collect();
        self.error(event, TomlError::AlreadyDefined { name: &name })
    }

    /// Converts an error of the library, whose messages are constants and so quote no value.
    fn convert_library_error(&self, error: Option<toml_parser::ParseError>) -> Result<(), ParseError> {
        let Some(error) = error else { return Ok(()) };
        let mut message = match error.description() {
            text if text.contains("recursion") => {
                format!("brackets are nested deeper than {MAX_BRACKET_DEPTH} levels")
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
