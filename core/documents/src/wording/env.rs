//! The errors of reading and writing `.env` files, and their messages.

use std::fmt;

use cfgstore_common::text::Encoding;

use crate::error::Mistake;

const NAME_RULE: &str = "a name in a .env file has letters, digits, _ and . only, a letter or _ first";
const NEEDS_DOUBLE_QUOTES: &str =
    "an apostrophe (') or a line break needs double quotes in a .env file, and there";

/// Why a line of a `.env` file is refused. A malformed name is never quoted, because the line may be a part of a
/// secret.
pub(crate) enum EnvError<'a> {
    NotAnAssignment,
    QuoteUnclosedOnLine,
    AmbiguousHash,
    QuoteInsideValue,
    UnclosedSingleQuote,
    UnclosedDoubleQuote,
    TextAfterQuote,
    AmbiguousUnquotedBackslash,
    LineBreakBesideLiteralBackslash,
    AmbiguousDefault,
    UnclosedReference,
    CommandSubstitution,
    ReferenceWithoutBraces,
    MalformedSymfonyReference,
    UndefinedVariable { name: &'a str },
    RequiredVariableEmpty,
    AmbiguousSubstitution,
    CakephpEncoding { encoding: Encoding },
    CakephpInvalidName,
    CakephpMayChangeNumber,
    CakephpUndefinedReference,
    CakephpInvalidReference,
    CakephpBooleanReference,
    CodeigniterEncoding { encoding: Encoding },
    CodeigniterLoneCarriageReturn,
    CodeigniterUnquotedSpace,
    ComposeNotAnAssignment,
    ComposeUnsupportedReference,
    ComposeCarriageReturnInValue,
    ComposeLoneCarriageReturn,
    ComposeTextAfterQuote,
    ComposeUnclosedQuote,
    ComposeControlEscape,
    ComposeForwardReference,
    ComposeUndefinedReference,
}

impl fmt::Display for EnvError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::NotAnAssignment => "expected NAME=value, with a valid name and the whole value on one line",
            Self::QuoteUnclosedOnLine => "a quote is not closed on its line; add the second one there",
            Self::AmbiguousHash => {
                "this # begins a comment for phpdotenv, but is text for Symfony; put the whole value in \
                 single quotes, or a space before a comment"
            }
            Self::QuoteInsideValue => {
                "Symfony removes this quote inside a value, but phpdotenv does not; put the whole value \
                 in quotes of the other kind, or write \\\" in double quotes"
            }
            Self::UnclosedSingleQuote => "this ' is not closed; add the second '",
            Self::UnclosedDoubleQuote => "this \" is not closed; add the second \"",
            Self::TextAfterQuote => "text after the closing quote; move it inside, or begin a comment with #",
            Self::AmbiguousUnquotedBackslash => {
                "phpdotenv and Symfony do not read this \\ alike outside quotes; put the value in \
                 single quotes, where \\ is always text"
            }
            Self::LineBreakBesideLiteralBackslash => {
                "this \\n or \\r would be a line break, although another \\ in the value is text; put \
                 the value in single quotes, or write \\\\ for each backslash"
            }
            Self::AmbiguousDefault => {
                "Symfony reads a default in ${NAME:-default}, but phpdotenv keeps all of it as text; \
                 write the value itself, or ${NAME} for a name of an earlier line"
            }
            Self::UnclosedReference => {
                "this ${ has no } directly after a name; write ${NAME}, or put the value in single quotes"
            }
            Self::CommandSubstitution => {
                "$(command) is not run, because its result would depend on the machine; write the \
                 result, or put the value in single quotes to keep the text"
            }
            Self::ReferenceWithoutBraces => {
                "a $ without braces begins a variable for Symfony, but is text for phpdotenv; write \
                 ${NAME} for a variable, or put the value in single quotes to keep the $"
            }
            Self::MalformedSymfonyReference => {
                "this reference lacks its }, or its default has a quote, {, $ or \\; write ${NAME} or \
                 ${NAME:-text}, or put the value in single quotes"
            }
            Self::UndefinedVariable { name } => &format!(
                "no earlier line defines the variable {:?}, so its value would depend on the machine; \
                 define it above, or put the value in single quotes to keep the text",
                &name[..name.len().min(60)]
            ),
            Self::RequiredVariableEmpty => {
                "this ${NAME:?message} requires a variable that is empty; give it a value"
            }
            Self::AmbiguousSubstitution => {
                "phpdotenv and Symfony do not treat a \\ or $ in or beside this variable's value alike; \
                 write the value itself, in single quotes"
            }
            Self::CakephpEncoding { encoding } => {
                &format!("CakePHP refuses {encoding}; save the file as plain UTF-8")
            }
            Self::CakephpInvalidName => {
                "CakePHP refuses this name; use the letters A to Z, digits and _, and no digit first"
            }
            Self::CakephpMayChangeNumber => {
                "CakePHP reads this value as a number, and may change its digits; put the intended \
                 value in quotes"
            }
            Self::CakephpUndefinedReference => {
                "CakePHP refuses a reference that no earlier line defines; define it above, or use \
                 single quotes"
            }
            Self::CakephpInvalidReference => {
                "only a name may stand between ${ and }; write the value itself, in single quotes"
            }
            Self::CakephpBooleanReference => {
                "the text that CakePHP gives a boolean depends on where it is used; write the value itself"
            }
            Self::CodeigniterEncoding { encoding } => {
                &format!("CodeIgniter misreads {encoding}; save the file as plain UTF-8")
            }
            Self::CodeigniterLoneCarriageReturn => {
                "a carriage return (CR) alone ends no line for CodeIgniter; save the file with LF"
            }
            Self::CodeigniterUnquotedSpace => {
                "CodeIgniter refuses a space outside quotes; put the value in quotes"
            }
            Self::ComposeNotAnAssignment => {
                "expected NAME=value; Compose takes a name without a value from its shell"
            }
            Self::ComposeUnsupportedReference => {
                "of Compose's references, only $NAME, ${NAME}, ${NAME:-text} and ${NAME:?text} can be \
                 imported; write $$ for a dollar sign"
            }
            Self::ComposeCarriageReturnInValue => {
                "Compose keeps each carriage return (CR) in a value of several lines; save the file with LF"
            }
            Self::ComposeLoneCarriageReturn => {
                "a carriage return (CR) alone ends no line for Compose; save the file with LF"
            }
            Self::ComposeTextAfterQuote => {
                "text follows the closing quote; put the whole value in one pair of quotes"
            }
            Self::ComposeUnclosedQuote => "a quote is not closed; add the second one",
            Self::ComposeControlEscape => {
                "Compose takes this backslash for the start of a control character; double it, or use \
                 single quotes"
            }
            Self::ComposeForwardReference => {
                "a $ refers to a variable that this or a later line sets; set that only once, above \
                 this line"
            }
            Self::ComposeUndefinedReference => {
                "a $ refers to a variable that the file lacks, which Compose takes from its shell or \
                 leaves empty; write the value that the container has, in single quotes"
            }
        };
        f.write_str(message)
    }
}

impl From<EnvError<'_>> for String {
    fn from(error: EnvError<'_>) -> String {
        error.to_string()
    }
}

/// An escape in double quotes on which the readers of `.env` files disagree.
pub(crate) enum AmbiguousEscape {
    ControlCharacter,
    Backtick,
    BackslashBeforeLineBreak,
    BackslashBeforeQuote,
    DollarBeforeParentheses,
    DollarInDefault,
}

impl From<AmbiguousEscape> for Mistake {
    fn from(escape: AmbiguousEscape) -> Mistake {
        let remedy = "put the value in single quotes, with the characters themselves";
        Mistake::with_remedy(escape.to_string(), remedy)
    }
}

impl fmt::Display for AmbiguousEscape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::ControlCharacter => {
                "\\t, \\f and \\v are control characters for phpdotenv, but text for Symfony"
            }
            Self::Backtick => {
                "\\` is a backtick for sh, but phpdotenv refuses it and Symfony keeps the backslash"
            }
            Self::BackslashBeforeLineBreak => {
                "\\\\n and \\\\r are text for phpdotenv, but hold a line break for Symfony"
            }
            Self::BackslashBeforeQuote => "\\\\\\\" ends the value for Symfony, but not for phpdotenv",
            Self::DollarBeforeParentheses => {
                "Symfony may keep the backslash of \\$( before empty, open or nested parentheses"
            }
            Self::DollarInDefault => {
                "Symfony overlooks a second $ after \\$NAME:- or \\$NAME:=, but phpdotenv does not"
            }
        };
        f.write_str(message)
    }
}

/// Why a variable cannot be written to a `.env` file.
pub(crate) enum EnvPrintError {
    NotAString,
    InvalidNameCharacter { c: char },
    CarriageReturn,
    ControlCharacter { c: char },
    BacktickInDoubleQuotes,
    AmbiguousInDoubleQuotes { cause: String },
    EmptyName,
}

impl fmt::Display for EnvPrintError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::NotAString => "a .env file holds strings only",
            Self::InvalidNameCharacter { c } => &format!("{NAME_RULE}, and this one has {c:?}"),
            Self::CarriageReturn => {
                "a .env file can't hold a carriage return (CR) that both PHP and sh read back"
            }
            Self::ControlCharacter { c } => &format!(
                "a .env file can't hold a control character (U+{:04X})",
                u32::from(*c)
            ),
            Self::BacktickInDoubleQuotes => {
                &format!("{NEEDS_DOUBLE_QUOTES} sh runs a backtick (`), which PHP's readers can't escape")
            }
            Self::AmbiguousInDoubleQuotes { cause } => &format!("{NEEDS_DOUBLE_QUOTES} {cause}"),
            Self::EmptyName => NAME_RULE,
        };
        f.write_str(message)
    }
}
