//! Parses a YAML file into a [`Value`]. The library `saphyr_parser` turns the text into events (a scalar, the start or
//! the end of a list or a mapping), and [`Builder`] assembles the value from them. A *name* is the key of a mapping.
//!
//! The dialect is YAML 1.2 with its core schema, plus the merge keys (`<<: *defaults`) and the numbers (`1_000`) of
//! Symfony Yaml, the usual reader in PHP. Only `true` and `false` are booleans: `yes`, `no`, `on` and `off` are
//! strings.
//!
//! The result equals that of Symfony Yaml, except in these cases, where Symfony departs from YAML 1.2:
//!
//! - An unquoted date, such as `2024-01-31`, is a string.
//! - `+5`, `-0` and very long integers are numbers.
//! - A quoted `'<<'`, `true` and `1.5` are ordinary names.
//! - In brackets, an anchored scalar keeps its type (`[&a 1]`), and a name may contain spaces (`{a b: 1}`).
//! - A block scalar keeps its last line end after a header comment (`text: | # note`) or `---`.
//!
//! Refused are tags other than the standard ones, a second document, `.inf` and `.nan`, a repeated name, scalars on
//! which readers disagree (`010`, `0X1F`, `tRUE`), and a no-break space that changes the meaning.
//!
//! An alias (`*base`) stands for a copy of the value with that anchor (`&base`). A *lookalike space* is a character
//! that looks like a space but is text for YAML, such as the no-break space. The examples below write one as `·`.

mod aliases;
mod characters;
mod events;
mod mapping;
mod scalar;
#[cfg(test)]
mod tests;

use std::collections::{HashMap, HashSet};

use cfgstore_common::text;
use saphyr_parser::{Event, Marker, ScalarStyle, Span, Tag};

use self::characters::is_lookalike_space;
use self::events::error_at;
use self::mapping::Mapping;
use crate::budget::Budget;
use crate::error::ParseError;
use crate::pasted;
use crate::value::{MAX_DEPTH, Value, repeated, too_deep};
use crate::wording::yaml::YamlError;

/// The parser numbers anchors from 1, and uses 0 for a value without one.
const NO_ANCHOR: usize = 0;

/// Parses a YAML file, and gives each scalar its type. `budget` limits the memory that the copies for aliases may take.
pub(crate) fn parse(text: &str, budget: &mut Budget) -> Result<Value, ParseError> {
    let is_typed = true;
    build(text, is_typed, budget)
}

/// Parses a YAML file for a caller that knows the types itself, and that limits the size of the file. Every scalar
/// is a string as it is written, except that an unquoted `null`, `~` or nothing is null. Tags are ignored.
pub fn parse_yaml_as_text(bytes: &[u8]) -> Result<Value, ParseError> {
    let text = text::decode(bytes).map_err(|error| ParseError::new(error.line, error.cause.to_string()))?;
    let is_typed = false;
    // If parsing fails because the text was pasted with the fences of a Markdown code block, the error says so.
    let fence_may_be_in_string = false;
    build(&text, is_typed, &mut Budget::default()).map_err(|error| {
        pasted::markdown_fence_error(&text, fence_may_be_in_string, error.line).unwrap_or(error)
    })
}

/// Builds the value. Before that, `aliases::charge_expansion` measures the copies that aliases need, and charges them
/// to `budget`.
fn build(text: &str, is_typed: bool, budget: &mut Budget) -> Result<Value, ParseError> {
    characters::check_control_characters(text)?;
    let text = &events::indent_closing_brackets(text);
    let mut builder = Builder {
        is_typed,
        used_anchors: aliases::charge_expansion(text, budget)?,
        anchors: HashMap::new(),
        open: Vec::new(),
        document: None,
    };
    events::for_each_event(text, |event, span| builder.on_event(event, span))?;
    // As in the other formats, a file without settings is an empty object. Null would hide all lower layers.
    Ok(builder.document.unwrap_or(Value::Object(Vec::new())))
}

/// Builds the document from the parser's events, which identify anchors by their numbers.
struct Builder {
    /// Whether scalars get their types. Otherwise they stay text.
    is_typed: bool,
    /// The anchors to which an alias refers. The budget has paid for their copies.
    used_anchors: HashSet<usize>,
    /// The values of the used anchors that are complete.
    anchors: HashMap<usize, Value>,
    /// The lists and mappings that have begun and not ended, the innermost last.
    open: Vec<Container>,
    /// The top-level value, once it is complete.
    document: Option<Value>,
}

/// A list or a mapping that is being read.
struct Container {
    anchor: usize,
    /// Whether it is a mapping in braces, or lies inside one. YAML calls that the flow style.
    is_flow: bool,
    content: Content,
}

enum Content {
    List(Vec<Value>),
    /// The members so far, and the pending key with its position. In `a: 1`, the key `a` is pending until `1` is
    /// complete.
    Mapping(Mapping, Option<(Key, Marker)>),
}

enum Key {
    Name(String),
    /// `<<`, whose value has members to copy into the mapping.
    Merge,
}

impl Builder {
    fn on_event(&mut self, event: Event, span: Span) -> Result<(), ParseError> {
        let position = span.start;
        match event {
            Event::Nothing
            | Event::StreamStart
            | Event::StreamEnd
            | Event::DocumentStart(_)
            | Event::DocumentEnd => Ok(()),
            // A document without content, as after a last `---`, does not count.
            Event::Scalar(text, ScalarStyle::Plain, _, None) if text.is_empty() && self.open.is_empty() => {
                Ok(())
            }
            // Any other content after the top-level value belongs to a second document.
            _ if self.document.is_some() => Err(error_at(position, YamlError::SecondDocument)),
            Event::Scalar(text, style, anchor, tag) => {
                self.check_characters(&text, style, span)?;
                self.on_scalar(
                    &text,
                    style == ScalarStyle::Plain,
                    anchor,
                    tag.as_deref(),
                    position,
                )
            }
            Event::SequenceStart(anchor, tag) => {
                self.open_container(Content::List(Vec::new()), anchor, tag.as_deref(), span)
            }
            Event::MappingStart(anchor, tag) => self.open_container(
                Content::Mapping(Mapping::default(), None),
                anchor,
                tag.as_deref(),
                span,
            ),
            Event::SequenceEnd | Event::MappingEnd => self.close_container(),
            Event::Alias(anchor) => self.on_alias(anchor, position),
        }
    }

    fn innermost(&self) -> Option<&Content> {
        self.open.last().map(|open| &open.content)
    }

    /// Returns whether the next scalar is a key of a mapping.
    fn expects_name(&self) -> bool {
        matches!(self.innermost(), Some(Content::Mapping(_, None)))
    }

    fn is_in_flow(&self) -> bool {
        self.open.last().is_some_and(|open| open.is_flow)
    }

    /// Refuses invisible characters that YAML forbids, or that turn structure, a number or a comment into text.
    fn check_characters(&self, text: &str, style: ScalarStyle, span: Span) -> Result<(), ParseError> {
        if matches!(style, ScalarStyle::SingleQuoted | ScalarStyle::DoubleQuoted) {
            return Ok(());
        }

        // `at` is an offset in `text`. In a scalar of several lines, the error points at the scalar's start instead.
        let error = |at: usize, message: String| {
            let is_one_line = span.start.line() == span.end.line();
            let before = if is_one_line {
                text[..at].chars().count()
            } else {
                0
            };
            Err(ParseError::new(span.start.line(), message).at_column(span.start.col() + before + 1))
        };
        if let Some((at, c)) = text.char_indices().find(|&(_, c)| characters::needs_quotes(c)) {
            return error(at, characters::control_character_message(c));
        }
        if style != ScalarStyle::Plain || !text.contains(is_lookalike_space) {
            return Ok(());
        }

        match self.find_misleading_space(text, span) {
            Some((at, c)) => error(at, characters::lookalike_space_message(c)),
            None => Ok(()),
        }
    }

    /// Finds a lookalike space in an unquoted scalar where an ordinary space would give the file another meaning.
    /// Returns its offset and the character. A lookalike space in ordinary prose, as in `title: 10·km`, is allowed.
    fn find_misleading_space(&self, text: &str, span: Span) -> Option<(usize, char)> {
        // `·port: 1` and `-·item` look like indentation and like a list's item, but are text.
        if let Some(found) = characters::find_lookalike_indentation(text) {
            return Some(found);
        }

        // `port:·80` looks like a name and its value, but is one string. The exception is a scalar that is already the
        // value of a name on its line, as in `title: Note:·text`, where the second colon can only be text.
        let is_value_on_line_of_name = matches!(
            self.innermost(),
            Some(Content::Mapping(_, Some((_, name)))) if name.line() == span.end.line()
        );
        if !is_value_on_line_of_name && let Some(found) = characters::find_lookalike_separator(text) {
            return Some(found);
        }

        // Two cases remain. A trailing lookalike space changes a name (`port·: 80`), or turns a number, a boolean or
        // null into a string (`port: 80·`). And in `a·# note`, a lookalike space makes the comment a part of the value.
        let visible = text.trim_end_matches(|c| c == ' ' || is_lookalike_space(c));
        let end_matters =
            self.expects_name() || !matches!(scalar::parse_plain(visible), Ok(Value::String(_)));
        text.char_indices().find(|&(at, c)| {
            let is_at_end = at >= visible.len();
            is_lookalike_space(c)
                && ((end_matters && is_at_end) || text[at + c.len_utf8()..].starts_with("# "))
        })
    }

    /// Takes a scalar as a key or as a value. A plain one has no quotes, and is not a block.
    fn on_scalar(
        &mut self,
        text: &str,
        is_plain: bool,
        anchor: usize,
        tag: Option<&Tag>,
        position: Marker,
    ) -> Result<(), ParseError> {
        let is_typed = self.is_typed;
        let value = || {
            if is_typed {
                scalar::parse_typed(text, is_plain, tag).map_err(|message| error_at(position, message))
            } else {
                Ok(scalar::parse_untyped(text, is_plain, tag))
            }
        };
        if !self.expects_name() {
            return self.add_value(value()?, anchor);
        }

        // The scalar is a name, which stays text: `1: a` has the name "1". Its typed value is computed only to check a
        // tag (`!!int 1: a`), or because an alias refers to it (`&one 1: a`).
        if tag.is_some() || self.used_anchors.contains(&anchor) {
            self.keep_for_aliases(anchor, &value()?);
        }
        // Symfony Yaml would read the name in `0x10: a` as 16, so such a name needs quotes.
        let is_bare = is_plain && tag.is_none();
        if is_bare && is_typed && !self.is_in_flow() && scalar::is_number_like_name(text) {
            return Err(error_at(position, YamlError::NumberLikeName));
        }

        let key = if is_bare && text == "<<" {
            Key::Merge
        } else {
            Key::Name(text.to_owned())
        };
        self.set_pending_key(key, position)
    }

    /// Keeps a key until its value is complete.
    fn set_pending_key(&mut self, key: Key, position: Marker) -> Result<(), ParseError> {
        if let Some(Content::Mapping(mapping, next)) = self.open.last_mut().map(|open| &mut open.content) {
            if let Key::Name(name) = &key
                && mapping.is_written(name)
            {
                return Err(repeated(position.line(), name).at_column(position.col() + 1));
            }
            *next = Some((key, position));
        }
        Ok(())
    }

    /// Takes a copy of an anchored value as the next name or value.
    fn on_alias(&mut self, anchor: usize, position: Marker) -> Result<(), ParseError> {
        // The parser has refused unknown anchors, so a missing value is one that is still open, as in `&a [*a]`.
        let value = self.anchors.get(&anchor).cloned();
        let value = value.ok_or_else(|| error_at(position, YamlError::RecursiveAlias))?;
        let merges = matches!(self.innermost(), Some(Content::Mapping(_, Some((Key::Merge, _)))));
        match value {
            Value::String(name) if self.expects_name() => self.set_pending_key(Key::Name(name), position),
            _ if self.expects_name() => Err(error_at(position, YamlError::NonStringAliasAsName)),
            // `<<: *list` is refused, because readers disagree on it. Symfony Yaml would add members with the names 0,
            // 1, 2…, while other readers would merge each mapping in the list.
            Value::Array(_) if merges => Err(error_at(position, YamlError::NotMergeable)),
            _ if self.open.len() + value.depth() > MAX_DEPTH => Err(too_deep(position.line())),
            _ => self.add_value(value, NO_ANCHOR),
        }
    }

    /// Opens a list or a mapping.
    fn open_container(
        &mut self,
        content: Content,
        anchor: usize,
        tag: Option<&Tag>,
        span: Span,
    ) -> Result<(), ParseError> {
        if self.expects_name() {
            return Err(error_at(span.start, YamlError::ContainerAsName));
        }

        // The only tag allowed is `!!seq` on a list, and `!!map` on a mapping.
        let kind = if matches!(content, Content::List(_)) {
            "seq"
        } else {
            "map"
        };
        if let Some(tag) = tag.filter(|tag| self.is_typed && scalar::standard_tag_name(tag) != Some(kind)) {
            return Err(error_at(span.start, scalar::wrong_tag_message(tag)));
        }
        if self.open.len() >= MAX_DEPTH {
            return Err(too_deep(span.start.line()));
        }

        // The start event of `{a: 1}` spans the brace, while that of an indented mapping has an empty span.
        let opens_with_brace = kind == "map" && !span.is_empty();
        let is_flow = self.is_in_flow() || opens_with_brace;
        self.open.push(Container {
            anchor,
            is_flow,
            content,
        });
        Ok(())
    }

    /// Closes the innermost list or mapping.
    fn close_container(&mut self) -> Result<(), ParseError> {
        let Some(done) = self.open.pop() else {
            return Ok(());
        };
        let value = match done.content {
            Content::List(mut items) => {
                items.shrink_to_fit();
                Value::Array(items)
            }
            Content::Mapping(mapping, _) => mapping.finish(),
        };
        self.add_value(value, done.anchor)
    }

    /// Keeps a copy of a value, if an alias will need it.
    fn keep_for_aliases(&mut self, anchor: usize, value: &Value) {
        if self.used_anchors.contains(&anchor) {
            self.anchors.insert(anchor, value.clone());
        }
    }

    /// Adds a finished value to the list or mapping around it, or makes it the document.
    fn add_value(&mut self, value: Value, anchor: usize) -> Result<(), ParseError> {
        self.keep_for_aliases(anchor, &value);
        match self.open.last_mut().map(|open| &mut open.content) {
            None => self.document = Some(value),
            Some(Content::List(items)) => items.push(value),
            Some(Content::Mapping(mapping, key)) => match (key.take(), value) {
                (Some((Key::Name(name), _)), value) => mapping.insert(name, value),
                (Some((Key::Merge, _)), Value::Object(members)) => mapping.merge(members),
                // `<<: [*a, *b]` merges each mapping of the list.
                (Some((Key::Merge, position)), Value::Array(items)) => {
                    for item in items {
                        let Value::Object(members) = item else {
                            return Err(error_at(position, YamlError::NotMergeable));
                        };
                        mapping.merge(members);
                    }
                }
                (Some((Key::Merge, position)), _) => return Err(error_at(position, YamlError::NotMergeable)),
                (None, _) => {}
            },
        }
        Ok(())
    }
}
