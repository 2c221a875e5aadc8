//! Schemas, which restrict the values of keys.

use bytes::Bytes;
use cfgstore_client::{BoundSchema, ErrorKind, Violation};

use super::session::Session;
use crate::engine::class::data_class;
use crate::engine::convert::Type;
use crate::engine::json::Stored;
use crate::failure::{Result, invalid};

data_class! {
    /// A schema and the pattern that it is bound to.
    pub struct Schema {
        pattern: Bytes,
        schema: Stored<{ Type::ARRAY | Type::BOOL | Type::NULL }>,
        sealed: bool,
    }
}

/// Binds a schema. Without one, it binds the rule that values must be sealed. Returns the warnings.
pub fn bind(session: &Session, pattern: &[u8], schema: Option<Bytes>) -> Result<Vec<String>> {
    let binding = binding(session, pattern, schema)?;
    session.run(async |client| client.bind_schema(&binding, false).await)
}

pub fn unbind(session: &Session, pattern: &[u8]) -> Result {
    let pattern = full_pattern(session, pattern)?;
    session.run(async |client| client.unbind_schema(&pattern).await)
}

/// Returns the violations by existing values that would prevent binding a schema.
pub fn check(session: &Session, pattern: &[u8], schema: Bytes) -> Result<Vec<Violation>> {
    let binding = binding(session, pattern, Some(schema))?;
    session.run(async |client| match client.bind_schema(&binding, true).await {
        Ok(_) => Ok(Vec::new()),
        Err(error) if error.kind == ErrorKind::SchemaViolation => Ok(error.violations.list),
        Err(error) => Err(error),
    })
}

/// Returns the schemas below the client's prefix.
pub fn list(session: &Session) -> Result<Vec<Schema>> {
    let mut bindings = session.run(async |client| client.schemas().await)?;
    bindings.retain(|binding| binding.pattern.as_bytes().starts_with(session.scope.prefix()));
    let schemas = bindings.into_iter().map(|binding| Schema {
        pattern: session.relative(&binding.pattern.into()),
        sealed: binding.schema.is_empty(),
        schema: Some(binding.schema).filter(|schema| !schema.is_empty()).into(),
    });
    Ok(schemas.collect())
}

fn binding(session: &Session, pattern: &[u8], schema: Option<Bytes>) -> Result<BoundSchema> {
    Ok(BoundSchema {
        pattern: full_pattern(session, pattern)?,
        sealed: schema.is_none(),
        schema: schema.unwrap_or_default(),
    })
}

fn full_pattern(session: &Session, pattern: &[u8]) -> Result<String> {
    String::from_utf8(session.scope.full_key(pattern)?)
        .map_err(|_| invalid("the pattern, with the client's prefix, is not UTF-8"))
}
