//! The syntax of a condition's values: quotes, lists, and what is too ambiguous to go without quotes.

use serde_json::Value as Json;

use crate::value::quoted;

/// A value without its quotes.
pub(crate) struct Literal {
    pub text: String,
    pub is_quoted: bool,
}

impl Literal {
    /// Returns the number, boolean or null that an unquoted value spells.
    pub fn scalar(&self) -> Option<Json> {
        (!self.is_quoted).then(|| serde_json::from_str(&self.text).ok())?
    }

    pub fn number(&self) -> Option<Json> {
        self.scalar().filter(Json::is_number)
    }
}

/// Splits off the first word.
pub(crate) fn word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    text.split_at(text.find(char::is_whitespace).unwrap_or(text.len()))
}

pub(crate) fn is_among(word: &str, keywords: &[&str]) -> bool {
    keywords.iter().any(|keyword| keyword.eq_ignore_ascii_case(word))
}

/// Splits off a leading string. Double quotes have JSON's escapes, and single quotes have none.
pub(crate) fn string(text: &str) -> Option<(String, &str)> {
    if let Some(inner) = text.strip_prefix('\'') {
        return inner
            .split_once('\'')
            .map(|(string, rest)| (string.to_owned(), rest));
    }
    let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
    let string = text.starts_with('"').then(|| strings.next()?.ok())??;
    Some((string, &text[strings.byte_offset()..]))
}

/// Splits off one value, or a list with commas and optional brackets.
pub(crate) fn read(text: &str, is_list: bool) -> Result<(Vec<Literal>, &str), String> {
    let text = text.trim_start();
    let (closer, mut rest) = match text.split_at_checked(1) {
        Some(("[", rest)) if is_list => (Some(']'), rest),
        Some(("(", rest)) if is_list => (Some(')'), rest),
        _ => (None, text),
    };
    let mut items = Vec::new();
    loop {
        let (item, after) = literal(rest.trim_start(), closer)?;
        items.push(item);
        rest = after.trim_start();
        match rest.strip_prefix(',') {
            Some(after) if is_list => rest = after,
            Some(_) => return Err("expected one value; use `in` for a list, or quotes".to_owned()),
            None => break,
        }
    }
    for Literal { text, .. } in items.iter().filter(|item| is_list && !item.is_quoted) {
        let has_other_separator = items.len() == 1 && (text.contains([' ', ';', '|']) || text.contains(".."));
        let has_comparison = text.trim_end_matches('=').contains(['=', '<', '>']);
        if has_other_separator || has_comparison || is_among(text, &["true", "false", "null"]) {
            let text = quoted(text);
            return Err(format!(
                "expected strings or numbers with commas between them; if {text} is one string, quote it"
            ));
        }
    }
    if let Some(closer) = closer {
        rest = rest
            .strip_prefix(closer)
            .ok_or_else(|| format!("expected {closer} after the list"))?;
    }
    Ok((items, rest))
}

fn literal(text: &str, closer: Option<char>) -> Result<(Literal, &str), String> {
    if let Some((text, rest)) = string(text) {
        return Ok((
            Literal {
                text,
                is_quoted: true,
            },
            rest,
        ));
    }
    let is_end = |&(at, letter): &(usize, char)| {
        // Looking ahead only once for each run of spaces keeps the work linear.
        let ends_word = letter.is_whitespace() && !text[..at].ends_with(char::is_whitespace);
        letter == ','
            || Some(letter) == closer
            || ends_word && is_among(word(&text[at..]).0, &["and", "&&", "or", "||"])
    };
    let (bare, rest) = text.split_at(text.char_indices().find(is_end).map_or(text.len(), |(at, _)| at));
    match bare.trim_end().to_owned() {
        text if text.is_empty() => Err("expected a value; the empty string is \"\"".to_owned()),
        text if looks_like_syntax(&text) => Err(format!(
            "expected a word, a number, true, false or null; if {} is one string, quote it",
            quoted(&text)
        )),
        text => Ok((
            Literal {
                text,
                is_quoted: false,
            },
            rest,
        )),
    }
}

/// Returns whether an unquoted value is more likely an expression of PHP, Python or SQL than a string.
fn looks_like_syntax(text: &str) -> bool {
    const CONSTANTS: [&str; 3] = ["true", "false", "null"];
    let is_operator = |word: &str| {
        word.contains(['=', '<', '>'])
            || word.starts_with('\'')
            || is_among(
                word,
                &["in", "not", "xor", "contains", "starts_with", "ends_with", "|"],
            )
    };
    text.starts_with([
        '\'', '`', '‘', '’', '“', '”', '„', '«', '[', '(', '{', '=', '<', '>', '!', '*',
    ]) || text.ends_with(['\'', ';', '*'])
        || text.contains(|letter: char| letter == '"' || letter.is_control())
        || text.contains("&&")
        || text.contains("||")
        || text.matches(['[', '(', '{']).count() != text.matches([']', ')', '}']).count()
        || text.contains(char::is_whitespace) && text.split_whitespace().any(is_operator)
        || is_among(text, &CONSTANTS) && !CONSTANTS.contains(&text)
        || text == "None"
}

/// Returns whether a terminal shows the text as one word, without escapes.
pub(crate) fn is_word(text: &str) -> bool {
    !text.is_empty()
        && text
            .chars()
            .all(|letter| letter.is_alphanumeric() || letter.is_ascii_graphic())
}

/// Writes a string so that [`read`] returns it, alone or in a list. Digits get quotes unless they `may_be_number`.
pub(crate) fn write(text: &str, may_be_number: bool) -> String {
    let is_same = |item: &Literal| item.text == text && (may_be_number || item.scalar().is_none());
    match read(text, true) {
        Ok((items, "")) if is_word(text) && items.iter().all(is_same) => text.to_owned(),
        _ => Json::from(text).to_string(),
    }
}
