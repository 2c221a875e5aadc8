//! JSON Schema's patterns have JavaScript's syntax, of which the `regex` crate lacks some parts. This file rewrites the
//! two that are common in schemas: look-aheads at the start, as in `^(?!admin)\w+$`, and braces and hyphens without an
//! escape.

/// Splits `source` into expressions that a text must match (`true`) or must not match (`false`).
///
/// A look-ahead directly after a leading `^` tests one fixed position, so it is an expression of its own and matching
/// stays linear. Any other look-around remains in the result. For example, `^(?!admin)\w+$` gives `^(?:admin)`, which
/// must not match, and `^\w+$`, which must.
pub(super) fn split_lookaheads(source: &str) -> Vec<(String, bool)> {
    let tokens = tokenize(source);
    let whole = || vec![(tokens.concat(), true)];
    let ["^", after @ ..] = &tokens[..] else {
        return whole();
    };

    let mut rest = after;
    let mut conditions = Vec::new();
    while let ["(", "?", kind @ ("=" | "!"), inside @ ..] = rest {
        let Some(end) = find_outside_groups(inside, ")") else {
            return whole();
        };
        conditions.push((format!("^(?:{})", inside[..end].concat()), *kind == "="));
        rest = &inside[end + 1..];
    }

    // The pattern stays whole if a quantifier follows the look-ahead, as in `^(?!a)?b`, or if it has an alternative to
    // which the look-ahead does not apply, as in `^(?!a)b|c`.
    let is_repeated = rest
        .first()
        .is_some_and(|token| token.starts_with(['*', '+', '?', '{']));
    if is_repeated || find_outside_groups(rest, "|").is_some() {
        return whole();
    }
    conditions.push((format!("^{}", rest.concat()), true));
    conditions
}

/// Returns the position of the first `wanted` that is in no group `(…)` and no character class `[…]`.
fn find_outside_groups(tokens: &[&str], wanted: &str) -> Option<usize> {
    let mut depth = 0_usize;
    let mut in_class = false;
    tokens.iter().position(|token| {
        let is_found = !in_class && depth == 0 && *token == wanted;
        match (*token, in_class) {
            ("[", false) | ("]", true) => in_class = !in_class,
            ("(", false) => depth += 1,
            (")", false) => depth = depth.saturating_sub(1),
            _ => {}
        }
        is_found
    })
}

/// Splits `source` into characters, escapes and counted repetitions such as `{2,3}`. JavaScript takes a brace that
/// starts no repetition (`a{b`), and a hyphen beside a class (`[\w-.]`), for plain characters. The `regex` crate does
/// not, so they are escaped here.
fn tokenize(source: &str) -> Vec<&str> {
    let is_shorthand_class = |text: &str| {
        matches!(
            text.as_bytes(),
            [b'\\', b'd' | b'D' | b'w' | b'W' | b's' | b'S', ..]
        )
    };

    let mut tokens = Vec::new();
    let mut rest = source;
    let mut in_class = false;
    while let Some(first) = rest.chars().next() {
        let length = match first {
            '\\' if matches!(rest.as_bytes(), [_, b'p' | b'P' | b'u', b'{', ..]) => {
                rest.find('}').map_or(rest.len(), |end| end + 1)
            }
            '\\' => 1 + rest[1..].chars().next().map_or(0, char::len_utf8),
            '{' if !in_class => repetition_length(rest).unwrap_or(1),
            _ => first.len_utf8(),
        };
        let token;
        (token, rest) = rest.split_at(length);
        let toggles_class = if in_class { "]" } else { "[" };
        if token == toggles_class {
            in_class = !in_class;
        }

        let is_beside_shorthand =
            || is_shorthand_class(rest) || tokens.last().is_some_and(|last: &&str| is_shorthand_class(last));
        let escaped = match token {
            "{" => r"\{",
            "-" if in_class && is_beside_shorthand() => r"\-",
            token => token,
        };
        tokens.push(escaped);
    }
    tokens
}

/// Returns the length of the `{n}`, `{n,}` or `{n,m}` at the start of `text`.
fn repetition_length(text: &str) -> Option<usize> {
    let is_digit = |char: char| char.is_ascii_digit();
    let rest = text[1..].strip_prefix(is_digit)?.trim_start_matches(is_digit);
    let rest = rest
        .strip_prefix(',')
        .unwrap_or(rest)
        .trim_start_matches(is_digit);
    Some(text.len() - rest.strip_prefix('}')?.len())
}
