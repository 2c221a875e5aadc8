//! The context of an evaluation: the attributes of the user for whom a flag is evaluated.
//!
//! The attributes stay in the caller's own values, such as a PHP array. Only those that the rule names are converted,
//! so the others cost nothing.

use std::borrow::Cow;

use cfgstore_paths::json::depth;
use serde_json::Value as Json;

use crate::MAX_DEPTH;
use crate::outcome::{FlagError, FlagErrorCode};
use crate::value::Value;

/// Limit for what one evaluation reads from its context. Each use of a value counts 16 bytes and its text.
pub const MAX_CONTEXT_BYTES: usize = 64 << 10;
/// The size with which each value counts towards the limit, apart from its text.
const VALUE_OVERHEAD_BYTES: usize = 16;

/// The attribute that identifies the user.
pub(crate) const TARGETING_KEY: &str = "targetingKey";

/// The attributes of a user, or one value among them, in the types of the caller's language. If the whole context is
/// a text or an integer, it is taken for the attribute `targetingKey`.
pub trait Context<'a>: Sized {
    /// Returns a member of an object, or the item of a list whose index is `name`.
    fn member(&self, name: &str) -> Option<Self>;

    /// Returns the value itself, or the one that an enum or a UUID stands for.
    fn shape(&self) -> Shape<'a, impl Iterator<Item = Self>>;

    /// Returns whether the value has a type that JSON lacks, such as a PHP resource. An implementation must answer in
    /// constant time, however large the value is.
    fn is_foreign(&self) -> bool {
        matches!(self.shape(), Shape::Other)
    }
}

/// A value of a [`Context`].
#[expect(missing_docs, reason = "these are the types of JSON")]
pub enum Shape<'a, Items> {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(Cow<'a, [u8]>),
    List(Items),
    Object,
    /// A value of another type, or a text that is too long to convert.
    Other,
}

/// Reads the attributes for one evaluation, and counts them against [`MAX_CONTEXT_BYTES`].
pub(crate) struct AttributeReader {
    remaining_bytes: usize,
    /// How deeply the lists of an attribute may be nested.
    max_depth: usize,
}

impl AttributeReader {
    pub fn new(max_depth: usize) -> AttributeReader {
        AttributeReader {
            remaining_bytes: MAX_CONTEXT_BYTES,
            max_depth,
        }
    }

    /// Returns the attribute at a path, or null.
    pub fn attribute<'a>(&mut self, context: &impl Context<'a>, path: &str) -> Result<Value<'a>, FlagError> {
        let value = self.read_path(context, path)?;
        if path != TARGETING_KEY {
            return Ok(value);
        }

        // The caller may have passed the user's id in place of all attributes.
        let value = match value {
            Value::Null if matches!(context.shape(), Shape::Int(_) | Shape::Text(_)) => {
                self.convert(context, 0)?
            }
            value => value,
        };
        // An id must have the same hash in a percentage rollout, whether a program holds it as a number or as a text.
        Ok(match value {
            Value::Int(id) => Value::owned_text(id.to_string()),
            other => other,
        })
    }

    /// Follows a dotted path through the context, and converts the value at its end.
    fn read_path<'a, C: Context<'a>>(&mut self, context: &C, path: &str) -> Result<Value<'a>, FlagError> {
        // This is the value that the path has reached so far. `None` stands for the context itself.
        let mut found: Option<C> = None;
        for name in path.split(['.']) {
            let member = found.as_ref().unwrap_or(context).member(name);
            // If the nested lookup fails, try the whole path as one name, as in `{"app.version": 2}`. The nested form
            // `{"app": {"version": 2}}` wins, because flagd, the flag server whose format we use, reads only that.
            if member.is_none()
                && name.len() < path.len()
                && let Some(flat) = context.member(path)
            {
                return self.convert(&flat, 0);
            }

            match (member, &found) {
                (Some(member), _) => found = Some(member),
                // As in JavaScript, a list and a text have a `length`.
                (None, Some(parent)) if name == "length" => {
                    return Ok(match self.convert(parent, 0)? {
                        Value::List(items) => Value::Int(items.len() as i64),
                        Value::Text(text) => {
                            Value::Int(String::from_utf8_lossy(&text).chars().count() as i64)
                        }
                        _ => Value::Null,
                    });
                }
                // A missing member is null, unless its parent has a type that JSON lacks and so cannot be searched.
                (None, Some(parent)) if parent.is_foreign() => return Err(unsupported_type_error()),
                // The same holds if the whole context has such a type.
                (None, None) if context.is_foreign() && matches!(context.shape(), Shape::Other) => {
                    return Err(unsupported_type_error());
                }
                (None, _) => return Ok(Value::Null),
            }
        }
        found.map_or(Ok(Value::Null), |found| self.convert(&found, 0))
    }

    /// Converts one of the caller's values. `depth` is the number of lists around it.
    fn convert<'a>(&mut self, node: &impl Context<'a>, depth: usize) -> Result<Value<'a>, FlagError> {
        self.charge_bytes(VALUE_OVERHEAD_BYTES)?;
        Ok(match node.shape() {
            Shape::Null => Value::Null,
            Shape::Bool(flag) => Value::Bool(flag),
            Shape::Int(number) => Value::Int(number),
            Shape::Float(number) => Value::Float(number),
            Shape::Text(text) => {
                self.charge_bytes(text.len())?;
                Value::Text(text)
            }
            Shape::List(_) if depth == self.max_depth => return Err(too_large_error(depth)),
            Shape::List(items) => {
                // `collect` would add several frames to each level of the recursion.
                let mut values = Vec::new();
                for item in items {
                    values.push(self.convert(&item, depth + 1)?);
                }
                Value::List(values.into())
            }
            Shape::Object => Value::Object,
            Shape::Other => return Err(unsupported_type_error()),
        })
    }

    #[inline]
    fn charge_bytes(&mut self, bytes: usize) -> Result<(), FlagError> {
        self.remaining_bytes = self
            .remaining_bytes
            .checked_sub(bytes)
            .ok_or_else(|| too_large_error(self.max_depth))?;
        Ok(())
    }
}

fn unsupported_type_error() -> FlagError {
    let message = "the rule reads an attribute that is too long, or is not null, a boolean, a number, a text, a list or a \
        map; convert it first";
    FlagError::new(FlagErrorCode::InvalidContext, message)
}

fn too_large_error(max_depth: usize) -> FlagError {
    let message =
        format!("the context has more than {MAX_CONTEXT_BYTES} bytes or {max_depth} levels; pass less");
    FlagError::new(FlagErrorCode::InvalidContext, message)
}

/// Reads a context from JSON. An empty text is a context without attributes.
pub fn parse_context(text: &[u8]) -> Result<Json, FlagError> {
    if text.len() > MAX_CONTEXT_BYTES || depth(&String::from_utf8_lossy(text)) > MAX_DEPTH {
        return Err(too_large_error(MAX_DEPTH));
    }
    let parsed = serde_json::from_slice(if text.is_empty() { b"null" } else { text });
    parsed.map_err(|error| {
        FlagError::new(
            FlagErrorCode::InvalidContext,
            format!("the context is not JSON: {error}"),
        )
    })
}

impl<'a> Context<'a> for &'a Json {
    fn member(&self, name: &str) -> Option<Self> {
        match self {
            Json::Array(items) => items.get(cfgstore_paths::path::index(name.as_bytes())?),
            _ => self.get(name),
        }
    }

    fn shape(&self) -> Shape<'a, impl Iterator<Item = Self>> {
        match self {
            Json::Null => Shape::Null,
            Json::Bool(flag) => Shape::Bool(*flag),
            Json::Number(number) => match number.as_i64() {
                Some(number) => Shape::Int(number),
                None => Shape::Float(number.as_f64().unwrap_or(f64::NAN)),
            },
            Json::String(text) => Shape::Text(Cow::Borrowed(text.as_bytes())),
            Json::Array(items) => Shape::List(items.iter()),
            Json::Object(_) => Shape::Object,
        }
    }
}
