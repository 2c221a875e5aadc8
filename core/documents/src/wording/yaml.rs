//! The errors of reading YAML files, and their messages.

use std::fmt;

/// Why a YAML file is refused, although its syntax is valid.
#[derive(Clone, Copy)]
pub(crate) enum YamlError {
    NumberOutOfRange,
    LeadingZero,
    AmbiguousNumber,
    MixedCaseKeyword,
    NotFinite,
    TextTakenForTag,
    SecondDocument,
    NumberLikeName,
    RecursiveAlias,
    NonStringAliasAsName,
    ContainerAsName,
    NotMergeable,
}

impl fmt::Display for YamlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::NumberOutOfRange => "a number beyond the range of 64 bits; quote it",
            Self::LeadingZero => {
                "a number that begins with a zero, such as 010, which versions of YAML read \
                 differently; quote it, or leave out the zeros"
            }
            Self::AmbiguousNumber => {
                "a number in a form such as 0X1F or 0x_, which readers of YAML read differently; quote it"
            }
            Self::MixedCaseKeyword => {
                "true, false or null in mixed case, which readers of YAML read differently; write it in \
                 lower case, or quote it"
            }
            Self::NotFinite => "infinity or NaN, which JSON does not have; quote it",
            Self::TextTakenForTag => "text that begins with ! is a tag in YAML; quote it",
            Self::SecondDocument => "a second document begins here; a file holds one",
            Self::NumberLikeName => {
                "a name such as 010, 0x1F or 1_000, which readers of YAML turn into other digits; quote it"
            }
            Self::RecursiveAlias => "the alias refers to a value that contains it",
            Self::NonStringAliasAsName => "only an alias of a string can be a name; write the name out",
            Self::ContainerAsName => {
                "a list or mapping can't be a name; quote text that begins with a bracket, such as {{ \
                 name }}"
            }
            Self::NotMergeable => {
                "a merge key (<<) takes a mapping, an alias of one, or a list such as [*a, *b]"
            }
        };
        f.write_str(message)
    }
}

impl From<YamlError> for String {
    fn from(error: YamlError) -> String {
        error.to_string()
    }
}

pub(crate) const MISSING_COLON: &str = "a name needs a colon, and a space after it";

/// Parts of the parser's messages, and the mistakes that usually cause them.
pub(crate) const CAUSES_BY_PARSER_MESSAGE: [(&str, &str); 10] = [
    (
        "invalid indentation",
        "wrong indentation; within brackets or quotes, indent each further line more than the name",
    ),
    (
        "unexpected character",
        "a value cannot begin with %, @ or `; quote it",
    ),
    (
        "unknown anchor",
        "an alias (*) without an anchor (&) before it; if this is text, quote it",
    ),
    (
        "mapping values are not allowed",
        "a colon where no name can end; check the indentation, or quote a value that contains \": \"",
    ),
    ("simple key expect", MISSING_COLON),
    (
        "invalid trailing content",
        "text after the closing quote; within quotes, write '' for ' and \\\" for \"",
    ),
    (
        "unknown escape",
        "a backslash that begins no escape, as in a Windows path; use single quotes, or write \\\\",
    ),
    ("block indentation", "a tab as indentation; use spaces"),
    ("found a tab", "a tab as indentation; use spaces"),
    ("recursion limit", "[ ] and { } are nested deeper than 255 levels"),
];
