//! The flags for optional metrics and for pushing metrics.

use cfgstore_common::duration;
use cfgstore_server_base::metrics::MetricsConfig;
use cfgstore_server_base::start_error::StartError;
use clap::Args;

#[derive(Debug, Args)]
pub(super) struct MetricsFlags {
    /// Level of detail of the metrics: basic, or extensive (all gRPC methods with latency histograms, and no
    /// limit of 1,000 samples)
    ///
    /// With basic, `grpc_server_*` has an error code, or a method outside KV, Lease and Watch, only once it has
    /// occurred. The messages of those other methods are not reported, unless they stream.
    ///
    /// With basic, a member or an embedded store exposes at most 1,000 samples, and each PHP pool adds 59. Pools that
    /// do not fit are combined as `pool="all:pools"`, one metric after another: exceptions, memory, durations, reads
    /// and decodes, the gauges, and last requests and errors. Combining begins within the --local-access rule that has
    /// the most pools, as `RULE/all:pools`.
    ///
    /// Sums stay exact. The combined revision is the lowest, and the combined age the highest. Many members,
    /// notification rules, --metrics-prefixes or different gRPC errors can still exceed the limit.
    ///
    /// Nothing is combined with extensive, on an agent, or in pushed metrics. Pools then have up to 3,835
    /// samples, plus 1,003 for each rule.
    #[arg(
        long,
        default_value = "basic",
        value_name = "DETAIL",
        help_heading = "Monitoring"
    )]
    metrics: String,
    /// Push metrics to this DogStatsD server: udp://host:port, unix:///path, or "env" for $DD_DOGSTATSD_URL
    ///
    /// Counters are sent as increments. Histograms are sent as distributions, in which each observation has the
    /// middle value of its bucket. Datagrams that cannot be sent within two seconds are dropped, and counted in
    /// `cfgstore_export_dropped_total`.
    #[arg(long, value_name = "URL", help_heading = "Monitoring")]
    dogstatsd_url: Option<String>,
    /// DogStatsD tags and OTLP resource attributes of this process, such as env=prod,dc=fra (at most 512 bytes)
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "NAME=VALUE,…",
        help_heading = "Monitoring"
    )]
    metrics_tags: Vec<String>,
    /// Up to 20 key prefixes for which a member counts keys, bytes and changes (comma-separated)
    ///
    /// The count of changes misses those that a member receives in a snapshot, and may miss those of the last
    /// quarter of a second before a compaction.
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "PREFIXES",
        help_heading = "Monitoring"
    )]
    metrics_prefixes: Vec<String>,
    /// Interval at which metrics are pushed; a shutdown also pushes them [default: 10s for DogStatsD, 60s for OTLP]
    #[arg(long, value_name = "TIME", help_heading = "Monitoring")]
    metrics_push_interval: Option<String>,
}

impl MetricsFlags {
    pub fn read(&self) -> Result<MetricsConfig, StartError> {
        let refuse = |setting| move |reason| StartError::Config { setting, reason };
        let extensive = match self.metrics.as_str() {
            "basic" => false,
            "extensive" => true,
            other => {
                return Err(refuse("--metrics")(format!(
                    "is {other:?}; use basic or extensive"
                )));
            }
        };
        let url = match self.dogstatsd_url.as_deref() {
            Some("env") => std::env::var("DD_DOGSTATSD_URL").ok(),
            _ => self.dogstatsd_url.clone(),
        };
        let dogstatsd = url
            .filter(|url| !url.is_empty())
            .map(|url| url.parse())
            .transpose();
        let is_given = |text: &&String| !text.is_empty();
        let tags: Result<_, _> = self
            .metrics_tags
            .iter()
            .filter(is_given)
            .map(|text| tag(text))
            .collect();
        let interval = self.metrics_push_interval.as_deref().map(duration::parse);
        Ok(MetricsConfig {
            extensive,
            dogstatsd: dogstatsd.map_err(refuse("--dogstatsd-url"))?,
            tags: tags.map_err(refuse("--metrics-tags"))?,
            prefixes: self.metrics_prefixes.iter().filter(is_given).cloned().collect(),
            push_interval: interval.transpose().map_err(refuse("--metrics-push-interval"))?,
        })
    }
}

fn tag(text: &str) -> Result<(String, String), String> {
    match text
        .split_once('=')
        .map(|(name, value)| (name.trim(), value.trim()))
    {
        Some((name, value)) if !name.is_empty() && !value.is_empty() => {
            Ok((name.to_owned(), value.to_owned()))
        }
        _ => Err(format!("{text:?} is not NAME=VALUE, as in env=prod")),
    }
}
