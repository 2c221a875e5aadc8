//! The schema rules of a store, indexed by key.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use cfgstore_paths::sealed;

use crate::error::SchemaError;
use crate::json;
use crate::schema::Schema;
use crate::steps::Steps;
use crate::violation::Violations;

/// A constraint that is bound to a pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule<'r> {
    /// The pattern's text.
    pub pattern: &'r [u8],
    /// The schema's text. An empty schema allows any value.
    pub schema: &'r [u8],
    /// Whether values must be sealed: objects whose only member is `"$sealed"`, with a string that starts
    /// with `v1.`. If set, the schema is ignored.
    pub sealed: bool,
}

/// The violations of one rule that rejects a put.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The pattern.
    pub pattern: String,
    /// The violations.
    pub violations: Violations,
}

/// The rules of a store. A value must satisfy every rule whose pattern matches its key.
///
/// Schemas are compiled on first use, and rules with the same schema text share the result.
#[derive(Debug, Default)]
pub struct Schemas {
    keys: HashMap<Box<[u8]>, Arc<Binding>>,
    prefixes: HashMap<Box<[u8]>, Arc<Binding>>,
    /// The distinct prefix lengths, ascending.
    prefix_lengths: Vec<usize>,
}

#[derive(Debug)]
struct Binding {
    pattern: String,
    constraint: Constraint,
}

#[derive(Debug)]
enum Constraint {
    Sealed,
    Schema(Arc<LazySchema>),
}

#[derive(Debug)]
struct LazySchema {
    text: Box<[u8]>,
    compiled: OnceLock<Result<Schema, SchemaError>>,
}

impl LazySchema {
    fn schema(&self) -> &Result<Schema, SchemaError> {
        self.compiled.get_or_init(|| Schema::compile(&self.text))
    }
}

impl Schemas {
    /// Indexes `rules`, reusing the compiled schemas in `known`.
    ///
    /// A schema that fails to compile, which only another version of cfgstore could have stored, rejects
    /// every put that matches its pattern.
    pub fn new<'r>(rules: impl Iterator<Item = Rule<'r>>, known: &Schemas) -> Schemas {
        let mut texts: HashMap<&[u8], Arc<LazySchema>> = HashMap::new();
        for bound in known.keys.values().chain(known.prefixes.values()) {
            if let Constraint::Schema(text) = &bound.constraint {
                texts.insert(&text.text, Arc::clone(text));
            }
        }
        let mut schemas = Schemas::default();
        for rule in rules {
            if rule.schema.is_empty() && !rule.sealed {
                continue;
            }
            let constraint = match rule.sealed {
                true => Constraint::Sealed,
                false => {
                    let new = || {
                        Arc::new(LazySchema {
                            text: rule.schema.into(),
                            compiled: OnceLock::new(),
                        })
                    };
                    Constraint::Schema(Arc::clone(texts.entry(rule.schema).or_insert_with(new)))
                }
            };
            let bound = Arc::new(Binding {
                pattern: String::from_utf8_lossy(rule.pattern).into_owned(),
                constraint,
            });
            match rule.pattern.strip_suffix(b"*") {
                Some(prefix) => schemas.prefixes.insert(prefix.into(), bound),
                None => schemas.keys.insert(rule.pattern.into(), bound),
            };
        }
        schemas.prefix_lengths = schemas.prefixes.keys().map(|prefix| prefix.len()).collect();
        schemas.prefix_lengths.sort_unstable();
        schemas.prefix_lengths.dedup();
        schemas
    }

    /// Returns whether any rule applies to `key`.
    pub fn apply_to(&self, key: &[u8]) -> bool {
        self.of(key).next().is_some()
    }

    /// Returns whether all schemas for `key` are compiled. If not, validation is slower, as it compiles them.
    pub fn are_compiled_for(&self, key: &[u8]) -> bool {
        self.of(key).all(|bound| match &bound.constraint {
            Constraint::Sealed => true,
            Constraint::Schema(text) => text.compiled.get().is_some(),
        })
    }

    /// Validates a put. Returns one entry per violated rule, so an empty result means success.
    pub fn validate(&self, key: &[u8], value: &[u8], steps: &mut Steps) -> Vec<Refusal> {
        let mut parsed = None;
        self.of(key)
            .filter_map(|bound| {
                let value = parsed.get_or_insert_with(|| json::parse(value));
                let violations = bound.validate(value, steps);
                (!violations.is_empty()).then(|| Refusal {
                    pattern: bound.pattern.clone(),
                    violations,
                })
            })
            .collect()
    }

    /// Returns the rules for `key`: shorter prefixes first, and an exact match last.
    fn of<'k>(&'k self, key: &'k [u8]) -> impl Iterator<Item = &'k Binding> {
        let lengths = self
            .prefix_lengths
            .iter()
            .take_while(|length| **length <= key.len());
        let prefixes = lengths.filter_map(|length| self.prefixes.get(&key[..*length]));
        prefixes.chain(self.keys.get(key)).map(Arc::as_ref)
    }
}

impl Binding {
    fn validate(&self, value: &Result<serde_json::Value, String>, steps: &mut Steps) -> Violations {
        match &self.constraint {
            Constraint::Sealed => match value {
                Ok(value) if is_sealed(value) => Violations::default(),
                _ => Violations::of_whole(
                    "must be sealed: configure the client with a keyring that covers this key".to_owned(),
                ),
            },
            Constraint::Schema(text) => match (text.schema(), value) {
                (Ok(schema), Ok(value)) => {
                    let mut violations = schema.validate(value, steps);
                    if let Some(first) = violations.list.first_mut().filter(|_| is_sealed(value)) {
                        first.message += " (the value is encrypted, so the schema sees only its envelope; bind it to plain values only)";
                    }
                    violations
                }
                (Ok(_), Err(fault)) => Violations::of_whole(format!("can't be read as JSON: {fault}")),
                (Err(error), _) => Violations::of_whole(format!(
                    "can't be validated, as its schema can't be used: {error}"
                )),
            },
        }
    }
}

pub(crate) fn is_sealed(value: &serde_json::Value) -> bool {
    let (count, has_uses) = (
        value.as_object().map_or(0, serde_json::Map::len),
        value[sealed::USES].is_array(),
    );
    value[sealed::MEMBER]
        .as_str()
        .is_some_and(|text| sealed::satisfies_schema(text, count, has_uses))
}
