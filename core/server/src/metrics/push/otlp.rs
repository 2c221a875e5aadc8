//! Renders metrics as the messages of `opentelemetry.proto.metrics.v1`, reduced to the fields in use.

use std::ops::Range;
use std::time::SystemTime;

use prost::{Message, Oneof};

use crate::metrics::metric::{Family, Kind, Samples, Series, Unit, Value};
use crate::otlp::messages::{KeyValue, unix_nanos};

/// `AGGREGATION_TEMPORALITY_CUMULATIVE`. With totals, a lost request loses no counts.
const CUMULATIVE: i32 = 2;

/// Converts samples whose totals were counted during `period`.
pub(super) fn metrics(samples: &Samples, period: Range<SystemTime>) -> Vec<Metric> {
    let period = unix_nanos(period.start)..unix_nanos(period.end);
    let convert = |Family { metric, series }: &Family| {
        let points = Points {
            points: series.iter().map(|series| point(series, &period)).collect(),
            temporality: (metric.kind != Kind::Gauge).then_some(CUMULATIVE),
            is_monotonic: metric.kind == Kind::Counter,
        };
        let unit = match metric.unit {
            // The unit "1" would mark a ratio, and change the name in Prometheus.
            Unit::Number => "",
            Unit::Seconds => "s",
            Unit::Bytes => "By",
        };
        Metric {
            name: metric.name.to_owned(),
            description: metric.help.to_owned(),
            unit: unit.to_owned(),
            data: Some(match metric.kind {
                Kind::Gauge => Data::Gauge(points),
                Kind::Counter => Data::Sum(points),
                Kind::Histogram => Data::Histogram(points),
            }),
        }
    };
    samples.families().iter().map(convert).collect()
}

fn point(series: &Series, period: &Range<u64>) -> Vec<u8> {
    let attributes = series
        .labels
        .iter()
        .map(|(name, value)| KeyValue::text(name, value))
        .collect();
    let (start_unix_nanos, unix_nanos) = (period.start, period.end);
    match &series.value {
        &Value::Number(value) => NumberPoint {
            start_unix_nanos,
            unix_nanos,
            value,
            attributes,
        }
        .encode_to_vec(),
        Value::Histogram(histogram) => HistogramPoint {
            start_unix_nanos,
            unix_nanos,
            count: histogram.count(),
            sum: histogram.sum,
            counts: histogram.counts.clone(),
            bounds: histogram.bounds.to_vec(),
            attributes,
        }
        .encode_to_vec(),
    }
}

#[derive(Message)]
pub(super) struct Metric {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    description: String,
    #[prost(string, tag = "3")]
    unit: String,
    #[prost(oneof = "Data", tags = "5, 7, 9")]
    data: Option<Data>,
}

#[derive(Oneof)]
enum Data {
    #[prost(message, tag = "5")]
    Gauge(Points),
    #[prost(message, tag = "7")]
    Sum(Points),
    #[prost(message, tag = "9")]
    Histogram(Points),
}

/// `Gauge`, `Sum` or `Histogram`, which number their common fields alike.
#[derive(Message)]
struct Points {
    #[prost(bytes = "vec", repeated, tag = "1")]
    points: Vec<Vec<u8>>,
    #[prost(int32, optional, tag = "2")]
    temporality: Option<i32>,
    #[prost(bool, tag = "3")]
    is_monotonic: bool,
}

#[derive(Message)]
struct NumberPoint {
    #[prost(fixed64, tag = "2")]
    start_unix_nanos: u64,
    #[prost(fixed64, tag = "3")]
    unix_nanos: u64,
    /// Required, because a receiver takes an omitted 0 for a point without a value.
    #[prost(double, required, tag = "4")]
    value: f64,
    #[prost(message, repeated, tag = "7")]
    attributes: Vec<KeyValue>,
}

#[derive(Message)]
struct HistogramPoint {
    #[prost(fixed64, tag = "2")]
    start_unix_nanos: u64,
    #[prost(fixed64, tag = "3")]
    unix_nanos: u64,
    #[prost(fixed64, tag = "4")]
    count: u64,
    #[prost(double, required, tag = "5")]
    sum: f64,
    #[prost(fixed64, repeated, tag = "6")]
    counts: Vec<u64>,
    #[prost(double, repeated, tag = "7")]
    bounds: Vec<f64>,
    #[prost(message, repeated, tag = "9")]
    attributes: Vec<KeyValue>,
}
