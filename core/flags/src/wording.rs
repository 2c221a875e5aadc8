//! The errors and warnings about flags, their rules and their typed conditions, and the sentence for each.

use std::fmt;

use crate::MAX_DEPTH;
use crate::flag::{FIELDS, MAX_DEFINITION_BYTES, MAX_RULE_BYTES, Variant, VariantKind};
use crate::rule::MAX_TOTAL_WEIGHT;
use crate::value::{Value, quoted};

/// A mistake in a flag's definition or in its rule. It becomes the cause of an [`InvalidFlag`](crate::InvalidFlag).
pub(crate) enum DefinitionError<'a> {
    TooLarge,
    TooDeep,
    WholeFlagdFile,
    NotAnObject,
    NotJson {
        error: serde_json::Error,
    },
    NoVariants,
    UnknownField {
        name: &'a str,
    },
    UnnamedOrNullVariant {
        name: &'a str,
    },
    MixedVariantKinds {
        first: &'a Variant,
        other: &'a Variant,
    },
    NestedMetadata,
    InvalidState,
    InvalidDefaultVariant,
    RuleTooLarge,
    RuleNotAnObject,
    TooFewArguments {
        count: usize,
        min: usize,
    },
    TooManyArguments {
        count: usize,
        max: usize,
    },
    UnknownVariant {
        value: &'a Value<'a>,
        variants: &'a [Variant],
    },
    NotOneOperator,
    InvalidVarArguments,
    InvalidMissingSomeArguments,
    InvalidVersionComparison,
    InvalidFraction,
    InvalidTotalWeight {
        total: i64,
    },
    InvalidAttributePath,
    UnknownOperator {
        name: &'a str,
    },
    NotASimpleForm,
    RepeatedAttribute {
        attribute: &'a str,
    },
    InvalidPercentage,
    TooManyContainsValues,
}

impl fmt::Display for DefinitionError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::TooLarge => {
                &format!("a flag has at most {MAX_DEFINITION_BYTES} bytes; keep large values in other keys")
            }
            Self::TooDeep => &format!("a flag has at most {MAX_DEPTH} levels of objects and lists"),
            Self::WholeFlagdFile => "this is a whole file of flagd; use `cfgctl flag import`",
            Self::NotAnObject => {
                "expected an object with \"state\" and \"variants\"; replace it with `cfgctl flag set \
                 --file`"
            }
            Self::NotJson { error } => &format!("it is not JSON: {error}"),
            Self::NoVariants => "expected an object such as {\"on\": true, \"off\": false}",
            // The message leaves out `source` and `selector`.
            Self::UnknownField { name } => &format!(
                "{} is not a field; a flag has {}",
                quoted(name),
                FIELDS[..6].join(", ")
            ),
            Self::UnnamedOrNullVariant { name } => {
                &format!("{} needs a name, and a value other than null", quoted(name))
            }
            Self::MixedVariantKinds { first, other } => &format!(
                "{}, but {}; give all variants one type",
                name_and_kind(first),
                name_and_kind(other)
            ),
            Self::NestedMetadata => "expected an object of texts, numbers and booleans",
            Self::InvalidState => "expected \"ENABLED\" or \"DISABLED\"",
            Self::InvalidDefaultVariant => "expected the name of a variant, or null",
            Self::RuleTooLarge => {
                &format!("a rule has at most {MAX_RULE_BYTES} bytes; replace a long list by an attribute")
            }
            Self::RuleNotAnObject => "expected an object with one operator",
            Self::TooFewArguments { count, min } => {
                &format!("the number of arguments is {count}; expected at least {min}")
            }
            Self::TooManyArguments { count, max } => {
                &format!("the number of arguments is {count}; expected at most {max}")
            }
            Self::UnknownVariant { value, variants } => &format!(
                "{} is not a variant; the flag has {names}",
                value.to_short_string(),
                names = first_names(variants)
            ),
            Self::NotOneOperator => "an object must have exactly one operator; join several with \"and\"",
            Self::InvalidVarArguments => "expected the name of an attribute, and perhaps a default",
            Self::InvalidMissingSomeArguments => "expected a number and a list of attributes",
            Self::InvalidVersionComparison => {
                "expected two versions such as \"2.1.0\" around one of =, !=, <, <=, >, >=, ^ and ~"
            }
            Self::InvalidFraction => "expected a variant and a whole weight, such as [\"on\", 10]",
            Self::InvalidTotalWeight { total } => {
                &format!("the sum of the weights is {total}; expected 1 to {MAX_TOTAL_WEIGHT}")
            }
            Self::InvalidAttributePath => {
                "expected the name of an attribute, such as \"country\"; it cannot be computed"
            }
            Self::UnknownOperator { name } => &unknown_operator_message(name),
            Self::NotASimpleForm => "this flag has a custom rule or custom variants; change it as JSON",
            Self::RepeatedAttribute { attribute } => {
                &format!("{attribute} has two conditions, and both would have to hold; remove the old one")
            }
            Self::InvalidPercentage => "a percentage is from 0% to 100%, with at most four decimals",
            Self::TooManyContainsValues => "the rule is too large; expected fewer values after `contains`",
        };
        f.write_str(message)
    }
}

impl From<DefinitionError<'_>> for String {
    fn from(error: DefinitionError<'_>) -> String {
        error.to_string()
    }
}

/// Why a typed condition is refused.
pub(crate) enum ConditionError {
    Malformed,
    NotANumber,
    TextAfterValue,
    MissingAnd,
    SeveralConditions,
    MissingValue,
    AmbiguousListItem { text: String },
    SeveralValues,
}

impl fmt::Display for ConditionError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::Malformed => {
                "expected ATTRIBUTE OPERATOR VALUE with spaces between them, such as 'country = DE'; \
                 the operators are =, !=, <, <=, >, >=, in, not in, contains, not contains, starts_with, \
                 ends_with, and version>= and the like"
            }
            Self::NotANumber => "expected a number; to compare versions, write version>= and the like",
            Self::TextAfterValue => "expected one value or list; add a further condition, or use quotes",
            Self::MissingAnd => {
                "expected `and` and a further condition; use `in` for alternatives, and quotes around a \
                 string"
            }
            Self::SeveralConditions => "expected one condition",
            Self::MissingValue => "expected a value; the empty string is \"\"",
            Self::AmbiguousListItem { text } => &format!(
                "expected strings or numbers with commas between them; if {} is one string, quote it",
                quoted(text)
            ),
            Self::SeveralValues => "expected one value; use `in`, a further condition, or quotes",
        };
        f.write_str(message)
    }
}

/// A typed condition that is valid, but may not mean what its author thinks.
pub(crate) enum ConditionWarning<'a> {
    TakenAsOneString {
        text: &'a str,
    },
    ContainsComparesWholeItems,
    NumberMayBeVersion {
        value: &'a str,
        number: f64,
        operator: &'a str,
    },
    TakenAsAttributeName {
        name: &'a str,
    },
}

impl fmt::Display for ConditionWarning<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::TakenAsOneString { text } => &format!(
                "{} is taken as one string; if that is what you mean, quote it",
                quoted(text)
            ),
            Self::ContainsComparesWholeItems => {
                "`contains` compares whole items; for a part of a string, use starts_with or ends_with"
            }
            Self::NumberMayBeVersion {
                value,
                number,
                operator,
            } => &format!(
                "{value} is the number {number}; if it is a version, write version{operator} {value}"
            ),
            Self::TakenAsAttributeName { name } => &format!(
                "{} is taken as the attribute's exact name; if that is what you mean, quote it",
                quoted(name)
            ),
        };
        f.write_str(message)
    }
}

impl From<ConditionWarning<'_>> for String {
    fn from(error: ConditionWarning<'_>) -> String {
        error.to_string()
    }
}

/// Why an evaluation fails. It becomes the message of a [`Fault`](crate::FlagError).
pub(crate) enum EvaluationError<'a> {
    VariantTypeMismatch {
        name: &'a str,
        kind: VariantKind,
        wanted: VariantKind,
    },
    UserAsDefault {
        name: &'a Value<'a>,
    },
    UnknownVariant,
    MapInsteadOfList,
    UnusableNumber {
        name: &'a str,
    },
    ObjectAsHashInput,
}

impl fmt::Display for EvaluationError<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message: &str = match self {
            Self::VariantTypeMismatch { name, kind, wanted } => &format!(
                "the variant {name} is {kind}, but the default is {wanted}; pass {kind}, and then the user",
                name = quoted(name),
                kind = kind_name(*kind),
                wanted = kind_name(*wanted)
            ),
            Self::UserAsDefault { name } => &format!(
                "the flag {} is a boolean, but its default is not; pass the user as the third argument, as in \
                 flag(NAME, false, USER)",
                name.to_short_string()
            ),
            Self::UnknownVariant => {
                "the flag has chosen a variant that it lacks; `cfgctl flag eval` shows the steps"
            }
            Self::MapInsteadOfList => "the rule needs a list, but got a map; in PHP, call array_values()",
            Self::UnusableNumber { name } => {
                &format!("\"{name}\" got a zero or an infinity that it cannot use")
            }
            Self::ObjectAsHashInput => "\"fractional\" cannot divide by an object; name one of its members",
        };
        f.write_str(message)
    }
}

impl From<EvaluationError<'_>> for Box<str> {
    fn from(error: EvaluationError<'_>) -> Box<str> {
        error.to_string().into()
    }
}

/// Says why a name is not accepted as an operator.
fn unknown_operator_message(name: &str) -> String {
    let why = match name {
        "map" | "filter" | "reduce" | "all" | "some" | "none" => {
            "is a loop, which a flag must not have; use \"in\", or compute an attribute in the application"
        }
        "$ref" => "has a meaning only in a flagd file; use `cfgctl flag import`",
        _ => "is not an operator; docs/code/flags.md lists them",
    };
    format!("{} {why}", quoted(name))
}

/// Lists the names of the first eight variants.
fn first_names(variants: &[Variant]) -> String {
    Vec::from_iter(variants.iter().take(8).map(|variant| quoted(&variant.name))).join(", ")
}

fn name_and_kind(variant: &Variant) -> String {
    format!("{} is {}", quoted(&variant.name), kind_name(variant.kind))
}

fn kind_name(kind: VariantKind) -> &'static str {
    match kind {
        VariantKind::Bool => "a boolean",
        VariantKind::Int => "an integer",
        VariantKind::Float => "a float",
        VariantKind::Text => "a text",
        VariantKind::Structure => "a structure",
        VariantKind::Null => "null",
    }
}
