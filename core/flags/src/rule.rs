//! Compiles JsonLogic. The work of a rule is bounded by its size, because no operator is a loop.

use std::ops::RangeInclusive;

use serde_json::Value as Json;

use crate::flag::Variant;
use crate::operators::{OPERATORS, Operator, compare_versions};
use crate::outcome::Invalid;
use crate::value::{Value, quoted};

/// The greatest sum of the weights in `fractional`.
pub(crate) const MAX_WEIGHT: i64 = i32::MAX as i64;

pub(crate) enum Rule {
    Constant(Value<'static>),
    List(Vec<Rule>),
    /// The path of an attribute, and at most one default.
    Var(Box<str>, Vec<Rule>),
    /// The paths, and at most one number of them that is enough.
    Missing(Vec<Box<str>>, Vec<Rule>),
    If(Vec<Rule>),
    /// `and` ends at the first false argument, and `or` at the first true one.
    Until(bool, Vec<Rule>),
    /// The list of its arguments.
    Fractional(Box<Rule>),
    Call(&'static Operator, Vec<Rule>),
}

pub(crate) struct Compiler<'a> {
    pub variants: &'a [Variant],
    /// The first part that readers accept, as flagd does, although its author cannot have meant it.
    pub mistake: Option<Invalid>,
}

impl Compiler<'_> {
    pub fn note(&mut self, place: &str, cause: String) {
        self.mistake.get_or_insert_with(|| Invalid::at(place, cause));
    }

    /// Notes a value that should name a variant, and does not.
    pub fn expect_variant(&mut self, place: &str, value: &Value) {
        let (name, all) = (value.word().unwrap_or_default(), self.variants);
        if self.mistake.is_none() && !matches!(value, Value::Null) && Variant::named(all, &name).is_none() {
            let names = Vec::from_iter(all.iter().take(8).map(|variant| quoted(&variant.name))).join(", ");
            self.note(
                place,
                format!("{} is not a variant; the flag has {names}", value.shown()),
            );
        }
    }

    /// `is_result` says that the value of this part names the variant.
    pub fn compile(&mut self, json: &Json, place: &str, is_result: bool) -> Result<Rule, Invalid> {
        let constant = match json {
            Json::Null => Value::Null,
            Json::Bool(flag) => Value::Bool(*flag),
            Json::Number(number) => match number.as_i64() {
                Some(number) => Value::Int(number),
                None => Value::Float(number.as_f64().unwrap_or(f64::NAN)),
            },
            Json::String(text) => Value::owned(text.as_str()),
            Json::Array(items) => match list(self.each(items, place, |_| false)?) {
                Rule::Constant(value) => value,
                computed => return Ok(computed),
            },
            Json::Object(members) => {
                let Some((name, arguments)) = members.iter().next().filter(|_| members.len() == 1) else {
                    let cause = "an object must have exactly one operator; join several with \"and\"";
                    return Err(Invalid::at(place, cause));
                };
                let arguments = arguments
                    .as_array()
                    .map_or(std::slice::from_ref(arguments), Vec::as_slice);
                return self.operation(name, arguments, place, is_result);
            }
        };
        if is_result {
            self.expect_variant(place, &constant);
        }
        Ok(Rule::Constant(constant))
    }

    fn each(
        &mut self,
        all: &[Json],
        place: &str,
        is_result: impl Fn(usize) -> bool,
    ) -> Result<Vec<Rule>, Invalid> {
        let mut rules = Vec::with_capacity(all.len());
        for (index, json) in all.iter().enumerate() {
            rules.push(self.compile(json, &format!("{place}.{index}"), is_result(index))?);
        }
        Ok(rules)
    }

    fn operation(&mut self, name: &str, all: &[Json], outer: &str, is_result: bool) -> Result<Rule, Invalid> {
        let place = &format!("{outer}.{name}");
        let paths = |all: &[Json]| all.iter().map(|json| path(json, place)).collect::<Result<_, _>>();
        Ok(match (name, all) {
            ("var", [name] | [name, _]) => {
                let default = all
                    .get(1)
                    .map(|json| self.compile(json, &format!("{place}.1"), is_result));
                Rule::Var(path(name, place)?, Vec::from_iter(default.transpose()?))
            }
            ("missing", [Json::Array(names)]) => Rule::Missing(paths(names)?, Vec::new()),
            ("missing", names) => Rule::Missing(paths(names)?, Vec::new()),
            ("missing_some", [_, Json::Array(names)]) => {
                Rule::Missing(paths(names)?, self.each(&all[..1], place, |_| false)?)
            }
            ("var", _) => {
                return Err(Invalid::at(
                    place,
                    "expected the name of an attribute, and perhaps a default",
                ));
            }
            ("missing_some", _) => {
                return Err(Invalid::at(place, "expected a number and a list of attributes"));
            }
            ("if" | "?:", _) => {
                let is_branch = |index: usize| is_result && (index % 2 == 1 || index + 1 == all.len());
                Rule::If(self.each(all, place, is_branch)?)
            }
            ("and" | "or", [only]) => self.compile(only, &format!("{place}.0"), false)?,
            ("and" | "or", _) => Rule::Until(name == "or", self.each(all, place, |_| false)?),
            ("fractional", _) => {
                let rules = self.each(all, place, |_| false)?;
                self.check_fractions(&rules, place, is_result);
                Rule::Fractional(list(rules).into())
            }
            _ => {
                let operator = OPERATORS.iter().find(|operator| operator.name == name);
                let operator = operator.ok_or_else(|| Invalid::at(outer, unknown(name)))?;
                let rules = self.each(all, place, |_| false)?;
                self.check_count(all.len(), &operator.arguments, place);
                if name == "sem_ver" {
                    self.check_versions(&rules, place);
                }
                Rule::Call(operator, rules)
            }
        })
    }

    fn check_count(&mut self, count: usize, allowed: &RangeInclusive<usize>, place: &str) {
        let (word, limit) = match count {
            _ if count < *allowed.start() => ("least", allowed.start()),
            _ if count > *allowed.end() => ("most", allowed.end()),
            _ => return,
        };
        self.note(
            place,
            format!("the number of arguments is {count}; expected at {word} {limit}"),
        );
    }

    fn check_versions(&mut self, rules: &[Rule], place: &str) {
        let sample = |(rule, computed): (&Rule, &str)| match rule {
            Rule::Constant(value) => value.clone(),
            _ => Value::owned(computed),
        };
        if compare_versions(&Vec::from_iter(rules.iter().zip(["1", "=", "1"]).map(sample))).is_none() {
            let cause = "expected two versions such as \"2.1.0\" around one of =, !=, <, <=, >, >=, ^ and ~";
            self.note(place, cause.to_owned());
        }
    }

    fn check_fractions(&mut self, rules: &[Rule], place: &str, is_result: bool) {
        let (mut total, mut is_computed) = (0_i64, false);
        for (index, rule) in rules.iter().enumerate() {
            let place = &format!("{place}.{index}");
            let value = match rule {
                Rule::Constant(value) if index > 0 || matches!(value, Value::List(_)) => value,
                _ => {
                    is_computed |= index > 0 || matches!(rule, Rule::List(_));
                    continue;
                }
            };
            match fraction(value) {
                Some((variant, weight)) => {
                    total = total.saturating_add(weight);
                    if is_result {
                        self.expect_variant(place, variant);
                    }
                }
                None => self.note(
                    place,
                    "expected a variant and a whole weight, such as [\"on\", 10]".to_owned(),
                ),
            }
        }
        if total > MAX_WEIGHT || total == 0 && !is_computed {
            self.note(
                place,
                format!("the sum of the weights is {total}; expected 1 to {MAX_WEIGHT}"),
            );
        }
    }
}

/// Returns the variant and the weight of an argument of `fractional`.
#[inline]
pub(crate) fn fraction<'v, 'a>(value: &'v Value<'a>) -> Option<(&'v Value<'a>, i64)> {
    let Value::List(items) = value else { return None };
    match &**items {
        [variant] => Some((variant, 1)),
        [variant, Value::Int(weight)] => Some((variant, (*weight).max(0))),
        _ => None,
    }
}

fn list(rules: Vec<Rule>) -> Rule {
    let constant = |rule: &Rule| match rule {
        Rule::Constant(value) => Some(value.clone()),
        _ => None,
    };
    match rules.iter().map(constant).collect() {
        Some(values) => Rule::Constant(Value::List(values)),
        None => Rule::List(rules),
    }
}

fn path(json: &Json, place: &str) -> Result<Box<str>, Invalid> {
    let name = json.as_str().filter(|name| !name.is_empty());
    let cause = "expected the name of an attribute, such as \"country\"; it cannot be computed";
    name.map(Box::from).ok_or_else(|| Invalid::at(place, cause))
}

fn unknown(name: &str) -> String {
    let why = match name {
        "map" | "filter" | "reduce" | "all" | "some" | "none" => {
            "is a loop, which a flag must not have; use \"in\", or compute an attribute in the application"
        }
        "$ref" => "has a meaning only in a flagd file; use `cfgctl flag import`",
        _ => "is not an operator; docs/flags.md lists them",
    };
    format!("{} {why}", quoted(name))
}
