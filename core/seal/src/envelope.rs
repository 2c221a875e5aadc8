//! The stored form of a sealed value: `{"$sealed":"v1.<key id>.<nonce>.<ciphertext and tag>"}`.
//!
//! The envelope is JSON because clients expect values to be JSON. Whitespace between tokens is allowed, so it
//! survives reformatting.
//!
//! The associated data is `v1.`, the key id, a dot, and the bytes of the full stored key. Sealing n bytes gives about
//! 4n/3 + 80 bytes.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use cfgstore_paths::sealed::content;

use crate::error::SealError;
use crate::printable;

/// Bytes of a nonce.
pub(crate) const NONCE_BYTES: usize = 24;
/// Length of the authentication tag at the end of a ciphertext.
pub(crate) const TAG_BYTES: usize = 16;

const VERSION: &str = "v1";
const MANAGED: &str = "_env_";

/// The parts of an envelope.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Envelope<'a> {
    pub id: &'a str,
    pub nonce: [u8; NONCE_BYTES],
    pub ciphertext: Vec<u8>,
}

/// Returns the additional data that is authenticated with a value.
pub(crate) fn associated_data(id: &str, key: &[u8]) -> Vec<u8> {
    // Ids cannot contain a dot, so the concatenation is unambiguous.
    [VERSION.as_bytes(), b".", id.as_bytes(), b".", key].concat()
}

pub(crate) fn write(id: &str, nonce: &[u8; NONCE_BYTES], ciphertext: &[u8]) -> Vec<u8> {
    let mut text = format!("{{\"$sealed\":\"{VERSION}.{id}.");
    URL_SAFE_NO_PAD.encode_string(nonce, &mut text);
    text.push('.');
    URL_SAFE_NO_PAD.encode_string(ciphertext, &mut text);
    text.push_str("\"}");
    text.into_bytes()
}

/// Returns whether a value starts like a sealed value. It may still be corrupt.
pub fn is_envelope(value: &[u8]) -> bool {
    content(value).is_some()
}

/// Returns the id of the key that sealed a value, or `None` if the value is not sealed or the id is
/// unreadable.
pub fn key_id_of(value: &[u8]) -> Option<&str> {
    let mut parts = std::str::from_utf8(content(value)?).ok()?.split('.');
    let id = parts.nth(1)?;
    parts.next().map(|_| id)
}

/// Returns the id for a key that the cluster manages. A random `number` keeps ids distinct after a restore.
pub fn managed_id(number: u64) -> String {
    format!("{MANAGED}{number:016x}")
}

/// Returns whether a value is the secret of an environment, which no client's keyring opens.
pub fn is_managed(value: &[u8]) -> bool {
    key_id_of(value)
        .and_then(|id| id.strip_prefix(MANAGED))
        .is_some_and(|number| number.len() == 16)
}

/// Parses a value. Returns `None` if it is not an envelope.
pub(crate) fn read<'a>(key: &[u8], value: &'a [u8]) -> Option<Result<Envelope<'a>, SealError>> {
    content(value).map(|content| parse(key, content))
}

fn parse<'a>(key: &[u8], content: &'a [u8]) -> Result<Envelope<'a>, SealError> {
    let truncated = || SealError::Truncated { key: printable(key) };
    let malformed = |problem| SealError::Malformed {
        key: printable(key),
        problem,
    };
    let end = content.iter().position(|&byte| byte == b'"');
    let text = std::str::from_utf8(&content[..end.unwrap_or(content.len())])
        .map_err(|_| malformed("it is not valid UTF-8"))?;
    let mut parts = text.splitn(4, '.');
    let version = parts.next().unwrap_or_default();
    if version != VERSION && (end.is_some() || parts.clone().next().is_some()) {
        return Err(SealError::UnknownFormat {
            key: printable(key),
            version: version.chars().take(16).collect(),
        });
    }
    let end = end.ok_or_else(truncated)?;
    match content[end + 1..].trim_ascii() {
        b"}" => {}
        b"" => return Err(truncated()),
        _ => return Err(malformed("unexpected data follows the sealed text")),
    }
    let (Some(id), Some(nonce), Some(ciphertext)) = (parts.next(), parts.next(), parts.next()) else {
        return Err(truncated());
    };
    let decode = |part: &str| {
        URL_SAFE_NO_PAD
            .decode(part)
            .map_err(|_| malformed("a part of it is not base64url"))
    };
    let nonce = decode(nonce)?
        .try_into()
        .map_err(|_| malformed("its nonce is not 24 bytes long"))?;
    let ciphertext = decode(ciphertext)?;
    if ciphertext.len() < TAG_BYTES {
        return Err(truncated());
    }
    Ok(Envelope {
        id,
        nonce,
        ciphertext,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_envelope_round_trips() {
        let written = write("2026-11", &[7; NONCE_BYTES], &[9; TAG_BYTES]);
        let text = std::str::from_utf8(&written).unwrap();
        assert_eq!(
            text,
            "{\"$sealed\":\"v1.2026-11.BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcH.CQkJCQkJCQkJCQkJCQkJCQ\"}"
        );
        assert!(serde_json::from_str::<serde_json::Value>(text).is_ok());
        let read = read(b"k", &written).unwrap().unwrap();
        assert_eq!((read.id, read.nonce), ("2026-11", [7; NONCE_BYTES]));
        assert_eq!(read.ciphertext, [9; TAG_BYTES]);
        assert_eq!(key_id_of(&written), Some("2026-11"));
        assert_eq!(associated_data("2026-11", b"/a.b"), b"v1.2026-11./a.b");
    }

    #[test]
    fn white_space_between_the_parts_is_ignored() {
        let written = String::from_utf8(write("a", &[7; NONCE_BYTES], &[9; TAG_BYTES])).unwrap();
        let spread = format!(
            " {}\n",
            written
                .replace(':', " :\n\t")
                .replace('{', "{ ")
                .replace('}', "\r\n}")
        );
        assert!(read(b"k", spread.as_bytes()).unwrap().is_ok());
    }

    #[test]
    fn other_documents_are_not_envelopes() {
        for value in [
            "",
            "{",
            "null",
            "{\"$sealed\":1}",
            "{\"$sealed\":\"hello\"}",
            "{\"$sealed\":\"very\"}",
            "{\"sealed\":\"v1.a\"}",
            "[\"$sealed\"]",
            "\"{\\\"$sealed\\\":\\\"v1.\"",
        ] {
            assert!(!is_envelope(value.as_bytes()), "{value}");
            assert_eq!(key_id_of(value.as_bytes()), None);
        }
    }

    #[test]
    fn kinds_of_damage_are_distinguished() {
        let good = String::from_utf8(write("a", &[7; NONCE_BYTES], &[9; TAG_BYTES])).unwrap();
        let of = |text: &str| read(b"k", text.as_bytes()).unwrap().unwrap_err();
        assert!(
            matches!(of(&good.replace("v1", "v2")), SealError::UnknownFormat { version, .. } if version == "v2")
        );
        assert!(matches!(of(&good[..good.len() - 1]), SealError::Truncated { .. }));
        assert!(matches!(
            of("{\"$sealed\":\"v1.a\"}"),
            SealError::Truncated { .. }
        ));
        assert!(matches!(
            of(&good.replace('}', ",\"x\":1}")),
            SealError::Malformed { .. }
        ));
        assert!(matches!(
            of(&good.replace("BwcH", "Bw+H")),
            SealError::Malformed { .. }
        ));
    }
}
