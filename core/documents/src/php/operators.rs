//! Computes PHP 8's operators and casts, for the constant expressions of a settings file, such as `60 * 60`.
//!
//! Where PHP throws, warns or depends on its version, the operation is refused.

use std::cmp::Ordering;

use super::datum::{ArrayDatum, Datum, Refusal, is_space, numeric_prefix};
use crate::number::Number;

/// Precedences, from the loosest to the tightest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Precedence {
    WordOr,
    WordXor,
    WordAnd,
    Conditional,
    Coalesce,
    Or,
    And,
    BitOr,
    BitXor,
    BitAnd,
    Equality,
    Order,
    Concatenation,
    Shift,
    Sum,
    Product,
    Prefix,
    Power,
}

/// The binary operators. The first match counts, so `**` comes before `*`, and so on.
pub(super) const BINARY: [(&str, Precedence); 29] = [
    ("**", Precedence::Power),
    ("*", Precedence::Product),
    ("/", Precedence::Product),
    ("%", Precedence::Product),
    ("+", Precedence::Sum),
    ("-", Precedence::Sum),
    ("<<", Precedence::Shift),
    (">>", Precedence::Shift),
    (".", Precedence::Concatenation),
    ("===", Precedence::Equality),
    ("!==", Precedence::Equality),
    ("==", Precedence::Equality),
    ("!=", Precedence::Equality),
    ("<>", Precedence::Equality),
    ("<=>", Precedence::Equality),
    ("<=", Precedence::Order),
    (">=", Precedence::Order),
    ("<", Precedence::Order),
    (">", Precedence::Order),
    ("&&", Precedence::And),
    ("||", Precedence::Or),
    ("&", Precedence::BitAnd),
    ("^", Precedence::BitXor),
    ("|", Precedence::BitOr),
    ("??", Precedence::Coalesce),
    ("?", Precedence::Conditional),
    ("and", Precedence::WordAnd),
    ("xor", Precedence::WordXor),
    ("or", Precedence::WordOr),
];

pub(super) const CASTS: [&str; 9] = [
    "int", "integer", "float", "double", "string", "bool", "boolean", "array", "object",
];

const STRING_BITS: Refusal = "bit operators on strings are not supported; write the result";
const BY_ZERO: Refusal = "division by zero";

/// Applies a sign, `!`, `~` or one of [`CASTS`].
pub(super) fn prefix(operator: &str, operand: Datum) -> Result<Datum, Refusal> {
    Ok(match (operator, operand) {
        ("!", operand) => Datum::Bool(!operand.is_true()),
        ("+", operand) => operand.into_number()?,
        // A negated float keeps the digits with which it was written.
        ("-", Datum::Float(value, Some(digits))) => {
            let digits = digits.as_str();
            let negated = digits
                .strip_prefix('-')
                .map_or_else(|| format!("-{digits}"), str::to_owned);
            // The digits are dropped if they would read as an integer. That happens for `-9223372036854775808`, which
            // is a float in PHP, because the number is beyond 64 bits before it is negated.
            Datum::Float(
                -value,
                Number::of_json(&negated).filter(|number| number.as_integer().is_none()),
            )
        }
        ("-", operand) => binary("*", operand, Datum::Int(-1))?,
        ("~", operand @ (Datum::Int(_) | Datum::Float(..))) => Datum::Int(!operand.into_integer()?),
        ("~", _) => return Err("~ needs a number"),
        (_, operand) => cast(operator, operand)?,
    })
}

/// Converts a value to the type with one of the names in [`CASTS`].
fn cast(type_name: &str, operand: Datum) -> Result<Datum, Refusal> {
    Ok(match (type_name, operand) {
        ("string", operand) => Datum::String(operand.into_text()?),
        ("bool" | "boolean", operand) => Datum::Bool(operand.is_true()),
        ("array" | "object", Datum::Array(mut nested)) => {
            nested.is_object = type_name == "object";
            Datum::Array(nested)
        }
        ("object", _) => return Err("expected an array after (object)"),
        ("array", Datum::Null) => Datum::Array(Box::default()),
        ("array", operand) => {
            // `(array) 5` is `[5]`: the scalar, whose depth is 0, is appended without a key.
            let mut nested = ArrayDatum::default();
            *nested.slot_for(None, 0)? = operand;
            Datum::Array(nested.into())
        }

        // The remaining casts are to a float or an integer. Of a string, only the number at its start counts. So
        // `(int) '12px'` is 12, and `(int) 'px'` is 0.
        (_, Datum::String(text)) => match (type_name, numeric_prefix(text.trim_start_matches(is_space))) {
            // The printer of PHP files writes JSON's `-0` as this cast, so it must be read back with the same digits.
            ("float" | "double", "-0") => Datum::Float(-0.0, Number::of_json("-0")),
            ("float" | "double", digits) => Datum::of_float(digits.parse().unwrap_or(0.0))?,
            (_, "") => Datum::Int(0),
            (_, digits) => cast(type_name, Datum::String(digits.to_owned()).into_number()?)?,
        },
        ("float" | "double", operand) => Datum::of_float(operand.into_float()?)?,
        (_, Datum::Float(value, _)) => Datum::Int(Datum::Float(value.trunc(), None).into_integer()?),
        (_, operand) => Datum::Int(operand.into_integer()?),
    })
}

/// Applies one of [`BINARY`], where `?` stands for the short conditional `?:`. A chain takes linear time, as `left` is
/// not copied.
pub(super) fn binary(operator: &str, left: Datum, right: Datum) -> Result<Datum, Refusal> {
    Ok(match (operator, left, right) {
        ("??", Datum::Null, right) => right,
        ("?", left, right) if !left.is_true() => right,
        ("??" | "?", left, _) => left,
        ("&&" | "and", left, right) => Datum::Bool(left.is_true() && right.is_true()),
        ("||" | "or", left, right) => Datum::Bool(left.is_true() || right.is_true()),
        ("xor", left, right) => Datum::Bool(left.is_true() != right.is_true()),
        (".", left, right) => Datum::String(left.into_text()? + &right.into_text()?),
        // The union of two arrays keeps the left item where both have a key.
        ("+", Datum::Array(mut left), Datum::Array(right)) if !left.is_object && !right.is_object => {
            left.inner_depth = left.inner_depth.max(right.inner_depth);
            for (key, item) in right.array.into_pairs() {
                left.array.entry(key, || item);
            }
            Datum::Array(left)
        }
        ("+" | "-" | "*" | "/" | "**", left, right) => {
            arithmetic(operator, left.into_number()?, right.into_number()?)?
        }
        ("&" | "|" | "^", Datum::String(_), Datum::String(_)) => return Err(STRING_BITS),
        ("&" | "|" | "^" | "<<" | ">>" | "%", left, right) => Datum::Int(on_integers(
            operator,
            left.into_integer()?,
            right.into_integer()?,
        )?),
        (_, left, right) => comparison(operator, left, right)?,
    })
}

/// Applies `==`, `<`, `<=>` and the like.
fn comparison(operator: &str, left: Datum, right: Datum) -> Result<Datum, Refusal> {
    if matches!(left, Datum::Array(_)) || matches!(right, Datum::Array(_)) {
        return Err("comparing arrays is not supported; write the result");
    }

    Ok(match operator {
        "===" => Datum::Bool(is_identical(left, right)?),
        "!==" => Datum::Bool(!is_identical(left, right)?),
        "<=>" => Datum::Int(compare(left, right)? as i64),
        _ => Datum::Bool(match compare(left, right)? {
            Ordering::Less => matches!(operator, "<" | "<=" | "!=" | "<>"),
            Ordering::Equal => matches!(operator, "==" | "<=" | ">="),
            Ordering::Greater => matches!(operator, ">" | ">=" | "!=" | "<>"),
        }),
    })
}

/// Returns whether two scalars have the same type and value.
fn is_identical(left: Datum, right: Datum) -> Result<bool, Refusal> {
    if let (Datum::String(left), Datum::String(right)) = (&left, &right) {
        return Ok(left == right);
    }
    let is_same_type = std::mem::discriminant(&left) == std::mem::discriminant(&right);
    Ok(is_same_type && compare(left, right)?.is_eq())
}

/// Applies `+`, `-`, `*`, `/` or `**` to numbers. Integers give an integer if that is exact, and otherwise a float.
fn arithmetic(operator: &str, left: Datum, right: Datum) -> Result<Datum, Refusal> {
    // The arms with `_` are for `**`. If `exact` is `None`, the result is computed with floats below.
    if let (&Datum::Int(left), &Datum::Int(right)) = (&left, &right) {
        let exact = match operator {
            "+" => left.checked_add(right),
            "-" => left.checked_sub(right),
            "*" => left.checked_mul(right),
            "/" if left.checked_rem(right) == Some(0) => left.checked_div(right),
            "/" => None,
            _ if right >= 0 => return power(left, right),
            _ => None,
        };
        if let Some(exact) = exact {
            return Ok(Datum::Int(exact));
        }
    }

    let left = left.into_float()?;
    let right = right.into_float()?;
    Datum::of_float(match operator {
        "+" => left + right,
        "-" => left - right,
        "*" => left * right,
        "/" if right == 0.0 => return Err(BY_ZERO),
        "/" => left / right,
        _ => left.powf(right),
    })
}

/// Raises an integer to a power by repeated squaring. PHP goes on with floats at the step that overflows, which decides
/// the rounding, so this takes the same steps.
fn power(mut base: i64, mut exponent: i64) -> Result<Datum, Refusal> {
    let mut result = 1i64;
    while exponent > 0 {
        let so_far = result as f64;
        let factor = base as f64;
        if exponent % 2 == 1 {
            exponent -= 1;
            match result.checked_mul(base) {
                Some(product) => result = product,
                None => return Datum::of_float(so_far * factor * factor.powf(exponent as f64)),
            }
        } else {
            exponent /= 2;
            match base.checked_mul(base) {
                Some(square) => base = square,
                None => return Datum::of_float(so_far * (factor * factor).powf(exponent as f64)),
            }
        }
    }
    Ok(Datum::Int(result))
}

/// Applies a bit operator, a shift or `%`.
fn on_integers(operator: &str, left: i64, right: i64) -> Result<i64, Refusal> {
    Ok(match (operator, right) {
        ("&", _) => left & right,
        ("|", _) => left | right,
        ("^", _) => left ^ right,
        ("%", 0) => return Err(BY_ZERO),
        ("%", _) => left.wrapping_rem(right),
        (_, ..0) => return Err("a shift by a negative number"),
        ("<<", 64..) => 0,
        ("<<", _) => left << right,
        _ => left >> right.min(63),
    })
}

/// Compares scalars as PHP 8's `==` and `<` do: as booleans if one is a boolean or null, as numbers if both look like
/// numbers, and otherwise as strings.
fn compare(left: Datum, right: Datum) -> Result<Ordering, Refusal> {
    let is_numeric = |operand: &Datum| match operand {
        Datum::String(text) => {
            let text = text.trim_matches(is_space);
            !text.is_empty() && numeric_prefix(text) == text
        }
        _ => true,
    };

    Ok(match (&left, &right) {
        (Datum::Null, Datum::String(text)) => "".cmp(text),
        (Datum::String(text), Datum::Null) => text.as_str().cmp(""),
        (Datum::Null | Datum::Bool(_), _) | (_, Datum::Null | Datum::Bool(_)) => {
            left.is_true().cmp(&right.is_true())
        }
        _ if !is_numeric(&left) || !is_numeric(&right) => left.into_text()?.cmp(&right.into_text()?),
        (Datum::Int(left), Datum::Int(right)) => left.cmp(right),
        // Both operands look like numbers, as in `'1e3' == 1000`, so they are converted and compared again.
        (Datum::String(_), _) | (_, Datum::String(_)) => {
            let are_strings = matches!((&left, &right), (Datum::String(_), Datum::String(_)));
            let left = left.into_number()?;
            let right = right.into_number()?;
            let is_large =
                |number: &Datum| matches!(number, Datum::Float(value, _) if value.abs() >= i64::MAX as f64);
            if are_strings && (is_large(&left) || is_large(&right)) {
                return Err("comparing strings of numbers beyond 64 bits is not supported; write the result");
            }
            compare(left, right)?
        }
        _ => left
            .into_float()?
            .partial_cmp(&right.into_float()?)
            .unwrap_or(Ordering::Equal),
    })
}
