//! The messages that OTLP's signals share, reduced to the fields in use.
//!
//! The requests for metrics and for spans nest their items in the same way and with the same field numbers.

use std::collections::BTreeMap;
use std::time::SystemTime;

use prost::{Message, Oneof};

/// Converts a time to nanoseconds since 1970.
pub(crate) fn unix_nanos(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    since.as_nanos() as u64
}

/// An attribute.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct KeyValue {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(message, required, tag = "2")]
    value: AnyValue,
}

impl KeyValue {
    pub fn new(key: &str, value: Value) -> KeyValue {
        KeyValue {
            key: key.to_owned(),
            value: AnyValue { value: Some(value) },
        }
    }

    pub fn text(key: &str, value: &str) -> KeyValue {
        KeyValue::new(key, Value::Text(value.to_owned()))
    }
}

#[derive(Clone, PartialEq, Message)]
struct AnyValue {
    #[prost(oneof = "Value", tags = "1, 3, 4")]
    value: Option<Value>,
}

/// The value of an attribute.
#[derive(Clone, PartialEq, Oneof)]
pub(crate) enum Value {
    #[prost(string, tag = "1")]
    Text(String),
    #[prost(int64, tag = "3")]
    Integer(i64),
    #[prost(double, tag = "4")]
    Double(f64),
}

/// `ExportMetricsServiceRequest` or `ExportTraceServiceRequest`, with one resource and one scope.
#[derive(Message)]
pub(super) struct ExportRequest {
    #[prost(message, required, tag = "1")]
    of_resource: ResourceItems,
}

impl ExportRequest {
    /// Wraps encoded `Metric` or `Span` messages.
    pub fn new(resource: &BTreeMap<String, String>, items: Vec<Vec<u8>>) -> ExportRequest {
        let attributes = resource
            .iter()
            .map(|(key, value)| KeyValue::text(key, value))
            .collect();
        let scope = Scope {
            name: "cfgstore".to_owned(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        ExportRequest {
            of_resource: ResourceItems {
                resource: Resource { attributes },
                of_scope: ScopeItems { scope, items },
            },
        }
    }
}

#[derive(Message)]
struct ResourceItems {
    #[prost(message, required, tag = "1")]
    resource: Resource,
    #[prost(message, required, tag = "2")]
    of_scope: ScopeItems,
}

#[derive(Message)]
struct Resource {
    #[prost(message, repeated, tag = "1")]
    attributes: Vec<KeyValue>,
}

#[derive(Message)]
struct ScopeItems {
    #[prost(message, required, tag = "1")]
    scope: Scope,
    #[prost(bytes = "vec", repeated, tag = "2")]
    items: Vec<Vec<u8>>,
}

#[derive(Message)]
struct Scope {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    version: String,
}

#[derive(Message)]
pub(super) struct ExportResponse {
    #[prost(message, optional, tag = "1")]
    pub partial_success: Option<PartialSuccess>,
}

#[derive(Message)]
pub(super) struct PartialSuccess {
    #[prost(uint64, tag = "1")]
    pub rejected: u64,
    #[prost(string, tag = "2")]
    pub error_message: String,
}
