//! Parses the value after `=` in an INI file, and the text between brackets, as PHP does.
//!
//! PHP joins adjacent words and quoted parts, replaces constants such as `E_ALL`, and computes bit operators. Where
//! that would silently change what the author wrote, the value is refused. The grammar is:
//!
//! ```text
//! value         = keyword | expression
//! expression    = operand { ("|" | "&" | "^") operand }
//! operand       = "(" expression ")" | ("~" | "!") operand | concatenation
//! concatenation = { word | blanks | quoted part }
//! ```

use crate::error::ParseError;
use crate::number::Number;
use crate::pasted::{CURLY_QUOTE_MESSAGE, invisible_character_message, is_curly_quote, is_invisible};
use crate::php::constants::{BuiltinConstant, lookup_builtin_constant};
use crate::php::datum::PhpValue;
use crate::scanner::{Scanner, is_blank, shortened};
use crate::value::{MAX_DEPTH, Value, too_deep};
use crate::wording::ini::IniError;

/// Returns the value of a word such as `yes`, `off` or `null`.
pub(super) fn parse_keyword(word: &str) -> Option<Value> {
    let is_any = |words: &[&str]| words.iter().any(|other| other.eq_ignore_ascii_case(word));
    if is_any(&["true", "on", "yes"]) {
        Some(Value::Bool(true))
    } else if is_any(&["false", "off", "no", "none"]) {
        Some(Value::Bool(false))
    } else if is_any(&["null"]) {
        Some(Value::Null)
    } else {
        None
    }
}

/// Returns whether PHP reads the text as a number. PHP accepts a sign only on integers, no exponent, integers of
/// 64 bits, and fewer than 20 digits before a decimal point.
pub(super) fn is_number(text: &str) -> bool {
    let digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    match text.split_once('.') {
        Some((whole, fraction)) => {
            digits(whole) && digits(fraction) && whole.trim_start_matches('0').len() < 20 && text.len() > 1
        }
        None => !text.starts_with('+') && text.parse::<i64>().is_ok_and(|integer| integer > i64::MIN),
    }
}

fn is_word_character(c: char) -> bool {
    !"$= \t\n;&|^~()!\"'".contains(c)
}

fn ends_value(rest: &str) -> bool {
    rest.is_empty() || rest.starts_with(['\n', ';'])
}

/// Parses a value up to the end of its line or a comment.
pub(super) fn parse_value(scanner: &mut Scanner) -> Result<Value, ParseError> {
    scanner.take_while(is_blank);

    // An empty value and a keyword have their meaning only if they stand alone. So `a = yes ; note` is true, while
    // `a = yes please` goes on to the parser of expressions, which refuses it.
    let rest = scanner.rest();
    let after = rest
        .strip_prefix("''")
        .unwrap_or_else(|| rest.trim_start_matches(is_word_character));
    let first = &rest[..rest.len() - after.len()];
    if ends_value(after.trim_start_matches(is_blank)) {
        let lone_value = match first {
            "" | "''" => Some(Value::String(String::new())),
            word => parse_keyword(word),
        };
        if let Some(value) = lone_value {
            scanner.advance(first.len());
            return Ok(value);
        }
    }

    let value = parse_expression(scanner, 0)?;
    if ends_value(scanner.rest()) {
        Ok(value)
    } else {
        Err(misplaced_operator_error(scanner))
    }
}

fn misplaced_operator_error(scanner: &Scanner) -> ParseError {
    scanner.error(IniError::MisplacedOperator)
}

/// Parses operands with `|`, `&` and `^` between them, which all have the same precedence. As in PHP, the result is a
/// string: `1 | 2` gives `"3"`.
fn parse_expression(scanner: &mut Scanner, depth: usize) -> Result<Value, ParseError> {
    let mut left = parse_operand(scanner, depth)?;
    while let Some(operator @ ('|' | '&' | '^')) = scanner.peek() {
        let start = scanner.offset();
        scanner.next();
        let right = parse_operand(scanner, depth)?;
        let left_bits = operand_to_integer(scanner, start, &left)?;
        let right_bits = operand_to_integer(scanner, start, &right)?;
        let result = match operator {
            '|' => left_bits | right_bits,
            '&' => left_bits & right_bits,
            _ => left_bits ^ right_bits,
        };
        left = Value::String(result.to_string());
    }
    Ok(left)
}

/// Parses an expression in parentheses, an operand after `~` or `!`, or plain parts.
fn parse_operand(scanner: &mut Scanner, depth: usize) -> Result<Value, ParseError> {
    scanner.take_while(is_blank);
    let start = scanner.offset();
    let Some(prefix @ ('(' | '~' | '!')) = scanner.peek() else {
        return parse_concatenation(scanner);
    };
    if depth >= MAX_DEPTH {
        return Err(too_deep(scanner.line()));
    }

    scanner.next();
    if prefix == '(' {
        let value = parse_expression(scanner, depth + 1)?;
        if !scanner.eat(")") {
            return Err(misplaced_operator_error(scanner));
        }
        scanner.take_while(is_blank);
        return Ok(value);
    }

    let value = parse_operand(scanner, depth + 1)?;
    let bits = operand_to_integer(scanner, start, &value)?;
    let result = if prefix == '~' {
        !bits
    } else {
        i32::from(bits == 0)
    };
    Ok(Value::String(result.to_string()))
}

/// Converts an operand of the operator at the offset `operator`. Text is refused, because PHP would take it for 0, and
/// so turn the password `a&b` into `"0"`.
fn operand_to_integer(scanner: &Scanner, operator: usize, operand: &Value) -> Result<i32, ParseError> {
    let text = match operand {
        Value::Number(number) => number.as_str(),
        Value::String(text) => text.trim_end_matches(is_blank),
        _ => "",
    };
    text.parse()
        .map_err(|_| scanner.error_at(operator, IniError::OperandNotAnInteger))
}

/// Parses adjacent words, blanks and quoted parts, and joins them. The result is a number only if a number stands
/// alone: `80` is one, while `80 px` and `"80"` are strings.
fn parse_concatenation(scanner: &mut Scanner) -> Result<Value, ParseError> {
    let start = scanner.offset();
    let mut text = String::new();
    // This is the last word that is a number. It is the result if the value has only that one part.
    let mut number = None;
    // The offset of the first number that PHP would print with other digits.
    let mut changed_number = None;
    let mut part_count = 0;
    loop {
        let blanks = scanner.take_while(is_blank);
        // Blanks belong to the value, except before a double quote, a line end or a comment. So PHP keeps them even at
        // the very end of a file that has no last line end.
        if !blanks.is_empty() && !scanner.rest().starts_with(['"', '\n', ';']) {
            text.push_str(blanks);
            part_count += 1;
        }

        let at = scanner.offset();
        if read_quoted_part(scanner, &mut text)? {
            if scanner.rest().trim_start_matches(is_blank).starts_with('#') {
                return Err(scanner.error(IniError::HashAfterQuote));
            }
        } else {
            let word = read_word(scanner)?;
            if word.is_empty() {
                break;
            }
            reject_pasted_characters(scanner, at, word, part_count == 0)?;
            reject_special_word(scanner, at, word)?;
            if is_number(word) {
                number = Some(word);
                let printed = PhpValue::parse_numeric(word).and_then(|number| number.into_text().ok());
                if printed.as_deref() != Some(word) {
                    changed_number.get_or_insert(at);
                }
            }
            push_word_or_constant(scanner, at, word, &mut text)?;
        }
        part_count += 1;
    }

    match (part_count, number, changed_number) {
        (0, ..) => Err(misplaced_operator_error(scanner)),
        (1, Some("-0"), _) => Ok(PhpValue::Int(0).into_value()),
        (1, Some(number), _) => Number::of_decimal(number)
            .map(Value::Number)
            .ok_or_else(|| scanner.error_at(start, IniError::LeadingZero)),
        (_, _, Some(at)) => Err(scanner.error_at(at, IniError::NumberInsideText)),
        _ => Ok(Value::String(text)),
    }
}

/// Refuses a word whose meaning in PHP depends on what stands around it.
fn reject_special_word(scanner: &Scanner, at: usize, word: &str) -> Result<(), ParseError> {
    if parse_keyword(word).is_some() {
        return Err(scanner.error_at(at, IniError::KeywordInsideText));
    }
    if word.parse() == Ok(i64::MIN) {
        return Err(scanner.error_at(at, IniError::SmallestInteger));
    }
    Ok(())
}

/// Refuses a character at either end of an unquoted value that its author did not see, or took for a quote.
fn reject_pasted_characters(
    scanner: &Scanner,
    at: usize,
    word: &str,
    is_first: bool,
) -> Result<(), ParseError> {
    if is_first && word.starts_with(is_curly_quote) {
        return Err(scanner.error_at(at, CURLY_QUOTE_MESSAGE));
    }
    if is_first
        && let Some(first) = word.chars().next()
        && is_invisible(first)
    {
        return Err(scanner.error_at(at, invisible_character_message(first)));
    }

    let is_last = ends_value(scanner.rest().trim_start_matches(is_blank));
    if is_last
        && let Some((offset, last)) = word.char_indices().next_back()
        && is_invisible(last)
    {
        return Err(scanner.error_at(at + offset, invisible_character_message(last)));
    }
    Ok(())
}

/// Consumes an unquoted word, which may be empty. A `$` belongs to it, together with the next character.
fn read_word<'a>(scanner: &mut Scanner<'a>) -> Result<&'a str, ParseError> {
    let start = scanner.offset();
    let rest = scanner.rest();
    loop {
        scanner.take_while(is_word_character);
        reject_env_variable(scanner)?;
        let Some(after) = scanner.rest().strip_prefix('$') else {
            return Ok(&rest[..scanner.offset() - start]);
        };
        if !after.starts_with(|c| c == '$' || c != '\\' && is_word_character(c)) {
            return Err(scanner.error(IniError::DanglingDollar));
        }
        scanner.next();
        scanner.next();
    }
}

/// Appends a word, or its value if it is a constant.
fn push_word_or_constant(
    scanner: &Scanner,
    start: usize,
    word: &str,
    text: &mut String,
) -> Result<(), ParseError> {
    let is_identifier = word
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    let known_constant = if is_identifier {
        lookup_builtin_constant(word)
    } else {
        None
    };
    match known_constant {
        None => text.push_str(word),
        Some(BuiltinConstant::Fixed(value)) => text.extend(value.into_text()),
        Some(BuiltinConstant::Unresolved) => {
            return Err(scanner.error_at(start, IniError::VersionDependentConstant { name: word }));
        }
    }
    Ok(())
}

/// Fails if `${NAME}` comes next, which PHP would take from its environment.
fn reject_env_variable(scanner: &Scanner) -> Result<(), ParseError> {
    let Some(rest) = scanner.rest().strip_prefix("${") else {
        return Ok(());
    };
    let after = rest.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || c == '_' || c == '.');
    let name = if after.starts_with(['}', ':']) {
        shortened(&rest[..rest.len() - after.len()])
    } else {
        "…"
    };
    Err(scanner.error(IniError::EnvironmentVariable { name }))
}

/// Appends a quoted part if one comes next, and returns whether one did.
fn read_quoted_part(scanner: &mut Scanner, text: &mut String) -> Result<bool, ParseError> {
    let start = scanner.offset();
    if scanner.eat("'") {
        return match scanner.take_until("'") {
            Some("") => Err(scanner.error_at(start, IniError::EmptySingleQuotes)),
            Some(part) => {
                text.push_str(part);
                Ok(true)
            }
            None => Err(scanner.error_at(start, IniError::UnclosedSingleQuote)),
        };
    }

    if !scanner.eat("\"") {
        return Ok(false);
    }
    loop {
        reject_env_variable(scanner)?;
        match scanner.next() {
            None => return Err(scanner.error_at(start, IniError::UnclosedDoubleQuote)),
            Some('"') => break,
            // At the end of a line, \" is a backslash and the closing quote, as in "C:\temp\".
            Some('\\') if scanner.rest() == "\"" || scanner.rest().starts_with("\"\n") => text.push('\\'),
            Some('\\') if scanner.rest().starts_with(['"', '\\', '$']) => text.extend(scanner.next()),
            Some(c) => text.push(c),
        }
    }
    scanner.take_while(is_blank);
    Ok(true)
}

/// Parses the name of a section or an index, after its `[`. Only an index resolves constants.
pub(super) fn parse_bracketed(scanner: &mut Scanner, is_index: bool) -> Result<String, ParseError> {
    let mut text = String::new();
    if is_index {
        scanner.take_while(is_blank);
    }
    while !scanner.eat("]") {
        if read_quoted_part(scanner, &mut text)? {
            continue;
        }
        reject_env_variable(scanner)?;

        // Read an unquoted part. A backslash keeps the next character in it.
        let start = scanner.offset();
        let rest = scanner.rest();
        loop {
            scanner.take_while(|c| !"$\n;\"']\\".contains(c));
            if !scanner.eat("\\") || scanner.peek() == Some('\n') {
                break;
            }
            scanner.next();
        }
        let plain = &rest[..scanner.offset() - start];

        // Blanks are dropped before a double quote, and at the end of an index.
        let is_padding = plain.chars().all(is_blank)
            && (scanner.peek() == Some('"') || is_index && scanner.peek() == Some(']'));
        if plain.is_empty() {
            return Err(scanner.error(IniError::UnclosedBracket));
        } else if is_index && is_constant_keyword(plain) {
            return Err(scanner.error_at(start, IniError::KeywordAsIndex));
        } else if is_index && !is_padding {
            push_word_or_constant(scanner, start, plain, &mut text)?;
        } else if !is_padding {
            text.push_str(plain);
        }
    }
    Ok(text)
}

pub(super) fn is_constant_keyword(word: &str) -> bool {
    ["true", "false", "null"]
        .iter()
        .any(|other| other.eq_ignore_ascii_case(word))
}
