//! Decides which parts of a line of PHP an error message may show. Code and the names of settings help to find the
//! mistake, but any value or comment may hold a secret.

use std::ops::Range;

use super::KEYWORDS;
use super::tokens::{Token, TokenKind, WORD_OPERATORS, token_at_offset, tokenize};

/// Returns for each byte of a line whether it is code or the name of a setting, and not a value or a comment. `line` is
/// a range of bytes in the file's text.
///
/// Returns `None` unless the file looks well-formed, because a stray quote makes a secret look like code.
pub(crate) fn classify_code_bytes(text: &str, line: Range<usize>) -> Option<Vec<bool>> {
    let tokens = tokenize(text).ok()?;
    let mut is_code = vec![false; line.len()];
    // This takes a range of the whole text, and ignores what is outside the line.
    let mut show = |bytes: Range<usize>| {
        let [start, end] = [bytes.start, bytes.end].map(|at| at.clamp(line.start, line.end) - line.start);
        is_code[start..end].fill(true);
    };

    let tag_start = text.find('<')?;
    show(0..tag_start + "<?php".len());

    // At the start of each round, this still refers to the previous token.
    let mut is_shown = true;
    for (at, token) in tokens.iter().enumerate() {
        // A token that directly follows a hidden one may be the rest of a password such as p@$s.
        let continues_hidden =
            !is_shown && token_at_offset(&tokens, at, -1).end() == token.start && !token.is_any_of(", ; ) ]");
        is_shown = !continues_hidden && is_code_or_name(&tokens, at);

        // The white space around a token is always shown, and so are the quotes of a hidden string.
        let quote_bytes = usize::from(token.text.starts_with(['\'', '"']));
        let shown_bytes = if is_shown { token.text.len() } else { quote_bytes };
        let space_start = text[..token.start].trim_ascii_end().len();
        let space_end = text.len() - text[token.end()..].trim_ascii_start().len();
        show(space_start..token.start + shown_bytes);
        show(token.end() - shown_bytes..space_end);
    }
    Some(is_code)
}

/// Returns whether the token at `at` is certainly code or the name of a setting.
fn is_code_or_name(tokens: &[Token], at: usize) -> bool {
    let token = tokens[at];
    let [two_before, before, next] = [-2, -1, 1].map(|distance| token_at_offset(tokens, at, distance));
    match token.kind {
        // A long text with digits may be an API token, even if it is the key of an array.
        TokenKind::Literal if token.text.len() > 16 && token.text.matches(char::is_numeric).count() > 2 => {
            false
        }
        TokenKind::Literal => {
            let is_key = next.is_any_of("=>");
            let is_name_argument = before.is_any_of("(") && two_before.is_any_of("define defined getenv env");
            let is_index = before.is_any_of("[")
                && (two_before.kind == TokenKind::Variable || two_before.is_any_of("]"));
            is_key || is_name_argument || is_index
        }
        // A word that is no function, class or keyword may be a password whose quotes were forgotten.
        TokenKind::Word | TokenKind::Member => {
            let known_words = [KEYWORDS, WORD_OPERATORS, "const else use __DIR__ __FILE__"];
            next.is_any_of("( ::") || known_words.iter().any(|words| token.is_any_of(words))
        }
        TokenKind::Variable | TokenKind::Symbol => true,
    }
}
