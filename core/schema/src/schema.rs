//! A compiled schema and its limits.

use serde_json::Value;

use crate::compile::{Compiled, compile};
use crate::error::SchemaError;
use crate::json;
use crate::steps::Steps;
use crate::validator;
use crate::violation::Violations;
use crate::vocabulary::remove_annotations;

/// Maximum size of a schema's text, in bytes.
pub const MAX_TEXT_BYTES: usize = 1024 * 1024;
/// Maximum size of a schema without white space and annotations, in bytes. It bounds the cost of compiling.
pub const MAX_SCHEMA_BYTES: usize = 64 * 1024;
/// Maximum nesting depth of a schema.
pub const MAX_SCHEMA_DEPTH: usize = 64;
/// Maximum nesting depth of a validated value, which is serde_json's limit.
pub const MAX_VALUE_DEPTH: usize = 127;
/// Maximum number of subschemas applied to one value, with references expanded. Subschemas applied to the
/// value's children do not count.
pub const MAX_UNROLLED: u64 = 10_000;
/// Maximum length of a chain of subschemas applied to one value.
pub(crate) const MAX_CHAIN: u64 = 64;

/// A JSON Schema, compiled.
pub struct Schema {
    compiled: Compiled,
}

impl Schema {
    /// Compiles a schema from its text.
    ///
    /// This takes at most a few milliseconds per kilobyte.
    ///
    /// # Errors
    ///
    /// Fails if the schema is invalid, exceeds a limit, or could make validation loop forever.
    pub fn compile(text: &[u8]) -> Result<Schema, SchemaError> {
        if text.len() > MAX_TEXT_BYTES {
            return Err(SchemaError::TextTooLong {
                size_bytes: text.len(),
            });
        }
        let mut root = json::parse(text).map_err(|fault| SchemaError::NotJson { fault })?;
        if json::depth(&root) > MAX_SCHEMA_DEPTH {
            return Err(SchemaError::NotJson {
                fault: format!("it is nested deeper than {MAX_SCHEMA_DEPTH} levels"),
            });
        }
        if text.len() > MAX_SCHEMA_BYTES {
            remove_annotations(&mut root);
            let size_bytes = root.to_string().len();
            if size_bytes > MAX_SCHEMA_BYTES {
                return Err(SchemaError::TooLarge { size_bytes });
            }
        }
        let compiled = compile(&root)?;
        Ok(Schema { compiled })
    }

    /// Returns a message for each keyword that checks nothing although it may be meant to, with its locations.
    pub fn warnings(&self) -> &[String] {
        &self.compiled.warnings.messages
    }

    /// Returns whether one of the [warnings](Schema::warnings) is about a keyword that is misspelt, misplaced or from
    /// another draft. `format` is no such mistake, because JSON Schema defines it as an annotation.
    pub fn has_ineffective_keyword(&self) -> bool {
        self.compiled.warnings.has_mistake
    }

    /// Returns the violations of `value`. If `steps` run out, that is reported as the only violation.
    pub fn validate(&self, value: &Value, steps: &mut Steps) -> Violations {
        validator::validate(&self.compiled, value, steps)
    }

    /// Like [`validate`](Schema::validate), for a stored value. Invalid JSON, duplicate member names and
    /// nesting beyond [`MAX_VALUE_DEPTH`] violate every schema.
    pub fn validate_bytes(&self, value: &[u8], steps: &mut Steps) -> Violations {
        match json::parse(value) {
            Ok(value) => self.validate(&value, steps),
            Err(fault) => Violations::of_whole(format!("can't be read as JSON: {fault}")),
        }
    }
}

impl std::fmt::Debug for Schema {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Schema({} subschemas)", self.compiled.nodes.len())
    }
}
