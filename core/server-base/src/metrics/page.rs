//! Prometheus' text format, version 0.0.4.

use std::fmt::{Display, Write};

use cfgstore_replica::Histogram;

use super::metric::{Samples, Value};

/// Writes metrics without labels, each as `kind "name" = value, "help";`.
#[macro_export]
macro_rules! table {
    ($page:ident: $($kind:ident $name:literal = $value:expr, $help:literal;)*) => {
        $($page.$kind($name, $help, $value);)*
    };
}
pub use table;

/// A page being written. Every name is written once, with all its samples.
#[derive(Debug, Default)]
pub struct Page(String);

/// A pair of a label's name and value.
pub type Label<'a> = (&'a str, &'a str);

impl Page {
    /// Returns the finished page.
    pub fn into_text(self) -> String {
        self.0
    }

    /// Writes the metrics of the catalog.
    pub fn samples(&mut self, samples: &Samples) {
        for family in samples.families() {
            let name = family.metric.prometheus_name();
            self.family(&name, family.metric.kind.name(), family.metric.help);
            for series in &family.series {
                match &series.value {
                    Value::Number(number) => self.sample(&name, &series.labels(), number),
                    Value::Histogram(histogram) => self.histogram_sample(&name, &series.labels(), histogram),
                }
            }
        }
    }

    /// Begins the samples of `name`.
    pub fn family(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a string does not fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    /// Adds a sample. Labels are written in alphabetical order and `le` last, as Prometheus' own libraries
    /// do: scripts search the text.
    pub fn sample(&mut self, name: &str, labels: &[Label<'_>], value: impl Display) {
        self.0.push_str(name);
        let mut labels = labels.to_vec();
        labels.sort_unstable_by_key(|(label, _)| (*label == "le", *label));
        for (at, (label, value)) in labels.iter().enumerate() {
            self.0.push(if at == 0 { '{' } else { ',' });
            let _ = write!(self.0, "{label}=\"{}\"", escaped(value));
        }
        if !labels.is_empty() {
            self.0.push('}');
        }
        let _ = writeln!(self.0, " {value}");
    }

    /// Writes a counter without labels.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "counter", help);
        self.sample(name, &[], value);
    }

    /// Writes a gauge without labels.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "gauge", help);
        self.sample(name, &[], value);
    }

    /// Writes a gauge with the constant value 1, whose label carries the information.
    pub fn info(&mut self, name: &str, help: &str, label: &str, value: &str) {
        self.family(name, "gauge", help);
        self.sample(name, &[(label, value)], 1);
    }

    /// Writes a histogram without labels.
    pub fn histogram(&mut self, name: &str, help: &str, histogram: &Histogram) {
        self.family(name, "histogram", help);
        self.histogram_sample(name, &[], histogram);
    }

    /// Writes the buckets, the sum and the count of one histogram in a family.
    pub fn histogram_sample(&mut self, name: &str, labels: &[Label<'_>], histogram: &Histogram) {
        let bucket = format!("{name}_bucket");
        let mut labels = labels.to_vec();
        let mut total = 0;
        for (at, bound) in histogram.bounds.iter().enumerate() {
            total += histogram.counts.get(at).copied().unwrap_or(0);
            let bound = bound.to_string();
            self.sample(&bucket, &[&labels[..], &[("le", &bound)]].concat(), total);
        }
        total += histogram.counts.get(histogram.bounds.len()).copied().unwrap_or(0);
        labels.push(("le", "+Inf"));
        self.sample(&bucket, &labels, total);
        labels.pop();
        self.sample(&format!("{name}_sum"), &labels, histogram.sum);
        self.sample(&format!("{name}_count"), &labels, total);
    }
}

fn escaped(value: &str) -> String {
    value
        .replace('\\', "\\\\")
        .replace('"', "\\\"")
        .replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_escaped_and_buckets_cumulated() {
        let mut page = Page::default();
        page.family("a", "gauge", "What it is.");
        page.sample("a", &[("y", ""), ("x", "\"\\\n")], 1.5);
        let histogram = Histogram {
            bounds: &[0.001, 2.0],
            counts: vec![1, 2, 3],
            sum: 7.25,
        };
        page.family("h", "histogram", "How long.");
        page.histogram_sample("h", &[("to", "b"), ("from", "a")], &histogram);
        let expected = r#"# HELP a What it is.
# TYPE a gauge
a{x="\"\\\n",y=""} 1.5
# HELP h How long.
# TYPE h histogram
h_bucket{from="a",to="b",le="0.001"} 1
h_bucket{from="a",to="b",le="2"} 3
h_bucket{from="a",to="b",le="+Inf"} 6
h_sum{from="a",to="b"} 7.25
h_count{from="a",to="b"} 6
"#;
        assert_eq!(page.into_text(), expected);
    }
}
