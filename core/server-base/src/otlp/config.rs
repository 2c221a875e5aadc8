//! Where a process sends its metrics and spans.

use std::collections::BTreeMap;
use std::time::Duration;

use cfgstore_tls::Connector;
use hyper::{HeaderMap, Uri};

/// The OpenTelemetry settings of a process, which come from its flags. The default sends
/// nothing.
#[derive(Clone, Debug, Default)]
pub struct OtlpConfig {
    /// The receiver of metrics.
    pub metrics: Option<Collector>,
    /// The receiver of spans.
    pub traces: Option<Collector>,
    /// How many of a million calls without a trace context start a trace.
    pub traces_per_million: u32,
}

/// The receiver of one signal.
#[derive(Clone, Debug)]
pub struct Collector {
    /// An absolute URL without credentials or a query, which is therefore safe to log.
    pub url: Uri,
    /// How the messages are sent.
    pub protocol: Protocol,
    /// Present if the scheme is `https`.
    pub tls: Option<Connector>,
    /// Additional request headers. The values are marked as sensitive.
    pub headers: HeaderMap,
    /// The attributes that describe this process.
    pub resource: BTreeMap<String, String>,
    /// The time between two requests.
    pub interval: Duration,
}

/// The transport of OTLP's messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// A POST request of HTTP/1.1.
    Http,
    /// A call of gRPC.
    Grpc,
}
