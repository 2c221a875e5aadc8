//! Computes PHP 8's operators and casts, for the constant expressions of a settings file, such as `60 * 60`.
//!
//! Where PHP throws, warns or depends on its version, the operation is refused.

use std::cmp::Ordering;

use super::datum::{PhpArray, PhpValue, is_numeric_padding, numeric_prefix};
use crate::number::Number;
use crate::wording::php::EvalError;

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
pub(super) const BINARY_OPERATORS: [(&str, Precedence); 29] = [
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

/// Applies a sign, `!`, `~` or one of [`CASTS`].
pub(super) fn apply_prefix(operator: &str, operand: PhpValue) -> Result<PhpValue, EvalError> {
    Ok(match (operator, operand) {
        ("!", operand) => PhpValue::Bool(!operand.is_truthy()),
        ("+", operand) => operand.into_number()?,
        // A negated float keeps the digits with which it was written.
        ("-", PhpValue::Float(value, Some(digits))) => {
            let digits = digits.as_str();
            let negated = digits
                .strip_prefix('-')
                .map_or_else(|| format!("-{digits}"), str::to_owned);
            // The digits are dropped if they would read as an integer. That happens for `-9223372036854775808`, which
            // is a float in PHP, because the number is beyond 64 bits before it is negated.
            PhpValue::Float(
                -value,
                Number::of_json(&negated).filter(|number| number.as_integer().is_none()),
            )
        }
        ("-", operand) => apply_binary("*", operand, PhpValue::Int(-1))?,
        ("~", operand @ (PhpValue::Int(_) | PhpValue::Float(..))) => PhpValue::Int(!operand.into_integer()?),
        ("~", _) => return Err(EvalError::BitNotOfNonNumber),
        (_, operand) => apply_cast(operator, operand)?,
    })
}

/// Converts a value to the type with one of the names in [`CASTS`].
fn apply_cast(type_name: &str, operand: PhpValue) -> Result<PhpValue, EvalError> {
    Ok(match (type_name, operand) {
        ("string", operand) => PhpValue::String(operand.into_text()?),
        ("bool" | "boolean", operand) => PhpValue::Bool(operand.is_truthy()),
        ("array" | "object", PhpValue::Array(mut array_value)) => {
            array_value.is_object = type_name == "object";
            PhpValue::Array(array_value)
        }
        ("object", _) => return Err(EvalError::ObjectCastOfScalar),
        ("array", PhpValue::Null) => PhpValue::Array(Box::default()),
        ("array", operand) => {
            // `(array) 5` is `[5]`: the scalar, whose depth is 0, is appended without a key.
            let mut array_value = PhpArray::default();
            *array_value.slot_for(None, 0)? = operand;
            PhpValue::Array(array_value.into())
        }

        // The remaining casts are to a float or an integer. Of a string, only the number at its start counts. So
        // `(int) '12px'` is 12, and `(int) 'px'` is 0.
        (_, PhpValue::String(text)) => match (
            type_name,
            numeric_prefix(text.trim_start_matches(is_numeric_padding)),
        ) {
            // The printer of PHP files writes JSON's `-0` as this cast, so it must be read back with the same digits.
            ("float" | "double", "-0") => PhpValue::Float(-0.0, Number::of_json("-0")),
            ("float" | "double", digits) => PhpValue::from_float(digits.parse().unwrap_or(0.0))?,
            (_, "") => PhpValue::Int(0),
            (_, digits) => apply_cast(type_name, PhpValue::String(digits.to_owned()).into_number()?)?,
        },
        ("float" | "double", operand) => PhpValue::from_float(operand.into_float()?)?,
        (_, PhpValue::Float(value, _)) => PhpValue::Int(PhpValue::Float(value.trunc(), None).into_integer()?),
        (_, operand) => PhpValue::Int(operand.into_integer()?),
    })
}

/// Applies one of [`BINARY_OPERATORS`], where `?` stands for the short conditional `?:`. A chain takes linear time, as
/// `left` is not copied.
pub(super) fn apply_binary(operator: &str, left: PhpValue, right: PhpValue) -> Result<PhpValue, EvalError> {
    Ok(match (operator, left, right) {
        ("??", PhpValue::Null, right) => right,
        ("?", left, right) if !left.is_truthy() => right,
        ("??" | "?", left, _) => left,
        ("&&" | "and", left, right) => PhpValue::Bool(left.is_truthy() && right.is_truthy()),
        ("||" | "or", left, right) => PhpValue::Bool(left.is_truthy() || right.is_truthy()),
        ("xor", left, right) => PhpValue::Bool(left.is_truthy() != right.is_truthy()),
        (".", left, right) => PhpValue::String(left.into_text()? + &right.into_text()?),
        // The union of two arrays keeps the left item where both have a key.
        ("+", PhpValue::Array(mut left), PhpValue::Array(right)) if !left.is_object && !right.is_object => {
            left.inner_depth = left.inner_depth.max(right.inner_depth);
            for (key, item) in right.array.into_pairs() {
                left.array.entry(key, || item);
            }
            PhpValue::Array(left)
        }
        ("+" | "-" | "*" | "/" | "**", left, right) => {
            apply_arithmetic(operator, left.into_number()?, right.into_number()?)?
        }
        ("&" | "|" | "^", PhpValue::String(_), PhpValue::String(_)) => {
            return Err(EvalError::BitOperatorOnStrings);
        }
        ("&" | "|" | "^" | "<<" | ">>" | "%", left, right) => PhpValue::Int(apply_integer_operator(
            operator,
            left.into_integer()?,
            right.into_integer()?,
        )?),
        (_, left, right) => apply_comparison(operator, left, right)?,
    })
}

/// Applies `==`, `<`, `<=>` and the like.
fn apply_comparison(operator: &str, left: PhpValue, right: PhpValue) -> Result<PhpValue, EvalError> {
    if matches!(left, PhpValue::Array(_)) || matches!(right, PhpValue::Array(_)) {
        return Err(EvalError::ArrayComparison);
    }

    Ok(match operator {
        "===" => PhpValue::Bool(is_identical(left, right)?),
        "!==" => PhpValue::Bool(!is_identical(left, right)?),
        "<=>" => PhpValue::Int(compare(left, right)? as i64),
        _ => PhpValue::Bool(match compare(left, right)? {
            Ordering::Less => matches!(operator, "<" | "<=" | "!=" | "<>"),
            Ordering::Equal => matches!(operator, "==" | "<=" | ">="),
            Ordering::Greater => matches!(operator, ">" | ">=" | "!=" | "<>"),
        }),
    })
}

/// Returns whether two scalars have the same type and value.
fn is_identical(left: PhpValue, right: PhpValue) -> Result<bool, EvalError> {
    if let (PhpValue::String(left), PhpValue::String(right)) = (&left, &right) {
        return Ok(left == right);
    }
    let is_same_type = std::mem::discriminant(&left) == std::mem::discriminant(&right);
    Ok(is_same_type && compare(left, right)?.is_eq())
}

/// Applies `+`, `-`, `*`, `/` or `**` to numbers. Integers give an integer if that is exact, and otherwise a float.
fn apply_arithmetic(operator: &str, left: PhpValue, right: PhpValue) -> Result<PhpValue, EvalError> {
    // The arms with `_` are for `**`. If `exact` is `None`, the result is computed with floats below.
    if let (&PhpValue::Int(left), &PhpValue::Int(right)) = (&left, &right) {
        let exact = match operator {
            "+" => left.checked_add(right),
            "-" => left.checked_sub(right),
            "*" => left.checked_mul(right),
            "/" if left.checked_rem(right) == Some(0) => left.checked_div(right),
            "/" => None,
            _ if right >= 0 => return integer_power(left, right),
            _ => None,
        };
        if let Some(exact) = exact {
            return Ok(PhpValue::Int(exact));
        }
    }

    let left = left.into_float()?;
    let right = right.into_float()?;
    PhpValue::from_float(match operator {
        "+" => left + right,
        "-" => left - right,
        "*" => left * right,
        "/" if right == 0.0 => return Err(EvalError::DivisionByZero),
        "/" => left / right,
        _ => left.powf(right),
    })
}

/// Raises an integer to a power by repeated squaring. PHP goes on with floats at the step that overflows, which decides
/// the rounding, so this takes the same steps.
fn integer_power(mut base: i64, mut exponent: i64) -> Result<PhpValue, EvalError> {
    let mut result = 1i64;
    while exponent > 0 {
        let so_far = result as f64;
        let factor = base as f64;
        if exponent % 2 == 1 {
            exponent -= 1;
            match result.checked_mul(base) {
                Some(product) => result = product,
                None => return PhpValue::from_float(so_far * factor * factor.powf(exponent as f64)),
            }
        } else {
            exponent /= 2;
            match base.checked_mul(base) {
                Some(square) => base = square,
                None => return PhpValue::from_float(so_far * (factor * factor).powf(exponent as f64)),
            }
        }
    }
    Ok(PhpValue::Int(result))
}

/// Applies a bit operator, a shift or `%`.
fn apply_integer_operator(operator: &str, left: i64, right: i64) -> Result<i64, EvalError> {
    Ok(match (operator, right) {
        ("&", _) => left & right,
        ("|", _) => left | right,
        ("^", _) => left ^ right,
        ("%", 0) => return Err(EvalError::DivisionByZero),
        ("%", _) => left.wrapping_rem(right),
        (_, ..0) => return Err(EvalError::NegativeShift),
        ("<<", 64..) => 0,
        ("<<", _) => left << right,
        _ => left >> right.min(63),
    })
}

/// Compares scalars as PHP 8's `==` and `<` do: as booleans if one is a boolean or null, as numbers if both look like
/// numbers, and otherwise as strings.
fn compare(left: PhpValue, right: PhpValue) -> Result<Ordering, EvalError> {
    let is_numeric = |operand: &PhpValue| match operand {
        PhpValue::String(text) => {
            let text = text.trim_matches(is_numeric_padding);
            !text.is_empty() && numeric_prefix(text) == text
        }
        _ => true,
    };

    Ok(match (&left, &right) {
        (PhpValue::Null, PhpValue::String(text)) => "".cmp(text),
        (PhpValue::String(text), PhpValue::Null) => text.as_str().cmp(""),
        (PhpValue::Null | PhpValue::Bool(_), _) | (_, PhpValue::Null | PhpValue::Bool(_)) => {
            left.is_truthy().cmp(&right.is_truthy())
        }
        _ if !is_numeric(&left) || !is_numeric(&right) => left.into_text()?.cmp(&right.into_text()?),
        (PhpValue::Int(left), PhpValue::Int(right)) => left.cmp(right),
        // Both operands look like numbers, as in `'1e3' == 1000`, so they are converted and compared again.
        (PhpValue::String(_), _) | (_, PhpValue::String(_)) => {
            let are_strings = matches!((&left, &right), (PhpValue::String(_), PhpValue::String(_)));
            let left = left.into_number()?;
            let right = right.into_number()?;
            let is_large = |number: &PhpValue| matches!(number, PhpValue::Float(value, _) if value.abs() >= i64::MAX as f64);
            if are_strings && (is_large(&left) || is_large(&right)) {
                return Err(EvalError::HugeNumericStringComparison);
            }
            compare(left, right)?
        }
        _ => left
            .into_float()?
            .partial_cmp(&right.into_float()?)
            .unwrap_or(Ordering::Equal),
    })
}
