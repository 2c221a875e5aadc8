//! JSON Schemas that constrain values.

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::schemas_client::SchemasClient;

use crate::client::Client;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::call::{Call, send};
use crate::violations::Violations;

pub use cfgstore_proto::cfgstore::v1::Violation;

/// Maximum size of a schema's text that a server binds, in bytes.
pub const MAX_SCHEMA_TEXT_BYTES: usize = 1 << 20;

/// A schema and the keys that it applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundSchema {
    /// A key, or a prefix followed by `*`, below the client's prefix.
    pub pattern: String,
    /// The JSON Schema. Empty if `sealed`.
    pub schema: Bytes,
    /// Only sealed values may be put.
    pub sealed: bool,
}

impl Client {
    /// Binds a schema to a pattern, replacing any previous one. Fails with
    /// [`SchemaViolation`](crate::ErrorKind::SchemaViolation) if existing values violate it, and with
    /// [`InvalidArgument`](crate::ErrorKind::InvalidArgument) if it is invalid, is too expensive to evaluate, or has a
    /// misspelt or misplaced keyword. With `dry_run`, only performs these checks. Returns a warning for each annotation,
    /// such as `format`, that looks like a check.
    pub async fn bind_schema(&self, schema: &BoundSchema, dry_run: bool) -> Result<Vec<String>> {
        let request = pb::BindSchemaRequest {
            schema: Some(pb::Schema {
                pattern: self.whole_pattern(&schema.pattern)?,
                schema: schema.schema.clone(),
                sealed: schema.sealed,
            }),
            dry_run,
        };
        let call = Call::new("bind schema", schema.pattern.as_bytes(), !dry_run);
        let response = send!(self, call, SchemasClient, bind, request).await;
        response.map(|response| response.warnings).map_err(|error| {
            // The server refuses such a request unread, so its message cannot speak of schemas.
            if error.kind == ErrorKind::TooLarge {
                return error.with_hint(&format!(
"the schema has {} bytes, and the limit is {MAX_SCHEMA_TEXT_BYTES}, or the server's \
                     --max-request-bytes if that is lower: remove white space and descriptions, or bind smaller \
                     schemas to narrower patterns",
                    schema.schema.len()));
            }
            error
        })
    }

    /// Unbinds the schema of a pattern. Fails with [`ErrorKind::NotFound`](crate::ErrorKind::NotFound) if no
    /// schema is bound.
    pub async fn unbind_schema(&self, pattern: &str) -> Result<()> {
        let request = pb::UnbindSchemaRequest {
            pattern: self.whole_pattern(pattern)?,
        };
        let call = Call::write("unbind schema", pattern.as_bytes());
        send!(self, call, SchemasClient, unbind, request).await?;
        Ok(())
    }

    /// Lists the schemas under the client's prefix, sorted by pattern.
    pub async fn schemas(&self) -> Result<Vec<BoundSchema>> {
        let request = pb::ListSchemasRequest {};
        let call = Call::read("list schemas", b"");
        let response = send!(self, call, SchemasClient, list, request).await?;
        let prefix = &self.options().prefix;
        let below = |schema: pb::Schema| {
            let pattern = schema.pattern.as_bytes().strip_prefix(&prefix[..])?;
            Some(BoundSchema {
                pattern: String::from_utf8_lossy(pattern).into_owned(),
                schema: schema.schema,
                sealed: schema.sealed,
            })
        };
        Ok(response.schemas.into_iter().filter_map(below).collect())
    }

    /// Returns the violations that a put of `value` would cause, without writing. The value is sealed as for
    /// a put.
    pub async fn check_value(&self, key: impl AsRef<[u8]>, value: impl Into<Bytes>) -> Result<Violations> {
        let key = key.as_ref();
        let whole_key = self.keyspace().key(key)?;
        let request = pb::CheckValueRequest {
            value: self.keyspace().seal(&whole_key, value.into())?,
            key: whole_key,
        };
        let call = Call::read("check value", key);
        let response = send!(self, call, SchemasClient, check, request).await?;
        let violations = Violations::of_wire(response.violations.unwrap_or_default());
        Ok(self.below_prefix(violations))
    }

    fn whole_pattern(&self, pattern: &str) -> Result<String> {
        let whole = [&self.options().prefix[..], pattern.as_bytes()].concat();
        String::from_utf8(whole)
            .map_err(|_| Error::invalid("schemas need a prefix that is text, but the client's is not UTF-8"))
    }
}
