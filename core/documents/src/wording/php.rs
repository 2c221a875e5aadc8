//! The errors of reading PHP files, and their messages.

use std::fmt;

use crate::error::{Mistake, MistakeKind};
use crate::scanner::shortened;
use crate::value::MAX_DEPTH;

// The message of `EvalError::TooDeep` has this number.
const _: () = assert!(MAX_DEPTH == 512);

/// Why PHP's rules give an operation no certain result. The parser adds the position.
pub(crate) enum EvalError {
    TooDeep,
    DependsOnUnknown,
    NotFinite,
    ArrayAsString,
    NonNumericString,
    ArrayAsNumber,
    FloatAsInteger,
    InvalidKey,
    AppendAfterNegativeKey,
    AppendAfterLargestKey,
    BitOperatorOnStrings,
    DivisionByZero,
    BitNotOfNonNumber,
    ObjectCastOfScalar,
    ArrayComparison,
    NegativeShift,
    HugeNumericStringComparison,
    AppendToPartialArray,
    IndexOfNonArray,
    CompoundAssignmentToNull,
    IncrementOfNonNumber,
    ObjectBesideSkippedCode,
}

impl fmt::Display for EvalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::TooDeep => "nested deeper than 512 levels",
            Self::DependsOnUnknown => "this depends on a value that other code may set",
            Self::NotFinite => "the number is beyond the range of a float, or is not a number",
            Self::ArrayAsString => "an array cannot be used as a string",
            Self::NonNumericString => {
                "arithmetic on a string that is not a number; strings are joined with a dot"
            }
            Self::ArrayAsNumber => "an array cannot be used as a number",
            Self::FloatAsInteger => {
                "an integer is needed here, and this float has a fraction or exceeds 64 bits"
            }
            Self::InvalidKey => "expected a string or an integer as a key",
            Self::AppendAfterNegativeKey => {
                "give this item a key: PHP's versions count on differently after a negative one"
            }
            Self::AppendAfterLargestKey => "give this item a key: the one before it is the largest integer",
            Self::BitOperatorOnStrings => "bit operators on strings are not supported; write the result",
            Self::DivisionByZero => "division by zero",
            Self::BitNotOfNonNumber => "~ needs a number",
            Self::ObjectCastOfScalar => "expected an array after (object)",
            Self::ArrayComparison => "comparing arrays is not supported; write the result",
            Self::NegativeShift => "a shift by a negative number",
            Self::HugeNumericStringComparison => {
                "comparing strings of numbers beyond 64 bits is not supported; write the result"
            }
            Self::AppendToPartialArray => "this appends to an array that other code may fill",
            Self::IndexOfNonArray => "this assigns an item of a value that is not an array",
            Self::CompoundAssignmentToNull => {
                "this changes a value that the file has not assigned, or that is null"
            }
            Self::IncrementOfNonNumber => "++ and -- need a number",
            Self::ObjectBesideSkippedCode => "skipped code may change an object",
        };
        f.write_str(message)
    }
}

impl From<EvalError> for Mistake {
    fn from(error: EvalError) -> Mistake {
        let kind = match error {
            EvalError::InvalidKey | EvalError::ObjectCastOfScalar => MistakeKind::Unexpected,
            _ => MistakeKind::Other,
        };
        Mistake::new(kind, error.to_string())
    }
}

/// Why the text of a PHP file is refused.
pub(crate) enum SyntaxError<'a> {
    MissingOpeningTag,
    ClosingTagInBlock,
    UnclosedBracket,
    TooManyTokens { limit: usize },
    MissingSemicolon,
    UnmatchedBracket,
    UnexpectedCharacter,
    UnclosedString,
    CodeInString,
    InvalidNumber,
    InvalidHeredocStart,
    UnclosedHeredoc,
    MixedHeredocIndentation,
    HeredocLineUnderindented,
    EscapesNotUtf8,
    VariableInString,
    InvalidUnicodeEscape,
    OctalEscapeTooLarge,
    TextAfterReturn,
    TextAfterClosingTag,
    MayBeUnreachable,
    UnsupportedStatement,
    AssignmentToSharedVariable { name: &'a str },
    UndeclarableName,
    DuplicateImport { alias: &'a str },
}

impl fmt::Display for SyntaxError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::MissingOpeningTag => {
                "expected <?php and a space or a line end at the beginning of the file"
            }
            Self::ClosingTagInBlock => "?> inside a block cannot be skipped",
            Self::UnclosedBracket => "the bracket is not closed",
            Self::TooManyTokens { limit } => {
                &format!("the code has more than {limit} tokens; split the file")
            }
            Self::MissingSemicolon => "expected ; or an operator",
            Self::UnmatchedBracket => "this bracket matches no open one",
            Self::UnexpectedCharacter => "unexpected character",
            Self::UnclosedString => "the string is not closed",
            Self::CodeInString => "code inside a string cannot be skipped; join the parts with a dot",
            Self::InvalidNumber => {
                "invalid number: expected an integer of 64 bits or a decimal number; a leading zero \
                 means octal"
            }
            Self::InvalidHeredocStart => "expected a name and the end of the line after <<<",
            Self::UnclosedHeredoc => "the heredoc is not closed",
            Self::MixedHeredocIndentation => "the end of this heredoc is indented with both tabs and spaces",
            Self::HeredocLineUnderindented => {
                "this line must be indented at least like the end of its heredoc"
            }
            Self::EscapesNotUtf8 => "the escapes of this string are not UTF-8",
            Self::VariableInString => {
                "a variable inside a string is not expanded: join the parts with a dot, or write \\$ \
                 for a dollar sign"
            }
            Self::InvalidUnicodeEscape => "expected \\u{…} with the number of a character",
            Self::OctalEscapeTooLarge => "an octal escape must be at most \\377",
            Self::TextAfterReturn => "unexpected text after the return statement",
            Self::TextAfterClosingTag => "unexpected text after ?>, which ends PHP, also in a comment",
            Self::MayBeUnreachable => "the file may have ended before this line",
            Self::UnsupportedStatement => "expected return, define(), or an assignment to a variable",
            Self::AssignmentToSharedVariable { name } => {
                &format!("a reference or a function may change ${}", shortened(name))
            }
            Self::UndeclarableName => "this name cannot be declared",
            Self::DuplicateImport { alias } => &format!("the name {} is imported twice", shortened(alias)),
        };
        f.write_str(message)
    }
}

impl From<SyntaxError<'_>> for Mistake {
    fn from(error: SyntaxError<'_>) -> Mistake {
        let kind = match error {
            SyntaxError::MissingOpeningTag
            | SyntaxError::MissingSemicolon
            | SyntaxError::InvalidHeredocStart
            | SyntaxError::InvalidUnicodeEscape
            | SyntaxError::UnsupportedStatement => MistakeKind::Unexpected,
            _ => MistakeKind::Other,
        };
        Mistake::new(kind, error.to_string())
    }
}
