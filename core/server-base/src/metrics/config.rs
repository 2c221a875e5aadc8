//! Settings for metrics that members and agents share.

use std::collections::HashSet;
use std::time::Duration;

use cfgstore_notify::{Dogstatsd, DogstatsdAddress};

use crate::start_error::StartError;

const MAX_PREFIXES: usize = 20;
/// Every DogStatsD line repeats the tags, and must fit in one datagram.
const MAX_TAGS_BYTES: usize = 512;
const MIN_PUSH_INTERVAL: Duration = Duration::from_millis(100);

/// Optional metrics, and where metrics are pushed. By default nothing is pushed.
#[derive(Clone, Debug, Default)]
pub struct MetricsConfig {
    /// Whether the page has all series of all gRPC methods, including latency histograms.
    pub extensive: bool,
    /// The DogStatsD server that receives metrics and the events of notification rules.
    pub dogstatsd: Option<DogstatsdAddress>,
    /// Names and values of the DogStatsD tags of this process, at most 512 bytes in total.
    pub tags: Vec<(String, String)>,
    /// Up to 20 key prefixes for which a member counts keys, bytes and changes.
    pub prefixes: Vec<String>,
    /// Interval of pushes, at least 100 ms. `None` selects 10 s for DogStatsD and 60 s for OTLP.
    pub push_interval: Option<Duration>,
}

impl MetricsConfig {
    /// Fails with the flag whose value cannot be used.
    pub fn validate(&self) -> Result<(), StartError> {
        let refuse = |setting, reason| Err(StartError::Config { setting, reason });
        if self.prefixes.len() > MAX_PREFIXES {
            let reason = format!(
                "names {} prefixes; the limit is {MAX_PREFIXES}",
                self.prefixes.len()
            );
            return refuse("--metrics-prefixes", reason);
        }
        let mut seen = HashSet::new();
        if let Some(prefix) = self.prefixes.iter().find(|prefix| !seen.insert(*prefix)) {
            return refuse("--metrics-prefixes", format!("names {prefix:?} twice"));
        }
        let mut seen = HashSet::new();
        if let Some((name, _)) = self.tags.iter().find(|(name, _)| !seen.insert(name)) {
            return refuse("--metrics-tags", format!("names {name:?} twice"));
        }
        let bytes: usize = self
            .tags
            .iter()
            .map(|(name, value)| name.len() + value.len() + 2)
            .sum();
        if bytes > MAX_TAGS_BYTES {
            return refuse(
                "--metrics-tags",
                format!("has {bytes} bytes; the limit is {MAX_TAGS_BYTES}"),
            );
        }
        if self
            .push_interval
            .is_some_and(|interval| interval < MIN_PUSH_INTERVAL)
        {
            return refuse(
                "--metrics-push-interval",
                format!("must be at least {MIN_PUSH_INTERVAL:?}"),
            );
        }
        Ok(())
    }

    /// Returns a client for DogStatsD, if its address is set.
    pub fn dogstatsd_client(&self) -> Option<Dogstatsd> {
        Some(Dogstatsd::new(self.dogstatsd.clone()?, self.tags.clone()))
    }
}
