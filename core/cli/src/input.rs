//! Reads values from arguments, files and standard input, and converts them to the bytes that a command stores.

mod typed;
mod wording;

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use cfgstore_client::{Message, cause};
use cfgstore_common::printable;
use cfgstore_common::text::{self, Encoding, TextCause};
use cfgstore_documents::{Format, ParseError, Value};
use cfgstore_site::application::find_overriding_files;
use serde_json::value::RawValue;

pub use self::typed::{read_typed, unreadable_argument};
use self::wording::InputWarning;
use crate::arguments::ValueFormat;
use crate::failure::Failure;

/// The most bytes that are read from a file. This is far above any server's limit for a value, and only keeps `put k
/// @/dev/zero` from exhausting memory.
const MAX_INPUT_BYTES: usize = 64 << 20;

const STANDARD_INPUT: &str = "standard input";

/// The value of an argument.
pub struct Input {
    pub bytes: Vec<u8>,
    /// The file's name or "standard input". A literal has none.
    origin: Option<String>,
    /// The format that the file's name implies.
    format: Option<Format>,
    is_secret: bool,
}

impl Input {
    /// Reads a value argument: `-` is standard input, `@file` is a file, and anything else is literal.
    pub fn from_argument(argument: &OsStr) -> Result<Input, Failure> {
        match argument.as_bytes() {
            b"-" => Input::from_file(Path::new("-")),
            // `@-` is a file that is really named `-`.
            [b'@', b'-'] => Input::from_file(Path::new("./-")),
            [b'@', path @ ..] => Input::from_file(Path::new(OsStr::from_bytes(path))),
            literal => Ok(Input {
                bytes: literal.to_vec(),
                origin: None,
                format: None,
                is_secret: false,
            }),
        }
    }

    /// Reads a file, or standard input for `-`.
    pub fn from_file(path: &Path) -> Result<Input, Failure> {
        let name = match &*path.to_string_lossy() {
            "-" => STANDARD_INPUT.to_owned(),
            name => printable(name).into_owned(),
        };
        let bytes = read_file(path, MAX_INPUT_BYTES).map_err(|error| {
            let hint = if name.starts_with('@') {
                "write the file's name without @"
            } else {
                ""
            };
            Failure::invalid(cause!("cannot read {name}: {error}").hint(hint))
        })?;

        let file_name = path.file_name().and_then(OsStr::to_str);
        let format = file_name
            .and_then(key_and_format_of_named_file)
            .map(|(_key, format)| format);
        Ok(Input {
            bytes,
            format,
            origin: Some(name),
            is_secret: false,
        })
    }

    /// Returns the file's name or "standard input". A literal has no origin.
    pub fn origin(&self) -> Option<&str> {
        self.origin.as_deref()
    }

    /// Returns whether the value comes from a file that the user has named.
    pub fn is_file(&self) -> bool {
        self.origin().is_some_and(|origin| origin != STANDARD_INPUT)
    }

    /// Returns whether the name of its file says that the value is JSON.
    pub fn is_json_file(&self) -> bool {
        self.is_file() && self.format == Some(Format::Json)
    }

    /// Marks the value as a secret, which keeps its content out of syntax errors.
    pub fn secret(self, is_secret: bool) -> Input {
        Input { is_secret, ..self }
    }

    /// Returns the bytes that `put` stores, and a warning if readers will not get what the user may expect. `format` is
    /// from --format. `verb` completes a warning such as "the value was stored, but it is not valid JSON".
    pub fn into_stored_value(
        self,
        format: Option<ValueFormat>,
        verb: &str,
    ) -> Result<(Vec<u8>, Option<String>), Failure> {
        let stored = match format {
            Some(ValueFormat::Raw) => self.bytes,
            Some(ValueFormat::Text) => self.text()?.into_bytes(),
            Some(ValueFormat::Document(format)) => {
                let value = self.document(format)?;
                let json = value.to_json().into_bytes();
                let file = self.origin.as_deref().unwrap_or_default();
                let format_warning = format
                    .warning(&self.bytes, &value)
                    .map(|why| self.prefix_with_origin(&why));
                // Only one warning is returned. That a neighbouring `.env` file overrides some of these variables
                // matters more than one about the format.
                let outranked =
                    find_overriding_files(Path::new(file), &json).map(|finding| finding.to_string());
                return Ok((json, outranked.or(format_warning)));
            }
            None if is_json(&self.bytes) => self.bytes,

            // JSON in another encoding, such as UTF-16, is converted. Anything else is stored byte for byte.
            None => match self.text() {
                Ok(text) if is_json(text.as_bytes()) => text.into_bytes(),
                Err(failure) if self.is_wide_json() => return Err(failure),
                text => {
                    let warning = self.check_raw_value(text.ok());
                    // Only the name of a file can show that such text is not meant as JSON.
                    if let Some(InputWarning::InvalidJson(error)) = &warning
                        && (!self.is_file() || self.format == Some(Format::Json))
                    {
                        let origin = self.origin().unwrap_or("the value");
                        let message = cause!("{origin} is not valid JSON: {error}");
                        return Err(Failure::invalid(
                            message.hint("to store it as it is, add --format raw"),
                        ));
                    }
                    let warning = warning.map(|warning| wording::describe(warning, verb));
                    return Ok((self.bytes, warning));
                }
            },
        };
        Ok((stored, None))
    }

    /// Returns whether this is meant as JSON, but has the zero bytes of UTF-32 or of UTF-16 without a byte order mark.
    /// No program could read such a value.
    fn is_wide_json(&self) -> bool {
        if !text::decode(&self.bytes).is_err_and(|error| error.cause == TextCause::ZeroByte) {
            return false;
        }
        let ascii = Vec::from_iter(self.bytes.iter().copied().filter(|byte| (1..0x80).contains(byte)));
        let is_document = matches!(ascii.trim_ascii_start(), [b'{' | b'[', ..]) && is_json(&ascii);
        is_document || self.format == Some(Format::Json)
    }

    /// Returns the warning for a value that is not JSON, and is stored byte for byte, or `None` if that is no surprise.
    /// `text` is the decoded value, or `None` if it is binary.
    fn check_raw_value(&self, text: Option<String>) -> Option<InputWarning> {
        let start = text
            .as_ref()
            .map_or(&self.bytes[..], String::as_bytes)
            .trim_ascii_start();
        let looks_like_json = matches!(start, [b'{' | b'[', ..]);
        if self.bytes.is_empty() && self.format != Some(Format::Json) {
            return None;
        }

        match self.format.or(looks_like_json.then_some(Format::Json)) {
            Some(Format::Json) => {
                let error = Format::Json.parse(&self.bytes).err()?;
                Some(InputWarning::InvalidJson(
                    describe_parse_error(&error, &self.bytes, self.is_secret).to_string(),
                ))
            }
            Some(format) => Some(InputWarning::UnconvertedDocument(format)),
            // A literal, a binary file and plain UTF-8 with LF are all stored as the user expects.
            None if self.origin.is_none() || text.is_none_or(|text| text.as_bytes() == self.bytes) => None,
            None => Some(InputWarning::UnconvertedText(Encoding::of(&self.bytes))),
        }
    }

    /// Returns the text of a file, whatever its encoding and line ends are. A literal stays as it is.
    pub fn text(&self) -> Result<String, Failure> {
        match (&self.origin, std::str::from_utf8(&self.bytes)) {
            (None, Ok(literal)) => Ok(literal.to_owned()),
            _ => Ok(text::decode(&self.bytes)
                .map_err(|error| self.invalid(Message::ending_in(&error, error.cause.hint())))?
                .into_owned()),
        }
    }

    /// Parses a document.
    pub fn document(&self, format: Format) -> Result<Value, Failure> {
        format
            .parse(&self.bytes)
            .map_err(|error| self.invalid(describe_parse_error(&error, &self.bytes, self.is_secret)))
    }

    /// Parses a document in the format of its file's name, or else in JSON, and returns it as JSON.
    pub fn parse_to_json(&self) -> Result<String, Failure> {
        Ok(self.document(self.format.unwrap_or(Format::Json))?.to_json())
    }

    /// Returns a failure that names the file.
    pub fn invalid(&self, why: impl Into<Message>) -> Failure {
        let why = why.into();
        Failure::invalid(Message::ending_in(
            &self.prefix_with_origin(&why.to_string()),
            &why.hint,
        ))
    }

    /// Puts the name of the file before a message.
    fn prefix_with_origin(&self, text: &str) -> String {
        format!("{}: {text}", self.origin.as_deref().unwrap_or("the value"))
    }
}

/// Words a syntax error in a file. For a secret, it gives only the position.
pub fn describe_parse_error(error: &ParseError, file: &[u8], is_secret: bool) -> Message {
    // An error without a line quotes nothing, so it is described alike in a secret.
    if is_secret && error.line > 0 {
        Message::ending_in(&error.describe_secret(file), ParseError::SECRET_HINT)
    } else {
        Message::ending_in(&error.describe(file), error.hint())
    }
}

pub fn is_json(bytes: &[u8]) -> bool {
    serde_json::from_slice::<&RawValue>(bytes).is_ok()
}

/// Reads a file, or standard input for `-`, unless it has more than `max_bytes`.
pub fn read_file(path: &Path, max_bytes: usize) -> io::Result<Vec<u8>> {
    let from: Box<dyn Read> = match path.to_str() {
        Some("-") => Box::new(io::stdin().lock()),
        _ => Box::new(File::open(path)?),
    };
    let mut bytes = Vec::new();
    from.take(max_bytes as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > max_bytes {
        return Err(io::Error::other(
            cause!("it has more than {max_bytes} bytes, the limit").hint("split it"),
        ));
    }
    Ok(bytes)
}

/// Returns the key and the format of a file with this name: `db.yaml` has the key `db`, and `.env` has the key `env`.
pub fn document(name: &str) -> Option<(&str, Format)> {
    let (stem, extension) = name.rsplit_once('.')?;
    let format = Format::of_extension(extension)?;
    match stem {
        "" => (format == Format::Env).then_some(("env", format)),
        _ => Some((stem, format)),
    }
}

/// Like [`document`], for a file that the user has named. `.env.production` then stands for `.env`.
pub fn key_and_format_of_named_file(name: &str) -> Option<(&str, Format)> {
    document(if name.starts_with(".env.") { ".env" } else { name })
}
