//! Comments that record the reason for a write. They are sent as request metadata.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;

use crate::error::{Error, Result};

/// Longest comment that the history keeps, in bytes.
pub const MAX_COMMENT_BYTES: usize = 1_024;

const HEADER: &str = "cfgstore-comment";

/// Non-ASCII bytes are always encoded, in addition to this set.
const ENCODED: &AsciiSet = &CONTROLS.add(b'%');

/// Validates and trims a comment. Fails with [`InvalidArgument`](crate::ErrorKind::InvalidArgument) unless it
/// is one line of UTF-8 of at most [`MAX_COMMENT_BYTES`], because the server would silently drop it.
pub fn checked_comment(comment: &[u8]) -> Result<&str> {
    if comment.len() > MAX_COMMENT_BYTES {
        return Err(Error::invalid(format!(
            "the comment has {} bytes; at most {MAX_COMMENT_BYTES} are kept",
            comment.len()
        )));
    }
    match std::str::from_utf8(comment).map(str::trim) {
        Ok(text) if !text.contains(char::is_control) => Ok(text),
        _ => Err(Error::invalid("the comment is not one line of UTF-8 text")),
    }
}

/// A validated, percent-encoded comment.
pub(crate) struct Comment(Option<AsciiMetadataValue>);

impl Comment {
    /// Validates `text` with [`checked_comment`]. An empty comment is not sent.
    pub fn new(text: &str) -> Result<Comment> {
        let encoded = utf8_percent_encode(checked_comment(text.as_bytes())?, ENCODED).to_string();
        Ok(Comment(encoded.parse().ok().filter(|_| !encoded.is_empty())))
    }

    /// Attaches the comment to a request.
    pub fn on<T>(&self, request: T) -> Request<T> {
        let mut request = Request::new(request);
        if let Some(comment) = &self.0 {
            request.metadata_mut().insert(HEADER, comment.clone());
        }
        request
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorKind;

    fn carried(text: &str) -> Option<String> {
        let request = Comment::new(text).unwrap().on(());
        let comment = request.metadata().get(HEADER)?;
        Some(comment.to_str().unwrap().to_owned())
    }

    #[test]
    fn comments_are_encoded_as_ascii() {
        assert_eq!(
            carried(" 100% Größe\n").as_deref(),
            Some("100%25 Gr%C3%B6%C3%9Fe")
        );
        assert_eq!(carried("\t"), None);
        assert_eq!(carried(&"ö".repeat(512)).map(|text| text.len()), Some(512 * 6));
    }

    #[test]
    fn invalid_comments_are_rejected() {
        for (bad, why) in [
            (&b"two\nlines"[..], "one line"),
            (b"\xff", "UTF-8"),
            (&[b'c'; 1_025], "1025 bytes"),
        ] {
            let error = checked_comment(bad).unwrap_err();
            assert_eq!(error.kind, ErrorKind::InvalidArgument);
            assert!(error.message.contains(why), "{error}");
        }
    }
}
