//! Loads the provider's endpoints and keys when a login needs them, so a member starts without the provider.

use std::sync::Arc;
use std::time::Duration;

use openidconnect::core::CoreProviderMetadata;
use openidconnect::{DiscoveryError, IssuerUrl};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::error::{Error, cause};
use crate::http::Http;

/// The least time between two loads, which anybody can cause. A failure is remembered for as long.
pub(crate) const PAUSE: Duration = Duration::from_secs(1);

type Loaded = Result<Arc<CoreProviderMetadata>, Error>;

pub(crate) struct Discovery {
    issuer: IssuerUrl,
    cache: Mutex<Cache>,
}

struct Cache {
    /// The last result, and when it arrived.
    last: Option<(Instant, Loaded)>,
    next_load: Instant,
}

impl Discovery {
    pub fn new(issuer: IssuerUrl) -> Discovery {
        let cache = Mutex::new(Cache {
            last: None,
            next_load: Instant::now(),
        });
        Discovery { issuer, cache }
    }

    /// Returns a result that was at most `max_age` old at the time of the call. Calls that wait share one load.
    pub async fn get(&self, http: &Http, max_age: Duration) -> Loaded {
        let asked = Instant::now();
        let mut cache = self.cache.lock().await;
        if let Some((arrived, loaded)) = &cache.last
            && asked
                <= *arrived
                    + if loaded.is_ok() {
                        max_age
                    } else {
                        max_age.min(PAUSE)
                    }
        {
            return loaded.clone();
        }
        sleep_until(cache.next_load).await;
        // A load that its client cancels counts too.
        cache.next_load = Instant::now() + PAUSE;
        let loaded = CoreProviderMetadata::discover_async(self.issuer.clone(), http).await;
        let loaded = loaded.map(Arc::new).map_err(|error| {
            Error::Unavailable(match &error {
                DiscoveryError::Request(failure) => cause(failure),
                DiscoveryError::Validation(_) => {
                    format!("--oidc-issuer must equal its issuer: {}", cause(&error))
                }
                _ => cause(&error),
            })
        });
        if let (Err(error), None | Some((_, Ok(_)))) = (&loaded, &cache.last) {
            tracing::warn!(reason = error.to_string(), "single sign-on does not work");
        }
        cache.last = Some((Instant::now(), loaded.clone()));
        loaded
    }
}
