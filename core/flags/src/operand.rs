//! Reads and writes the values in a typed condition of a flag, such as `DE,AT` in `country in DE,AT`.
//!
//! Quotes are optional. So this file also decides where an unquoted value ends, and which ones are ambiguous.

use serde_json::Value as Json;

use crate::wording::ConditionError;

pub(crate) const LIST_OPERATORS: [&str; 4] = ["in", "not in", "contains", "not contains"];
/// The words with which people join two conditions.
const CONJUNCTIONS: [&str; 4] = ["and", "&&", "or", "||"];
const JSON_KEYWORDS: [&str; 3] = ["true", "false", "null"];

/// A value without its quotes.
pub(crate) struct Literal {
    pub text: String,
    pub is_quoted: bool,
}

impl Literal {
    /// Returns the number, boolean or null that an unquoted value spells.
    pub fn scalar(&self) -> Option<Json> {
        if self.is_quoted || self.text.starts_with(['[', '{']) {
            return None;
        }
        serde_json::from_str(&self.text).ok()
    }

    pub fn number(&self) -> Option<Json> {
        self.scalar().filter(Json::is_number)
    }
}

/// Splits off the first word.
pub(crate) fn split_first_word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    text.split_at(text.find(char::is_whitespace).unwrap_or(text.len()))
}

/// Returns whether a word is one of the keywords, in any case.
pub(crate) fn is_keyword(word: &str, keywords: &[&str]) -> bool {
    keywords.iter().any(|keyword| keyword.eq_ignore_ascii_case(word))
}

/// Splits off a leading string. Double quotes have JSON's escapes, and single quotes have none.
pub(crate) fn split_quoted_string(text: &str) -> Option<(String, &str)> {
    if let Some(inner) = text.strip_prefix('\'') {
        return inner
            .split_once('\'')
            .map(|(string, rest)| (string.to_owned(), rest));
    }
    if !text.starts_with('"') {
        return None;
    }

    let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
    let string = strings.next()?.ok()?;
    Some((string, &text[strings.byte_offset()..]))
}

/// Returns whether a text starts with `and` or `or`, an attribute and an operator. Otherwise such a word is part of a
/// value, as in `Trinidad and Tobago`.
fn starts_further_condition(text: &str) -> bool {
    let (conjunction, rest) = split_first_word(text);
    if !is_keyword(conjunction, &CONJUNCTIONS) {
        return false;
    }

    // An unquoted attribute is searched for an operator below, as in `plan=pro`. A quoted one is not, so it is replaced
    // by the empty text.
    let (attribute, rest) = match split_quoted_string(rest.trim_start()) {
        Some((_, rest)) => ("", rest),
        None => split_first_word(rest),
    };
    let (operator, value) = match split_first_word(rest) {
        (not, rest) if is_keyword(not, &["not"]) => split_first_word(rest),
        other => other,
    };
    let operator = operator.to_ascii_lowercase();
    // This reduces `version>=` to `>=`, and `!=` to `=`.
    let symbol = operator.trim_start_matches("version").trim_start_matches('!');
    let is_operator = symbol.starts_with(['=', '<', '>', '^', '~'])
        || !value.is_empty() && is_keyword(&operator, &["in", "contains", "starts_with", "ends_with"]);

    // `plan=pro` is a condition too, which only lacks its spaces. But in `Trinidad and Tobago,Peru`, the comma shows
    // that the list goes on.
    match attribute.find([',', '=', '<', '>']) {
        Some(at) => at > 0 && !attribute[at..].starts_with(','),
        None => is_operator,
    }
}

fn ends_condition(rest: &str) -> bool {
    rest.trim_start().is_empty() || starts_further_condition(rest)
}

/// Splits off one value, or a list with commas. Brackets are syntax only around a whole list.
pub(crate) fn parse_values(text: &str, is_list: bool) -> Result<(Vec<Literal>, &str), ConditionError> {
    let text = text.trim_start();
    let bracketed = if is_list { split_bracketed_list(text) } else { None };
    let (items, rest) = bracketed.unwrap_or_else(|| split_literals(text, None));
    check_values(&items, is_list)?;
    Ok((items, rest))
}

/// Splits off a list in `[ ]` or `( )`, if the condition ends after it.
fn split_bracketed_list(text: &str) -> Option<(Vec<Literal>, &str)> {
    let (inner, closer) = match text.strip_prefix('[') {
        Some(inner) => (inner, ']'),
        None => (text.strip_prefix('(')?, ')'),
    };
    let (items, rest) = split_literals(inner, Some(closer));
    let rest = rest.strip_prefix(closer)?;
    if !ends_condition(rest) {
        return None;
    }

    // Analytics tools have values such as `(direct)`, so parentheses around one unquoted text belong to the value.
    let is_one_bare_text = items.len() == 1 && !items[0].is_quoted && items[0].number().is_none();
    if closer == ')' && is_one_bare_text {
        return None;
    }
    Some((items, rest))
}

/// Returns the texts of the values that have no quotes.
fn unquoted_texts(items: &[Literal]) -> impl Iterator<Item = &str> {
    let literals = items.iter().filter(|literal| !literal.is_quoted);
    literals.map(|literal| literal.text.as_str())
}

/// Refuses values that cannot be what their author meant.
fn check_values(items: &[Literal], is_list: bool) -> Result<(), ConditionError> {
    if unquoted_texts(items).any(str::is_empty) {
        return Err(ConditionError::MissingValue);
    }

    if is_list {
        let is_odd = |text: &&str| text.contains(['"', '\n']) || JSON_KEYWORDS.contains(text);
        if let Some(text) = unquoted_texts(items).find(is_odd) {
            return Err(ConditionError::AmbiguousListItem {
                text: text.to_owned(),
            });
        }
    } else if items.len() > 1
        || unquoted_texts(items).any(|text| text.contains(" and ") || text.contains(" or "))
    {
        return Err(ConditionError::SeveralValues);
    }
    Ok(())
}

/// Splits off one or more values with commas between them. `closer` is the bracket that would end the list.
fn split_literals(mut text: &str, closer: Option<char>) -> (Vec<Literal>, &str) {
    let mut items = Vec::new();
    loop {
        let (item, rest) = split_literal(text.trim_start(), closer);
        items.push(item);
        match rest.trim_start().strip_prefix(',') {
            Some(next) => text = next,
            None => return (items, rest.trim_start()),
        }
    }
}

/// Splits off one value. Quotes are syntax only around a whole value. So `'a b'` is the text `a b`, while `'a'b` keeps
/// its quotes.
fn split_literal(text: &str, closer: Option<char>) -> (Literal, &str) {
    let is_separator = |c: char| c == ',' || Some(c) == closer;
    if let Some((text, rest)) = split_quoted_string(text)
        && (rest.trim_start().starts_with(is_separator) || ends_condition(rest))
    {
        let literal = Literal {
            text,
            is_quoted: true,
        };
        return (literal, rest);
    }

    let is_end = |&(at, c): &(usize, char)| {
        // Looking ahead only once for each run of spaces keeps the work linear.
        let ends_word = c.is_whitespace() && !text[..at].ends_with(char::is_whitespace);
        is_separator(c) || (ends_word && starts_further_condition(&text[at..]))
    };
    let end = text.char_indices().find(is_end).map_or(text.len(), |(at, _)| at);
    let (bare, rest) = text.split_at(end);
    let literal = Literal {
        text: bare.trim_end().to_owned(),
        is_quoted: false,
    };
    (literal, rest)
}

/// Returns the first unquoted value that may not be meant as one string.
pub(crate) fn find_ambiguous_value(items: &[Literal], is_list: bool) -> Option<&str> {
    unquoted_texts(items).find(|text| {
        // A list of one item, such as `DE;AT` or `1..5`, was probably meant to have several.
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
            || is_keyword(word, &CONJUNCTIONS)
            || is_keyword(word, &["xor", "contains", "starts_with", "ends_with", "|"])
    };
    let has_odd_start = text.starts_with([
        '\'', '`', '‘', '’', '“', '”', '„', '«', '[', '(', '{', '=', '<', '>', '!', '*',
    ]);
    let has_odd_end = text.ends_with(['\'', ';', '*']);
    let has_odd_letter = text.contains(|c: char| c == '"' || c.is_control());
    let has_unpaired_bracket = text.matches(['[', '(', '{']).count() != text.matches([']', ')', '}']).count();
    let has_operator = text.contains("&&")
        || text.contains("||")
        || (text.contains(char::is_whitespace) && text.split_whitespace().any(is_operator));
    // Other languages write `True`, `NULL` or `None`.
    let is_foreign_constant =
        (is_keyword(text, &JSON_KEYWORDS) && !JSON_KEYWORDS.contains(&text)) || text == "None";

    has_odd_start
        || has_odd_end
        || has_odd_letter
        || has_unpaired_bracket
        || has_operator
        || is_foreign_constant
}

/// Returns whether a terminal shows the text as one word, without escapes.
pub(crate) fn is_printable_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_alphanumeric() || c.is_ascii_graphic())
}

/// Writes a string so that [`parse_values`] returns it, alone or in a list. Digits get quotes unless they
/// `may_be_number`.
pub(crate) fn format_value(text: &str, may_be_number: bool) -> String {
    let is_same = |item: &Literal| item.text == text && (may_be_number || item.scalar().is_none());
    // The text needs no quotes if it reads back unchanged and without a warning, even by the stricter rules of a list.
    let is_list = true;
    match parse_values(text, is_list) {
        Ok((items, ""))
            if is_printable_word(text)
                && find_ambiguous_value(&items, is_list).is_none()
                && items.iter().all(is_same) =>
        {
            text.to_owned()
        }
        _ => Json::from(text).to_string(),
    }
}
