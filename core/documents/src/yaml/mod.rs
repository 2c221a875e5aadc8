//! YAML 1.2 with its core schema, and with the merge keys and numbers of Symfony Yaml. Only `true` and `false` are
//! booleans: `yes`, `no`, `on` and `off` are strings.
//!
//! The value is that of Symfony Yaml, except where Symfony departs from YAML 1.2. An unquoted date is a string. `+5`,
//! `-0` and very long integers are numbers. A quoted `'<<'`, `true` and `1.5` are ordinary names. In brackets, an
//! anchored scalar keeps its type, and a name may contain spaces. A block scalar keeps its last line end after a
//! header comment or `---`.
//!
//! Refused are tags other than the standard ones, a second document, `.inf` and `.nan`, a repeated name, scalars on
//! which readers disagree (`010`, `0X1F`, `tRUE`), and a no-break space that changes the meaning.
//!
//! A *false space* is a character that looks like a space but is text for YAML, such as the no-break space. An alias
//! (`*name`) stands for a copy of the value with that anchor (`&name`).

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

use self::characters::is_false_space;
use self::events::error_at;
use self::mapping::Mapping;
use crate::budget::Budget;
use crate::error::ParseError;
use crate::pasted::fence;
use crate::value::{MAX_DEPTH, Value, repeated, too_deep};

/// The parser numbers anchors from 1, and uses 0 for a value without one.
const NO_ANCHOR: usize = 0;

pub(crate) fn parse(text: &str, budget: &mut Budget) -> Result<Value, ParseError> {
    let is_typed = true;
    build(text, is_typed, budget)
}

/// Parses a YAML file for a caller that knows the types itself, and that limits the size of the file. Every scalar
/// is a string as it is written, except that an unquoted `null`, `~` or nothing is null. Tags are ignored.
pub fn parse_yaml_as_text(bytes: &[u8]) -> Result<Value, ParseError> {
    let text = text::decode(bytes).map_err(|error| ParseError::new(error.line, error.cause.to_string()))?;
    let is_typed = false;
    let fence_may_be_in_string = false;
    build(&text, is_typed, &mut Budget::default())
        .map_err(|error| fence(&text, fence_may_be_in_string, error.line).unwrap_or(error))
}

fn build(text: &str, is_typed: bool, budget: &mut Budget) -> Result<Value, ParseError> {
    characters::check_controls(text)?;
    let text = &events::indent_closers(text);
    let mut builder = Builder {
        is_typed,
        used_anchors: aliases::reserve(text, budget)?,
        anchors: HashMap::new(),
        open: Vec::new(),
        document: None,
    };
    events::for_each(text, |event, span| builder.on_event(event, span))?;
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
    /// Whether it is written in brackets, which YAML calls the flow style.
    is_flow: bool,
    content: Content,
}

enum Content {
    List(Vec<Value>),
    /// The members so far. Between a key and its value, this also has the key and its place.
    Mapping(Mapping, Option<(Key, Marker)>),
}

enum Key {
    Name(String),
    /// `<<`, whose value has members to copy into the mapping.
    Merge,
}

impl Builder {
    fn on_event(&mut self, event: Event, span: Span) -> Result<(), ParseError> {
        let place = span.start;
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
            _ if self.document.is_some() => {
                Err(error_at(place, "a second document begins here; a file holds one"))
            }
            Event::Scalar(text, style, anchor, tag) => {
                self.check_characters(&text, style, span)?;
                self.scalar(&text, style == ScalarStyle::Plain, anchor, tag.as_deref(), place)
            }
            Event::SequenceStart(anchor, tag) => {
                self.begin(Content::List(Vec::new()), anchor, tag.as_deref(), span)
            }
            Event::MappingStart(anchor, tag) => self.begin(
                Content::Mapping(Mapping::default(), None),
                anchor,
                tag.as_deref(),
                span,
            ),
            Event::SequenceEnd | Event::MappingEnd => self.end(),
            Event::Alias(anchor) => self.alias(anchor, place),
        }
    }

    fn innermost(&self) -> Option<&Content> {
        self.open.last().map(|open| &open.content)
    }

    /// Returns whether the next scalar is a key of a mapping.
    fn wants_name(&self) -> bool {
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
            return error(at, characters::control_message(c));
        }
        if style != ScalarStyle::Plain || !text.contains(is_false_space) {
            return Ok(());
        }

        match self.misleading_false_space(text, span) {
            Some((at, c)) => error(at, characters::false_space_message(c)),
            None => Ok(()),
        }
    }

    /// Finds a false space in an unquoted scalar where an ordinary space would give the file another meaning.
    fn misleading_false_space(&self, text: &str, span: Span) -> Option<(usize, char)> {
        if let Some(found) = characters::false_indentation(text) {
            return Some(found);
        }

        // No other name can stand on the line of a name, so a colon there belongs to the text.
        let follows_name = matches!(
            self.innermost(),
            Some(Content::Mapping(_, Some((_, name)))) if name.line() == span.end.line()
        );
        if !follows_name && let Some(found) = characters::false_separator(text) {
            return Some(found);
        }

        // At the end, a false space changes a name, or turns a number into a string. Before `# `, it hides a comment.
        let visible = text.trim_end_matches(|c| c == ' ' || is_false_space(c));
        let end_matters = self.wants_name() || !matches!(scalar::plain(visible), Ok(Value::String(_)));
        text.char_indices().find(|&(at, c)| {
            let is_at_end = at >= visible.len();
            is_false_space(c) && ((end_matters && is_at_end) || text[at + c.len_utf8()..].starts_with("# "))
        })
    }

    /// Takes a scalar as a key or as a value. A plain one has no quotes, and is not a block.
    fn scalar(
        &mut self,
        text: &str,
        is_plain: bool,
        anchor: usize,
        tag: Option<&Tag>,
        place: Marker,
    ) -> Result<(), ParseError> {
        let is_typed = self.is_typed;
        let value = || {
            if is_typed {
                scalar::typed(text, is_plain, tag).map_err(|message| error_at(place, message))
            } else {
                Ok(scalar::as_text(text, is_plain, tag))
            }
        };
        if !self.wants_name() {
            return self.complete(value()?, anchor);
        }

        // A name stays text, so its type matters only to a tag and to an alias.
        if tag.is_some() || self.used_anchors.contains(&anchor) {
            self.remember(anchor, &value()?);
        }
        let is_bare = is_plain && tag.is_none();
        if is_bare && is_typed && !self.is_in_flow() && scalar::is_respelled_name(text) {
            let message =
                "a name such as 010, 0x1F or 1_000, which readers of YAML turn into other digits; quote it";
            return Err(error_at(place, message));
        }

        let key = if is_bare && text == "<<" {
            Key::Merge
        } else {
            Key::Name(text.to_owned())
        };
        self.key(key, place)
    }

    /// Keeps a key until its value is complete.
    fn key(&mut self, key: Key, place: Marker) -> Result<(), ParseError> {
        if let Some(Content::Mapping(mapping, next)) = self.open.last_mut().map(|open| &mut open.content) {
            if let Key::Name(name) = &key
                && mapping.is_written(name)
            {
                return Err(repeated(place.line(), name).at_column(place.col() + 1));
            }
            *next = Some((key, place));
        }
        Ok(())
    }

    fn alias(&mut self, anchor: usize, place: Marker) -> Result<(), ParseError> {
        let value = self.anchors.get(&anchor).cloned();
        let value = value.ok_or_else(|| error_at(place, "the alias refers to a value that contains it"))?;
        let merges = matches!(self.innermost(), Some(Content::Mapping(_, Some((Key::Merge, _)))));
        match value {
            Value::String(name) if self.wants_name() => self.key(Key::Name(name), place),
            _ if self.wants_name() => Err(error_at(
                place,
                "only an alias of a string can be a name; write the name out",
            )),
            // Symfony Yaml would merge the positions 0, 1, 2… and other readers the items.
            Value::Array(_) if merges => Err(not_mergeable(place)),
            _ if self.open.len() + value.depth() > MAX_DEPTH => Err(too_deep(place.line())),
            _ => self.complete(value, NO_ANCHOR),
        }
    }

    /// Opens a list or a mapping.
    fn begin(
        &mut self,
        content: Content,
        anchor: usize,
        tag: Option<&Tag>,
        span: Span,
    ) -> Result<(), ParseError> {
        if self.wants_name() {
            let message = "a list or mapping can't be a name; quote text that begins with a bracket, such as {{ name }}";
            return Err(error_at(span.start, message));
        }

        let kind = if matches!(content, Content::List(_)) {
            "seq"
        } else {
            "map"
        };
        if let Some(tag) = tag.filter(|tag| self.is_typed && scalar::standard(tag) != Some(kind)) {
            return Err(error_at(span.start, scalar::wrong_tag(tag)));
        }
        if self.open.len() >= MAX_DEPTH {
            return Err(too_deep(span.start.line()));
        }

        // The span of a mapping's start is its brace, or else it is empty.
        let is_flow = self.is_in_flow() || kind == "map" && !span.is_empty();
        self.open.push(Container {
            anchor,
            is_flow,
            content,
        });
        Ok(())
    }

    fn end(&mut self) -> Result<(), ParseError> {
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
        self.complete(value, done.anchor)
    }

    /// Keeps a copy of a value, if an alias will need it.
    fn remember(&mut self, anchor: usize, value: &Value) {
        if self.used_anchors.contains(&anchor) {
            self.anchors.insert(anchor, value.clone());
        }
    }

    /// Adds a finished value to the list or mapping around it, or makes it the document.
    fn complete(&mut self, value: Value, anchor: usize) -> Result<(), ParseError> {
        self.remember(anchor, &value);
        match self.open.last_mut().map(|open| &mut open.content) {
            None => self.document = Some(value),
            Some(Content::List(items)) => items.push(value),
            Some(Content::Mapping(mapping, key)) => match (key.take(), value) {
                (Some((Key::Name(name), _)), value) => mapping.insert(name, value),
                (Some((Key::Merge, _)), Value::Object(members)) => mapping.merge(members),
                (Some((Key::Merge, place)), Value::Array(items)) => {
                    for item in items {
                        let Value::Object(members) = item else {
                            return Err(not_mergeable(place));
                        };
                        mapping.merge(members);
                    }
                }
                (Some((Key::Merge, place)), _) => return Err(not_mergeable(place)),
                (None, _) => {}
            },
        }
        Ok(())
    }
}

fn not_mergeable(place: Marker) -> ParseError {
    error_at(
        place,
        "a merge key (<<) takes a mapping, an alias of one, or a list such as [*a, *b]",
    )
}
