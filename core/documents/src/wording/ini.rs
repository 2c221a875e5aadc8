//! The errors of reading and writing INI files, and their messages.

use std::fmt;

use crate::scanner::shortened;

const QUOTE_IT: &str = "put the value in quotes";

/// Why a part of an INI file is refused.
pub(crate) enum IniError<'a> {
    HashLineIsNoComment,
    MissingEquals,
    SecondIndex,
    InvalidNameCharacter,
    MisplacedOperator,
    OperandNotAnInteger,
    HashAfterQuote,
    LeadingZero,
    NumberInsideText,
    KeywordInsideText,
    SmallestInteger,
    DanglingDollar,
    VersionDependentConstant { name: &'a str },
    EnvironmentVariable { name: &'a str },
    EmptySingleQuotes,
    UnclosedSingleQuote,
    UnclosedDoubleQuote,
    UnclosedBracket,
    KeywordAsIndex,
}

impl fmt::Display for IniError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::HashLineIsNoComment => {
                "PHP does not take a # line with = or [ for a comment; begin it with ;"
            }
            Self::MissingEquals => "expected name = value; PHP would drop a name without =",
            Self::SecondIndex => "expected = after the index: PHP allows only one pair of brackets",
            Self::InvalidNameCharacter => {
                "expected name = value, and none of & | ^ $ ~ ( ) { } ! \" or a tab in the name"
            }
            Self::MisplacedOperator => &format!(
                "PHP gives = & | ^ ~ ! ( ) and quotes a meaning, which does not fit here; {QUOTE_IT}"
            ),
            Self::OperandNotAnInteger => &format!(
                "& | ^ ~ and ! are operators, which need integers of 32 bits or PHP's own constants; \
                 for text, {QUOTE_IT}"
            ),
            Self::HashAfterQuote => {
                "PHP has no # comments, and would append this one to the value; begin a comment with ;"
            }
            Self::LeadingZero => &format!(
                "a number with a leading zero, such as 010, loses it in PHP; {QUOTE_IT}, or leave out \
                 the zero"
            ),
            Self::NumberInsideText => {
                &format!("PHP rewrites a number inside a text, such as 1.50 or 007; {QUOTE_IT}")
            }
            Self::KeywordInsideText => {
                &format!("PHP allows words such as yes, no, on and null only alone; {QUOTE_IT}")
            }
            Self::SmallestInteger => {
                &format!("PHP reads the smallest integer as a number only at a file's end; {QUOTE_IT}")
            }
            Self::DanglingDollar => {
                &format!("PHP joins a $ with whatever follows it, even a line end; {QUOTE_IT}")
            }
            Self::VersionDependentConstant { name } => &format!(
                "the constant {} may depend on PHP's version or build; write its value, or put it in \
                 quotes if it is text",
                shortened(name)
            ),
            Self::EnvironmentVariable { name } => &format!(
                "the variable ${{{name}}} comes from the environment of the PHP that reads the file; \
                 write its value, or use single quotes if it is text"
            ),
            Self::EmptySingleQuotes => "PHP ends a value at ''; use double quotes",
            Self::UnclosedSingleQuote => "the ' is not closed; put an apostrophe in double quotes",
            Self::UnclosedDoubleQuote => "the \" is not closed",
            Self::UnclosedBracket => "expected ]; a name with $ or ; in brackets needs quotes",
            Self::KeywordAsIndex => "true, false and null are constants in an index; put it in quotes",
        };
        f.write_str(message)
    }
}

impl From<IniError<'_>> for String {
    fn from(error: IniError<'_>) -> String {
        error.to_string()
    }
}

/// Why a value cannot be written as INI.
pub(crate) enum IniPrintError {
    NotAnObject,
    ObjectLooksLikeList,
    InvalidName,
    EmptyName,
    UnsupportedNumber,
    UnsupportedNesting,
    ZeroByte,
    CarriageReturn,
}

impl fmt::Display for IniPrintError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::NotAnObject => "an INI file holds names and values, and this value is not an object",
            Self::ObjectLooksLikeList => "an object with the names 0, 1, 2, … would be read back as a list",
            Self::InvalidName => "this name is not allowed in INI",
            Self::EmptyName => "an empty name is not allowed in INI",
            Self::UnsupportedNumber => {
                "INI cannot represent the number: PHP reads no negative float, no exponent and no \
                 integer beyond ±(2^63 - 1)"
            }
            Self::UnsupportedNesting => "INI cannot represent empty arrays or this depth of nesting",
            Self::ZeroByte => "an INI file can't hold a zero byte",
            Self::CarriageReturn => {
                "INI has no escape for a carriage return, which would be read back as a line feed"
            }
        };
        f.write_str(message)
    }
}
