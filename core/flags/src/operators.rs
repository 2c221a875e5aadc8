//! The operators of a flag's rule that need only the values of their arguments, such as `==`, `in` and `sem_ver`.
//!
//! Operators that read attributes or skip arguments, such as `var` and `if`, are in `evaluation.rs`.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use semver::Version;

use crate::value::Value;

/// The implementation of an operator. It returns `None` for a division by zero and the like. Absent arguments count as
/// null.
type OperatorFn = for<'a> fn(&[Value<'a>]) -> Option<Value<'a>>;

pub(crate) struct Operator {
    pub name: &'static str,
    /// How many arguments make sense. Any other number is a mistake, which writers refuse.
    pub arguments: RangeInclusive<usize>,
    pub apply: OperatorFn,
}

const fn operator(name: &'static str, arguments: RangeInclusive<usize>, apply: OperatorFn) -> Operator {
    Operator {
        name,
        arguments,
        apply,
    }
}

const ONE_OR_MORE: RangeInclusive<usize> = 1..=usize::MAX;

#[rustfmt::skip]
pub(crate) static OPERATORS: [Operator; 24] = [
    operator("==", 2..=2, |args| bool_result(arg(args, 0).loose_eq(arg(args, 1)))),
    operator("!=", 2..=2, |args| bool_result(!arg(args, 0).loose_eq(arg(args, 1)))),
    operator("===", 2..=2, |args| bool_result(arg(args, 0).strict_eq(arg(args, 1)))),
    operator("!==", 2..=2, |args| bool_result(!arg(args, 0).strict_eq(arg(args, 1)))),
    operator("<", 2..=3, |args| compare_chain(args, Ordering::is_lt)),
    operator("<=", 2..=3, |args| compare_chain(args, Ordering::is_le)),
    operator(">", 2..=3, |args| compare_chain(args, Ordering::is_gt)),
    operator(">=", 2..=3, |args| compare_chain(args, Ordering::is_ge)),
    operator("!", 1..=1, |args| bool_result(!arg(args, 0).is_truthy())),
    operator("!!", 1..=1, |args| bool_result(arg(args, 0).is_truthy())),
    operator("in", 2..=2, |args| bool_result(contains(arg(args, 1), arg(args, 0)))),
    operator("+", ONE_OR_MORE, add),
    operator("*", ONE_OR_MORE, multiply),
    operator("-", 1..=2, subtract),
    operator("/", 2..=2, divide),
    operator("%", 2..=2, remainder),
    operator("min", ONE_OR_MORE, |args| min_or_max(args, Ordering::Less)),
    operator("max", ONE_OR_MORE, |args| min_or_max(args, Ordering::Greater)),
    operator("cat", ONE_OR_MORE, concatenate),
    operator("substr", 2..=3, substring),
    operator("merge", ONE_OR_MORE, merge),
    operator("starts_with", 2..=2, |args| compare_texts(args, <[u8]>::starts_with)),
    operator("ends_with", 2..=2, |args| compare_texts(args, <[u8]>::ends_with)),
    operator("sem_ver", 3..=3, |args| Some(compare_versions(args).map_or(Value::Null, Value::Bool))),
];

/// Returns an argument, or null if there are too few.
fn arg<'v, 'a>(args: &'v [Value<'a>], index: usize) -> &'v Value<'a> {
    static NULL: Value = Value::Null;
    args.get(index).unwrap_or(&NULL)
}

fn bool_result<'a>(holds: bool) -> Option<Value<'a>> {
    Some(Value::Bool(holds))
}

/// Tests `a < b` and the like. With a third argument, it tests `a < b < c`.
fn compare_chain<'a>(args: &[Value], is_wanted: fn(Ordering) -> bool) -> Option<Value<'a>> {
    let holds = |index| {
        arg(args, index)
            .compare(arg(args, index + 1))
            .is_some_and(is_wanted)
    };
    bool_result(holds(0) && (matches!(arg(args, 2), Value::Null) || holds(1)))
}

fn contains(whole: &Value, part: &Value) -> bool {
    match whole {
        Value::List(items) => items.iter().any(|item| item.strict_eq(part)),
        Value::Text(text) => memchr::memmem::find(text, &part.to_text()).is_some(),
        _ => false,
    }
}

/// Applies an arithmetic operation. The result is an integer if both operands are, and if it does not overflow.
fn calculate<'a>(
    left: &Value,
    right: &Value,
    of_integers: fn(i64, i64) -> Option<i64>,
    of_floats: fn(f64, f64) -> f64,
) -> Value<'a> {
    let exact = left
        .to_integer()
        .zip(right.to_integer())
        .and_then(|(a, b)| of_integers(a, b));
    exact.map_or_else(
        || Value::Float(of_floats(left.to_float(), right.to_float())),
        Value::Int,
    )
}

fn add<'a>(args: &[Value<'a>]) -> Option<Value<'a>> {
    let plus = |sum: Value<'a>, term: &Value<'a>| calculate(&sum, term, i64::checked_add, |a, b| a + b);
    Some(args.iter().fold(Value::Int(0), plus))
}

fn multiply<'a>(args: &[Value<'a>]) -> Option<Value<'a>> {
    let times =
        |product: Value<'a>, factor: &Value<'a>| calculate(&product, factor, i64::checked_mul, |a, b| a * b);
    Some(args.iter().fold(Value::Int(1), times))
}

/// Subtracts the second argument from the first, or negates a single one.
fn subtract<'a>(args: &[Value<'a>]) -> Option<Value<'a>> {
    Some(match (arg(args, 0), arg(args, 1)) {
        (only, Value::Null) => calculate(only, only, |a, _| a.checked_neg(), |a, _| -a),
        (left, right) => calculate(left, right, i64::checked_sub, |a, b| a - b),
    })
}

fn divide<'a>(args: &[Value<'a>]) -> Option<Value<'a>> {
    let divisor = arg(args, 1).to_float();
    if divisor == 0.0 {
        return None;
    }
    Some(Value::Float(arg(args, 0).to_float() / divisor))
}

/// Runs `%`. As in Python, the remainder has the sign of the divisor: `-1 % 3` is 2.
fn remainder<'a>(args: &[Value<'a>]) -> Option<Value<'a>> {
    if arg(args, 1).to_float() == 0.0 {
        return None;
    }

    let of_integers = |a: i64, b: i64| {
        let rest = a.checked_rem(b)?;
        Some(if rest != 0 && (rest < 0) != (b < 0) {
            rest + b
        } else {
            rest
        })
    };
    let of_floats = |a: f64, b: f64| match a % b {
        0.0 => 0_f64.copysign(b),
        rest if (rest < 0.0) != (b < 0.0) => rest + b,
        rest => rest,
    };
    Some(calculate(arg(args, 0), arg(args, 1), of_integers, of_floats))
}

/// Returns the least number for `Ordering::Less`, and the greatest for `Ordering::Greater`.
fn min_or_max<'a>(args: &[Value], wanted: Ordering) -> Option<Value<'a>> {
    let best = args.iter().map(Value::to_number).reduce(|best, next| {
        if next.compare(&best) == Some(wanted) {
            next
        } else {
            best
        }
    });
    Some(best.unwrap_or(Value::Float(f64::NAN)))
}

fn concatenate<'a>(args: &[Value<'a>]) -> Option<Value<'a>> {
    let texts = Vec::from_iter(args.iter().map(Value::to_text));
    Some(Value::owned_text(texts.concat()))
}

/// Runs `substr`. The arguments are a text, a start and perhaps a length, in characters. A negative number counts from
/// the end: `["abcde", 1, -1]` gives `bcd`.
fn substring<'a>(args: &[Value<'a>]) -> Option<Value<'a>> {
    let text = arg(args, 0).to_text();
    let text = String::from_utf8_lossy(&text);
    let count = text.chars().count() as f64;
    let start = arg(args, 1).to_float();
    let length = arg(args, 2).to_float();
    if start == f64::INFINITY || length.is_infinite() {
        return None;
    }

    let start = if start < 0.0 { count + start.trunc() } else { start } as usize;
    let length = match arg(args, 2) {
        Value::Null => count,
        _ if length <= -1.0 => count + length.trunc() - start as f64,
        _ => length,
    };
    let characters = text.chars().skip(start).take(length as usize);
    Some(Value::owned_text(String::from_iter(characters)))
}

/// Joins lists and single values into one list.
fn merge<'a>(args: &[Value<'a>]) -> Option<Value<'a>> {
    // The condition `roles contains admin` is stored as a search in `merge(roles, [])`. If PHP passes an array with
    // gaps in its keys, `roles` is a map, and the search would silently find nothing. So that case is an error.
    if matches!(args, [Value::Object, Value::List(rest)] if rest.is_empty()) {
        return None;
    }
    let items = args.iter().flat_map(|value| match value {
        Value::List(items) => items,
        single => std::slice::from_ref(single),
    });
    Some(Value::List(items.cloned().collect()))
}

/// Applies a test to two texts. For any other arguments, the result is null.
fn compare_texts<'a>(args: &[Value], holds: fn(&[u8], &[u8]) -> bool) -> Option<Value<'a>> {
    match args {
        [Value::Text(text), Value::Text(part)] => bool_result(holds(text, part)),
        _ => Some(Value::Null),
    }
}

/// Runs `sem_ver`. Returns `None` unless the arguments are a version, a comparison and a version.
pub(crate) fn compare_versions(args: &[Value]) -> Option<bool> {
    let [left, Value::Text(comparison), right] = args else {
        return None;
    };
    let left = parse_version(left)?;
    let right = parse_version(right)?;

    let order = left.cmp_precedence(&right);
    Some(match &**comparison {
        b"=" => order.is_eq(),
        b"!=" => order.is_ne(),
        b"<" => order.is_lt(),
        b"<=" => order.is_le(),
        b">" => order.is_gt(),
        b">=" => order.is_ge(),
        b"^" => left.major == right.major,
        b"~" => (left.major, left.minor) == (right.major, right.minor),
        _ => return None,
    })
}

/// Parses a semantic version. It may begin with `v`, and lack its last numbers, as in `v1` and `1.2-beta`.
fn parse_version(value: &Value) -> Option<Version> {
    let word = value.to_name()?;
    let text = str::from_utf8(&word).ok()?;
    let text = text.strip_prefix(['v', 'V']).unwrap_or(text);
    let (numbers, rest) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    match numbers.bytes().filter(|byte| *byte == b'.').count() {
        0 => Version::parse(&[numbers, ".0.0", rest].concat()).ok(),
        1 => Version::parse(&[numbers, ".0", rest].concat()).ok(),
        _ => Version::parse(text).ok(),
    }
}
