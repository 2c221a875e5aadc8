//! Loads and caches the endpoints and signing keys of an OpenID Connect provider.
//!
//! They are loaded only when a login needs them, so the server starts even while the provider is unreachable.

use std::sync::Arc;
use std::time::Duration;

use openidconnect::core::CoreProviderMetadata;
use openidconnect::{DiscoveryError, IssuerUrl};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::error::{Error, describe_error};
use crate::http::HttpClient;

/// The least time between two loads, because anybody can cause one by starting a login. A failure is cached for as
/// long.
pub(crate) const MIN_LOAD_INTERVAL: Duration = Duration::from_secs(1);

type MetadataResult = Result<Arc<CoreProviderMetadata>, Error>;

/// Loads and caches the metadata of one provider.
pub(crate) struct MetadataCache {
    issuer: IssuerUrl,
    cache: Mutex<CacheState>,
}

struct CacheState {
    /// The last result, and when it arrived.
    last: Option<(Instant, MetadataResult)>,
    /// The earliest time for the next load.
    next_load: Instant,
}

impl MetadataCache {
    pub fn new(issuer: IssuerUrl) -> MetadataCache {
        let cache = Mutex::new(CacheState {
            last: None,
            next_load: Instant::now(),
        });
        MetadataCache { issuer, cache }
    }

    /// Returns the provider's metadata, and loads it unless the cached result was at most `max_age` old at the time of
    /// the call. Concurrent calls share one load.
    pub async fn get(&self, http: &HttpClient, max_age: Duration) -> MetadataResult {
        let requested_at = Instant::now();
        let mut cache = self.cache.lock().await;
        if let Some((loaded_at, last)) = &cache.last {
            let lifetime = if last.is_ok() {
                max_age
            } else {
                max_age.min(MIN_LOAD_INTERVAL)
            };
            if requested_at <= *loaded_at + lifetime {
                return last.clone();
            }
        }

        sleep_until(cache.next_load).await;
        // `next_load` is set before the load, so that a load which its client cancels counts towards the rate limit
        // too.
        cache.next_load = Instant::now() + MIN_LOAD_INTERVAL;
        let loaded = self.load(http).await;

        // Only the first failure of a series is logged.
        let has_failed_before = matches!(cache.last, Some((_, Err(_))));
        if !has_failed_before && let Err(error) = &loaded {
            tracing::warn!(reason = error.to_string(), "single sign-on does not work");
        }
        cache.last = Some((Instant::now(), loaded.clone()));
        loaded
    }

    async fn load(&self, http: &HttpClient) -> MetadataResult {
        let error = match CoreProviderMetadata::discover_async(self.issuer.clone(), http).await {
            Ok(metadata) => return Ok(Arc::new(metadata)),
            Err(error) => error,
        };
        Err(Error::Unavailable(match &error {
            DiscoveryError::Request(failure) => describe_error(failure),
            DiscoveryError::Validation(_) => {
                format!("--oidc-issuer must equal its issuer: {}", describe_error(&error))
            }
            _ => describe_error(&error),
        }))
    }
}
