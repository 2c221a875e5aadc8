//! Writes `.env` files. [`print()`] writes a whole document so that phpdotenv, Symfony Dotenv and `sh` read it alike.
//! [`env_line`] writes one assignment for one known reader.
//!
//! [`print()`] refuses control characters other than tab and LF. A value with an apostrophe or LF needs double quotes,
//! and there it also refuses a backtick, some backslashes and some forms of `$`.

use crate::budget::Budget;
use crate::env::{self, is_name_char, unclosed_for_phpdotenv};
use crate::env_entry::{Dialect, ValuePiece};
use crate::error::PrintError;
use crate::value::{Value, join_path};
use crate::wording::env::EnvPrintError;
use crate::{env_cakephp, env_codeigniter};

pub(crate) fn print(value: &Value) -> Result<String, PrintError> {
    let Value::Object(members) = value else {
        return Err(PrintError::new(
            "",
            "a .env file holds names and strings, and this value is not an object",
        ));
    };
    let to_print_error = |name, cause| PrintError::new(join_path("", name), cause);
    members
        .iter()
        .map(|(name, value)| print_assignment(name, value).map_err(|cause| to_print_error(name, cause)))
        .collect()
}

/// Returns the line of a variable, or the reason why there is none.
fn print_assignment(name: &str, value: &Value) -> Result<String, EnvPrintError> {
    check_name(name)?;
    let Value::String(text) = value else {
        return Err(EnvPrintError::NotAString);
    };
    check_control_characters(text)?;

    // phpdotenv allows no line break in single quotes, and does not join quoted parts.
    let line = if !text.contains(['\'', '\n']) {
        format!("{name}='{text}'")
    } else if text.contains('`') {
        return Err(EnvPrintError::BacktickInDoubleQuotes);
    } else {
        format!("{name}=\"{}\"", escape_for_double_quotes(text))
    };
    let line = terminate_line(line);

    // The line is read back, because the parser knows the escapes on which the readers disagree.
    if let Err(error) = env::parse(&line, &mut Budget::default()) {
        return Err(EnvPrintError::AmbiguousInDoubleQuotes {
            cause: error.cause().to_owned(),
        });
    }
    Ok(line)
}

fn check_name(name: &str) -> Result<(), EnvPrintError> {
    // Only phpdotenv reads a name with a dot. The other readers report it, so nothing is misread.
    let is_allowed = |at, c: char| is_name_char(c) && (at > 0 || c == '_' || c.is_ascii_alphabetic());
    if let Some((_, c)) = name.char_indices().find(|&(at, c)| !is_allowed(at, c)) {
        return Err(EnvPrintError::InvalidNameCharacter { c });
    }
    if name.is_empty() {
        return Err(EnvPrintError::EmptyName);
    }
    Ok(())
}

fn check_control_characters(text: &str) -> Result<(), EnvPrintError> {
    match text.chars().find(|c| c.is_control() && !matches!(c, '\n' | '\t')) {
        Some('\r') => Err(EnvPrintError::CarriageReturn),
        Some(c) => Err(EnvPrintError::ControlCharacter { c }),
        None => Ok(()),
    }
}

/// Escapes a text for double quotes.
fn escape_for_double_quotes(text: &str) -> String {
    text.replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('$', "\\$")
}

/// Appends the line end. phpdotenv takes any `="` without a second quote for the start of a value of several lines,
/// even in `A='x="'`, and would drop the lines that follow. Such a line gets a comment with a closing quote.
fn terminate_line(line: String) -> String {
    match unclosed_for_phpdotenv(&line, 0, None) {
        Some(_) => line + " # phpdotenv needs this \"\n",
        None => line + "\n",
    }
}

/// Returns a line that assigns a value, given as its pieces of text and references. Returns `None` if the dialect
/// cannot express the value. If it can, the line is not one that [`runs_in_shell`].
pub fn env_line(name: &str, pieces: &[ValuePiece], dialect: Dialect) -> Option<String> {
    let mut candidates = match dialect {
        Dialect::Common | Dialect::Phpdotenv | Dialect::Symfony | Dialect::Compose => {
            candidate_lines(name, pieces, dialect)
        }
        Dialect::Codeigniter => env_codeigniter::candidate_lines(name, &join_pieces(pieces, str::to_owned)),
        Dialect::Cakephp => env_cakephp::candidate_lines(name, &join_pieces(pieces, str::to_owned)),
    };

    candidates.sort_by_key(|line| runs_in_shell(line));

    // The first candidate that parses back to the same pieces wins. CakePHP and Compose accept `${A}` only after a line
    // that defines `A`, so the trial file begins with such a line for each reference.
    let target_lines = Vec::from_iter(pieces.iter().filter_map(|piece| match piece {
        ValuePiece::Reference(name, _) if matches!(dialect, Dialect::Cakephp | Dialect::Compose) => {
            Some(format!("export {name}=\n"))
        }
        _ => None,
    }));
    candidates.into_iter().find(|line| {
        let file = target_lines.concat() + line;
        let entries = env::env_entries(file.as_bytes(), dialect).unwrap_or_default();
        matches!(entries.get(target_lines.len()..), Some([read]) if read.pieces.as_deref() == Some(pieces))
    })
}

/// Returns whether a shell that reads an assignment would run a part of it, or would take the next line for its rest.
pub fn runs_in_shell(line: &str) -> bool {
    let line = line.strip_suffix('\n').unwrap_or(line);
    let mut rest = line.strip_prefix("export ").unwrap_or(line).chars();
    let mut quote = None;
    while let Some(c) = rest.next() {
        match (quote, c) {
            (Some(open), _) if c == open => quote = None,
            (Some('\''), _) => {}
            (_, '\\') if rest.next().is_none() => return true,
            (_, '`') => return true,
            // bash evaluates `$[…]` as arithmetic, which can run commands too.
            (_, '$') if rest.as_str().starts_with(['(', '[']) => return true,
            (None, '\'' | '"') => quote = Some(c),
            (None, ' ' | '\t') => return !rest.as_str().trim_start().starts_with('#'),
            (None, ';' | '&' | '|' | '<' | '>' | '(' | ')' | '\n') => return true,
            _ => {}
        }
    }
    quote.is_some()
}

/// Joins the pieces of a value. `quote_text` quotes or escapes each text among them.
fn join_pieces(pieces: &[ValuePiece], quote_text: fn(&str) -> String) -> String {
    String::from_iter(pieces.iter().map(|piece| match piece {
        ValuePiece::Text(text) => quote_text(text),
        ValuePiece::Reference(name, if_empty) if if_empty.text().is_empty() => format!("${{{name}}}"),
        ValuePiece::Reference(name, if_empty) => format!("${{{name}:-{}}}", if_empty.text()),
        ValuePiece::Command => String::new(),
    }))
}

/// Returns lines that may assign this value for phpdotenv, Symfony or Compose, the best first.
fn candidate_lines(name: &str, pieces: &[ValuePiece], dialect: Dialect) -> Vec<String> {
    let escape = |text: &str| {
        escape_for_double_quotes(text)
            .replace('\n', "\\n")
            .replace('\r', "\\r")
    };
    let in_double_quotes = format!("\"{}\"", join_pieces(pieces, escape));
    // The preferred form has the least quoting that the value allows.
    let preferred = match pieces {
        [] => String::new(),
        [ValuePiece::Text(text)] if text.chars().all(|c| is_name_char(c) || "-+/:@,=".contains(c)) => {
            text.clone()
        }
        [ValuePiece::Text(text)] if !text.contains(['\'', '\n', '\r']) => format!("'{text}'"),
        _ => in_double_quotes.clone(),
    };

    let fallback = match dialect {
        // Symfony joins quoted parts, as a shell does.
        Dialect::Symfony => Some(join_pieces(pieces, |text| {
            format!("'{}'", text.replace('\'', r#"'"'"'"#).replace('\r', r#"'"\r"'"#))
        })),
        // In `'a\'`, the backslash would escape the closing quote, so such a value needs double quotes.
        Dialect::Compose => Some(in_double_quotes),
        _ => None,
    };
    [preferred]
        .into_iter()
        .chain(fallback)
        .map(|value| terminate_line(format!("{name}={value}")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_member_and_the_character() {
        for (json, path, cause) in [
            ("[]", "", "not an object"),
            (r#"{"a b":""}"#, "a b", "' '"),
            (r#"{"1":""}"#, "1", "'1'"),
            (r#"{"":""}"#, "", "a name"),
            (r#"{"A":1}"#, "A", "strings only"),
            (r#"{"A":"\u0000"}"#, "A", "U+0000"),
            (r#"{"A":"a\r\n"}"#, "A", "carriage return"),
            (r#"{"A":"don't `make`"}"#, "A", "backtick"),
            (r#"{"A":"it's C:\\new"}"#, "A", r"\\n"),
        ] {
            let error = print(&crate::json::parse(json).unwrap()).unwrap_err();
            assert!(
                error.path == path && error.message.contains(cause),
                "{json}: {error}"
            );
        }
    }

    #[test]
    fn a_shell_runs_only_what_no_quote_protects() {
        for line in [
            "A='`x` $(x) ;'",
            r#"A="\$(x) ${B} '""#,
            "export A=x # \"",
            r#"A='a'"'"'`x`'"#,
        ] {
            assert!(!runs_in_shell(line), "{line}");
        }
        for line in [
            "A=\"'`x`\"",
            "A=\"${B:-$(x)}\"",
            "A = x",
            "A=a;x",
            r"A='a\'b'",
            r"A=a\",
        ] {
            assert!(runs_in_shell(line), "{line}");
        }
    }

    #[test]
    fn single_quotes_are_preferred() {
        let value = crate::json::parse(r#"{"a.b":"\t`$x`","B":"it's\n$x"}"#).unwrap();
        assert_eq!(print(&value).unwrap(), "a.b='\t`$x`'\nB=\"it's\n\\$x\"\n");
    }
}
