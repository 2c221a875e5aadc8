//! Reads `.env` files as phpdotenv and Symfony Dotenv do: `NAME=value` lines with string values.
//!
//! The format has no specification. A form that only one of the two accepts has that reader's meaning, and a
//! form to which they give different meanings is refused. Nothing depends on the environment of the process.
//!
//! It reads `export`, quotes, values of several lines, and `${NAME}` of an earlier line. It refuses `a#b`, `$NAME`,
//! `${NAME:-default}`, `"\t"`, `$(command)`, undefined names, and curly quotes or no-break spaces around a value.
//! `${NAME:?message}` has the meaning that sh and Docker Compose give it.
//!
//! A caller that knows the reader names its [`Dialect`], which settles most of these forms.

use cfgstore_common::join_abbreviated;
use indexmap::IndexMap;

use crate::budget::Budget;
use crate::env_entry::{AssignmentWithLines, Dialect, EnvAssignment, ValuePiece};
use crate::env_value::{BYTE_ORDER_MARK, STRAY_BYTE_ORDER_MARK_MESSAGE, ValueReader};
use crate::error::{Mistake, ParseError};
use crate::format::decoded;
use crate::pasted::markdown_fence_error;
use crate::scanner::{Scanner, is_blank};
use crate::value::{MAX_DOCUMENT_BYTES, Value};
use crate::{env_cakephp, env_codeigniter, env_compose};

pub(crate) fn parse(text: &str, budget: &mut Budget) -> Result<Value, ParseError> {
    let (mut variables, mut size_bytes) = (IndexMap::new(), 0);
    each_entry(text, Dialect::Common, |scanner| {
        let start = scanner.offset();
        let name = name(scanner, is_name_char, false)?;
        scanner.eat("=");
        let value = ValueReader::read_resolved(scanner, &variables, budget)?;
        size_bytes += value.len();
        // In both readers, a repeated name keeps its first place and gets its last value.
        size_bytes -= variables.insert(name, value).map_or(0, |old| old.len());
        if size_bytes > MAX_DOCUMENT_BYTES {
            let cause = format!("the variables expand to more than {MAX_DOCUMENT_BYTES} bytes");
            return Err(scanner.error_at(start, Mistake::with_remedy(cause, "repeat less")));
        }
        Ok(())
    })?;
    let member = |(name, value): (&str, String)| (name.to_owned(), Value::String(value));
    Ok(Value::Object(variables.into_iter().map(member).collect()))
}

/// Reads the assignments of a `.env` file, and leaves their names and references to the caller. No error quotes the file.
pub fn env_entries(bytes: &[u8], dialect: Dialect) -> Result<Vec<EnvAssignment>, ParseError> {
    Ok(placed_entries(bytes, dialect)?
        .into_iter()
        .map(|it| it.entry)
        .collect())
}

pub(crate) fn placed_entries(bytes: &[u8], dialect: Dialect) -> Result<Vec<AssignmentWithLines>, ParseError> {
    let text = decoded(bytes)?;
    let read = match dialect {
        Dialect::Common | Dialect::Phpdotenv | Dialect::Symfony => entries(&text, dialect),
        Dialect::Codeigniter => env_codeigniter::parse_assignments(bytes, &text),
        Dialect::Cakephp => env_cakephp::parse_assignments(bytes, &text),
        Dialect::Compose => env_compose::parse_assignments(bytes, &text),
    };
    read.map_err(|error| markdown_fence_error(&text, true, error.line).unwrap_or(error))
}

fn entries(text: &str, dialect: Dialect) -> Result<Vec<AssignmentWithLines>, ParseError> {
    let mut entries = Vec::new();
    each_entry(text, dialect, |scanner| {
        let first_line = scanner.line();
        let is_allowed = |c: char| is_name_char(c) || c.is_alphanumeric() || c == '-';
        let name = name(scanner, is_allowed, dialect == Dialect::Phpdotenv)?.to_owned();
        let pieces = scanner
            .eat("=")
            .then(|| ValueReader::read_pieces(scanner, dialect))
            .transpose()?;
        entries.push(AssignmentWithLines {
            entry: EnvAssignment { name, pieces },
            lines: first_line..=scanner.line(),
        });
        Ok(())
    })?;
    Ok(entries)
}

/// Returns a warning if a file has references, which a document cannot keep.
pub(crate) fn lost_references(bytes: &[u8]) -> Option<String> {
    let mut entries = env_entries(bytes, Dialect::Common).ok()?;
    entries.retain(|it| {
        it.pieces
            .iter()
            .flatten()
            .any(|it| matches!(it, ValuePiece::Reference(..)))
    });
    entries.first()?;
    Some(format!(
        "the references in {} are replaced now, and will not follow a change in the store; `cfgctl env import` keeps them",
        join_abbreviated(entries.into_iter().map(|it| it.name))
    ))
}

fn each_entry<'a>(
    text: &'a str,
    dialect: Dialect,
    mut read: impl FnMut(&mut Scanner<'a>) -> Result<(), ParseError>,
) -> Result<(), ParseError> {
    let (mut scanner, mut open) = (Scanner::new(text), None);
    loop {
        scanner.take_while(|c| c.is_ascii_whitespace() || c == '\x0b');
        let start = scanner.offset();
        match scanner.peek() {
            None => return Ok(()),
            Some('#') => {}
            Some(_) => read(&mut scanner)?,
        }
        scanner.take_while(|c| c != '\n' && c != BYTE_ORDER_MARK);
        refuse_mark(&scanner)?;
        let entry = &text[start..scanner.offset()];
        let open_before = open;
        open = unclosed_for_phpdotenv(entry, start, open).filter(|_| dialect != Dialect::Symfony);
        // A group of comments alone, such as a disabled value of several lines, loses nothing.
        if let Some(at) = open_before.or(open).filter(|_| !entry.starts_with('#')) {
            let cause = "phpdotenv finds no end to this \" and drops lines, but Symfony does not";
            let remedy = "add the comment # \" to the line that ends the value or comment";
            return Err(scanner.error_at(at, Mistake::with_remedy(cause, remedy)));
        }
    }
}

/// Reads a name, up to its `=`.
fn name<'a>(
    scanner: &mut Scanner<'a>,
    is_allowed: fn(char) -> bool,
    may_be_alone: bool,
) -> Result<&'a str, ParseError> {
    if let Some(rest) = scanner.rest().strip_prefix("export")
        && rest.starts_with(is_blank)
        && !rest.trim_start_matches(is_blank).starts_with('=')
    {
        scanner.eat("export");
        scanner.take_while(is_blank);
    }
    let quote = ["'", "\""].into_iter().find(|quote| scanner.eat(quote));
    let name = scanner.take_while(is_allowed);
    let is_whole = !name.is_empty() && quote.is_none_or(|quote| scanner.eat(quote));
    scanner.take_while(is_blank);
    if is_whole
        && scanner
            .peek()
            .filter(|&c| c != '\n')
            .map_or(may_be_alone, |c| c == '=')
    {
        return Ok(name);
    }
    refuse_mark(scanner)?;
    // The name is not quoted, because the line may be a part of a value that lacks its quotes.
    Err(scanner.error(match scanner.peek() {
        None | Some('\n' | '#') => {
            "expected NAME=value, but the line has no =; write NAME= for an empty value"
        }
        _ => "expected NAME=value, where the name has only the letters A to Z, digits, _ and .",
    }))
}

pub(crate) fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '.')
}

fn refuse_mark(scanner: &Scanner) -> Result<(), ParseError> {
    match scanner.peek() {
        Some(BYTE_ORDER_MARK) => Err(scanner.error(STRAY_BYTE_ORDER_MARK_MESSAGE)),
        _ => Ok(()),
    }
}

/// Returns the offset of a `"` that makes phpdotenv join the following lines to this variable or comment.
/// The entry begins at `offset`, and `open` is the result for the entry before it.
///
/// phpdotenv groups lines before it parses them. A line with `="` and no second quote opens a group, also in
/// a comment, in single quotes, or at the end of a value. A group that is never closed is silently dropped.
pub(crate) fn unclosed_for_phpdotenv(
    entry: &str,
    mut offset: usize,
    mut open: Option<usize>,
) -> Option<usize> {
    for line in entry.split('\n') {
        if let Some(at) = line.find("=\"").filter(|_| counted_quotes(line) < 2) {
            open = Some(offset + at + 1);
        } else if open.is_some() && (line == "\"" || counted_quotes(line) > 0) {
            open = None;
        } else if open.is_some() && line.replace("\\\\", "").starts_with('"') {
            open = line.find('"').map(|at| offset + at);
        }
        offset += line.len() + 1;
    }
    open
}

/// phpdotenv counts the quotes that follow a character other than a backslash, so none that begins a line.
fn counted_quotes(line: &str) -> usize {
    let line = line.replace("\\\\", "");
    let pairs = line.as_bytes().windows(2);
    pairs.filter(|pair| pair[0] != b'\\' && pair[1] == b'"').count()
}

#[cfg(test)]
mod tests {
    use crate::Format;

    #[test]
    fn ordinary_forms_are_read() {
        for (text, json) in [
            ("", "{}"),
            ("# K=\"x\n# y\"\nA=1\n# B=\"", r#"{"A":"1"}"#),
            (
                "# c\n\n export A = 1\nB= \"x y\" # c\nexport=2",
                r#"{"A":"1","B":"x y","export":"2"}"#,
            ),
            ("a.b=  x y  # c\n2FA=\n'Q'=#c", r#"{"a.b":"x y","2FA":"","Q":""}"#),
            ("A=1\nB=${A}\nA=\"${A}${B}\"", r#"{"A":"11","B":"1"}"#),
            (
                "A='a # $b ${c}\n'\nB=\"a\\n\\\"\\$b\nc\"",
                r#"{"A":"a # $b ${c}\n","B":"a\n\"$b\nc"}"#,
            ),
            (r#"A=C:\new\table"#, r#"{"A":"C:\\new\\table"}"#),
            (r#"A="App\Models\\User""#, r#"{"A":"App\\Models\\User"}"#),
            (r"A='it'\''s'", r#"{"A":"it's"}"#),
            ("A=it's\nB=5$\nC=`id`$1", r#"{"A":"it's","B":"5$","C":"`id`$1"}"#),
            ("A=\"x\ny=\" # \"", r#"{"A":"x\ny="}"#),
        ] {
            let read = Format::Env.parse(text.as_bytes());
            assert_eq!(read.map(|value| value.to_json()).as_deref(), Ok(json), "{text}");
        }
    }

    #[test]
    fn a_refusal_has_its_place_and_cause_and_no_value() {
        for (text, line, column, cause) in [
            ("A=1\nB=secret#42", 2, 9, "this #"),
            ("A='secret'#c", 1, 11, "this #"),
            ("A=x$secret", 1, 4, "without braces"),
            ("A=\"$(secret)\"", 1, 4, "$(command)"),
            ("A=${B}\nB=1", 1, 3, "\"B\""),
            ("B=\nA=${B:-secret}", 2, 3, "default"),
            ("A=${secret", 1, 3, "no }"),
            (r#"A="secret\t""#, 1, 10, r"\t"),
            (r#"A="secret\\n""#, 1, 10, r"\\n"),
            (r#"A="secret\`""#, 1, 10, r"\`"),
            (r#"A="C:\secret\new""#, 1, 13, "line break"),
            (r"A=\\secret", 1, 3, "this \\"),
            ("A={\"secret\":1}", 1, 4, "quote"),
            ("A=\"{\"secret\":1}\"", 1, 12, "quote"),
            ("A='secret' x", 1, 12, "after the closing quote"),
            ("\nA='secret\nB=1", 2, 3, "not closed"),
            ("A=\"secret\\", 1, 3, "not closed"),
            ("A=\u{a0}secret", 1, 3, "U+00A0"),
            ("A=secret\u{200b} # c", 1, 9, "U+200B"),
            ("A=“secret”", 1, 3, "curly"),
            ("A=1\n\u{feff}B=2", 2, 1, "byte order mark"),
            ("A=1\u{feff}B=2", 1, 4, "byte order mark"),
            ("# c\u{feff}B=2", 1, 4, "byte order mark"),
            ("# A=\"secret\nB=1", 1, 5, "drops lines"),
            ("A=\"secret\nx=\"", 2, 3, "drops lines"),
            ("secret", 1, 7, "no ="),
            ("A-B=secret", 1, 2, "name"),
        ] {
            let error = Format::Env.parse(text.as_bytes()).unwrap_err();
            assert_eq!((error.line, error.column), (line, column), "{text}: {error}");
            assert!(error.message.contains(cause), "{text}: {error}");
            assert!(!error.message.contains("secret"), "{text}: {error}");
        }
    }

    #[test]
    fn references_are_bounded() {
        let doubled = format!("A=x\n{}", "A=${A}${A}\n".repeat(60));
        let wide = format!("A={}\nB={}", "x".repeat(1 << 20), "${A}".repeat(1000));
        for text in [doubled, wide] {
            let error = Format::Env.parse(text.as_bytes()).unwrap_err();
            assert!(error.message.contains("expand to more than"), "{error}");
        }
    }
}
