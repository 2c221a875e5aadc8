//! Formats a message for Slack's incoming webhooks. Mattermost and others accept the same format.

use serde_json::json;

use crate::message::Message;
use crate::text;

/// Maximum number of changes listed, because Slack truncates long texts.
const MAX_CHANGES: usize = 20;
const MAX_VALUE_CHARS: usize = 100;
/// Slack and Mattermost may split a text of more than 4,000 characters, which would end its code block.
const MAX_BLOCK_CHARS: usize = 3_900;

/// Builds the request body. `channel` may be empty.
pub(crate) fn body(message: &Message, channel: &str) -> Vec<u8> {
    // Mattermost cannot be told to ignore markup. Only in a code block does it leave mentions and Markdown alone.
    let mut text = format!("```\n{}\n```", block(message));
    // Inside the block, the address would be no link.
    if let Some(url) = message.url() {
        text = format!("{text}\n{}", escape(url));
    }
    let mut body = json!({"text": text, "unfurl_links": false, "unfurl_media": false});
    if !channel.is_empty() {
        body["channel"] = channel.into();
    }
    body.to_string().into_bytes()
}

/// Returns the content of the code block, with as many changes as fit.
fn block(message: &Message) -> String {
    let mut max_changes = MAX_CHANGES;
    loop {
        let mut lines = vec![format!("{}: {}", message.rule, text::title(message))];
        lines.extend(text::lines(message, max_changes, MAX_VALUE_CHARS));
        let block = escape(&text::defuse(&lines.join("\n"), "``"));
        if max_changes == 0 || block.chars().count() <= MAX_BLOCK_CHARS {
            return block.chars().take(MAX_BLOCK_CHARS).collect();
        }
        max_changes -= 1;
    }
}

/// Escapes the three characters that Slack requires, so that `<…>` is not read as a link or mention.
fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::message::tests::message;

    fn parsed(message: &Message, channel: &str) -> Value {
        serde_json::from_slice(&body(message, channel)).unwrap()
    }

    #[test]
    fn the_text_and_the_channel() {
        let body = parsed(&message(), "#ops");
        assert_eq!(body["channel"], "#ops");
        assert_eq!(
            body["text"],
            "```\nops: put app/database\n\
             revision 12 by alice at 2026-11-26T13:00:00.123Z\n\
             reason: move to db2\n\
             put app/database: {\"host\":\"db1\"} → {\"host\":\"db2\"}\n```"
        );
        assert!(parsed(&message(), "").get("channel").is_none());
    }

    #[test]
    fn comments_cannot_inject_mentions() {
        let mut message = message();
        message.comment = "<!channel> a & b".into();
        let body = parsed(&message, "");
        let text = body["text"].as_str().unwrap();
        assert!(text.contains("reason: &lt;!channel&gt; a &amp; b"), "{text}");
    }

    #[test]
    fn user_input_cannot_leave_the_code_block() {
        for input in [
            "x\n```\n@channel [a](https://example.com)",
            "`````",
            &"&".repeat(1_000),
        ] {
            let mut message = message();
            message.changes[0].key = input.to_owned().into();
            (message.comment, message.author.user) = (input.into(), input.into());
            let body = parsed(&message, "");
            let text = body["text"].as_str().unwrap();
            let inside = text
                .strip_prefix("```\n")
                .and_then(|rest| rest.strip_suffix("\n```"));
            assert!(
                !inside.unwrap().contains("``") && text.chars().count() <= 4_000,
                "{text}"
            );
        }
    }

    #[test]
    fn many_changes_make_a_short_text() {
        let mut message = message();
        let mut change = message.changes[0].clone();
        change.key = "k".repeat(4000).into();
        change.value = Some("v".repeat(4000).into());
        message.changes = vec![change; 1000];
        let body = parsed(&message, "");
        let text = body["text"].as_str().unwrap();
        assert!(
            text.chars().count() <= 4_000 && text.ends_with(" more\n```"),
            "{text}"
        );
    }
}
