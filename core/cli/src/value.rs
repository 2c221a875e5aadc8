//! Formats values for output.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
pub use cfgstore_client::shell_word as quoted;
use cfgstore_common::{is_unprintable, printable};
use serde_json::value::RawValue;

/// Converts bytes to JSON. Also returns the name of the encoding if they were not JSON already.
pub fn to_json(bytes: &[u8]) -> (Box<RawValue>, Option<&'static str>) {
    if let Some(json) = compact_json(bytes).and_then(|text| RawValue::from_string(text).ok()) {
        return (json, None);
    }
    let (text, encoding) = to_text(bytes);
    // A string can always be written as JSON.
    let json = serde_json::value::to_raw_value(text.as_ref()).unwrap_or_else(|_| RawValue::NULL.to_owned());
    (json, Some(encoding))
}

/// Returns the bytes as UTF-8 text or as base64, with the name of the encoding.
pub fn to_text(bytes: &[u8]) -> (Cow<'_, str>, &'static str) {
    match std::str::from_utf8(bytes) {
        Ok(text) => (text.into(), "text"),
        Err(_) => (STANDARD.encode(bytes).into(), "base64"),
    }
}

/// Formats bytes on one line, as compact JSON, escaped text or base64.
pub fn to_line(bytes: &[u8]) -> String {
    if let Some(json) = compact_json(bytes) {
        return printable(&json).into_owned();
    }
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains(is_unprintable) => text.to_owned(),
        Ok(text) => text.escape_debug().to_string(),
        Err(_) => format!("base64:{}", STANDARD.encode(bytes)),
    }
}

/// Removes insignificant whitespace without reformatting numbers. Returns `None` for invalid JSON.
fn compact_json(bytes: &[u8]) -> Option<String> {
    let json: &RawValue = serde_json::from_slice(bytes).ok()?;
    let (mut in_string, mut escaped) = (false, false);
    let compact = json.get().chars().filter(|&c| {
        let kept = in_string || !c.is_ascii_whitespace();
        match c {
            _ if escaped => escaped = false,
            '\\' if in_string => escaped = true,
            '"' => in_string = !in_string,
            _ => {}
        }
        kept
    });
    Some(compact.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(bytes: &[u8]) -> (String, Option<&'static str>) {
        let (json, encoding) = to_json(bytes);
        (json.get().to_owned(), encoding)
    }

    #[test]
    fn json_keeps_every_digit_and_loses_its_white_space() {
        assert_eq!(shown(b" { \"a b\" :\n 1.10 } "), ("{\"a b\":1.10}".into(), None));
        assert_eq!(
            shown(b"123456789012345678901234567890"),
            ("123456789012345678901234567890".into(), None)
        );
        assert_eq!(shown(br#""a \" b\\" "#), (r#""a \" b\\""#.into(), None));
    }

    #[test]
    fn other_values_report_their_encoding() {
        assert_eq!(
            shown(b"plain \"text\""),
            (r#""plain \"text\"""#.into(), Some("text"))
        );
        assert_eq!(shown(b""), ("\"\"".into(), Some("text")));
        assert_eq!(shown(&[0, 255]), ("\"AP8=\"".into(), Some("base64")));
    }

    #[test]
    fn lines_contain_no_control_characters() {
        assert_eq!(to_line(b"{\n \"a\": 1\n}"), "{\"a\":1}");
        assert_eq!(
            to_line("zwei\nZeilen \u{1b}[31m".as_bytes()),
            "zwei\\nZeilen \\u{1b}[31m"
        );
        assert_eq!(to_line("\"\u{9b}\u{7f}\"".as_bytes()), r#""\u009b\u007f""#);
        assert_eq!(to_line(&[255]), "base64:/w==");
    }
}
