//! The operators that need only the values of their arguments.

use std::cmp::Ordering;
use std::ops::RangeInclusive;

use semver::Version;

use crate::value::Value;

/// It returns `None` for a division by zero and the like. Absent arguments are null.
type Function = for<'a> fn(&[Value<'a>]) -> Option<Value<'a>>;

pub(crate) struct Operator {
    pub name: &'static str,
    /// The numbers of arguments that an author can have meant.
    pub arguments: RangeInclusive<usize>,
    pub apply: Function,
}

const fn row(name: &'static str, arguments: RangeInclusive<usize>, apply: Function) -> Operator {
    Operator {
        name,
        arguments,
        apply,
    }
}

const ANY: RangeInclusive<usize> = 1..=usize::MAX;

#[rustfmt::skip]
pub(crate) static OPERATORS: [Operator; 24] = [
    row("==", 2..=2, |all| truth(at(all, 0).equals(at(all, 1)))),
    row("!=", 2..=2, |all| truth(!at(all, 0).equals(at(all, 1)))),
    row("===", 2..=2, |all| truth(at(all, 0).is_same(at(all, 1)))),
    row("!==", 2..=2, |all| truth(!at(all, 0).is_same(at(all, 1)))),
    row("<", 2..=3, |all| ordered(all, Ordering::is_lt)),
    row("<=", 2..=3, |all| ordered(all, Ordering::is_le)),
    row(">", 2..=3, |all| ordered(all, Ordering::is_gt)),
    row(">=", 2..=3, |all| ordered(all, Ordering::is_ge)),
    row("!", 1..=1, |all| truth(!at(all, 0).is_true())),
    row("!!", 1..=1, |all| truth(at(all, 0).is_true())),
    row("in", 2..=2, |all| truth(contains(at(all, 1), at(all, 0)))),
    row("+", ANY, |all| Some(all.iter().fold(Value::Int(0), |a, b| calculate(&a, b, i64::checked_add, |a, b| a + b)))),
    row("*", ANY, |all| Some(all.iter().fold(Value::Int(1), |a, b| calculate(&a, b, i64::checked_mul, |a, b| a * b)))),
    row("-", 1..=2, subtract),
    row("/", 2..=2, |all| (at(all, 1).float() != 0.0).then(|| Value::Float(at(all, 0).float() / at(all, 1).float()))),
    row("%", 2..=2, remainder),
    row("min", ANY, |all| extreme(all, Ordering::Less)),
    row("max", ANY, |all| extreme(all, Ordering::Greater)),
    row("cat", ANY, |all| Some(Value::owned(Vec::from_iter(all.iter().map(Value::text)).concat()))),
    row("substr", 2..=3, substring),
    row("merge", ANY, merge),
    row("starts_with", 2..=2, |all| of_texts(all, <[u8]>::starts_with)),
    row("ends_with", 2..=2, |all| of_texts(all, <[u8]>::ends_with)),
    row("sem_ver", 3..=3, |all| Some(compare_versions(all).map_or(Value::Null, Value::Bool))),
];

fn at<'v, 'a>(all: &'v [Value<'a>], index: usize) -> &'v Value<'a> {
    static NULL: Value = Value::Null;
    all.get(index).unwrap_or(&NULL)
}

fn truth<'a>(holds: bool) -> Option<Value<'a>> {
    Some(Value::Bool(holds))
}

fn ordered<'a>(all: &[Value], is_wanted: fn(Ordering) -> bool) -> Option<Value<'a>> {
    let holds = |index| at(all, index).order(at(all, index + 1)).is_some_and(is_wanted);
    truth(holds(0) && (matches!(at(all, 2), Value::Null) || holds(1)))
}

fn contains(whole: &Value, part: &Value) -> bool {
    match whole {
        Value::List(items) => items.iter().any(|item| item.is_same(part)),
        Value::Text(text) => memchr::memmem::find(text, &part.text()).is_some(),
        _ => false,
    }
}

/// An integer that overflows becomes a float.
fn calculate<'a>(
    left: &Value,
    right: &Value,
    of_integers: fn(i64, i64) -> Option<i64>,
    of_floats: fn(f64, f64) -> f64,
) -> Value<'a> {
    let exact = left
        .integer()
        .zip(right.integer())
        .and_then(|(a, b)| of_integers(a, b));
    exact.map_or_else(
        || Value::Float(of_floats(left.float(), right.float())),
        Value::Int,
    )
}

fn subtract<'a>(all: &[Value<'a>]) -> Option<Value<'a>> {
    Some(match (at(all, 0), at(all, 1)) {
        (only, Value::Null) => calculate(only, only, |a, _| a.checked_neg(), |a, _| -a),
        (left, right) => calculate(left, right, i64::checked_sub, |a, b| a - b),
    })
}

/// The result has the sign of the divisor.
fn remainder<'a>(all: &[Value<'a>]) -> Option<Value<'a>> {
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
    (at(all, 1).float() != 0.0).then(|| calculate(at(all, 0), at(all, 1), of_integers, of_floats))
}

fn extreme<'a>(all: &[Value], side: Ordering) -> Option<Value<'a>> {
    let best = (all.iter().map(Value::number)).reduce(|best, next| {
        if next.order(&best) == Some(side) {
            next
        } else {
            best
        }
    });
    Some(best.unwrap_or(Value::Float(f64::NAN)))
}

/// A negative start or length counts from the end.
fn substring<'a>(all: &[Value<'a>]) -> Option<Value<'a>> {
    let text = at(all, 0).text();
    let text = String::from_utf8_lossy(&text);
    let (count, start, length) = (
        text.chars().count() as f64,
        at(all, 1).float(),
        at(all, 2).float(),
    );
    if start == f64::INFINITY || length.is_infinite() {
        return None;
    }
    let start = if start < 0.0 { count + start.trunc() } else { start } as usize;
    let length = match at(all, 2) {
        Value::Null => count,
        _ if length <= -1.0 => count + length.trunc() - start as f64,
        _ => length,
    };
    Some(Value::owned(String::from_iter(
        text.chars().skip(start).take(length as usize),
    )))
}

fn merge<'a>(all: &[Value<'a>]) -> Option<Value<'a>> {
    // This is how `contains` reads its list. A PHP array with gaps is a map, and would seem to contain nothing.
    if matches!(all, [Value::Object, Value::List(rest)] if rest.is_empty()) {
        return None;
    }
    let items = all.iter().flat_map(|value| match value {
        Value::List(items) => items,
        single => std::slice::from_ref(single),
    });
    Some(Value::List(items.cloned().collect()))
}

fn of_texts<'a>(all: &[Value], holds: fn(&[u8], &[u8]) -> bool) -> Option<Value<'a>> {
    match all {
        [Value::Text(text), Value::Text(part)] => truth(holds(text, part)),
        _ => Some(Value::Null),
    }
}

/// Returns `None` unless the arguments are a version, a comparison and a version.
pub(crate) fn compare_versions(all: &[Value]) -> Option<bool> {
    let [left, Value::Text(comparison), right] = all else {
        return None;
    };
    let (left, right) = (version(left)?, version(right)?);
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

/// Also accepts `v1` and `1.2-beta`.
fn version(value: &Value) -> Option<Version> {
    let word = value.word()?;
    let text = str::from_utf8(&word).ok()?;
    let text = text.strip_prefix(['v', 'V']).unwrap_or(text);
    let (numbers, rest) = text.split_at(text.find(['-', '+']).unwrap_or(text.len()));
    match numbers.bytes().filter(|byte| *byte == b'.').count() {
        dots @ 0..2 => Version::parse(&[numbers, &".0.0"[2 * dots..], rest].concat()).ok(),
        _ => Version::parse(text).ok(),
    }
}
