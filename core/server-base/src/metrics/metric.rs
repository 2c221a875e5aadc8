//! The declaration of a metric, and the values of all metrics at one moment.

use std::time::Duration;

use cfgstore_replica::{Histogram, Recorder};

/// Upper bounds of the buckets for durations, in seconds.
const DURATION_BOUNDS: &[f64] = &[
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];

/// Records durations in the buckets of [`DURATION_BOUNDS`], from any thread.
#[derive(Debug)]
pub struct Durations(Recorder);

impl Default for Durations {
    fn default() -> Durations {
        Durations(Recorder::new(DURATION_BOUNDS))
    }
}

impl Durations {
    /// Counts one duration.
    #[inline]
    pub fn record(&self, took: Duration) {
        self.0.record(took);
    }

    /// Returns the counts so far.
    pub fn read(&self) -> Histogram {
        self.0.read()
    }
}

/// One entry of the [`catalog`](super::catalog).
#[derive(Debug)]
pub struct Metric {
    /// The dotted name, as OTLP uses it. The other spellings are derived from it.
    pub name: &'static str,
    pub kind: Kind,
    pub unit: Unit,
    pub labels: &'static [&'static str],
    pub help: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A total since the process started.
    Counter,
    Gauge,
    /// The distribution of all observations since the process started.
    Histogram,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    Number,
    Seconds,
    Bytes,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        }
    }
}

impl Metric {
    /// Returns the name that OpenTelemetry's collector would also give the metric in Prometheus.
    pub(crate) fn prometheus_name(&self) -> String {
        let mut name = self.name.replace('.', "_");
        let unit = match self.unit {
            Unit::Number => "",
            Unit::Seconds => "_seconds",
            Unit::Bytes => "_bytes",
        };
        if !name.ends_with(unit) {
            name.push_str(unit);
        }
        if self.kind == Kind::Counter {
            name.push_str("_total");
        }
        name
    }

    /// Returns the name that Datadog's OpenMetrics check would also give the metric.
    pub(crate) fn datadog_name(&self) -> String {
        let suffix = if self.kind == Kind::Counter { ".count" } else { "" };
        format!("{}{suffix}", self.name)
    }
}

/// The values of all metrics at one moment, from which every format is rendered.
#[derive(Debug, Default)]
pub struct Samples(Vec<Family>);

/// The series of one metric.
#[derive(Debug)]
pub(super) struct Family {
    pub metric: &'static Metric,
    pub series: Vec<Series>,
}

#[derive(Debug)]
pub(super) struct Series {
    pub labels: Vec<(&'static str, String)>,
    pub value: Value,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    Number(f64),
    Histogram(Histogram),
}

impl Family {
    /// Returns the number of lines with values on a page.
    pub fn sample_count(&self) -> usize {
        let count = |series: &Series| match &series.value {
            Value::Number(_) => 1,
            // The last bucket, the sum and the count have no bound.
            Value::Histogram(histogram) => histogram.bounds.len() + 3,
        };
        self.series.iter().map(count).sum()
    }
}

impl Series {
    pub fn labels(&self) -> Vec<(&str, &str)> {
        self.labels
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
            .collect()
    }
}

impl Samples {
    /// Adds one series. `labels` are the values of the labels that `metric` declares, in their order.
    pub fn add(&mut self, metric: &'static Metric, labels: &[&str], value: impl Into<Value>) {
        self.add_value(metric, labels, value.into());
    }

    fn add_value(&mut self, metric: &'static Metric, labels: &[&str], value: Value) {
        assert_eq!(labels.len(), metric.labels.len(), "{}", metric.name);
        let is_histogram = matches!(value, Value::Histogram(_));
        assert_eq!(is_histogram, metric.kind == Kind::Histogram, "{}", metric.name);
        let values = labels.iter().map(|&value| value.to_owned());
        let labels = metric.labels.iter().copied().zip(values).collect();
        let series = Series { labels, value };
        match self
            .0
            .iter_mut()
            .rfind(|family| std::ptr::eq(family.metric, metric))
        {
            Some(family) => family.series.push(series),
            None => self.0.push(Family {
                metric,
                series: vec![series],
            }),
        }
    }

    /// Receivers cut off a long page. Workers choose the number of pools, so these must displace nothing else.
    pub(super) fn move_pools_last(&mut self) {
        self.0
            .sort_by_key(|family| family.metric.labels.contains(&"pool"));
    }

    pub(super) fn families(&self) -> &[Family] {
        &self.0
    }

    pub(super) fn families_mut(&mut self) -> &mut [Family] {
        &mut self.0
    }
}

impl From<Histogram> for Value {
    fn from(histogram: Histogram) -> Value {
        Value::Histogram(histogram)
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Value {
        Value::Number(number)
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Value {
        Value::Number(flag.into())
    }
}

macro_rules! value_from_integers {
    ($($integer:ty),*) => {$(
        impl From<$integer> for Value {
            fn from(number: $integer) -> Value {
                Value::Number(number as f64)
            }
        }
    )*};
}
value_from_integers!(i64, u64, usize);
