//! The warnings about a value that `cfgctl put` stores byte for byte, because it is not JSON.

use cfgstore_common::text::Encoding;
use cfgstore_documents::Format;

pub enum InputWarning {
    /// The value seems to be meant as JSON, but has this syntax error.
    InvalidJson(String),
    /// The file's name implies another format, such as YAML.
    UnconvertedDocument(Format),
    /// The text is not plain UTF-8 with LF.
    UnconvertedText(Encoding),
}

/// `verb` says what has happened to the value: "stored", "proposed" or "read".
pub fn describe(warning: InputWarning, verb: &str) -> String {
    match warning {
        InputWarning::InvalidJson(error) => {
            format!("the value was {verb}, but it is not valid JSON: {error}")
        }
        InputWarning::UnconvertedDocument(format) => format!(
            "the value was {verb} as text, because it is not JSON; add --format {} to store a document, or \
             --format raw if you mean the text",
            format.extension()
        ),
        InputWarning::UnconvertedText(encoding) => format!(
            "the value was {verb} byte for byte, {}; add --format text for plain UTF-8 with LF, or --format raw \
             if you mean these bytes",
            match encoding {
                Encoding::Plain => "with CR in its line ends".to_owned(),
                encoding => format!("in {encoding}"),
            }
        ),
    }
}
