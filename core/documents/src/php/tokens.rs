//! Splits any PHP code into tokens, also code that the parser refuses.
//!
//! The parser itself works on characters. Tokens serve to find the end and the effects of code that is skipped, and to
//! decide what an error message may show of a line.

use super::{is_one_of, is_whitespace, is_word_char, literals, skip_trivia};
use crate::error::ParseError;
use crate::scanner::Scanner;
use crate::wording::php::SyntaxError;

const MAX_TOKENS: usize = 200_000;
// These lists have spaces between their items. A symbol comes before those that are its prefix.
pub(super) const ASSIGNMENTS: &str = "**= ??= <<= >>= .= += -= *= /= %= |= &= ^= ++ -- =";
const OTHER_SYMBOLS: &str = "=== !== <=> ?-> ... == != <= >= => -> :: && ?>";
pub(super) const WORD_OPERATORS: &str = "and or xor as instanceof";

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum TokenKind {
    Variable,
    Word,
    /// A name after `->` or `::`, which is never a keyword.
    Member,
    /// A string or a number.
    Literal,
    #[default]
    Symbol,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Token<'a> {
    pub kind: TokenKind,
    pub text: &'a str,
    /// The offset in the file.
    pub start: usize,
    /// For an opening bracket, the distance in tokens to the closing one. Otherwise 0.
    pub distance_to_closer: usize,
    /// Whether the token belongs to a function or a closure, and so runs only when that is called.
    pub is_in_function: bool,
}

impl Token<'_> {
    /// Returns whether this is one of some keywords, functions or symbols, which are separated by spaces.
    pub fn is_any_of(self, words: &str) -> bool {
        matches!(self.kind, TokenKind::Word | TokenKind::Symbol)
            && is_one_of(self.text.trim_start_matches('\\'), words)
    }

    pub fn end(self) -> usize {
        self.start + self.text.len()
    }
}

/// Returns the token at a distance from `at`, or an empty one. For example, `near(tokens, at, -1)` is the previous
/// token.
pub(super) fn token_at_offset<'a>(tokens: &[Token<'a>], at: usize, distance: isize) -> Token<'a> {
    tokens
        .get(at.wrapping_add_signed(distance))
        .copied()
        .unwrap_or_default()
}

/// Returns the tokens of a file. Fails where a quote, a bracket or a semicolon is evidently missing.
pub(super) fn tokenize(text: &str) -> Result<Vec<Token<'_>>, ParseError> {
    let mut scanner = Scanner::new(text);
    scanner.take_while(is_whitespace);
    let first_word = scanner.take_while(|c| !is_whitespace(c));
    if !first_word.eq_ignore_ascii_case("<?php") {
        return Err(scanner.error(SyntaxError::MissingOpeningTag));
    }

    let mut tokens = Vec::<Token>::new();
    // These are the indexes of the tokens that have opened a bracket which is not closed yet.
    let mut open_brackets = Vec::<usize>::new();
    // This is true between the keyword `function` and the brace of its body.
    let mut awaits_body = false;
    loop {
        let start = skip_trivia(&mut scanner)?;
        let index = tokens.len();
        let last = token_at_offset(&tokens, index, -1);
        if scanner.peek().is_none() || last.text == "?>" {
            return match open_brackets.pop() {
                Some(_) if last.is_any_of("?>") => {
                    Err(scanner.error_at(last.start, SyntaxError::ClosingTagInBlock))
                }
                Some(at) => Err(scanner.error_at(tokens[at].start, SyntaxError::UnclosedBracket)),
                None => Ok(tokens),
            };
        }
        if index == MAX_TOKENS {
            return Err(scanner.error(SyntaxError::TooManyTokens { limit: MAX_TOKENS }));
        }

        let kind = match read_token(&mut scanner)? {
            TokenKind::Word if last.is_any_of("-> ?-> ::") => TokenKind::Member,
            kind => kind,
        };
        let token = Token {
            kind,
            text: &text[start..scanner.offset()],
            start,
            distance_to_closer: 0,
            is_in_function: awaits_body || open_brackets.last().is_some_and(|&at| tokens[at].is_in_function),
        };
        // Two operands in a row, as in `$a = 1 $b = 2;`, show that a semicolon is missing.
        let follows_operand = matches!(last.kind, TokenKind::Literal | TokenKind::Variable);
        if follows_operand && kind != TokenKind::Symbol && !token.is_any_of(WORD_OPERATORS) {
            return Err(scanner.error_at(start, SyntaxError::MissingSemicolon));
        }

        // In `f(function: 1)`, the keyword is only the name of an argument.
        let ends_header = token.is_any_of("{ ;") || (last.is_any_of("function") && token.text == ":");
        awaits_body = token.is_any_of("function") || (awaits_body && !ends_header);

        if token.is_any_of("( [ {") {
            open_brackets.push(index);
        } else if token.is_any_of(") ] }") {
            let fits = |&at: &usize| {
                matches!(
                    (tokens[at].text, token.text),
                    ("(", ")") | ("[", "]") | ("{", "}")
                )
            };
            let Some(opening) = open_brackets.pop().filter(fits) else {
                return Err(scanner.error_at(start, SyntaxError::UnmatchedBracket));
            };
            tokens[opening].distance_to_closer = index - opening;
        }
        tokens.push(token);
    }
}

/// Consumes one token, and returns its kind.
fn read_token(scanner: &mut Scanner) -> Result<TokenKind, ParseError> {
    let start = scanner.offset();
    if skip_literal(scanner)? {
        return Ok(TokenKind::Literal);
    }
    if scanner.eat("$") {
        let name = scanner.take_while(is_word_char);
        return Ok(if name.is_empty() {
            TokenKind::Symbol
        } else {
            TokenKind::Variable
        });
    }
    if !scanner.take_while(|c| is_word_char(c) || c == '\\').is_empty() {
        return Ok(TokenKind::Word);
    }

    // The most common symbols begin no longer one, which saves the search.
    let may_be_long = !scanner.rest().starts_with([';', ',', '(', ')', '[', ']']);
    let mut long_symbols = OTHER_SYMBOLS.split(' ').chain(ASSIGNMENTS.split(' '));
    if may_be_long && long_symbols.any(|symbol| scanner.eat(symbol)) {
        return Ok(TokenKind::Symbol);
    }
    match scanner.next() {
        Some(c) if c.is_ascii_punctuation() => Ok(TokenKind::Symbol),
        _ => Err(scanner.error_at(start, SyntaxError::UnexpectedCharacter)),
    }
}

/// Consumes a string or a number if one comes next, and returns whether one did.
fn skip_literal(scanner: &mut Scanner) -> Result<bool, ParseError> {
    let start = scanner.offset();
    let rest = scanner.rest();
    if rest.starts_with('\'') {
        literals::parse_quoted(scanner)?;
    } else if rest.starts_with("<<<") {
        literals::parse_heredoc(scanner, |scanner, _| skip_string_element(scanner))?;
    } else if scanner.eat("\"") || scanner.eat("`") {
        let quote = &rest[..1];
        while !scanner.eat(quote) {
            if scanner.peek().is_none() {
                return Err(scanner.error_at(start, SyntaxError::UnclosedString));
            }
            skip_string_element(scanner)?;
        }
    } else if rest.starts_with(|c: char| c.is_ascii_digit()) {
        scanner.take_while(is_word_char);
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// Consumes a character, an escape or a `{$variable}` of a string. Other code in braces is refused, because it could
/// assign something.
fn skip_string_element(scanner: &mut Scanner) -> Result<(), ParseError> {
    let start = scanner.offset();
    if scanner.eat("{$") || scanner.eat("${") {
        let code = scanner.take_while(|c| is_word_char(c) || "$[]'\"->.".contains(c));
        // Simple lookups such as `{$a['b']}` and `{$a->b()}` pass. A `--` could decrement a variable.
        let is_closed = ['\'', '"']
            .iter()
            .all(|&quote| code.matches(quote).count().is_multiple_of(2));
        if !(scanner.eat("}") || scanner.eat("()}")) || !is_closed || code.contains("--") {
            return Err(scanner.error_at(start, SyntaxError::CodeInString));
        }
    } else if scanner.next() == Some('\\') && scanner.peek() != Some('\n') {
        scanner.next();
    }
    Ok(())
}

/// Returns the number of tokens in the first statement, with all its branches. Returns `None` if it has no end.
pub(super) fn statement_length(tokens: &[Token]) -> Option<usize> {
    let mut at = 0;
    // This counts the open blocks of the form `if (…): … endif;`.
    let mut colon_blocks = 0;
    let mut has_do = false;
    loop {
        // Each round passes one token, or one pair of brackets with all that is in it.
        let before = token_at_offset(tokens, at, -1);
        let token = *tokens.get(at)?;
        at += token.distance_to_closer + 1;
        let next = token_at_offset(tokens, at, 0);

        has_do |= token.is_any_of("do");
        if before.is_any_of("if while for foreach switch declare")
            && token.is_any_of("(")
            && next.is_any_of(":")
        {
            colon_blocks += 1;
        }
        if token.is_any_of("endif endwhile endfor endforeach endswitch enddeclare") {
            colon_blocks -= 1;
        }

        // Braces end a statement unless an operator follows, as it may after a closure or `match`.
        let ends_block =
            token.is_any_of("{") && (next.kind != TokenKind::Symbol || matches!(next.text, "" | "}"));
        let goes_on = next.is_any_of("else elseif catch finally")
            || next.is_any_of(WORD_OPERATORS)
            || (has_do && next.is_any_of("while"));
        if (token.is_any_of("; ?>") || ends_block) && colon_blocks == 0 && !goes_on {
            // A closing tag ends the statement, but is not a part of it.
            return Some(at - usize::from(token.is_any_of("?>")));
        }
    }
}

/// Returns the number of tokens in the first item of an array. Returns `None` if it has no end.
pub(super) fn item_length(tokens: &[Token]) -> Option<usize> {
    let mut at = 0;
    while !tokens.get(at)?.is_any_of(", ) ]") {
        at += tokens[at].distance_to_closer + 1;
    }
    Some(at)
}
