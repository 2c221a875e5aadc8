//! Renders metrics for DogStatsD, which expects increments where the registry has totals.

use std::collections::HashMap;

use cfgstore_notify::Dogstatsd;
use cfgstore_replica::Histogram;

use crate::metrics::metric::{Kind, Samples, Value};

/// Remembers the totals of the previous push.
pub(super) struct Encoder {
    client: Dogstatsd,
    previous: HashMap<SeriesId, Value>,
}

type SeriesId = (&'static str, Vec<(&'static str, String)>);

impl Encoder {
    pub fn new(client: Dogstatsd) -> Encoder {
        Encoder {
            client,
            previous: HashMap::new(),
        }
    }

    /// Returns the lines for the gauges, and for what the other metrics have gained since the last call.
    pub fn lines(&mut self, samples: &Samples) -> Vec<String> {
        let previous = std::mem::take(&mut self.previous);
        let mut lines = Vec::new();
        for family in samples.families() {
            let (name, kind) = (family.metric.datadog_name(), family.metric.kind);
            for series in &family.series {
                let id = (family.metric.name, series.labels.clone());
                let tags = self.client.tags(&series.labels());
                let mut line = |value: f64, kind: &str| lines.push(format!("{name}:{value}|{kind}{tags}"));
                match (&series.value, previous.get(&id)) {
                    (Value::Number(now), _) if kind == Kind::Gauge => line(*now, "g"),
                    (Value::Number(now), Some(Value::Number(before))) if before <= now => {
                        line(now - before, "c")
                    }
                    // The counter is new or was reset.
                    (Value::Number(now), _) => line(*now, "c"),
                    (Value::Histogram(now), before) => {
                        for (value, count) in observations(&gain(now, before)) {
                            line(value, &format!("d|@{}", sample_rate(count)));
                        }
                    }
                }
                self.previous.insert(id, series.value.clone());
            }
        }
        lines
    }
}

/// Returns the observations since `before`, or all of them if the histogram is new or was reset.
fn gain(now: &Histogram, before: Option<&Value>) -> Histogram {
    if let Some(Value::Histogram(before)) = before {
        let pairs = now.counts.iter().zip(&before.counts);
        if let Some(counts) = pairs.map(|(now, before)| now.checked_sub(*before)).collect() {
            return Histogram {
                bounds: now.bounds,
                counts,
                sum: now.sum - before.sum,
            };
        }
    }
    now.clone()
}

/// Returns the middle and the count of each bucket that is not empty.
fn observations(histogram: &Histogram) -> Vec<(f64, u64)> {
    let mut observations = Vec::new();
    let mut unexplained = histogram.sum;
    for (at, &count) in histogram
        .counts
        .iter()
        .enumerate()
        .filter(|(_, count)| **count > 0)
    {
        let lower = at.checked_sub(1).map_or(0.0, |below| histogram.bounds[below]);
        let value = match histogram.bounds.get(at) {
            Some(upper) => lower.midpoint(*upper),
            // The last bucket has no middle, so its value is estimated from the sum.
            None => lower.max(unexplained / count as f64),
        };
        unexplained -= value * count as f64;
        observations.push((value, count));
    }
    observations
}

/// Returns the rate that makes one line count `count` times, also in a server that truncates `1 / rate`.
fn sample_rate(count: u64) -> f64 {
    let rate = 1.0 / count as f64;
    if 1.0 / rate < count as f64 {
        rate.next_down()
    } else {
        rate
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::catalog;

    #[test]
    fn totals_become_increments() {
        let mut encoder = Encoder::new(Dogstatsd::new("udp://h:1".parse().unwrap(), Vec::new()));
        let mut lines = |total: u64, counts: [u64; 3], sum| {
            let mut samples = Samples::default();
            samples.add(&catalog::STORE_KEYS, &[], total);
            samples.add(&catalog::PREFIX_CHANGES, &["a/"], total);
            let histogram = Histogram {
                bounds: &[1.0, 2.0],
                counts: counts.into(),
                sum,
            };
            samples.add(&catalog::CHANGE_LAG, &[], histogram);
            encoder.lines(&samples).join(" ").replace("cfgstore.", "")
        };
        assert_eq!(
            lines(5, [4, 0, 0], 2.0),
            "store.keys:5|g prefix.changes.count:5|c|#prefix:a/ change.lag:0.5|d|@0.25"
        );
        assert_eq!(
            lines(7, [4, 2, 1], 35.0),
            "store.keys:7|g prefix.changes.count:2|c|#prefix:a/ change.lag:1.5|d|@0.5 change.lag:30|d|@1"
        );
        let after_reset = lines(1, [1, 0, 0], 0.1);
        assert_eq!(
            after_reset,
            "store.keys:1|g prefix.changes.count:1|c|#prefix:a/ change.lag:0.5|d|@1"
        );
    }

    #[test]
    fn no_observation_is_lost_to_rounding() {
        for count in 1..100_000 {
            assert_eq!((1.0 / sample_rate(count)) as u64, count);
        }
    }
}
