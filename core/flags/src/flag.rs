//! Compiles the JSON definition of a feature flag, and evaluates the result.
//!
//! A definition has a state (on or off), named variants with their values, and perhaps a rule that chooses a variant
//! for each user. Some mistakes make it unusable. Others are only noted: readers tolerate them, as flagd does, and
//! writers refuse them.
//!
//! ```text
//! {"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off",
//!  "targeting": {"if": [{"==": [{"var": "country"}, "DE"]}, "on", "off"]}}
//! ```
//!
//! This is the format of flagd, a flag server. The rule in `targeting` is JsonLogic. A caller also passes a default
//! value of its own, which applies if the flag is off or fails.

use std::collections::BTreeMap;

use cfgstore_paths::json;
use serde_json::value::RawValue;
use serde_json::{Map, Value as Json};

use crate::MAX_DEPTH;
use crate::context::{AttributeReader, Context};
use crate::evaluation::Evaluation;
use crate::outcome::{Fault, FaultCode, FlagOutcome, InvalidFlag, Reason};
use crate::rule::{Compiler, Rule};
use crate::value::{Value, quoted};

/// Limit for the value of a flag's key.
pub const MAX_DEFINITION_BYTES: usize = 64 << 10;
/// Limit for `targeting` without white space.
const MAX_RULE_BYTES: usize = 16 << 10;
/// The fields that a definition may have. The last three are common in flagd's files, and have no effect.
const FIELDS: [&str; 8] = [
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

    fn name(self) -> &'static str {
        match self {
            VariantKind::Bool => "a boolean",
            VariantKind::Int => "an integer",
            VariantKind::Float => "a float",
            VariantKind::Text => "a text",
            VariantKind::Structure => "a structure",
            VariantKind::Null => "null",
        }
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
    /// In the order of their names.
    variants: Vec<Variant>,
    /// The name of the variant that applies if no rule chooses one, or null.
    default: Value<'static>,
    pub(crate) rule: Option<Rule>,
    /// The first mistake that readers tolerate and writers refuse.
    mistake: Option<InvalidFlag>,
}

/// Returns the members of a definition.
pub(crate) fn parse(definition: &[u8]) -> Result<Map<String, Json>, InvalidFlag> {
    let refuse = |cause| Err(InvalidFlag::at("", cause));
    if definition.len() > MAX_DEFINITION_BYTES {
        return refuse(format!(
            "a flag has at most {MAX_DEFINITION_BYTES} bytes; keep large values in other keys"
        ));
    }
    if json::depth(&String::from_utf8_lossy(definition)) > MAX_DEPTH {
        return refuse(format!(
            "a flag has at most {MAX_DEPTH} levels of objects and lists"
        ));
    }

    match serde_json::from_slice(definition) {
        Ok(Json::Object(members)) if members.contains_key("flags") && !members.contains_key("state") => {
            refuse("this is a whole file of flagd; use `cfgctl flag import`".to_owned())
        }
        Ok(Json::Object(members)) => Ok(members),
        Ok(_) => refuse(
            "expected an object with \"state\" and \"variants\"; replace it with `cfgctl flag set --file`"
                .to_owned(),
        ),
        Err(error) => refuse(format!("it is not JSON: {error}")),
    }
}

/// Returns the rule of a definition. As in flagd, null and `{}` mean that there is none.
pub(crate) fn targeting(members: &Map<String, Json>) -> Option<&Json> {
    let is_empty = |rule: &&Json| rule.is_null() || rule.as_object().is_some_and(Map::is_empty);
    members.get("targeting").filter(|rule| !is_empty(rule))
}

/// Reads the variants in the order of their names. Each value keeps the text in which it was written.
fn variants(definition: &[u8]) -> Result<Vec<Variant>, InvalidFlag> {
    let text = json::find(definition, b"variants").unwrap_or_default();
    let all: BTreeMap<String, &RawValue> = serde_json::from_slice(text).unwrap_or_default();
    if all.is_empty() {
        return Err(InvalidFlag::at(
            "variants",
            "expected an object such as {\"on\": true, \"off\": false}",
        ));
    }

    let variant = |(index, (name, json)): (usize, (String, &RawValue))| Variant {
        index,
        name,
        json: json.get().to_owned(),
        kind: VariantKind::of(json.get()),
    };
    Ok(all.into_iter().enumerate().map(variant).collect())
}

/// Notes the mistakes outside the rule.
fn note_mistakes(members: &Map<String, Json>, compiler: &mut Compiler) {
    for name in members.keys().filter(|name| !FIELDS.contains(&name.as_str())) {
        compiler.note(
            "",
            format!(
                "{} is not a field; a flag has {}",
                quoted(name),
                // The message leaves out `source` and `selector`.
                FIELDS[..6].join(", ")
            ),
        );
    }

    // All variants must have the type of the first, except that integers and floats may be mixed.
    let first = &compiler.variants[0];
    for Variant { name, kind, .. } in compiler.variants {
        let place = "variants";
        if *kind == VariantKind::Null || name.is_empty() {
            compiler.note(
                place,
                format!("{} needs a name, and a value other than null", quoted(name)),
            );
        } else if !kind.accepts(first.kind) && !first.kind.accepts(*kind) {
            let [one, other] = [(&first.name, first.kind), (name, *kind)]
                .map(|(name, kind)| format!("{} is {}", quoted(name), kind.name()));
            compiler.note(place, format!("{one}, but {other}; give all variants one type"));
        }
    }

    let is_scalar = |value: &Json| value.is_string() || value.is_number() || value.is_boolean();
    let is_flat = |metadata: &Json| {
        metadata
            .as_object()
            .is_some_and(|entries| entries.values().all(is_scalar))
    };
    if !members.get("metadata").is_none_or(is_flat) {
        compiler.note(
            "metadata",
            "expected an object of texts, numbers and booleans".to_owned(),
        );
    }
}

impl Flag {
    /// Compiles a stored flag. `name` is its key without the prefix and [`FOLDER`](crate::FOLDER).
    pub fn compile(name: &[u8], definition: &[u8]) -> Result<Flag, InvalidFlag> {
        let members = parse(definition)?;
        let is_enabled = match members.get("state").and_then(Json::as_str) {
            Some("ENABLED") => true,
            Some("DISABLED") => false,
            _ => return Err(InvalidFlag::at("state", "expected \"ENABLED\" or \"DISABLED\"")),
        };

        let variants = variants(definition)?;
        let mut compiler = Compiler {
            variants: &variants,
            mistake: None,
        };
        note_mistakes(&members, &mut compiler);

        let default = match members.get("defaultVariant").unwrap_or(&Json::Null) {
            Json::String(name) if !name.is_empty() => Value::owned(name.as_str()),
            Json::Bool(flag) => Value::Bool(*flag),
            Json::String(_) | Json::Null => Value::Null,
            _ => {
                return Err(InvalidFlag::at(
                    "defaultVariant",
                    "expected the name of a variant, or null",
                ));
            }
        };
        compiler.expect_variant("defaultVariant", &default);

        let rule = match targeting(&members) {
            Some(rule) if rule.to_string().len() > MAX_RULE_BYTES => {
                let cause =
                    format!("a rule has at most {MAX_RULE_BYTES} bytes; replace a long list by an attribute");
                return Err(InvalidFlag::at("targeting", cause));
            }
            Some(rule @ Json::Object(_)) => {
                let is_result = true;
                Some(compiler.compile(rule, "targeting", is_result)?)
            }
            Some(_) => {
                return Err(InvalidFlag::at(
                    "targeting",
                    "expected an object with one operator",
                ));
            }
            None => None,
        };

        Ok(Flag {
            name: Value::owned(name),
            is_enabled,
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
        let outcome = self.run(wanted, &mut self.begin(context, now_unix_ms, no_explanation));
        outcome.unwrap_or_else(FlagOutcome::from)
    }

    /// Like [`Flag::evaluate`] for a variant of any kind, with a sentence for each step of the rule.
    pub fn explain(&self, context: &Json, now_unix_ms: fn() -> u64) -> (FlagOutcome<'_>, Vec<String>) {
        let mut evaluation = self.begin(context, now_unix_ms, Some(Vec::new()));
        let outcome = self
            .run(VariantKind::Null, &mut evaluation)
            .unwrap_or_else(FlagOutcome::from);
        (outcome, evaluation.notes.unwrap_or_default())
    }

    /// Creates the state for one evaluation. It collects an explanation only if `notes` is `Some`.
    fn begin<C>(
        &self,
        context: C,
        now_unix_ms: fn() -> u64,
        notes: Option<Vec<String>>,
    ) -> Evaluation<'_, C> {
        Evaluation {
            name: &self.name,
            context,
            now_unix_ms,
            reader: AttributeReader::new(),
            notes,
        }
    }

    /// Chooses the name of a variant, and looks it up. Without a name, the caller's default applies.
    fn run<'f: 'a, 'a, 'c: 'a>(
        &'f self,
        wanted: VariantKind,
        evaluation: &mut Evaluation<'a, impl Context<'c>>,
    ) -> Result<FlagOutcome<'f>, Fault> {
        let (name, reason) = match &self.rule {
            _ if !self.is_enabled => (Value::Null, Reason::Disabled),
            None if matches!(self.default, Value::Null) => (Value::Null, Reason::Default),
            None => (self.default.lend(), Reason::Static),
            Some(rule) => match evaluation.run(rule)? {
                Value::Null => (self.default.lend(), Reason::Default),
                name => (name, Reason::TargetingMatch),
            },
        };

        let variant = match name {
            Value::Null => None,
            _ => Some(self.variant(&name, wanted)?),
        };
        Ok(FlagOutcome { variant, reason })
    }

    /// Returns the variant with this name, if its kind suits the caller.
    fn variant(&self, name: &Value, wanted: VariantKind) -> Result<&Variant, Fault> {
        let variant = name.word().and_then(|name| Variant::named(&self.variants, &name));
        match variant.filter(|variant| variant.kind != VariantKind::Null) {
            Some(variant) if wanted.accepts(variant.kind) => Ok(variant),
            Some(Variant { name, kind, .. }) => {
                let name = quoted(name);
                let kind = kind.name();
                let wanted = wanted.name();
                let message = format!(
                    "the variant {name} is {kind}, but the default is {wanted}; pass {kind}, and then the user"
                );
                Err(Fault::new(FaultCode::TypeMismatch, message))
            }
            None => {
                let message =
                    "the flag has chosen a variant that it lacks; `cfgctl flag eval` shows the steps";
                Err(Fault::new(FaultCode::General, message))
            }
        }
    }
}
