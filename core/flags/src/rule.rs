//! Compiles the rule of a flag from JsonLogic into a tree, and notes its mistakes.
//!
//! No operator is a loop, so the work of a rule is bounded by its size. A `place` is the path of a part in the
//! definition, such as `targeting.if.0`, and appears in messages.
//!
//! An error makes the rule unusable. A *mistake* is only recorded: readers tolerate it, as the flag server flagd does,
//! and writers refuse it. A rule's result names one of the flag's values, which are called variants.

use std::ops::RangeInclusive;

use serde_json::Value as Json;

use crate::flag::Variant;
use crate::operators::{OPERATORS, Operator, compare_versions};
use crate::outcome::InvalidFlag;
use crate::value::{Value, quoted};

/// The greatest sum of the weights in `fractional`.
pub(crate) const MAX_WEIGHT: i64 = i32::MAX as i64;

/// A compiled rule, or a part of one.
pub(crate) enum Rule {
    Constant(Value<'static>),
    /// A list with at least one computed item.
    List(Vec<Rule>),
    /// `var`, with the path of an attribute, and at most one default.
    Var(Box<str>, Vec<Rule>),
    /// `missing` or `missing_some`, with the paths of attributes. The latter also has the number of them that is
    /// enough.
    Missing(Vec<Box<str>>, Vec<Rule>),
    /// `if`, with pairs of a condition and its branch, and perhaps a last branch for all other cases.
    If(Vec<Rule>),
    /// `and` or `or`. Evaluation stops at the first argument whose truth equals the boolean, which is false for `and`,
    /// and true for `or`.
    Until(bool, Vec<Rule>),
    /// `fractional`, which is a percentage rollout, with the list of its arguments.
    Fractional(Box<Rule>),
    /// An operator that needs only the values of its arguments.
    Call(&'static Operator, Vec<Rule>),
}

pub(crate) struct Compiler<'a> {
    pub variants: &'a [Variant],
    /// The first mistake that was found, such as the name of a variant that does not exist.
    pub mistake: Option<InvalidFlag>,
}

impl Compiler<'_> {
    /// Records a mistake, unless there is an earlier one.
    pub fn note(&mut self, place: &str, cause: String) {
        self.mistake.get_or_insert_with(|| InvalidFlag::at(place, cause));
    }

    /// Notes a value that should name a variant, and does not.
    pub fn expect_variant(&mut self, place: &str, value: &Value) {
        let name = value.word().unwrap_or_default();
        if self.mistake.is_some()
            || matches!(value, Value::Null)
            || Variant::named(self.variants, &name).is_some()
        {
            return;
        }

        let first_variants = self.variants.iter().take(8);
        let names = Vec::from_iter(first_variants.map(|variant| quoted(&variant.name))).join(", ");
        self.note(
            place,
            format!("{} is not a variant; the flag has {names}", value.shown()),
        );
    }

    /// Compiles one part of a rule. `is_result` says that the value of this part names the chosen variant. In
    /// `{"if": [CONDITION, "on", "off"]}`, that is true of `"on"` and `"off"`, which are then checked against the
    /// variants.
    pub fn compile(&mut self, json: &Json, place: &str, is_result: bool) -> Result<Rule, InvalidFlag> {
        let constant = match json {
            Json::Null => Value::Null,
            Json::Bool(flag) => Value::Bool(*flag),
            Json::Number(number) => match number.as_i64() {
                Some(number) => Value::Int(number),
                None => Value::Float(number.as_f64().unwrap_or(f64::NAN)),
            },
            Json::String(text) => Value::owned(text.as_str()),
            Json::Array(items) => match list(self.compile_all(items, place, none_is_result)?) {
                Rule::Constant(value) => value,
                computed => return Ok(computed),
            },
            Json::Object(members) => {
                let mut entries = members.iter();
                let (Some((name, arguments)), None) = (entries.next(), entries.next()) else {
                    let cause = "an object must have exactly one operator; join several with \"and\"";
                    return Err(InvalidFlag::at(place, cause));
                };
                // JsonLogic allows a single argument without a list around it.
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

    /// Compiles the items of a list. `is_result` gets the index of each.
    fn compile_all(
        &mut self,
        items: &[Json],
        place: &str,
        is_result: impl Fn(usize) -> bool,
    ) -> Result<Vec<Rule>, InvalidFlag> {
        let mut rules = Vec::with_capacity(items.len());
        for (index, json) in items.iter().enumerate() {
            rules.push(self.compile(json, &format!("{place}.{index}"), is_result(index))?);
        }
        Ok(rules)
    }

    /// Compiles `{name: arguments}`, which is at `outer_place`.
    fn operation(
        &mut self,
        name: &str,
        arguments: &[Json],
        outer_place: &str,
        is_result: bool,
    ) -> Result<Rule, InvalidFlag> {
        let place = &format!("{outer_place}.{name}");
        let paths = |names: &[Json]| {
            names
                .iter()
                .map(|json| path(json, place))
                .collect::<Result<_, _>>()
        };

        Ok(match (name, arguments) {
            ("var", [name] | [name, _]) => {
                let default = arguments
                    .get(1)
                    .map(|json| self.compile(json, &format!("{place}.1"), is_result));
                Rule::Var(path(name, place)?, Vec::from_iter(default.transpose()?))
            }
            ("missing", [Json::Array(names)]) => Rule::Missing(paths(names)?, Vec::new()),
            ("missing", names) => Rule::Missing(paths(names)?, Vec::new()),
            ("missing_some", [_, Json::Array(names)]) => Rule::Missing(
                paths(names)?,
                self.compile_all(&arguments[..1], place, none_is_result)?,
            ),
            ("var", _) => {
                return Err(InvalidFlag::at(
                    place,
                    "expected the name of an attribute, and perhaps a default",
                ));
            }
            ("missing_some", _) => {
                return Err(InvalidFlag::at(
                    place,
                    "expected a number and a list of attributes",
                ));
            }
            ("if" | "?:", _) => {
                // The arguments alternate between a condition and its branch, and the last one is a branch too.
                let is_branch = |index: usize| is_result && (index % 2 == 1 || index + 1 == arguments.len());
                Rule::If(self.compile_all(arguments, place, is_branch)?)
            }
            ("and" | "or", [only]) => {
                let names_variant = false;
                self.compile(only, &format!("{place}.0"), names_variant)?
            }
            ("and" | "or", _) => {
                Rule::Until(name == "or", self.compile_all(arguments, place, none_is_result)?)
            }
            ("fractional", _) => {
                let rules = self.compile_all(arguments, place, none_is_result)?;
                self.check_fractions(&rules, place, is_result);
                Rule::Fractional(list(rules).into())
            }
            _ => {
                let operator = OPERATORS.iter().find(|operator| operator.name == name);
                let operator = operator.ok_or_else(|| InvalidFlag::at(outer_place, why_unknown(name)))?;
                let rules = self.compile_all(arguments, place, none_is_result)?;
                self.check_count(arguments.len(), &operator.arguments, place);
                if name == "sem_ver" {
                    self.check_versions(&rules, place);
                }
                Rule::Call(operator, rules)
            }
        })
    }

    /// Notes too few or too many arguments.
    fn check_count(&mut self, count: usize, allowed: &RangeInclusive<usize>, place: &str) {
        let (word, limit) = if count < *allowed.start() {
            ("least", allowed.start())
        } else if count > *allowed.end() {
            ("most", allowed.end())
        } else {
            return;
        };
        self.note(
            place,
            format!("the number of arguments is {count}; expected at {word} {limit}"),
        );
    }

    /// Notes constant arguments with which `sem_ver` cannot work. A valid sample stands in for each computed one.
    fn check_versions(&mut self, rules: &[Rule], place: &str) {
        let constant_or_sample = |(rule, sample): (&Rule, &str)| match rule {
            Rule::Constant(value) => value.clone(),
            _ => Value::owned(sample),
        };
        let arguments = Vec::from_iter(rules.iter().zip(["1", "=", "1"]).map(constant_or_sample));
        if compare_versions(&arguments).is_none() {
            let cause = "expected two versions such as \"2.1.0\" around one of =, !=, <, <=, >, >=, ^ and ~";
            self.note(place, cause.to_owned());
        }
    }

    /// Notes mistakes in the constant arguments of `fractional`.
    fn check_fractions(&mut self, rules: &[Rule], place: &str, is_result: bool) {
        let mut total = 0_i64;
        let mut has_computed_fraction = false;
        for (index, rule) in rules.iter().enumerate() {
            // A first argument that is not a list is the value to hash.
            let is_list = matches!(rule, Rule::List(_) | Rule::Constant(Value::List(_)));
            if index == 0 && !is_list {
                continue;
            }
            let Rule::Constant(value) = rule else {
                has_computed_fraction = true;
                continue;
            };

            let place = &format!("{place}.{index}");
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

        if total > MAX_WEIGHT || (total == 0 && !has_computed_fraction) {
            self.note(
                place,
                format!("the sum of the weights is {total}; expected 1 to {MAX_WEIGHT}"),
            );
        }
    }
}

/// Tells [`Compiler::compile_all`] that no item names the chosen variant.
fn none_is_result(_index: usize) -> bool {
    false
}

/// Returns the variant and the weight of an argument of `fractional`. `["on", 10]` has the weight 10, and `["on"]` has
/// 1. A negative weight counts as 0.
#[inline]
pub(crate) fn fraction<'v, 'a>(value: &'v Value<'a>) -> Option<(&'v Value<'a>, i64)> {
    let Value::List(items) = value else { return None };
    match &**items {
        [variant] => Some((variant, 1)),
        [variant, Value::Int(weight)] => Some((variant, (*weight).max(0))),
        _ => None,
    }
}

/// Returns the rule for a list, which is one constant if all its items are constant.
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

/// Reads the path of an attribute.
fn path(json: &Json, place: &str) -> Result<Box<str>, InvalidFlag> {
    let name = json.as_str().filter(|name| !name.is_empty());
    let cause = "expected the name of an attribute, such as \"country\"; it cannot be computed";
    name.map(Box::from).ok_or_else(|| InvalidFlag::at(place, cause))
}

/// Says why a name is not accepted as an operator.
fn why_unknown(name: &str) -> String {
    let why = match name {
        "map" | "filter" | "reduce" | "all" | "some" | "none" => {
            "is a loop, which a flag must not have; use \"in\", or compute an attribute in the application"
        }
        "$ref" => "has a meaning only in a flagd file; use `cfgctl flag import`",
        _ => "is not an operator; docs/code/flags.md lists them",
    };
    format!("{} {why}", quoted(name))
}
