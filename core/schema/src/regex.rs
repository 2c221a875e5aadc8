//! The subset of ECMA-262 regular expressions that can be matched in linear time.

mod rewrite;

use std::fmt::Write;

/// Maximum total size of a schema's compiled regular expressions, in KiB.
pub(crate) const MAX_REGEX_KIB: u64 = 1024;

/// A compiled regular expression.
pub(crate) struct Regex {
    /// Expressions, each with whether a text must match it or must not.
    conditions: Vec<(regex::Regex, bool)>,
    /// Approximate compiled size in KiB. The worst-case time per character is proportional to it.
    pub kib: u64,
    /// The original expression.
    pub source: Box<str>,
}

/// The reason an expression cannot be compiled.
pub(crate) enum RegexError {
    TooLarge,
    Fault(String),
}

impl Regex {
    /// Compiles `source` if its program takes at most `limit_kib`.
    pub fn compile(source: &str, limit_kib: u64) -> Result<Regex, RegexError> {
        Regex::of_conditions(source, vec![(source.to_owned(), true)], limit_kib)
    }

    /// Like [`compile`](Regex::compile), but also reads leading look-aheads, and unescaped braces and hyphens.
    pub fn compile_extended(source: &str, limit_kib: u64) -> Result<Regex, RegexError> {
        Regex::of_conditions(source, rewrite::split_lookaheads(source), limit_kib)
    }

    fn of_conditions(
        source: &str,
        conditions: Vec<(String, bool)>,
        limit_kib: u64,
    ) -> Result<Regex, RegexError> {
        let mut all = Regex {
            conditions: Vec::new(),
            kib: 0,
            source: source.into(),
        };
        for (expression, expected) in conditions {
            let (regex, kib) = build(&expression, limit_kib.saturating_sub(all.kib))?;
            all.conditions.push((regex, expected));
            all.kib += kib;
        }
        Ok(all)
    }

    /// Returns whether it matches anywhere in `text`.
    pub fn is_match(&self, text: &str) -> bool {
        self.conditions
            .iter()
            .all(|(regex, expected)| regex.is_match(text) == *expected)
    }

    /// Returns the worst-case cost of matching `text`.
    pub fn steps(&self, text: &str) -> u64 {
        self.conditions.len() as u64 + text.len() as u64 * self.kib
    }
}

/// Compiles one expression, and returns it with its size in KiB.
fn build(source: &str, limit_kib: u64) -> Result<(regex::Regex, u64), RegexError> {
    let translated = translate(source).map_err(|fault| RegexError::Fault(fault.to_owned()))?;
    // The library does not report sizes, so find the smallest power-of-two limit that succeeds.
    let mut kib = 1;
    while kib < 2 * limit_kib {
        let compiled = regex::RegexBuilder::new(&translated)
            .size_limit(kib.min(limit_kib) as usize * 1024)
            .dfa_size_limit(256 * 1024)
            .nest_limit(64)
            .build();
        match compiled {
            Ok(regex) => return Ok((regex, kib)),
            Err(regex::Error::CompiledTooBig(_)) => kib *= 2,
            Err(error) => return Err(RegexError::Fault(one_line(&error))),
        }
    }
    Err(RegexError::TooLarge)
}

/// Extracts the description from the last line of the library's multi-line error.
fn one_line(error: &regex::Error) -> String {
    let text = error.to_string();
    let last = text.lines().last().unwrap_or_default();
    let fault = last.trim().trim_start_matches("error: ");
    if fault.contains("look-around") || fault.contains("backreferences") {
        format!("{fault}, as they can take exponential time")
    } else {
        fault.to_owned()
    }
}

const SPACE: &str = r"\t\n\x0B\x0C\r\x20\u00A0\u1680\u2000-\u200A\u2028\u2029\u202F\u205F\u3000\uFEFF";
const DOT: &str = r"[^\n\r\u2028\u2029]";

/// Translates ECMA-262 syntax to that of the `regex` crate.
fn translate(source: &str) -> Result<String, &'static str> {
    let mut out = String::with_capacity(source.len() + 16);
    let mut chars = source.chars().peekable();
    let mut in_class = false;
    while let Some(char) = chars.next() {
        match char {
            '\\' => {
                let escaped = chars.next().ok_or("it ends with a \"\\\"")?;
                match (escaped, in_class) {
                    ('d', false) => out.push_str("[0-9]"),
                    ('d', true) => out.push_str("0-9"),
                    ('D', _) => out.push_str("[^0-9]"),
                    ('w', false) => out.push_str("[0-9A-Za-z_]"),
                    ('w', true) => out.push_str("0-9A-Za-z_"),
                    ('W', _) => out.push_str("[^0-9A-Za-z_]"),
                    ('s', false) => out.extend(["[", SPACE, "]"]),
                    ('s', true) => out.push_str(SPACE),
                    ('S', _) => out.extend(["[^", SPACE, "]"]),
                    ('b', false) => out.push_str(r"(?-u:\b)"),
                    ('b', true) => out.push_str(r"\x08"),
                    ('0', _) => out.push_str(r"\x00"),
                    ('c', _) => {
                        let letter = chars.next().filter(char::is_ascii_alphabetic);
                        let letter = letter.ok_or("a letter must follow \"\\c\"")?;
                        // Writing to a string can't fail.
                        let _ = write!(out, r"\x{:02x}", letter as u32 % 32);
                    }
                    // The library gives these escapes a meaning that they do not have in ECMA-262.
                    ('A' | 'z' | 'Z' | 'a' | 'x' | 'U' | '<' | '>', _)
                        if escaped != 'x' || !hex_follows(&chars) =>
                    {
                        return Err("it has an escape that ECMA-262 does not define");
                    }
                    _ => out.extend(['\\', escaped]),
                }
            }
            '[' if in_class => out.push_str(r"\["),
            '[' => {
                in_class = true;
                out.push('[');
                if chars.next_if_eq(&'^').is_some() {
                    out.push('^');
                }
                if chars.peek() == Some(&']') {
                    return Err("it has an empty class");
                }
            }
            ']' if in_class => {
                in_class = false;
                out.push(']');
            }
            '&' | '~' if in_class => out.extend(['\\', char]),
            '-' if in_class && chars.peek() == Some(&'-') => {
                return Err("it has \"--\" in a class; write \"\\-\" for a hyphen");
            }
            '.' if !in_class => out.push_str(DOT),
            char => out.push(char),
        }
    }
    Ok(out)
}

fn hex_follows(chars: &std::iter::Peekable<std::str::Chars<'_>>) -> bool {
    let mut ahead = chars.clone();
    let mut hex = || ahead.next().is_some_and(|char| char.is_ascii_hexdigit());
    hex() && hex()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn regex(source: &str) -> Regex {
        match Regex::compile(source, MAX_REGEX_KIB) {
            Ok(regex) => regex,
            Err(RegexError::Fault(fault)) => panic!("{source}: {fault}"),
            Err(RegexError::TooLarge) => panic!("{source}: too large"),
        }
    }

    #[test]
    fn matching_follows_ecma_262() {
        for (source, text, expected) in [
            ("^a", "ba", false),
            ("a", "bab", true),
            (r"^\d+$", "12", true),
            (r"^\d+$", "\u{0663}", false),
            (r"^\w$", "é", false),
            (r"^[\w.-]+$", "a.b-c_1", true),
            (r"^\s$", "\u{FEFF}", true),
            (r"^[^\s]$", "\u{00A0}", false),
            (r"^\S+$", "ab", true),
            (r"^[\D]$", "a", true),
            ("^.$", "\u{2028}", false),
            ("^.$", "é", true),
            (r"^a\/b$", "a/b", true),
            (r"^\cA\x41\u0042$", "\u{1}AB", true),
            ("^[[&&~~]+$", "[&~", true),
            (r"^[\b]$", "\u{8}", true),
            (r"\bfoo\b", "a foo b", true),
            (r"^\p{L}+$", "été", true),
            ("a$", "a\n", false),
            (
                "^(?:25[0-5]|2[0-4]\\d|1?\\d?\\d)(?:\\.\\d{1,3}){3}$",
                "10.0.0.1",
                true,
            ),
        ] {
            assert_eq!(regex(source).is_match(text), expected, "{source} on {text:?}");
        }
    }

    #[test]
    fn unsupported_syntax_is_refused() {
        for source in [
            "(", "a{2,1}", "(?=a)", "(?<!a)b", r"(a)\1", r"\Z", "[]", "[^]", "[!--]", "a\\", r"\x4", r"\c1",
        ] {
            let refused = matches!(Regex::compile(source, MAX_REGEX_KIB), Err(RegexError::Fault(_)));
            assert!(refused, "{source}");
        }
        let Err(RegexError::Fault(fault)) = Regex::compile("(?=a)", MAX_REGEX_KIB) else {
            panic!("a look-ahead was accepted");
        };
        assert!(fault.contains("exponential time"), "{fault}");
    }

    #[test]
    fn compiled_size_is_bounded_and_known() {
        assert!(matches!(
            Regex::compile("((a{100}){100}){100}", MAX_REGEX_KIB),
            Err(RegexError::TooLarge)
        ));
        assert!(regex("^[a-z]+$").kib <= 2);
        assert!(regex("^.{1,255}$").kib > 16);
    }
}
