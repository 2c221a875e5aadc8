//! Reads one value of a `.env` file: the text after the `=`, with its quotes, escapes and references.
//!
//! The two common readers, phpdotenv and Symfony Dotenv, disagree on many forms. If the dialect names one of them, a
//! form has that reader's meaning. In the dialect `Common`, a disputed form is refused.
//!
//! A value consists of *parts*, each in single quotes, in double quotes or unquoted. The result is a list of *pieces*:
//! texts, and references such as `${NAME}`. For example, `"${A}"/path` has two parts, and gives a reference and a text.

use indexmap::IndexMap;

use crate::budget::Budget;
use crate::env::is_name_char;
use crate::env_entry::Dialect::{self, Common, Phpdotenv, Symfony};
use crate::env_entry::{IfEmpty, ValuePiece};
use crate::error::ParseError;
use crate::pasted::{CURLY_QUOTE_MESSAGE, invisible_character_message, is_curly_quote, is_invisible};
use crate::scanner::{Scanner, is_blank};
use crate::wording::env::{AmbiguousEscape, EnvError};

pub(crate) const BYTE_ORDER_MARK: char = '\u{feff}';
pub(crate) const STRAY_BYTE_ORDER_MARK_MESSAGE: &str =
    "a byte order mark (U+FEFF) inside the file, as if two files were joined; remove it";

/// Collects one value from a scanner that stands after the `=`.
pub(crate) struct ValueReader<'r, 'a> {
    scanner: &'r mut Scanner<'a>,
    dialect: Dialect,
    /// The variables of earlier lines, and the memory budget to which copies of their values are charged. With `None`,
    /// references are kept as pieces, and not resolved.
    resolver: Option<(&'r IndexMap<&'a str, String>, &'r mut Budget)>,
    pieces: Vec<ValuePiece>,
    /// The text after the last piece.
    pending_text: String,
}

impl<'r, 'a> ValueReader<'r, 'a> {
    /// Reads a value in the common dialect, and replaces each reference by the value of an earlier line.
    pub fn read_resolved(
        scanner: &'r mut Scanner<'a>,
        variables: &'r IndexMap<&'a str, String>,
        budget: &'r mut Budget,
    ) -> Result<String, ParseError> {
        let mut reader = ValueReader::new(scanner, Common);
        reader.resolver = Some((variables, budget));
        Ok(reader.read_value()?.pending_text)
    }

    /// Reads a value, and keeps its references as pieces.
    pub fn read_pieces(
        scanner: &'r mut Scanner<'a>,
        dialect: Dialect,
    ) -> Result<Vec<ValuePiece>, ParseError> {
        let mut reader = ValueReader::new(scanner, dialect).read_value()?;
        reader.flush_text(None);
        Ok(reader.pieces)
    }

    fn new(scanner: &'r mut Scanner<'a>, dialect: Dialect) -> Self {
        ValueReader {
            scanner,
            dialect,
            resolver: None,
            pieces: Vec::new(),
            pending_text: String::new(),
        }
    }

    /// Turns the text that has been collected into a piece, and appends `next` after it.
    fn flush_text(&mut self, next: Option<ValuePiece>) {
        let text = std::mem::take(&mut self.pending_text);
        if !text.is_empty() {
            self.pieces.push(ValuePiece::Text(text));
        }
        self.pieces.extend(next);
    }

    /// Reads from after the `=` to the comment or the end of the line.
    fn read_value(mut self) -> Result<Self, ParseError> {
        self.scanner.take_while(is_blank);
        loop {
            match self.scanner.peek() {
                Some('#') => {}
                Some('\'' | '"') => self.read_quoted_parts()?,
                _ => {
                    let after_quote = false;
                    self.read_unquoted(after_quote)?;
                }
            }
            // The loop repeats only for Symfony, where a quoted part may follow an unquoted one, as in `abc"d e"`.
            self.scanner.take_while(is_blank);
            if !self.scanner.rest().starts_with(['\'', '"']) {
                return Ok(self);
            }
        }
    }

    /// Reads a quoted part, and the parts that Symfony joins to it as a shell does: `'it'\''s'`, `"${A}"/path`.
    fn read_quoted_parts(&mut self) -> Result<(), ParseError> {
        let mut previous_quote = None;
        loop {
            let open = self.scanner.offset();
            if self.scanner.eat("\\'") {
                self.pending_text.push('\'');
                previous_quote = None;
                continue;
            }

            match self.scanner.peek() {
                // Two parts in the same quotes, as in `"{"a":1}"`, are probably one text with quotes in it.
                quote @ Some('\'' | '"') if quote == previous_quote && self.dialect != Symfony => {
                    return Err(self.scanner.error(EnvError::QuoteInsideValue));
                }
                Some('\'') => {
                    self.scanner.next();
                    let Some(text) = self.scanner.take_until("'") else {
                        return Err(self.scanner.error_at(open, EnvError::UnclosedSingleQuote));
                    };
                    self.pending_text.push_str(text);
                    previous_quote = Some('\'');
                }
                Some('"') => {
                    self.read_double_quoted()?;
                    previous_quote = Some('"');
                }
                Some(c) if !is_blank(c) || self.dialect == Symfony => {
                    let after_quote = true;
                    return self.read_unquoted(after_quote);
                }
                _ => break,
            }
        }

        self.scanner.take_while(is_blank);
        match self.scanner.peek() {
            None | Some('\n' | '#' | BYTE_ORDER_MARK) => Ok(()),
            _ => Err(self.scanner.error(EnvError::TextAfterQuote)),
        }
    }

    /// Returns the unquoted part that comes next, without consuming it.
    fn peek_unquoted(&self) -> &'a str {
        let rest = self.scanner.rest();
        // For phpdotenv, any `#` begins a comment. For the other dialects, it needs a blank before it: `a #b`, not
        // `a#b`.
        let stop = rest.char_indices().find(|&(at, c)| match c {
            '#' => self.dialect == Phpdotenv || rest[..at].ends_with(is_blank),
            '\'' | '"' => self.dialect == Symfony && !rest[..at].ends_with('\\'),
            _ => c == '\n',
        });
        rest[..stop.map_or(rest.len(), |(at, _)| at)].trim_end_matches(is_blank)
    }

    /// Reads a part without quotes. `after_quote` says that it is joined to a quoted part.
    fn read_unquoted(&mut self, after_quote: bool) -> Result<(), ParseError> {
        let text = self.peek_unquoted();
        let start = self.scanner.offset();
        let end = start + text.len();

        while self.scanner.offset() < end {
            let at = self.scanner.offset();
            let Some(c) = self.scanner.next() else { break };
            let after = &text[self.scanner.offset() - start..];
            let is_first_or_last = at == start || after.is_empty();

            // Each arm either consumes the character and continues, or gives the error.
            let error = match c {
                '$' => {
                    self.read_dollar(after)?;
                    continue;
                }
                '\\' if self.dialect == Symfony => {
                    // Symfony drops a backslash before `\`, `$` or a quote. In `\\'` and `\\"`, the first backslash
                    // stays, because the second escapes the quote.
                    let escapes = after.starts_with(['\\', '$', '\'', '"'])
                        && !matches!(after.as_bytes(), [b'\\', b'\'' | b'"', ..]);
                    self.pending_text
                        .extend(if escapes { self.scanner.next() } else { Some(c) });
                    continue;
                }
                // These characters are text if the dialect names one reader. The exception is phpdotenv after a quoted
                // part, as in `'a'#b`, because phpdotenv does not join text to such a part.
                '#' | '\'' | '"' | '\\'
                    if self.dialect == Symfony || self.dialect == Phpdotenv && !after_quote =>
                {
                    self.pending_text.push(c);
                    continue;
                }
                '#' => EnvError::AmbiguousHash,
                BYTE_ORDER_MARK => return Err(self.scanner.error_at(at, STRAY_BYTE_ORDER_MARK_MESSAGE)),
                // Symfony pairs the quote with the next one, on any line. Without one it refuses the file.
                '\'' | '"' if after_quote || self.scanner.rest().contains(c) => EnvError::QuoteInsideValue,
                '\\' if after.starts_with(['\\', '$', '\'', '"', ' ', '\t']) => {
                    EnvError::AmbiguousUnquotedBackslash
                }
                _ if at == start && is_curly_quote(c) => {
                    return Err(self.scanner.error_at(at, CURLY_QUOTE_MESSAGE));
                }
                _ if matches!(c, '\x0b' | '\x0c') || is_first_or_last && is_invisible(c) => {
                    return Err(self.scanner.error_at(at, invisible_character_message(c)));
                }
                _ => {
                    self.pending_text.push(c);
                    continue;
                }
            };
            return Err(self.scanner.error_at(at, error));
        }
        Ok(())
    }

    /// Reads a part in double quotes, where references and escapes have a meaning.
    fn read_double_quoted(&mut self) -> Result<(), ParseError> {
        let open = self.scanner.offset();
        self.scanner.next();
        let rest = self.scanner.rest();
        let Some(length) = find_closing_double_quote(rest) else {
            return Err(self.scanner.error_at(open, EnvError::UnclosedDoubleQuote));
        };

        // The loop runs up to the closing quote. It notes the offset of the first `\n` or `\r`, and whether any
        // backslash began no escape.
        let mut first_escaped_break = None;
        let mut has_plain_backslash = false;
        while self.scanner.offset() <= open + length {
            let at = self.scanner.offset();
            let unread = &rest[at - open - 1..length];
            match self.scanner.next() {
                Some('$') => self.read_dollar(&unread[1..])?,
                Some('\\') => match self.read_escape(at, &unread[1..])? {
                    Escape::LineBreak => first_escaped_break = first_escaped_break.or(Some(at)),
                    Escape::Unknown => has_plain_backslash = true,
                    Escape::Other => {}
                },
                other => self.pending_text.extend(other),
            }
        }
        self.scanner.next();

        // In a path such as "C:\dir\new", the \n is hardly meant as a line break.
        match first_escaped_break {
            Some(at) if has_plain_backslash && self.dialect != Symfony => Err(self
                .scanner
                .error_at(at, EnvError::LineBreakBesideLiteralBackslash)),
            _ => Ok(()),
        }
    }

    /// Handles a backslash in double quotes that was just read at the offset `at`. `after` is the rest of the part.
    fn read_escape(&mut self, at: usize, after: &str) -> Result<Escape, ParseError> {
        if let Some((length, meaning)) = dialect_specific_escape(self.dialect, after) {
            self.pending_text.push_str(meaning);
            self.scanner.advance(length);
            return Ok(Escape::Other);
        }
        if let Some(cause) = find_ambiguous_escape(after) {
            return Err(self.scanner.error_at(at, cause));
        }

        match self.scanner.next() {
            Some(c @ ('"' | '\\' | '$')) => {
                self.pending_text.push(c);
                Ok(Escape::Other)
            }
            Some(c @ ('n' | 'r')) => {
                self.pending_text.push(if c == 'n' { '\n' } else { '\r' });
                Ok(Escape::LineBreak)
            }
            // Only Symfony accepts an unknown escape, and keeps it.
            other => {
                self.pending_text.push('\\');
                self.pending_text.extend(other);
                Ok(Escape::Unknown)
            }
        }
    }

    /// Handles a `$` that was just read. `after` is the rest of the quoted or unquoted part.
    fn read_dollar(&mut self, after: &str) -> Result<(), ParseError> {
        let at = self.scanner.offset() - 1;
        let braced = after.strip_prefix('{');
        let inner = braced.unwrap_or(after);
        let (name, tail) = inner.split_at(inner.find(|c| !is_name_char(c)).unwrap_or(inner.len()));
        let has_default = tail.starts_with(":-") || tail.starts_with(":=");

        // `${NAME:?message}` has the meaning that sh gives it, except for phpdotenv, which keeps it as text.
        let is_required =
            braced.is_some() && !name.is_empty() && tail.starts_with(":?") && self.dialect != Phpdotenv;
        if is_required
            && let Some((message, rest)) = tail.split_once('}')
            && !message.contains('{')
        {
            return self.read_reference(at, name, IfEmpty::Fail, rest);
        }
        if self.dialect == Symfony {
            return self.read_symfony_dollar(after);
        }

        // The dialect is now phpdotenv or the common one. Each arm either accepts the `$` and returns, or gives the
        // error.
        let error = match braced {
            Some(_) if !name.is_empty() && tail.starts_with('}') => {
                return self.read_reference(at, name, IfEmpty::Nothing, &tail[1..]);
            }
            // For phpdotenv, any other $ is text, except in `${A${B}}`, where it would compute the name.
            _ if self.dialect == Phpdotenv && !(braced.is_some() && tail.starts_with("${")) => {
                self.pending_text.push('$');
                return Ok(());
            }
            Some(_) if has_default => EnvError::AmbiguousDefault,
            Some(_) if !name.is_empty() || tail.starts_with(['}', '$']) => EnvError::UnclosedReference,
            None if after.starts_with('(') => EnvError::CommandSubstitution,
            // This is `$NAME`, or one of the forms without a name that Symfony also reads: `$}`, `$:-` and `$:=`.
            None if !leading_symfony_name(after).is_empty()
                || name.is_empty() && (has_default || tail.starts_with('}')) =>
            {
                EnvError::ReferenceWithoutBraces
            }
            _ => {
                self.pending_text.push('$');
                return Ok(());
            }
        };
        Err(self.scanner.error_at(at, error))
    }

    /// Handles a `$` as Symfony does, for which the braces and even the name are optional.
    fn read_symfony_dollar(&mut self, after: &str) -> Result<(), ParseError> {
        // Split `{NAME:-default}rest` into its parts. `default` includes its `:-` or `:=`, and `rest` begins at the
        // `}`.
        let is_braced = after.starts_with('{');
        let inner = after.strip_prefix('{').unwrap_or(after);
        let name = leading_symfony_name(inner);
        let tail = &inner[name.len()..];
        let has_default = tail.starts_with(":-") || tail.starts_with(":=");
        let default_length = if has_default {
            tail.find('}').unwrap_or(tail.len())
        } else {
            0
        };
        let (default, rest) = tail.split_at(default_length);
        let is_command = after.starts_with('(')
            && self.scanner.rest().chars().find(|c| matches!(c, ')' | '\n')) == Some(')');

        // The four cases are a `$(command)`, a `$` that is only text (`5$`), a malformed reference (`${A`), and a valid
        // one (`$A`, `${A}` or `${A:-text}`).
        if is_command {
            self.flush_text(Some(ValuePiece::Command));
        } else if name.is_empty() && !has_default && !rest.starts_with('}') {
            self.pending_text.push('$');
        } else if is_braced && !rest.starts_with('}') || default.contains(['\'', '"', '{', '$', '\\']) {
            return Err(self.scanner.error(EnvError::MalformedSymfonyReference));
        } else {
            let if_empty = match default.split_at_checked(2) {
                Some((":=", text)) => IfEmpty::Assign(text.to_owned()),
                Some((_, text)) => IfEmpty::Use(text.to_owned()),
                None => IfEmpty::Nothing,
            };
            self.flush_text(Some(ValuePiece::Reference(name.to_owned(), if_empty)));
            self.scanner
                .advance(after.len() - rest.len() + usize::from(is_braced));
        }
        Ok(())
    }

    /// Consumes a reference whose `$` is at the offset `at`, and keeps or resolves it. `after` is the text after its
    /// `}`.
    fn read_reference(
        &mut self,
        at: usize,
        name: &str,
        if_empty: IfEmpty,
        after: &str,
    ) -> Result<(), ParseError> {
        self.scanner.take_until("}");
        let Some((variables, budget)) = &mut self.resolver else {
            self.flush_text(Some(ValuePiece::Reference(name.to_owned(), if_empty)));
            return Ok(());
        };

        let Some(value) = variables.get(name) else {
            return Err(self.scanner.error_at(at, EnvError::UndefinedVariable { name }));
        };
        if value.is_empty() && if_empty == IfEmpty::Fail {
            return Err(self.scanner.error_at(at, EnvError::RequiredVariableEmpty));
        }
        budget.charge_bytes(self.scanner.line(), value.len())?;

        // The readers go on to process the substituted text, each in its own way, so such cases are refused. Symfony
        // turns each `\\` in it into `\`. phpdotenv looks at a preceding `$` again, so `$${A}` may form a new
        // reference.
        let has_backslash_pair = value.contains("\\\\");
        let escapes_next_character = value.ends_with('\\') && after.starts_with(['\\', '$']);
        let may_form_reference =
            self.pending_text.ends_with('$') && (value.is_empty() || value.starts_with('{'));
        if has_backslash_pair || escapes_next_character || may_form_reference {
            return Err(self.scanner.error_at(at, EnvError::AmbiguousSubstitution));
        }
        self.pending_text.push_str(value);
        Ok(())
    }
}

/// The meaning of a backslash in double quotes.
enum Escape {
    /// It began `\n` or `\r`.
    LineBreak,
    /// It began no escape, and stays in the value.
    Unknown,
    /// It began any other escape.
    Other,
}

/// Returns the offset of the first double quote that is not escaped.
fn find_closing_double_quote(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    text.bytes().position(|byte| {
        let closes = byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        closes
    })
}

/// Returns the meaning of an [`AmbiguousEscape`] if the dialect names a reader: how many bytes after the backslash
/// belong to the escape, and the text that it stands for. `\t` gives `(1, "\t")` for phpdotenv. For Symfony it gives
/// `(0, "\\")`: the backslash is text, and the `t` is read next.
fn dialect_specific_escape(dialect: Dialect, after: &str) -> Option<(usize, &'static str)> {
    Some(match (dialect, after.as_bytes()) {
        (Phpdotenv, [b't', ..]) => (1, "\t"),
        (Phpdotenv, [b'f', ..]) => (1, "\x0c"),
        (Phpdotenv, [b'v', ..]) => (1, "\x0b"),
        (Phpdotenv, [b'\\', ..]) => (1, "\\"),
        (Phpdotenv, [b'$', ..]) => (1, "$"),
        (Symfony, [b't' | b'f' | b'v' | b'`', ..] | [b'\\', b'n' | b'r', ..]) => (0, "\\"),
        _ => return None,
    })
}

/// Returns why the readers disagree on a backslash in double quotes, given the text that follows it.
fn find_ambiguous_escape(after: &str) -> Option<AmbiguousEscape> {
    match after.as_bytes() {
        [b't' | b'f' | b'v', ..] => Some(AmbiguousEscape::ControlCharacter),
        [b'`', ..] => Some(AmbiguousEscape::Backtick),
        [b'\\', b'n' | b'r', ..] => Some(AmbiguousEscape::BackslashBeforeLineBreak),
        [b'\\', b'\\', b'"', ..] => Some(AmbiguousEscape::BackslashBeforeQuote),
        [b'$', b'(', command @ ..] => {
            let next = command.iter().position(|byte| matches!(byte, b'(' | b')'));
            let is_simple = next.is_some_and(|at| at > 0 && command[at] == b')');
            (!is_simple).then_some(AmbiguousEscape::DollarBeforeParentheses)
        }
        [b'$', ..] => {
            let inner = after[1..].strip_prefix('{').unwrap_or(&after[1..]);
            let tail = &inner[leading_symfony_name(inner).len()..];
            let hides_dollar = (tail.starts_with(":-") || tail.starts_with(":="))
                && tail.bytes().find(|byte| matches!(byte, b'$' | b'}')) == Some(b'$');
            hides_dollar.then_some(AmbiguousEscape::DollarInDefault)
        }
        _ => None,
    }
}

/// Returns whether Symfony accepts a name. phpdotenv also allows dots, and a digit at the start.
pub fn is_symfony_name(name: &str) -> bool {
    leading_symfony_name(name) == name
}

/// Returns the start of the text that Symfony takes for the name of a variable. That is `DB_HOST` for `DB_HOST/x`, and
/// empty for `1A`.
fn leading_symfony_name(text: &str) -> &str {
    let after_underscore = text.strip_prefix('_').unwrap_or(text);
    if !after_underscore.starts_with(|c: char| c.is_ascii_alphabetic()) {
        return "";
    }
    &text[..text.find(|c| c == '.' || !is_name_char(c)).unwrap_or(text.len())]
}
