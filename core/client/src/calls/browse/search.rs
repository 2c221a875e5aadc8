//! Builds one page of a search for the keys whose names or values contain a text.
//!
//! The caller reads the keys in their order and passes each in. Servers and clients share this code, so their pages
//! agree.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use regex::bytes::{Regex, RegexBuilder};

use super::{KeyMatch, MAX_PAGE_BYTES, Scope, SearchKeysRequest, SearchKeysResponse, excerpt, page_limit};
use crate::error::{Error, Result};

/// Maximum length of the text to find.
pub const MAX_TEXT_BYTES: usize = 256;

/// A page ends when this many bytes have been searched.
const MAX_SEARCHED_BYTES: usize = 32 << 20;

/// The cost of visiting a key, expressed as searched bytes.
const KEY_COST_BYTES: usize = 128;

/// A page that is being filled from keys in their order.
#[derive(Debug)]
pub struct Search {
    /// The pattern for names, or `None` if they are not searched.
    name_pattern: Option<Regex>,
    /// The same for values. It also matches the text where JSON has escaped some of its characters.
    value_pattern: Option<Regex>,
    max_matches: usize,
    searched_bytes: usize,
    /// The size of the matches so far, which limits the size of the response.
    found_bytes: usize,
    /// The result so far, without a header and a revision.
    pub page: SearchKeysResponse,
}

impl Search {
    /// Starts an empty page.
    ///
    /// # Errors
    /// Fails if the text is empty or too long, or if the scope is unknown.
    pub fn new(request: &SearchKeysRequest) -> Result<Search> {
        let text = &request.text;
        if text.is_empty() || text.len() > MAX_TEXT_BYTES {
            return Err(Error::invalid(
                cause!("the text to find has {} bytes", text.len())
                    .hint(format!("give 1 to {MAX_TEXT_BYTES}")),
            ));
        }
        let scope = Scope::try_from(request.scope)
            .map_err(|_| Error::invalid(format!("the scope {} is unknown", request.scope)))?;

        let ignores_case = !request.case_sensitive;
        let compile = |pattern: String| {
            let regex = RegexBuilder::new(&pattern).case_insensitive(ignores_case).build();
            regex.map_err(|error| Error::invalid(format!("cannot search for this text: {error}")))
        };
        let name_pattern = match scope {
            Scope::Values => None,
            _ => Some(compile(regex::escape(text))?),
        };
        let value_pattern = match scope {
            Scope::Names => None,
            _ => Some(compile(
                text.chars()
                    .map(|character| pattern_with_json_escapes(character, ignores_case))
                    .collect(),
            )?),
        };

        Ok(Search {
            name_pattern,
            value_pattern,
            max_matches: page_limit(request.limit),
            searched_bytes: 0,
            found_bytes: 0,
            page: SearchKeysResponse::default(),
        })
    }

    /// Searches one key. If the page is complete, it only makes the key the cursor for the next page, and returns
    /// `Break`.
    pub fn visit(&mut self, key: &[u8], value: &[u8], mod_revision: i64) -> ControlFlow<()> {
        if self.page.matches.len() >= self.max_matches
            || self.searched_bytes >= MAX_SEARCHED_BYTES
            || self.found_bytes >= MAX_PAGE_BYTES
        {
            self.page.cursor = Bytes::copy_from_slice(key);
            return ControlFlow::Break(());
        }

        self.searched_bytes += KEY_COST_BYTES + key.len();
        let in_name = self
            .name_pattern
            .as_ref()
            .is_some_and(|pattern| pattern.is_match(key));
        let mut in_value = None;
        // An encrypted value is not searched.
        if let Some(pattern) = &self.value_pattern
            && !cfgstore_seal::is_envelope(value)
        {
            self.searched_bytes += value.len();
            in_value = pattern
                .find(value)
                .map(|found| excerpt::describe_match(value, found.range()));
        }

        if in_name || in_value.is_some() {
            self.found_bytes += key.len() + in_value.as_ref().map_or(0, prost::Message::encoded_len);
            self.page.matches.push(KeyMatch {
                key: Bytes::copy_from_slice(key),
                mod_revision,
                in_name,
                in_value,
            });
        }
        ControlFlow::Continue(())
    }
}

/// Returns a regex that matches a character or any of its JSON escapes: for `/`, also `\/` and `\u002f`. ASCII letters
/// and digits get no alternatives, because no usual encoder escapes them, and the search is then much faster.
fn pattern_with_json_escapes(character: char, ignores_case: bool) -> String {
    if character.is_ascii_alphanumeric() {
        return character.to_string();
    }

    // Some characters have a short escape, such as `\n`.
    let mut patterns = Vec::new();
    let short_escapes = "\"\\/\x08\x0c\n\r\t".chars().zip("\"\\/bfnrt".chars());
    for (_, letter) in short_escapes.filter(|&(escaped, _)| escaped == character) {
        patterns.push(regex::escape(&format!("\\{letter}")));
    }

    // Any character may be written as `\uXXXX`. A case-insensitive regex does not know that `\u00e4` (ä) and `\u00c4`
    // (Ä) are one letter, so the escape of each case is listed.
    let mut cases = BTreeSet::from([character]);
    if ignores_case {
        let upper = single_char(character.to_uppercase()).unwrap_or(character);
        cases.extend([upper].into_iter().chain(single_char(upper.to_lowercase())));
        cases.extend(single_char(character.to_lowercase()));
    }
    for case in cases {
        let escape = |unit: &u16| format!(r"\\u(?i:{unit:04x})");
        patterns.push(case.encode_utf16(&mut [0; 2]).iter().map(escape).collect());
    }

    patterns.push(regex::escape(&character.to_string()));
    format!("(?:{})", patterns.join("|"))
}

/// Returns the character if there is exactly one. A change of case can give several, as `SS` for `ß`.
fn single_char(mut characters: impl Iterator<Item = char>) -> Option<char> {
    match (characters.next(), characters.next()) {
        (Some(character), None) => Some(character),
        _ => None,
    }
}
