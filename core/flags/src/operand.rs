//! The syntax of a condition's values: quotes, lists, and what is ambiguous without quotes.

use serde_json::Value as Json;

use crate::value::quoted;

pub(crate) const LIST_OPERATORS: [&str; 4] = ["in", "not in", "contains", "not contains"];
const JOINTS: [&str; 4] = ["and", "&&", "or", "||"];
const CONSTANTS: [&str; 3] = ["true", "false", "null"];

/// A value without its quotes.
pub(crate) struct Literal {
    pub text: String,
    pub is_quoted: bool,
}

impl Literal {
    /// Returns the number, boolean or null that an unquoted value spells.
    pub fn scalar(&self) -> Option<Json> {
        (!self.is_quoted && !self.text.starts_with(['[', '{']))
            .then(|| serde_json::from_str(&self.text).ok())?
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

/// Returns whether a text starts with `and` or `or`, an attribute and an operator. Otherwise such a word is part of a
/// value, as in `Trinidad and Tobago`.
fn starts_further_condition(text: &str) -> bool {
    let (joint, rest) = word(text);
    if !is_among(joint, &JOINTS) {
        return false;
    }
    let (attribute, rest) = string(rest.trim_start()).map_or_else(|| word(rest), |(_, rest)| ("", rest));
    let (operator, value) = match word(rest) {
        (not, rest) if is_among(not, &["not"]) => word(rest),
        other => other,
    };
    let operator = operator.to_ascii_lowercase();
    let symbol = operator.trim_start_matches("version").trim_start_matches('!');
    let is_operator = symbol.starts_with(['=', '<', '>', '^', '~'])
        || !value.is_empty() && is_among(&operator, &["in", "contains", "starts_with", "ends_with"]);
    // In `plan=pro`, only the spaces are missing.
    match attribute.find([',', '=', '<', '>']) {
        Some(at) => at > 0 && !attribute[at..].starts_with(','),
        None => is_operator,
    }
}

fn ends_condition(rest: &str) -> bool {
    rest.trim_start().is_empty() || starts_further_condition(rest)
}

/// Splits off one value, or a list with commas. Brackets are syntax only around a whole list.
pub(crate) fn read(text: &str, is_list: bool) -> Result<(Vec<Literal>, &str), String> {
    let text = text.trim_start();
    for (opener, closer) in [('[', ']'), ('(', ')')] {
        if is_list
&& let Some(inner) = text.strip_prefix(opener)
&& let (items, rest) = literals(inner, Some(closer))
&& let Some(rest) = rest.strip_prefix(closer).filter(|rest| ends_condition(rest))
// Analytics tools have values such as `(direct)`.
&& (opener == '[' || items.len() > 1 || items[0].is_quoted || items[0].number().is_some())
        {
            return check(&items, is_list).map(|()| (items, rest));
        }
    }
    let (items, rest) = literals(text, None);
    check(&items, is_list).map(|()| (items, rest))
}

fn check(items: &[Literal], is_list: bool) -> Result<(), String> {
    let mut bare = items
        .iter()
        .filter(|item| !item.is_quoted)
        .map(|item| &*item.text);
    if bare.clone().any(str::is_empty) {
        return Err("expected a value; the empty string is \"\"".to_owned());
    }
    if !is_list && (items.len() > 1 || bare.any(|text| text.contains(" and ") || text.contains(" or "))) {
        return Err("expected one value; use `in`, a further condition, or quotes".to_owned());
    }
    match bare.find(|text| is_list && (text.contains(['"', '\n']) || CONSTANTS.contains(text))) {
        Some(text) => Err(format!(
            "expected strings or numbers with commas between them; if {} is one string, quote it",
            quoted(text)
        )),
        None => Ok(()),
    }
}

/// Splits off at least one value.
fn literals(mut text: &str, closer: Option<char>) -> (Vec<Literal>, &str) {
    let mut items = Vec::new();
    loop {
        let (item, rest) = literal(text.trim_start(), closer);
        items.push(item);
        match rest.trim_start().strip_prefix(',') {
            Some(next) => text = next,
            None => return (items, rest.trim_start()),
        }
    }
}

fn literal(text: &str, closer: Option<char>) -> (Literal, &str) {
    let is_separator = |letter: char| letter == ',' || Some(letter) == closer;
    if let Some((text, rest)) = string(text)
        && (rest.trim_start().starts_with(is_separator) || ends_condition(rest))
    {
        return (
            Literal {
                text,
                is_quoted: true,
            },
            rest,
        );
    }
    let is_end = |&(at, letter): &(usize, char)| {
        // Looking ahead only once for each run of spaces keeps the work linear.
        let ends_word = letter.is_whitespace() && !text[..at].ends_with(char::is_whitespace);
        is_separator(letter) || ends_word && starts_further_condition(&text[at..])
    };
    let (bare, rest) = text.split_at(text.char_indices().find(is_end).map_or(text.len(), |(at, _)| at));
    (
        Literal {
            text: bare.trim_end().to_owned(),
            is_quoted: false,
        },
        rest,
    )
}

/// Returns the first unquoted value that may not be meant as one string.
pub(crate) fn doubtful(items: &[Literal], is_list: bool) -> Option<&str> {
    let mut bare = items
        .iter()
        .filter(|item| !item.is_quoted)
        .map(|item| &*item.text);
    bare.find(|text| {
        let has_other_separator = items.len() == 1 && (text.contains([' ', ';', '|']) || text.contains(".."));
        let has_comparison = text.trim_end_matches('=').contains(['=', '<', '>']);
        looks_like_syntax(text) || is_list && (has_other_separator || has_comparison)
    })
}

/// Returns whether an unquoted value could be an expression of PHP, Python or SQL.
fn looks_like_syntax(text: &str) -> bool {
    let is_operator = |word: &str| {
        word.contains(['=', '<', '>'])
            || word.starts_with('\'')
            || is_among(word, &JOINTS)
            || is_among(word, &["xor", "contains", "starts_with", "ends_with", "|"])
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
        Ok((items, "")) if is_word(text) && doubtful(&items, true).is_none() && items.iter().all(is_same) => {
            text.to_owned()
        }
        _ => Json::from(text).to_string(),
    }
}
