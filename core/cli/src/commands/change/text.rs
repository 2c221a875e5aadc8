//! Converts between a stored value and the text in the editor of `cfgctl edit`. A JSON value is edited as JSON or YAML,
//! and any other as plain text.

use bytes::Bytes;
use cfgstore_client::documents::{Format, Value};
use cfgstore_client::{Message, cause};
use cfgstore_common::text::decode;

use super::merge::{OURS_MARKER, THEIRS_MARKER};
use crate::arguments::EditFormat;
use crate::failure::Failure;
use crate::input::describe_parse_error;

impl EditFormat {
    /// Returns the format in which a value is edited by default.
    pub fn default_for(value: Option<&[u8]>) -> EditFormat {
        if value.is_none_or(is_json) {
            EditFormat::Json
        } else {
            EditFormat::Text
        }
    }

    pub fn extension(self) -> &'static str {
        self.document_format().map_or("txt", Format::extension)
    }

    /// Returns the parser's format for JSON and YAML, or `None` for plain text.
    fn document_format(self) -> Option<Format> {
        match self {
            EditFormat::Json => Some(Format::Json),
            EditFormat::Yaml => Some(Format::Yaml),
            EditFormat::Text => None,
        }
    }

    /// Parses a stored value. Returns `None` if it is missing, is no JSON, or is edited as plain text.
    pub fn parse_stored(self, value: Option<&[u8]>) -> Option<Value> {
        let value = value?;
        if self == EditFormat::Text || !is_json(value) {
            return None;
        }
        Value::of_stored(value).ok()
    }

    /// Returns the text for a value. A missing key has the empty text.
    pub fn print(self, value: Option<&[u8]>) -> String {
        let Some(stored) = value else {
            return String::new();
        };
        let printed = self.document_format().zip(self.parse_stored(value));
        let printed = printed.and_then(|(format, document)| format.print(&document).ok());
        let mut text = printed.unwrap_or_else(|| String::from_utf8_lossy(stored).into_owned());
        if !text.ends_with('\n') {
            text.push('\n');
        }
        text
    }

    /// Returns whether the user has removed everything, which cancels the edit.
    pub fn is_emptied(self, file: &[u8]) -> bool {
        let is_blank = |line: &str| line.is_empty() || (self == EditFormat::Yaml && line.starts_with('#'));
        decode(file).is_ok_and(|text| text.lines().map(str::trim).all(is_blank))
    }

    /// Converts the edited file to the value to store. `base` is the value from which the edit began, and `is_secret`
    /// keeps the content out of syntax errors. Fails if conflict markers remain.
    pub fn parse(self, file: &[u8], base: Option<&[u8]>, is_secret: bool) -> Result<Bytes, Failure> {
        let text =
            decode(file).map_err(|error| Failure::invalid(Message::ending_in(&error, error.cause.hint())))?;
        if let Some(index) = text
            .lines()
            .position(|line| [OURS_MARKER, THEIRS_MARKER].contains(&line))
        {
            return Err(Failure::invalid(cause!("line {}", index + 1).hint_after(
                ": ",
                "choose between the two versions, and remove the lines that mark them",
            )));
        }

        if let Some(format) = self.document_format() {
            let document = format
                .parse(file)
                .map_err(|error| Failure::invalid(describe_parse_error(&error, file, is_secret)))?;
            return Ok(document.to_json().into());
        }

        // `decode` has removed any byte order mark and carriage returns, which the editor may have added. But if the
        // original value already had some, they are intended, and the file is stored as it was saved.
        let base = base.unwrap_or_default();
        let was_clean = decode(base).is_ok_and(|clean| clean.as_bytes() == base);
        let mut text = match str::from_utf8(file) {
            Ok(as_saved) if !was_clean => as_saved,
            _ => &text,
        };
        // `print` and most editors add a final line break, which a value keeps only if it had one.
        if !base.ends_with(b"\n") {
            text = text.strip_suffix('\n').unwrap_or(text);
        }
        Ok(text.to_owned().into())
    }
}

fn is_json(value: &[u8]) -> bool {
    serde_json::from_slice::<&serde_json::value::RawValue>(value).is_ok()
}
