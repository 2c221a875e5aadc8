//! Builds and signs webhook requests. docs/changes/notifications.md describes them for receivers.

use cfgstore_flags::FlagChange;
use data_encoding::HEXLOWER;
use ring::hmac;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::event::Event;
use crate::message::{Author, Change, Message};
use crate::redact::RedactedValue;
use crate::rule::Kind;
use crate::time::rfc3339;

/// The header that holds the signature.
pub const SIGNATURE_HEADER: &str = "Cfgstore-Signature";

/// The header that holds [`Message::id`].
pub const DELIVERY_HEADER: &str = "Cfgstore-Delivery";

/// Maximum body size. A larger message loses its values (and sets `values_too_large`), then some changes.
pub const MAX_BODY_BYTES: usize = 1024 * 1024;

#[derive(Serialize)]
struct Body<'a> {
    format: u32,
    delivery: String,
    rule: &'a str,
    cluster: String,
    revision: i64,
    time: String,
    time_unix_ms: i64,
    author: &'a Author,
    comment: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<&'a Event>,
    changes: Vec<ChangeBody<'a>>,
    more_changes: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    values_too_large: bool,
}

#[derive(Serialize)]
struct ChangeBody<'a> {
    kind: Kind,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    version: i64,
    previous_revision: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_value: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    flag: Option<FlagChange>,
}

/// Builds the body within [`MAX_BODY_BYTES`], listing at least one change.
pub(crate) fn body(message: &Message) -> Vec<u8> {
    let mut listed = message.changes.as_slice();
    // Avoid serializing keys and values whose raw size already exceeds the limit.
    let bytes = |value: &Option<bytes::Bytes>| value.as_ref().map_or(0, bytes::Bytes::len);
    let values_bytes = |change: &Change| bytes(&change.value) + bytes(&change.previous_value);
    let values = listed.iter().map(values_bytes).sum::<usize>() <= MAX_BODY_BYTES;
    while listed.iter().map(|change| change.key.len()).sum::<usize>() > MAX_BODY_BYTES {
        listed = &listed[..listed.len() / 2];
    }
    let mut body = write(message, listed, values, true);
    // The descriptions of flags go first, because receivers depend on the values.
    for keeps_values in [true, false] {
        if values && body.len() > MAX_BODY_BYTES {
            body = write(message, listed, keeps_values, false);
        }
    }
    while body.len() > MAX_BODY_BYTES && listed.len() > 1 {
        listed = &listed[..listed.len() / 2];
        body = write(message, listed, false, false);
    }
    body
}

fn write(message: &Message, listed: &[Change], values: bool, flags: bool) -> Vec<u8> {
    let body = Body {
        format: 1,
        delivery: message.id(),
        rule: &message.rule,
        cluster: format!("{:x}", message.cluster_id),
        revision: message.revision,
        time: rfc3339(message.time_unix_ms),
        time_unix_ms: message.time_unix_ms,
        author: &message.author,
        comment: &message.comment,
        event: message.event.as_ref(),
        changes: listed
            .iter()
            .map(|change| change_body(change, values, flags))
            .collect(),
        more_changes: message.count() - listed.len() as u64,
        values_too_large: !values,
    };
    serde_json::to_vec(&body).expect("strings, numbers and JSON that was parsed can be written")
}

fn change_body(change: &Change, values: bool, flags: bool) -> ChangeBody<'_> {
    let (key, key_base64) = match std::str::from_utf8(&change.key) {
        Ok(key) => (Some(key), None),
        Err(_) => (None, Some(RedactedValue::base64(&change.key))),
    };
    let encode = |value| match value {
        None => (None, None),
        Some(RedactedValue::Json(raw)) => (Some(raw), None),
        Some(RedactedValue::Base64(text)) => (None, Some(text)),
    };
    let both = [&change.previous_value, &change.value].map(|it| it.as_deref().filter(|_| values));
    let pair = RedactedValue::pair(both);
    let flag = flags
        .then(|| RedactedValue::flag_change(&change.key, &pair))
        .flatten();
    let [(previous_value, previous_value_base64), (value, value_base64)] = pair.map(encode);
    ChangeBody {
        kind: change.kind,
        key,
        key_base64,
        version: change.version,
        previous_revision: change.previous_revision,
        value,
        value_base64,
        previous_value,
        previous_value_base64,
        flag,
    }
}

/// Returns the value of [`SIGNATURE_HEADER`]: `t=SECONDS,v1=HEX`, where `HEX` is the HMAC-SHA256 of
/// `SECONDS.BODY` and `SECONDS` is the decimal Unix time. It proves that the body is authentic and recent.
pub fn signature(secret: &str, unix_secs: i64, body: &[u8]) -> String {
    let mut mac = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()));
    mac.update(unix_secs.to_string().as_bytes());
    mac.update(b".");
    mac.update(body);
    let hex = HEXLOWER.encode(mac.sign().as_ref());
    format!("t={unix_secs},v1={hex}")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::message::tests::message;

    fn parsed(message: &Message) -> Value {
        serde_json::from_slice(&body(message)).unwrap()
    }

    #[test]
    fn a_known_signature() {
        // printf '1795698000.{"a":1}' | openssl dgst -sha256 -hmac s3cret
        assert_eq!(
            signature("s3cret", 1_795_698_000, br#"{"a":1}"#),
            "t=1795698000,v1=62b30f4b734604650694f65155ffcba5e8313e91d49fb0c59ed06ffb5033faae"
        );
    }

    #[test]
    fn the_documented_body() {
        assert_eq!(
            parsed(&message()),
            json!({
                "format": 1,
                "delivery": "ops.12.abc",
                "rule": "ops",
                "cluster": "abc",
                "revision": 12,
                "time": "2026-11-26T13:00:00.123Z",
                "time_unix_ms": 1_795_698_000_123_i64,
                "author": {"user": "alice", "client": "", "address": ""},
                "comment": "move to db2",
                "changes": [{
                    "kind": "put",
                    "key": "app/database",
                    "version": 3,
                    "previous_revision": 9,
                    "value": {"host": "db2"},
                    "previous_value": {"host": "db1"},
                }],
                "more_changes": 0,
            })
        );
    }

    #[test]
    fn a_flag_gains_a_description_that_never_displaces_its_values() {
        let flag = |name: &str| json!({"state": "ENABLED", "variants": {name: "x"}, "defaultVariant": name});
        let mut message = message();
        let change = &mut message.changes[0];
        (change.key, change.previous_value) = ("app/flags/pay".into(), None);
        change.value = Some(flag("a").to_string().into());
        let after = r#"on with the variant "a""#;
        assert_eq!(
            parsed(&message)["changes"][0]["flag"],
            json!({"before": null, "after": after, "details": [r#"variant a: "x""#], "complete": true})
        );
        let large = flag(&"a".repeat(25_000));
        message.changes[0].value = Some(large.to_string().into());
        message.changes = vec![message.changes[0].clone(); 15];
        let change = &parsed(&message)["changes"][0];
        assert!(change["value"] == large && change.get("flag").is_none());
    }

    #[test]
    fn binary_data_is_sent_as_base64() {
        let mut message = message();
        message.changes[0].key = vec![0xff].into();
        message.changes[0].value = Some(vec![0xfe].into());
        message.changes[0].previous_value = None;
        let change = &parsed(&message)["changes"][0];
        assert_eq!(change["key_base64"], "/w==");
        assert_eq!(change["value_base64"], "/g==");
        for absent in ["key", "value", "previous_value", "previous_value_base64"] {
            assert!(change.get(absent).is_none(), "{absent}");
        }
    }

    #[test]
    fn values_that_are_too_large_are_omitted() {
        let mut message = message();
        message.changes[0].value = Some("x".repeat(MAX_BODY_BYTES).into());
        assert!(body(&message).len() < 1000);
        let json = parsed(&message);
        assert_eq!(json["values_too_large"], true);
        assert!(json["changes"][0].get("value").is_none());
        // Long keys do not exceed the limit either.
        message.changes[0].key = "k".repeat(60_000).into();
        message.changes = vec![message.changes[0].clone(); 1000];
        message.more_changes = 5;
        assert!(body(&message).len() <= MAX_BODY_BYTES);
        let json = parsed(&message);
        let listed = json["changes"].as_array().unwrap().len() as u64;
        assert!(listed > 1, "{listed}");
        assert_eq!(json["more_changes"].as_u64().unwrap() + listed, 1005);
    }
}
