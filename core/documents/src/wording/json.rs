//! The usual mistakes in JSON, and their messages. No message quotes a value, because any value may be a secret.

use std::fmt;

/// A mistake that keeps a text from being JSON.
pub(crate) enum JsonMistake {
    Comment,
    SingleQuotes,
    CurlyQuotes,
    NoBreakSpace,
    InvisibleCharacter {
        c: char,
    },
    CommaAfterDocument,
    UnmatchedClosingBracket,
    NameOutsideObject,
    SeveralDocuments,
    TextAfterDocument,
    NameInList {
        line: usize,
    },
    MissingComma,
    ExpectedCommaOrCloser {
        closer: char,
    },
    TrailingComma,
    UnclosedAtEnd {
        opener: char,
        line: usize,
        closer: char,
    },
    WrongCloser {
        opener: char,
        line: usize,
        closer: char,
        other: char,
    },
    ExtraComma,
    UnquotedName,
    ExpectedName,
    MissingColon,
    CommaWithoutValue,
    ExpectedValue,
    MisspelledKeyword,
    NotFinite,
    NumberOutOfRange,
    LeadingZero,
    MalformedNumber,
    UnquotedText,
    UnclosedString,
    EscapedClosingQuote,
    LineBreakInString,
    TabInString,
    ControlCharacterInString {
        byte: u8,
    },
    LoneSurrogate,
    UnknownEscape,
}

impl fmt::Display for JsonMistake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::Comment => "a comment; remove it, or use YAML, which has comments",
            Self::SingleQuotes => "single quotes; use double quotes",
            Self::CurlyQuotes => "curly quotes; use straight double quotes",
            Self::NoBreakSpace => "a no-break space (U+00A0); use an ordinary space",
            Self::InvisibleCharacter { c } => {
                &format!("the invisible character U+{:04X}; remove it", u32::from(*c))
            }
            Self::CommaAfterDocument => {
                "a comma after the end of the document; remove it, or put several values in [ ]"
            }
            Self::UnmatchedClosingBracket => "a closing bracket that closes nothing; remove it",
            Self::NameOutsideObject => "a name outside an object; put the members in { }",
            Self::SeveralDocuments => {
                "several values, as in JSON Lines; a file holds one, so put them in [ ] with commas \
                 between them"
            }
            Self::TextAfterDocument => "unexpected text after the value",
            Self::NameInList { line } => {
                &format!("a name in the list that begins on line {line}; close it with ], or use {{ }}")
            }
            Self::MissingComma => "a comma is missing after this value",
            Self::ExpectedCommaOrCloser { closer } => {
                &format!("expected a comma or {closer}; a quote within a string is written \\\"")
            }
            Self::TrailingComma => "a trailing comma after the last item; remove it",
            Self::UnclosedAtEnd { opener, line, closer } => {
                &format!("the bracket {opener} on line {line} is not closed when the file ends; add {closer}")
            }
            Self::WrongCloser {
                opener,
                line,
                closer,
                other,
            } => &format!(
                "the bracket {opener} on line {line} is not closed; expected {closer} before {other}"
            ),
            Self::ExtraComma => "an extra comma; remove it",
            Self::UnquotedName => "an unquoted name; put it in double quotes",
            Self::ExpectedName => "expected a name in double quotes",
            Self::MissingColon => "a colon is missing after the name",
            Self::CommaWithoutValue => "an extra comma, or a value is missing before it",
            Self::ExpectedValue => "expected a value",
            Self::MisspelledKeyword => {
                "a word such as True, NULL or None; write true, false or null, in lower case"
            }
            Self::NotFinite => "NaN and Infinity are not numbers here; write null or a string",
            Self::NumberOutOfRange => "a number beyond the range of a 64-bit float; write it as a string",
            Self::LeadingZero => {
                "a number with a leading zero, such as 010; leave out the zero, or put it in double quotes"
            }
            Self::MalformedNumber => {
                "a number in a form such as +1, .5, 5., 1_000 or 0x1F; write it like 1 or 0.5, or put \
                 it in double quotes"
            }
            Self::UnquotedText => "unquoted text; put it in double quotes",
            Self::UnclosedString => "the string is not closed",
            Self::EscapedClosingQuote => {
                "the string is not closed, because a backslash escapes its quote; write \\\\ for a \
                 backslash"
            }
            Self::LineBreakInString => "a line break in a string; close the string, or write \\n",
            Self::TabInString => "a tab in a string; write \\t",
            Self::ControlCharacterInString { byte } => {
                &format!("the control character U+{byte:04X} in a string; write \\u{byte:04x}")
            }
            Self::LoneSurrogate => {
                "a lone surrogate, which is half of a character; write both \\u escapes, or the character"
            }
            Self::UnknownEscape => {
                "a backslash that begins no escape, as in a Windows path; write \\\\ for each"
            }
        };
        f.write_str(message)
    }
}
