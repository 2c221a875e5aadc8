//! Compiles the JSON definition of a feature flag, and evaluates the result.
//!
//! A definition has a state (on or off), named variants with their values, and perhaps a rule that chooses a variant
//! for each user. Some mistakes make it unusable. Others are only recorded: readers tolerate them, as flagd does, and
//! writers refuse them.
//!
//! ```text
//! {"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off",
//!  "targeting": {"if": [{"==": [{"var": "country"}, "DE"]}, "on", "off"]}}
//! ```
//!
//! This is the format of flagd, a flag server. The rule in `targeting` is JsonLogic. A caller also passes a default
//! value of its own, which applies if the flag is disabled or fails. A stored `true` or `false` is short for a boolean
//! flag without a rule.

use std::collections::BTreeMap;

use cfgstore_paths::json;
use serde_json::value::RawValue;
use serde_json::{Map, Value as Json};

use crate::MAX_DEPTH;
use crate::context::{AttributeReader, Context};
use crate::evaluation::Evaluation;
use crate::outcome::{FlagError, FlagErrorCode, FlagOutcome, InvalidFlag, Reason};
use crate::rule::{Rule, RuleCompiler};
use crate::switch::OFF_VARIANT;
use crate::value::Value;
use crate::wording::{DefinitionError, EvaluationError};

/// Limit for the value of a flag's key.
pub const MAX_DEFINITION_BYTES: usize = 64 << 10;
/// Limit for `targeting` without white space.
pub(crate) const MAX_RULE_BYTES: usize = 16 << 10;
/// Limit for the levels of a definition and of an attribute's lists together. An evaluation recurses through both, on a
/// stack that may be small.
const MAX_COMBINED_DEPTH: usize = MAX_DEPTH + 4;
/// The fields that a definition may have. The last three are common in flagd's files, and have no effect on
/// an evaluation.
pub(crate) const FIELDS: [&str; 8] = [
    "state",
    "variants",
    "defaultVariant",
    "targeting",
    "metadata",
    "description",
    "source",
    "selector",
];

/// The type of a variant, or of the caller's default.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "these are the types of OpenFeature")]
pub enum VariantKind {
    Bool,
    Int,
    /// As a default, it also accepts an integer.
    Float,
    Text,
    /// An object or a list.
    Structure,
    /// As a default, it accepts every type. No variant may have it.
    Null,
}

impl VariantKind {
    /// Returns the kind of a JSON text without surrounding white space.
    pub fn of(json: &str) -> VariantKind {
        match json.bytes().next() {
            Some(b't' | b'f') => VariantKind::Bool,
            Some(b'"') => VariantKind::Text,
            Some(b'{' | b'[') => VariantKind::Structure,
            Some(b'n') | None => VariantKind::Null,
            _ if json.parse::<i64>().is_ok() => VariantKind::Int,
            _ => VariantKind::Float,
        }
    }

    /// Returns whether a caller whose default has this kind can be given a variant of the other.
    #[inline]
    fn accepts(self, variant: VariantKind) -> bool {
        self == variant
            || self == VariantKind::Null
            || (self, variant) == (VariantKind::Float, VariantKind::Int)
    }
}

/// One of the values that a flag can have.
#[derive(Clone, Debug)]
pub struct Variant {
    /// Its position in [`Flag::variants`].
    pub index: usize,
    /// The name by which the rule chooses it.
    pub name: String,
    /// The value, as it was written.
    pub json: String,
    /// The type of the value.
    pub kind: VariantKind,
}

impl Variant {
    /// Finds a variant in a list that is sorted by name.
    #[inline]
    pub(crate) fn named<'a>(variants: &'a [Variant], name: &[u8]) -> Option<&'a Variant> {
        let position = variants.binary_search_by(|variant| variant.name.as_bytes().cmp(name));
        variants.get(position.ok()?)
    }
}

/// A compiled flag.
pub struct Flag {
    name: Value<'static>,
    is_enabled: bool,
    is_boolean: bool,
    /// Whether it is a boolean that was turned off, and so is false even for a default of another type.
    is_off: bool,
    /// In the order of their names.
    variants: Vec<Variant>,
    /// The name of the variant that applies if no rule chooses one, or null.
    default: Value<'static>,
    pub(crate) rule: Option<Rule>,
    pub(crate) max_attribute_depth: usize,
    /// The first mistake that readers tolerate and writers refuse.
    mistake: Option<InvalidFlag>,
}

/// Returns the value of a flag that is only `true` or `false`.
pub(crate) fn stored_boolean(definition: &[u8]) -> Option<bool> {
    match definition.trim_ascii() {
        b"true" => Some(true),
        b"false" => Some(false),
        _ => None,
    }
}

/// Returns a definition in flagd's format. Only a stored boolean changes.
pub fn full_definition(definition: &[u8]) -> &[u8] {
    match stored_boolean(definition) {
        Some(true) => br#"{"state":"ENABLED","variants":{"on":true,"off":false},"defaultVariant":"on"}"#,
        Some(false) => br#"{"state":"ENABLED","variants":{"on":true,"off":false},"defaultVariant":"off"}"#,
        None => definition,
    }
}

/// Returns the members of a definition.
pub(crate) fn parse_definition(definition: &[u8]) -> Result<Map<String, Json>, InvalidFlag> {
    let invalid = |cause: DefinitionError| Err(InvalidFlag::at("", cause));
    if definition.len() > MAX_DEFINITION_BYTES {
        return invalid(DefinitionError::TooLarge);
    }
    if json::depth(&String::from_utf8_lossy(definition)) > MAX_DEPTH {
        return invalid(DefinitionError::TooDeep);
    }

    match serde_json::from_slice(definition) {
        Ok(Json::Object(members)) if members.contains_key("flags") && !members.contains_key("state") => {
            invalid(DefinitionError::WholeFlagdFile)
        }
        Ok(Json::Object(members)) => Ok(members),
        Ok(_) => invalid(DefinitionError::NotAnObject),
        Err(error) => invalid(DefinitionError::NotJson { error }),
    }
}

/// Returns the rule of a definition. As in flagd, null and `{}` mean that there is none.
pub(crate) fn targeting_rule(members: &Map<String, Json>) -> Option<&Json> {
    let is_empty = |rule: &&Json| rule.is_null() || rule.as_object().is_some_and(Map::is_empty);
    members.get("targeting").filter(|rule| !is_empty(rule))
}

/// Reads the variants in the order of their names. Each value keeps the text in which it was written.
fn parse_variants(definition: &[u8]) -> Result<Vec<Variant>, InvalidFlag> {
    let text = json::find(definition, b"variants").unwrap_or_default();
    let all: BTreeMap<String, &RawValue> = serde_json::from_slice(text).unwrap_or_default();
    if all.is_empty() {
        return Err(InvalidFlag::at("variants", DefinitionError::NoVariants));
    }

    let variant = |(index, (name, json)): (usize, (String, &RawValue))| Variant {
        index,
        name,
        json: json.get().to_owned(),
        kind: VariantKind::of(json.get()),
    };
    Ok(all.into_iter().enumerate().map(variant).collect())
}

/// Records the mistakes outside the rule.
fn record_mistakes_outside_rule(members: &Map<String, Json>, compiler: &mut RuleCompiler) {
    for name in members.keys().filter(|name| !FIELDS.contains(&name.as_str())) {
        compiler.record_mistake("", DefinitionError::UnknownField { name });
    }

    // All variants must have the type of the first, except that integers and floats may be mixed.
    let first = &compiler.variants[0];
    for variant in compiler.variants {
        let Variant { name, kind, .. } = variant;
        let place = "variants";
        if *kind == VariantKind::Null || name.is_empty() {
            compiler.record_mistake(place, DefinitionError::UnnamedOrNullVariant { name });
        } else if !kind.accepts(first.kind) && !first.kind.accepts(*kind) {
            compiler.record_mistake(
                place,
                DefinitionError::MixedVariantKinds {
                    first,
                    other: variant,
                },
            );
        }
    }

    let is_scalar = |value: &Json| value.is_string() || value.is_number() || value.is_boolean();
    let is_flat = |metadata: &Json| {
        metadata
            .as_object()
            .is_some_and(|entries| entries.values().all(is_scalar))
    };
    if !members.get("metadata").is_none_or(is_flat) {
        compiler.record_mistake("metadata", DefinitionError::NestedMetadata);
    }
}

impl Flag {
    /// Compiles a stored flag. `name` is its key without the prefix and [`FOLDER`](crate::FOLDER).
    pub fn compile(name: &[u8], definition: &[u8]) -> Result<Flag, InvalidFlag> {
        let is_stored_false = stored_boolean(definition) == Some(false);
        let definition = full_definition(definition);
        let members = parse_definition(definition)?;
        let is_turned_off = members
            .get("defaultVariant")
            .is_some_and(|name| name == OFF_VARIANT);
        let is_enabled = match members.get("state").and_then(Json::as_str) {
            Some("ENABLED") => true,
            // The kill switch of a member of version 0.6.0 also disables a flag that is off. That must not turn it on.
            Some("DISABLED") => is_turned_off,
            _ => return Err(InvalidFlag::at("state", DefinitionError::InvalidState)),
        };

        let variants = parse_variants(definition)?;
        let mut compiler = RuleCompiler {
            variants: &variants,
            mistake: None,
        };
        record_mistakes_outside_rule(&members, &mut compiler);

        let default = match members.get("defaultVariant").unwrap_or(&Json::Null) {
            Json::String(name) if !name.is_empty() => Value::owned_text(name.as_str()),
            Json::Bool(flag) => Value::Bool(*flag),
            Json::String(_) | Json::Null => Value::Null,
            _ => {
                return Err(InvalidFlag::at(
                    "defaultVariant",
                    DefinitionError::InvalidDefaultVariant,
                ));
            }
        };
        compiler.check_variant_exists("defaultVariant", &default);

        let rule = match targeting_rule(&members) {
            Some(rule) if rule.to_string().len() > MAX_RULE_BYTES => {
                return Err(InvalidFlag::at("targeting", DefinitionError::RuleTooLarge));
            }
            Some(rule @ Json::Object(_)) => {
                let names_variant = true;
                Some(compiler.compile(rule, "targeting", names_variant)?)
            }
            Some(_) => {
                return Err(InvalidFlag::at("targeting", DefinitionError::RuleNotAnObject));
            }
            None => None,
        };

        let depth = json::depth(&String::from_utf8_lossy(definition));
        Ok(Flag {
            max_attribute_depth: MAX_DEPTH.min(MAX_COMBINED_DEPTH - depth),
            name: Value::owned_text(name),
            is_enabled,
            is_off: is_turned_off || is_stored_false,
            is_boolean: variants.iter().all(|variant| variant.kind == VariantKind::Bool),
            mistake: compiler.mistake,
            variants,
            default,
            rule,
        })
    }

    /// Fails if the flag has a mistake that readers tolerate and writers refuse, such as the name of a variant that
    /// does not exist.
    pub fn check(&self) -> Result<(), InvalidFlag> {
        self.mistake.clone().map_or(Ok(()), Err)
    }

    /// Returns all variants.
    pub fn variants(&self) -> &[Variant] {
        &self.variants
    }

    /// Returns whether all variants are true or false.
    #[inline]
    pub fn is_boolean(&self) -> bool {
        self.is_boolean
    }

    /// Returns whether a default of this kind, in a call without a context, is probably the user's id. Such a call gives
    /// its default, which would turn the flag on for everybody.
    #[inline]
    pub fn takes_user_for_default(&self, default: VariantKind) -> bool {
        self.is_boolean && !matches!(default, VariantKind::Bool | VariantKind::Null)
    }

    /// Fails if [`Flag::takes_user_for_default`]. The message does not quote the default.
    pub fn check_default_without_context(&self, default: VariantKind) -> Result<(), FlagError> {
        if !self.takes_user_for_default(default) {
            return Ok(());
        }
        let error = EvaluationError::UserAsDefault { name: &self.name };
        Err(FlagError::new(FlagErrorCode::TypeMismatch, error))
    }

    /// Returns whether the outcome is the same for every context.
    pub fn is_constant(&self) -> bool {
        !self.is_enabled || self.rule.is_none()
    }

    /// Evaluates the flag for a caller whose default has the kind `wanted`.
    pub fn evaluate<'c>(
        &self,
        wanted: VariantKind,
        context: impl Context<'c>,
        now_unix_ms: fn() -> u64,
    ) -> FlagOutcome<'_> {
        let no_explanation = None;
        let outcome = self.choose_variant(
            wanted,
            &mut self.new_evaluation(context, now_unix_ms, no_explanation),
        );
        outcome.unwrap_or_else(FlagOutcome::from)
    }

    /// Like [`Flag::evaluate`] for a variant of any kind, with a sentence for each step of the rule.
    pub fn explain(&self, context: &Json, now_unix_ms: fn() -> u64) -> (FlagOutcome<'_>, Vec<String>) {
        let mut evaluation = self.new_evaluation(context, now_unix_ms, Some(Vec::new()));
        let outcome = self
            .choose_variant(VariantKind::Null, &mut evaluation)
            .unwrap_or_else(FlagOutcome::from);
        (outcome, evaluation.explanation.unwrap_or_default())
    }

    /// Creates the state for one evaluation. It records its steps only if `explanation` is `Some`.
    fn new_evaluation<C>(
        &self,
        context: C,
        now_unix_ms: fn() -> u64,
        explanation: Option<Vec<String>>,
    ) -> Evaluation<'_, C> {
        Evaluation {
            name: &self.name,
            context,
            now_unix_ms,
            reader: AttributeReader::new(self.max_attribute_depth),
            explanation,
        }
    }

    /// Chooses the name of a variant, and looks it up. Without a name, the caller's default applies.
    fn choose_variant<'f: 'a, 'a, 'c: 'a>(
        &'f self,
        wanted: VariantKind,
        evaluation: &mut Evaluation<'a, impl Context<'c>>,
    ) -> Result<FlagOutcome<'f>, FlagError> {
        let (name, reason) = match &self.rule {
            _ if !self.is_enabled => (Value::Null, Reason::Disabled),
            None if matches!(self.default, Value::Null) => (Value::Null, Reason::Default),
            None => (self.default.borrowed(), Reason::Static),
            Some(rule) => match evaluation.run(rule)? {
                Value::Null => (self.default.borrowed(), Reason::Default),
                name => (name, Reason::TargetingMatch),
            },
        };

        let variant = match name {
            Value::Null => None,
            _ => Some(self.find_variant(&name, wanted)?),
        };
        Ok(FlagOutcome { variant, reason })
    }

    /// Returns the variant with this name, if its kind suits the caller.
    fn find_variant(&self, name: &Value, wanted: VariantKind) -> Result<&Variant, FlagError> {
        let variant = name
            .to_name()
            .and_then(|name| Variant::named(&self.variants, &name));
        match variant.filter(|variant| variant.kind != VariantKind::Null) {
            Some(variant) if wanted.accepts(variant.kind) || self.is_off => Ok(variant),
            Some(Variant { name, kind, .. }) => Err(FlagError::new(
                FlagErrorCode::TypeMismatch,
                EvaluationError::VariantTypeMismatch {
                    name,
                    kind: *kind,
                    wanted,
                },
            )),
            None => Err(FlagError::new(
                FlagErrorCode::General,
                EvaluationError::UnknownVariant,
            )),
        }
    }
}
