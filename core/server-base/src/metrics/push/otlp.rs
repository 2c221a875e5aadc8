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

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use base64::prelude::{BASE64_STANDARD, Engine};
    use cfgstore_replica::Histogram;

    use super::*;
    use crate::metrics::catalog;

    #[test]
    fn the_encoding_is_that_of_opentelemetry() {
        // Written by the Python package opentelemetry-proto, without descriptions.
        let expected = [
            "ChNjZmdzdG9yZS5zdG9yZS5rZXlzKh0KGxEBAAAAAAAAABkCAAAAAAAAACEAAAAAAAAAAA==",
            "ChdjZmdzdG9yZS5wcmVmaXguY2hhbmdlczowCioRAQAAAAAAAAAZAgAAAAAAAAAhAAAAAAAACEA6DQoGcHJlZml4\
             EgMKAWEQAhgB",
            "ChNjZmdzdG9yZS5jaGFuZ2UubGFnGgFzSkQKQBEBAAAAAAAAABkCAAAAAAAAACEDAAAAAAAAACkAAAAAAAAUQDIQ\
             AQAAAAAAAAACAAAAAAAAADoIAAAAAAAA8D8QAg==",
        ];
        let mut samples = Samples::default();
        samples.add(&catalog::STORE_KEYS, &[], 0.0);
        samples.add(&catalog::PREFIX_CHANGES, &["a"], 3.0);
        let histogram = Histogram {
            bounds: &[1.0],
            counts: vec![1, 2],
            sum: 5.0,
        };
        samples.add(&catalog::CHANGE_LAG, &[], histogram);
        let at = |nanos| UNIX_EPOCH + Duration::from_nanos(nanos);
        let encoded = metrics(&samples, at(1)..at(2)).into_iter().map(|mut metric| {
            metric.description.clear();
            BASE64_STANDARD.encode(metric.encode_to_vec())
        });
        assert_eq!(Vec::from_iter(encoded), expected);
    }
}
