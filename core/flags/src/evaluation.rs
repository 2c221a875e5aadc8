//! Runs the compiled rule of a flag for one user. Applications do this on every read of a flag, so the usual rules
//! allocate nothing.
//!
//! A rule is JsonLogic with the extensions of flagd, the flag server whose format we use. Its result is the name of one
//! of the flag's values, which are called variants.

use crate::bucket;
use crate::context::{AttributeReader, Context, TARGETING_KEY};
use crate::operators::Operator;
use crate::outcome::{FlagError, FlagErrorCode};
use crate::rule::{MAX_TOTAL_WEIGHT, Rule, variant_and_weight};
use crate::value::Value;
use crate::wording::EvaluationError;

/// An explanation ends after this many steps.
const MAX_EXPLANATION_STEPS: usize = 100;

/// The state of one evaluation.
pub(crate) struct Evaluation<'a, C> {
    /// The name of the flag.
    pub name: &'a Value<'a>,
    /// The attributes of the user.
    pub context: C,
    pub now_unix_ms: fn() -> u64,
    pub reader: AttributeReader,
    /// Collects a sentence for each step if the caller wants an explanation, and is `None` otherwise.
    pub explanation: Option<Vec<String>>,
}

impl<'a, 'c: 'a, C: Context<'c>> Evaluation<'a, C> {
    /// Returns the value of a rule, or of a part of one.
    ///
    /// Each kind of rule has a function of its own, so that this recursion fits on a small stack.
    pub fn run(&mut self, rule: &'a Rule) -> Result<Value<'a>, FlagError> {
        match rule {
            Rule::Constant(value) => Ok(value.borrowed()),
            Rule::List(rules) => self.run_all(rules).map(|values| Value::List(values.into())),
            Rule::Var(path, default) => self.run_var(path, default),
            Rule::Missing(paths, min_present) => self.run_missing(paths, min_present),
            Rule::If(rules) => self.run_if(rules),
            Rule::ShortCircuit(stop_at, rules) => self.run_until(*stop_at, rules),
            Rule::Fractional(arguments) => match &**arguments {
                Rule::Constant(Value::List(constants)) => self.run_fractional(constants),
                Rule::List(rules) => self
                    .run_all(rules)
                    .and_then(|values| self.run_fractional(&values)),
                _ => Ok(Value::Null),
            },
            Rule::Call(operator, rules) if rules.len() == 2 => self.run_binary(operator, rules),
            Rule::Call(operator, rules) => self
                .run_all(rules)
                .and_then(|values| self.apply_operator(operator, &values)),
        }
    }

    /// `default` has at most one rule, whose value replaces a missing attribute.
    #[inline]
    fn run_var(&mut self, path: &str, default: &'a [Rule]) -> Result<Value<'a>, FlagError> {
        let default = default.first().map(|rule| self.run(rule)).transpose()?;
        Ok(match (self.attribute(path)?, default) {
            (Value::Null, Some(default)) => default,
            (value, _) => value,
        })
    }

    #[inline]
    fn run_if(&mut self, rules: &'a [Rule]) -> Result<Value<'a>, FlagError> {
        let (branches, otherwise) = rules.as_chunks();
        for [condition, branch] in branches {
            if self.run(condition)?.is_truthy() {
                return self.run(branch);
            }
        }
        otherwise.first().map_or(Ok(Value::Null), |rule| self.run(rule))
    }

    /// `and` stops at the first false value, and `or` at the first true one.
    #[inline]
    fn run_until(&mut self, stop_at: bool, rules: &'a [Rule]) -> Result<Value<'a>, FlagError> {
        let mut last = Value::Null;
        for rule in rules {
            last = self.run(rule)?;
            if last.is_truthy() == stop_at {
                break;
            }
        }
        Ok(last)
    }

    /// Most operators have two arguments, which need no allocation.
    #[inline]
    fn run_binary(&mut self, operator: &Operator, rules: &'a [Rule]) -> Result<Value<'a>, FlagError> {
        let arguments = [self.run(&rules[0])?, self.run(&rules[1])?];
        self.apply_operator(operator, &arguments)
    }

    /// Applies an operator to the values of its arguments.
    #[inline]
    fn apply_operator(
        &mut self,
        Operator { name, apply, .. }: &Operator,
        arguments: &[Value<'a>],
    ) -> Result<Value<'a>, FlagError> {
        // A failing operator returns only `None`, so its name decides the message.
        let fault = || match *name {
            "merge" => FlagError::new(FlagErrorCode::InvalidContext, EvaluationError::MapInsteadOfList),
            _ => FlagError::new(FlagErrorCode::General, EvaluationError::UnusableNumber { name }),
        };
        let result = apply(arguments).ok_or_else(fault)?;

        self.record_step(
            || match &Vec::from_iter(arguments.iter().map(Value::to_short_string))[..] {
                [left, right] => format!("{left} {name} {right} gives {}", result.to_short_string()),
                shown => format!("{name}({}) gives {}", shown.join(", "), result.to_short_string()),
            },
        );
        Ok(result)
    }

    fn run_all(&mut self, rules: &'a [Rule]) -> Result<Vec<Value<'a>>, FlagError> {
        // `collect` would add several frames to each level of the recursion.
        let mut values = Vec::with_capacity(rules.len());
        for rule in rules {
            values.push(self.run(rule)?);
        }
        Ok(values)
    }

    /// Records a step. The sentence is built only if somebody wants an explanation.
    #[inline]
    fn record_step(&mut self, sentence: impl FnOnce() -> String) {
        if let Some(explanation) = &mut self.explanation
            && explanation.len() < MAX_EXPLANATION_STEPS
        {
            explanation.push(sentence());
        }
    }

    /// Returns an attribute of the user, or one of the two that flagd defines. A missing one is null.
    fn attribute(&mut self, path: &str) -> Result<Value<'a>, FlagError> {
        let value = match path {
            "$flagd.flagKey" => self.name.borrowed(),
            "$flagd.timestamp" => Value::Int(((self.now_unix_ms)() / 1_000).cast_signed()),
            _ => self.reader.attribute(&self.context, path)?,
        };
        self.record_step(|| match &value {
            Value::Null => format!("{path} is missing"),
            value => format!("{path} is {}", value.to_short_string()),
        });
        Ok(value)
    }

    /// Runs `missing` or `missing_some`, which list the paths whose attributes are null or empty. For `missing_some`,
    /// the list is empty if at least `min_present` attributes are present.
    fn run_missing(
        &mut self,
        paths: &'a [Box<str>],
        min_present: &'a [Rule],
    ) -> Result<Value<'a>, FlagError> {
        let mut missing = Vec::new();
        for path in paths {
            match self.attribute(path)? {
                Value::Text(text) if !text.is_empty() => {}
                Value::Null | Value::Text(_) => missing.push(Value::Text(path.as_bytes().into())),
                _ => {}
            }
        }

        let present = (paths.len() - missing.len()) as f64;
        let min_present = self.run_all(min_present)?;
        if min_present
            .first()
            .is_some_and(|min_present| present >= min_present.to_float())
        {
            missing.clear();
        }
        Ok(Value::List(missing.into()))
    }

    /// Runs a percentage rollout, and returns the name of the chosen variant, or null.
    ///
    /// The arguments are fractions such as `["on", 10]`. Before them may stand the value to hash. Without one, the
    /// flag's name and the user's id are hashed.
    fn run_fractional(&mut self, arguments: &[Value<'a>]) -> Result<Value<'a>, FlagError> {
        // A list as the first argument is already a fraction, so there is no value to hash.
        let (hash, fractions) = match arguments {
            [] | [Value::Null, ..] => return Ok(Value::Null),
            [Value::List(_), ..] => match self.attribute(TARGETING_KEY)? {
                Value::Text(user) if !user.is_empty() => (bucket::hash_of_pair(self.name, &user), arguments),
                _ => {
                    self.record_step(|| "without a user, a percentage rollout chooses no variant".to_owned());
                    return Ok(Value::Null);
                }
            },
            [input, fractions @ ..] => {
                let hash = bucket::hash(input).ok_or_else(|| {
                    FlagError::new(FlagErrorCode::General, EvaluationError::ObjectAsHashInput)
                })?;
                (hash, fractions)
            }
        };

        // If a fraction is malformed or the weights are too large, no variant is chosen.
        let add_weight = |sum: i64, argument| {
            let (_, weight) = variant_and_weight(argument)?;
            sum.checked_add(weight).filter(|sum| *sum <= MAX_TOTAL_WEIGHT)
        };
        let total = fractions.iter().try_fold(0, add_weight).unwrap_or(0);
        if total <= 0 {
            return Ok(Value::Null);
        }

        // The hash is scaled to a bucket in `0..total`, and each variant has as many buckets as its weight.
        let bucket = (i64::from(hash) * total) >> 32;
        let mut end = 0;
        for (variant, weight) in fractions.iter().filter_map(variant_and_weight) {
            end += weight;
            if bucket < end {
                self.record_step(|| {
                    // The positions are percentages with four decimals.
                    let [from, to] =
                        [end - weight, end].map(|edge| (edge as f64 * 1e6 / total as f64).round() / 1e4);
                    let place = (f64::from(hash) * 1e6 / 2_f64.powi(32)).floor() / 1e4;
                    format!(
                        "the user is at {place}%, and {} has {from}% to {to}%",
                        variant.to_short_string()
                    )
                });
                return Ok(variant.clone());
            }
        }
        Ok(Value::Null)
    }
}
