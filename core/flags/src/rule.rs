//! Compiles the rule of a flag from JsonLogic into a tree, and records its mistakes.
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
use crate::value::Value;
use crate::wording::DefinitionError;

/// The greatest sum of the weights in `fractional`.
pub(crate) const MAX_TOTAL_WEIGHT: i64 = i32::MAX as i64;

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
    ShortCircuit(bool, Vec<Rule>),
    /// `fractional`, which is a percentage rollout, with the list of its arguments.
    Fractional(Box<Rule>),
    /// An operator that needs only the values of its arguments.
    Call(&'static Operator, Vec<Rule>),
}

pub(crate) struct RuleCompiler<'a> {
    pub variants: &'a [Variant],
    /// The first mistake that was found, such as the name of a variant that does not exist.
    pub mistake: Option<InvalidFlag>,
}

impl RuleCompiler<'_> {
    /// Records a mistake, unless there is an earlier one.
    pub fn record_mistake(&mut self, place: &str, cause: DefinitionError) {
        self.mistake.get_or_insert_with(|| InvalidFlag::at(place, cause));
    }

    /// Records a value that should name a variant, and does not.
    pub fn check_variant_exists(&mut self, place: &str, value: &Value) {
        let name = value.to_name().unwrap_or_default();
        if self.mistake.is_some()
            || matches!(value, Value::Null)
            || Variant::named(self.variants, &name).is_some()
        {
            return;
        }

        self.record_mistake(
            place,
            DefinitionError::UnknownVariant {
                value,
                variants: self.variants,
            },
        );
    }

    /// Compiles one part of a rule. `names_variant` says that the value of this part names the chosen variant. In
    /// `{"if": [CONDITION, "on", "off"]}`, that is true of `"on"` and `"off"`, which are then checked against the
    /// variants.
    pub fn compile(&mut self, json: &Json, place: &str, names_variant: bool) -> Result<Rule, InvalidFlag> {
        let constant = match json {
            Json::Null => Value::Null,
            Json::Bool(flag) => Value::Bool(*flag),
            Json::Number(number) => match number.as_i64() {
                Some(number) => Value::Int(number),
                None => Value::Float(number.as_f64().unwrap_or(f64::NAN)),
            },
            Json::String(text) => Value::owned_text(text.as_str()),
            Json::Array(items) => match list_rule(self.compile_all(items, place, none_names_variant)?) {
                Rule::Constant(value) => value,
                computed => return Ok(computed),
            },
            Json::Object(members) => {
                let mut entries = members.iter();
                let (Some((name, arguments)), None) = (entries.next(), entries.next()) else {
                    return Err(InvalidFlag::at(place, DefinitionError::NotOneOperator));
                };
                // JsonLogic allows a single argument without a list around it.
                let arguments = arguments
                    .as_array()
                    .map_or(std::slice::from_ref(arguments), Vec::as_slice);
                return self.compile_operation(name, arguments, place, names_variant);
            }
        };

        if names_variant {
            self.check_variant_exists(place, &constant);
        }
        Ok(Rule::Constant(constant))
    }

    /// Compiles the items of a list. `names_variant` gets the index of each.
    fn compile_all(
        &mut self,
        items: &[Json],
        place: &str,
        names_variant: impl Fn(usize) -> bool,
    ) -> Result<Vec<Rule>, InvalidFlag> {
        let mut rules = Vec::with_capacity(items.len());
        for (index, json) in items.iter().enumerate() {
            rules.push(self.compile(json, &format!("{place}.{index}"), names_variant(index))?);
        }
        Ok(rules)
    }

    /// Compiles `{name: arguments}`, which is at `outer_place`.
    fn compile_operation(
        &mut self,
        name: &str,
        arguments: &[Json],
        outer_place: &str,
        names_variant: bool,
    ) -> Result<Rule, InvalidFlag> {
        let place = &format!("{outer_place}.{name}");
        let paths = |names: &[Json]| {
            names
                .iter()
                .map(|json| parse_attribute_path(json, place))
                .collect::<Result<_, _>>()
        };

        Ok(match (name, arguments) {
            ("var", [name] | [name, _]) => {
                let default = arguments
                    .get(1)
                    .map(|json| self.compile(json, &format!("{place}.1"), names_variant));
                Rule::Var(
                    parse_attribute_path(name, place)?,
                    Vec::from_iter(default.transpose()?),
                )
            }
            ("missing", [Json::Array(names)]) => Rule::Missing(paths(names)?, Vec::new()),
            ("missing", names) => Rule::Missing(paths(names)?, Vec::new()),
            ("missing_some", [_, Json::Array(names)]) => Rule::Missing(
                paths(names)?,
                self.compile_all(&arguments[..1], place, none_names_variant)?,
            ),
            ("var", _) => {
                return Err(InvalidFlag::at(place, DefinitionError::InvalidVarArguments));
            }
            ("missing_some", _) => {
                return Err(InvalidFlag::at(
                    place,
                    DefinitionError::InvalidMissingSomeArguments,
                ));
            }
            ("if" | "?:", _) => {
                // The arguments alternate between a condition and its branch, and the last one is a branch too.
                let is_branch =
                    |index: usize| names_variant && (index % 2 == 1 || index + 1 == arguments.len());
                Rule::If(self.compile_all(arguments, place, is_branch)?)
            }
            ("and" | "or", [only]) => {
                let names_variant = false;
                self.compile(only, &format!("{place}.0"), names_variant)?
            }
            ("and" | "or", _) => Rule::ShortCircuit(
                name == "or",
                self.compile_all(arguments, place, none_names_variant)?,
            ),
            ("fractional", _) => {
                let rules = self.compile_all(arguments, place, none_names_variant)?;
                self.check_fractions(&rules, place, names_variant);
                Rule::Fractional(list_rule(rules).into())
            }
            _ => {
                let operator = OPERATORS.iter().find(|operator| operator.name == name);
                let operator = operator
                    .ok_or_else(|| InvalidFlag::at(outer_place, DefinitionError::UnknownOperator { name }))?;
                let rules = self.compile_all(arguments, place, none_names_variant)?;
                self.check_argument_count(arguments.len(), &operator.arguments, place);
                if name == "sem_ver" {
                    self.check_versions(&rules, place);
                }
                Rule::Call(operator, rules)
            }
        })
    }

    /// Records too few or too many arguments.
    fn check_argument_count(&mut self, count: usize, allowed: &RangeInclusive<usize>, place: &str) {
        if count < *allowed.start() {
            let min = *allowed.start();
            self.record_mistake(place, DefinitionError::TooFewArguments { count, min });
        } else if count > *allowed.end() {
            let max = *allowed.end();
            self.record_mistake(place, DefinitionError::TooManyArguments { count, max });
        }
    }

    /// Records constant arguments with which `sem_ver` cannot work. A valid sample stands in for each computed one.
    fn check_versions(&mut self, rules: &[Rule], place: &str) {
        let constant_or_sample = |(rule, sample): (&Rule, &str)| match rule {
            Rule::Constant(value) => value.clone(),
            _ => Value::owned_text(sample),
        };
        let arguments = Vec::from_iter(rules.iter().zip(["1", "=", "1"]).map(constant_or_sample));
        if compare_versions(&arguments).is_none() {
            self.record_mistake(place, DefinitionError::InvalidVersionComparison);
        }
    }

    /// Records mistakes in the constant arguments of `fractional`.
    fn check_fractions(&mut self, rules: &[Rule], place: &str, names_variant: bool) {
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
            match variant_and_weight(value) {
                Some((variant, weight)) => {
                    total = total.saturating_add(weight);
                    if names_variant {
                        self.check_variant_exists(place, variant);
                    }
                }
                None => self.record_mistake(place, DefinitionError::InvalidFraction),
            }
        }

        if total > MAX_TOTAL_WEIGHT || (total == 0 && !has_computed_fraction) {
            self.record_mistake(place, DefinitionError::InvalidTotalWeight { total });
        }
    }
}

/// Tells [`RuleCompiler::compile_all`] that no item names the chosen variant.
fn none_names_variant(_index: usize) -> bool {
    false
}

/// Returns the variant and the weight of an argument of `fractional`. `["on", 10]` has the weight 10, and `["on"]` has
/// 1. A negative weight counts as 0.
#[inline]
pub(crate) fn variant_and_weight<'v, 'a>(value: &'v Value<'a>) -> Option<(&'v Value<'a>, i64)> {
    let Value::List(items) = value else { return None };
    match &**items {
        [variant] => Some((variant, 1)),
        [variant, Value::Int(weight)] => Some((variant, (*weight).max(0))),
        _ => None,
    }
}

/// Returns the rule for a list, which is one constant if all its items are constant.
fn list_rule(rules: Vec<Rule>) -> Rule {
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
fn parse_attribute_path(json: &Json, place: &str) -> Result<Box<str>, InvalidFlag> {
    let name = json.as_str().filter(|name| !name.is_empty());
    name.map(Box::from)
        .ok_or_else(|| InvalidFlag::at(place, DefinitionError::InvalidAttributePath))
}
