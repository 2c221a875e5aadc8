//! OTLP's message for a span, with the attributes of OpenTelemetry's conventions for RPC.
//!
//! `rpc.system.name` is `grpc`, and `rpc.method` is the name of the span. `rpc.status_code` is the gRPC status,
//! which is `CANCELLED` if the caller gave up, and `error.type` repeats it unless it is `OK`. `server.address` and
//! `server.port` are the address that a gRPC client called. For a forwarded call, they name the member that responded.

use prost::Message;
use tonic::Code;

use super::span::Record;
use crate::otlp::messages::{KeyValue, Value, unix_nanos};

const STATUS_ERROR: i32 = 2;

/// The role of a process in the calls that it traces.
#[derive(Clone, Copy, Debug)]
pub enum SpanKind {
    /// A member serves them.
    Server = 2,
    /// An agent makes them on behalf of local processes.
    Client = 3,
}

#[derive(Message)]
pub(super) struct SpanMessage {
    #[prost(bytes = "vec", tag = "1")]
    trace_id: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    span_id: Vec<u8>,
    #[prost(string, tag = "3")]
    trace_state: String,
    #[prost(bytes = "vec", optional, tag = "4")]
    parent_span_id: Option<Vec<u8>>,
    #[prost(string, tag = "5")]
    name: String,
    #[prost(int32, tag = "6")]
    kind: i32,
    #[prost(fixed64, tag = "7")]
    start_time_unix_nano: u64,
    #[prost(fixed64, tag = "8")]
    end_time_unix_nano: u64,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<KeyValue>,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
    #[prost(message, optional, tag = "15")]
    status: Option<Status>,
}

#[derive(Message)]
struct Event {
    #[prost(fixed64, tag = "1")]
    time_unix_nano: u64,
    #[prost(string, tag = "2")]
    name: String,
}

#[derive(Message)]
struct Status {
    #[prost(int32, tag = "3")]
    code: i32,
}

impl SpanMessage {
    pub fn new(record: &Record, kind: SpanKind) -> SpanMessage {
        let events = record.events.to_vec().into_iter().filter_map(|(name, time)| {
            let offset = time.saturating_duration_since(record.started);
            // The task of a lock outlives its span.
            (offset <= record.duration).then(|| Event {
                time_unix_nano: unix_nanos(record.start_time + offset),
                name: name.to_owned(),
            })
        });
        SpanMessage {
            trace_id: record.context.trace_id.to_be_bytes().into(),
            span_id: record.context.span_id.to_be_bytes().into(),
            trace_state: record.context.state().to_owned(),
            parent_span_id: record.parent_id.map(|id| id.to_be_bytes().into()),
            name: record.method.name.clone(),
            kind: kind as i32,
            start_time_unix_nano: unix_nanos(record.start_time),
            end_time_unix_nano: unix_nanos(record.start_time + record.duration),
            attributes: attributes(record),
            events: events.collect(),
            status: (record.code != Code::Ok).then_some(Status { code: STATUS_ERROR }),
        }
    }
}

fn attributes(record: &Record) -> Vec<KeyValue> {
    let text = |text: &str| Some(Value::Text(text.to_owned()));
    let code = code_name(record.code);
    let seconds = Value::Double(record.duration.as_secs_f64());
    [
        ("rpc.system.name", text("grpc")),
        ("rpc.method", text(&record.method.name)),
        ("rpc.status_code", text(code)),
        ("error.type", text(code).filter(|_| record.code != Code::Ok)),
        ("server.address", record.host.as_deref().and_then(text)),
        ("server.port", record.port.map(|port| Value::Integer(port.into()))),
        ("cfgstore.revision", record.revision.map(Value::Integer)),
        (
            "cfgstore.lock.wait",
            record.method.waits_for_lock.then_some(seconds),
        ),
    ]
    .into_iter()
    .filter_map(|(key, value)| Some(KeyValue::new(key, value?)))
    .collect()
}

fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}
