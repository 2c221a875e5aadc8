//! JSON Schemas that constrain values.

use bytes::Bytes;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::schemas_client::SchemasClient;
use prost::Message;
use tonic::Status;

use crate::call::{Call, attempt};
use crate::client::Client;
use crate::error::{Error, Result};

/// One schema violation in a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    /// The key, without the client's prefix.
    pub key: Bytes,
    /// JSON Pointer (RFC 6901) to the invalid or missing part of the value. Empty for the whole value.
    pub path: String,
    /// Description of the violation, phrased to follow the path. It never quotes the value.
    pub message: String,
    /// Pattern of the violated schema, including the client's prefix.
    pub pattern: String,
    /// JSON Pointer to the violated keyword in the schema.
    pub schema_path: String,
}

/// A list of schema violations, possibly truncated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Violations {
    /// The first violations: at most 100, and in an error only as many as fit in 4 kB.
    pub list: Vec<Violation>,
    /// Total number of violations.
    pub count: u64,
}

/// A schema and the keys that it applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundSchema {
    /// A key, or a prefix followed by `*`, below the client's prefix.
    pub pattern: String,
    /// The JSON Schema (2020-12). Empty if `sealed`.
    pub schema: Bytes,
    /// Only sealed values may be put.
    pub sealed: bool,
}

impl Violations {
    fn of_wire(violations: pb::Violations) -> Violations {
        let one = |violation: pb::Violation| Violation {
            key: violation.key,
            path: violation.path,
            message: violation.message,
            pattern: violation.pattern,
            schema_path: violation.schema_path,
        };
        Violations {
            list: violations.violations.into_iter().map(one).collect(),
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
    /// With `dry_run`, only performs these checks.
    pub async fn bind_schema(&self, schema: &BoundSchema, dry_run: bool) -> Result<()> {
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
        self.call(call, attempt!(SchemasClient, bind, request)).await?;
        Ok(())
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
