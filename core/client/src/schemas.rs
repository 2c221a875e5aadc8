//! JSON Schemas that constrain values.

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;
pub use cfgstore_proto::cfgstore::v1::Violation;
use cfgstore_proto::cfgstore::v1::schemas_client::SchemasClient;
use prost::Message;
use tonic::Status;

use crate::call::{Call, attempt};
use crate::client::Client;
use crate::error::{Error, ErrorKind, Result};

/// Maximum size of a schema's text that a server binds, in bytes.
pub const MAX_SCHEMA_TEXT_BYTES: usize = 1 << 20;

/// A list of schema violations, possibly truncated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Violations {
    /// The first violations: at most 100, and in an error only as many as fit in 4 kB. Their keys lack the
    /// client's prefix, and their patterns include it.
    pub list: Vec<Violation>,
    /// Total number of violations.
    pub count: u64,
}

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

impl Violations {
    pub(crate) fn of_wire(violations: pb::Violations) -> Violations {
        Violations {
            list: violations.violations,
            count: violations.count,
        }
    }

    /// Extracts the violations from a status. Returns `None` for other errors.
    pub(crate) fn of_status(status: &Status) -> Option<Violations> {
        let details = status
            .metadata()
            .get_bin("cfgstore-violations-bin")?
            .to_bytes()
            .ok()?;
        pb::Violations::decode(details).ok().map(Violations::of_wire)
    }
}

impl Client {
    /// Binds a schema to a pattern, replacing any previous one. Fails with
    /// [`SchemaViolation`](crate::ErrorKind::SchemaViolation) if existing values violate it, and with
    /// [`InvalidArgument`](crate::ErrorKind::InvalidArgument) if it is invalid or too expensive to evaluate.
    /// With `dry_run`, only performs these checks. Returns a warning for each keyword that checks nothing.
    pub async fn bind_schema(&self, schema: &BoundSchema, dry_run: bool) -> Result<Vec<String>> {
        let request = pb::BindSchemaRequest {
            schema: Some(pb::Schema {
                pattern: self.whole_pattern(&schema.pattern)?,
                schema: schema.schema.clone(),
                sealed: schema.sealed,
            }),
            dry_run,
        };
        let call = Call {
            writes: !dry_run,
            ..Call::write("bind schema", schema.pattern.as_bytes())
        };
        let response = self.call(call, attempt!(SchemasClient, bind, request)).await;
        response.map(|response| response.warnings).map_err(|mut error| {
            // The server refuses such a request unread, so its message cannot speak of schemas.
            if error.kind == ErrorKind::TooLarge {
                error.message += &format!(
                    "; the schema has {} bytes, and the limit is {MAX_SCHEMA_TEXT_BYTES}, or the server's \
                     --max-request-bytes if that is lower: remove white space and descriptions, or bind smaller \
                     schemas to narrower patterns",
                    schema.schema.len()
                );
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
        self.call(call, attempt!(SchemasClient, unbind, request)).await?;
        Ok(())
    }

    /// Lists the schemas under the client's prefix, sorted by pattern.
    pub async fn schemas(&self) -> Result<Vec<BoundSchema>> {
        let request = pb::ListSchemasRequest {};
        let call = Call::read("list schemas", b"");
        let response = self.call(call, attempt!(SchemasClient, list, request)).await?;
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
        let response = self.call(call, attempt!(SchemasClient, check, request)).await?;
        let violations = Violations::of_wire(response.violations.unwrap_or_default());
        Ok(self.below_prefix(violations))
    }

    /// Removes the client's prefix from the keys.
    pub(crate) fn below_prefix(&self, mut violations: Violations) -> Violations {
        for violation in &mut violations.list {
            violation.key = self.keyspace().strip(std::mem::take(&mut violation.key));
        }
        violations
    }

    fn whole_pattern(&self, pattern: &str) -> Result<String> {
        let whole = [&self.options().prefix[..], pattern.as_bytes()].concat();
        String::from_utf8(whole)
            .map_err(|_| Error::invalid("schemas need a prefix that is text, but the client's is not UTF-8"))
    }
}
