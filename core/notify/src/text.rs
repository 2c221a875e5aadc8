//! Formats messages as human-readable text.

use cfgstore_client::KeyDifference;
use cfgstore_write_warnings::mask_likely_secrets;

use crate::message::{Change, Message};
use crate::redact::RedactedValue;
use crate::rule::Kind;
use crate::time::rfc3339;

/// Replaces control and text-direction characters with spaces, and truncates to `max_chars`.
pub fn one_line(text: &str, max_chars: usize) -> String {
    let sanitize = |c: char| match c {
        c if c.is_control() => ' ',
        '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => ' ',
        c => c,
    };
    let mut characters = text.trim_end().chars().map(sanitize);
    let mut line: String = characters.by_ref().take(max_chars).collect();
    if characters.next().is_some() {
        line.push('…');
    }
    line
}

/// Puts a space of zero width after the first character of each `markup`. The text looks the same, but its receiver
/// no longer interprets it.
pub(crate) fn defuse(text: &str, markup: &str) -> String {
    let mut defused = String::with_capacity(text.len());
    for (at, character) in text.char_indices() {
        defused.push(character);
        if text[at..].starts_with(markup) {
            defused.push('\u{200b}');
        }
    }
    defused
}

/// Returns a summary such as `put app/database` or `5 changes`.
pub(crate) fn title(message: &Message) -> String {
    if let Some(event) = &message.event {
        return event.title();
    }
    match (message.changes.as_slice(), message.count()) {
        ([change], 1) => format!("{} {}", verb(change), key(change, 200)),
        (_, count) => format!("{count} changes"),
    }
}

/// Returns the author, time and reason, then a line for each of the first `max_changes` changes. Values are
/// truncated to `max_value_chars`.
pub(crate) fn lines(message: &Message, max_changes: usize, max_value_chars: usize) -> Vec<String> {
    let mut lines = vec![format!(
        "revision {} by {} at {}",
        message.revision,
        one_line(&message.author.name(), 200),
        rfc3339(message.time_unix_ms)
    )];
    if let Some(event) = &message.event {
        lines.push(format!(
            "for {}: {}",
            one_line(&event.prefix, 200),
            one_line(&event.description, 500)
        ));
    }
    if !message.reason().is_empty() {
        lines.push(format!("reason: {}", one_line(message.reason(), 500)));
    }
    let listed = message.changes.iter().take(max_changes);
    let more = message.count() - listed.len() as u64;
    lines.extend(listed.map(|change| change_line(change, max_value_chars)));
    if more > 0 {
        lines.push(format!("and {more} more"));
    }
    lines
}

fn change_line(change: &Change, max_value_chars: usize) -> String {
    let difference = KeyDifference {
        key: change.key.clone(),
        before: change.previous_value.clone(),
        after: change.value.clone(),
        unopened: None,
    };
    // Otherwise removing a leaked password would post it.
    let shown = mask_likely_secrets(b"", &difference, None);
    let pair = RedactedValue::pair([shown.before.as_deref(), shown.after.as_deref()]);
    let mut what = format!("{} {}", verb(change), key(change, 500));
    if let Some(flag) = RedactedValue::flag_change(&change.key, &pair) {
        // Words take more room than a value, and the last condition may be the one that has changed.
        let shorten = |text: &str| one_line(text, 3 * max_value_chars);
        what += if flag.after.is_some() { ": " } else { ", was: " };
        what += &flag.audiences(shorten);
        if !flag.details.is_empty() {
            what += &format!("; {}", shorten(&flag.details.join("; ")));
        }
        if flag.complete {
            return what;
        }
        what += "; as JSON";
    }
    let [old, new] = pair.map(|value| value.map(|value| one_line(value.line(), max_value_chars)));
    match (old, new) {
        (None, None) => what,
        (None, Some(new)) => format!("{what}: {new}"),
        (Some(old), None) => format!("{what}, was: {old}"),
        (Some(old), Some(new)) => format!("{what}: {old} → {new}"),
    }
}

fn verb(change: &Change) -> &'static str {
    match (change.kind, change.version) {
        (Kind::Put, 1) => "create",
        (Kind::Put, _) => "put",
        (Kind::Delete, _) => "delete",
    }
}

fn key(change: &Change, max_chars: usize) -> String {
    one_line(&String::from_utf8_lossy(&change.key), max_chars)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::tests::message;

    #[test]
    fn a_message_is_formatted_as_text() {
        let mut message = message();
        assert_eq!(title(&message), "put app/database");
        assert_eq!(
            lines(&message, 10, 100),
            [
                "revision 12 by alice at 2026-11-26T13:00:00.123Z",
                "reason: move to db2",
                r#"put app/database: {"host":"db1"} → {"host":"db2"}"#,
            ]
        );
        message.comment.clear();
        message.changes[0].previous_value = None;
        message.changes[0].version = 1;
        assert_eq!(lines(&message, 10, 8)[1], r#"create app/database: {"host":…"#);
        message.changes[0].kind = Kind::Delete;
        message.changes[0].value = None;
        assert_eq!(lines(&message, 10, 8)[1], "delete app/database");
        message.more_changes = 4;
        assert_eq!(title(&message), "5 changes");
        assert_eq!(lines(&message, 10, 8)[2], "and 4 more");
        assert_eq!(lines(&message, 0, 8)[1], "and 5 more");
    }

    #[test]
    fn a_flag_is_described_in_words_that_reveal_no_more_than_its_values() {
        let line = |before: Option<&str>, after: Option<&str>| {
            let mut change = message().changes.remove(0);
            change.key = "app/flags/pay".into();
            [change.previous_value, change.value] =
                [before, after].map(|it| it.map(|it| it.to_owned().into()));
            change_line(&change, 100).replace("put app/flags/pay", "")
        };
        let on = r#"{"state":"ENABLED","variants":{"on":true,"off":false},"defaultVariant":"on"}"#;
        let off = on.replace("ENABLED", "DISABLED");
        assert_eq!(
            line(Some(on), Some(&off)),
            ": on for everybody → off (when on, for everybody)"
        );
        assert_eq!(line(Some(on), None), ", was: on for everybody");
        assert_eq!(line(None, None), "");
        let custom = on.replace(r#""on"}"#, r#""on","targeting":{"var":"x"}}"#);
        assert!(line(Some(on), Some(&custom)).contains("; the rule differs; as JSON: {"));

        let sealed = r#"{"$sealed":"v1.k1.NONCE.CIPHERTEXT"}"#;
        assert_eq!(
            line(Some(on), Some(sealed)),
            r#": {"sealed":false} → {"sealed":true,"key_id":"k1"}"#
        );
        let inside = line(Some(on), Some(&on.replace("true", sealed).replace("false", "{}")));
        assert!(
            inside.contains("variant on: true → ") && !inside.contains("CIPHERTEXT"),
            "{inside}"
        );
    }

    #[test]
    fn likely_secrets_are_hidden() {
        let mut change = message().changes.remove(0);
        change.previous_value = Some(r#"{"password":"a","dsn":"app:a@tcp(db)/x","to":"mailto:a@b"}"#.into());
        assert_eq!(
            change_line(&change, 100),
            r#"put app/database: {"password":"<hidden>","dsn":"<hidden>","to":"mailto:a@b"} → {"host":"db2"}"#
        );
    }

    #[test]
    fn client_input_cannot_inject_lines() {
        let mut message = message();
        message.changes[0].key = "x\r\nSubject: y".into();
        message.comment = "a\nb\u{202e}c".into();
        message.author.user = "eve\nrevision 99".into();
        for line in lines(&message, 10, 100).into_iter().chain([title(&message)]) {
            assert!(!line.contains(['\r', '\n', '\u{202e}']), "{line:?}");
        }
    }
}
