//! Asks the cluster's members which keys a client of service discovery may use, and caches the answer for a second.
//!
//! During an outage of the members, the last answer stays valid. Otherwise the host would refuse the heartbeats of its
//! services, and every health check that waits for them (a TTL check) would report a healthy service as critical.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_common::IgnorePoison;
use cfgstore_discovery::Caller;
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::cfgstore::v1::IdentityResponse;
use ring::digest::{Context, SHA256};
use tokio::time::{Instant, timeout};
use tonic::codegen::http::HeaderMap;
use tonic::{Code, Status};

use crate::grpc::request::decode;
use crate::host::mirrors::key_ranges;
use crate::host::rules::LocalAccess;

/// A change of permissions takes effect after this time.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// How long a caller with a cached answer waits for members that do not respond.
const REFRESH_TIMEOUT: Duration = Duration::from_millis(500);
const MAX_CACHED_CALLERS: usize = 4_096;

/// Identifies a caller in a cache, without keeping its password or token. Two callers have the same hash only if they
/// have the same rights.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct CallerHash([u8; 32]);

impl CallerHash {
    /// Hashes the two things that decide about a caller's rights: its access to the host's socket, and its headers.
    pub fn of(access: &Option<LocalAccess>, credentials: &HeaderMap) -> CallerHash {
        let access = format!("{access:?}");
        let headers = credentials
            .iter()
            .flat_map(|(name, value)| [name.as_ref(), value.as_bytes()]);
        CallerHash::of_parts(headers.chain([access.as_bytes()]))
    }

    /// Hashes byte strings. Each is prefixed with its length, so that `["ab", "c"]` and `["a", "bc"]` differ.
    pub fn of_parts<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> CallerHash {
        let mut hash = Context::new(&SHA256);
        for part in parts {
            hash.update(&part.len().to_le_bytes());
            hash.update(part);
        }
        let mut bytes = [0; 32];
        bytes.copy_from_slice(hash.finish().as_ref());
        CallerHash(bytes)
    }
}

/// The keys that one caller may use.
pub(super) struct PermittedKeys {
    pub readable: Arc<KeyRanges>,
    pub writable: Arc<KeyRanges>,
}

/// A cache with one value for each of the most recent callers. Each value has the time at which it was stored.
pub(super) struct CallerCache<T>(Mutex<HashMap<CallerHash, (T, Instant)>>);

impl<T> Default for CallerCache<T> {
    fn default() -> Self {
        CallerCache(Mutex::default())
    }
}

impl<T: Clone> CallerCache<T> {
    pub fn get(&self, hash: CallerHash) -> Option<T> {
        let table = self.0.lock().ignore_poison();
        table.get(&hash).map(|(value, _)| value.clone())
    }

    /// Stores a caller's value. A full table first evicts its older half.
    pub fn insert(&self, hash: CallerHash, value: T) {
        let mut table = self.0.lock().ignore_poison();
        if table.len() >= MAX_CACHED_CALLERS {
            let mut times = Vec::from_iter(table.values().map(|(_, stored)| *stored));
            let (_, &mut median, _) = times.select_nth_unstable(MAX_CACHED_CALLERS / 2);
            table.retain(|_, (_, stored)| *stored > median);
        }
        table.insert(hash, (value, Instant::now()));
    }

    pub fn remove(&self, hash: CallerHash) {
        self.0.lock().ignore_poison().remove(&hash);
    }
}

/// The cached permissions of one caller.
struct CachedPermissions {
    keys: Arc<PermittedKeys>,
    fetched_at: Instant,
}

/// The cache of permissions. Each entry has a lock, so that concurrent calls of one caller share one refresh.
#[derive(Default)]
pub(super) struct PermissionCache(CallerCache<Arc<tokio::sync::Mutex<CachedPermissions>>>);

impl PermissionCache {
    /// Returns the keys that a caller may use. It asks the members, as that caller, unless it has a fresh answer.
    pub async fn get_or_fetch(
        &self,
        hash: CallerHash,
        caller: &dyn Caller,
    ) -> Result<Arc<PermittedKeys>, Status> {
        // A new caller has no answer to fall back on, so it waits for the members without `REFRESH_TIMEOUT`.
        let Some(entry) = self.0.get(hash) else {
            let keys = fetch_permissions(caller).await?;
            let first = CachedPermissions {
                keys: keys.clone(),
                fetched_at: Instant::now(),
            };
            self.0.insert(hash, Arc::new(tokio::sync::Mutex::new(first)));
            return Ok(keys);
        };

        let mut last = entry.lock().await;
        if last.fetched_at.elapsed() >= CACHE_TTL {
            match timeout(REFRESH_TIMEOUT, fetch_permissions(caller)).await {
                Ok(Ok(keys)) => last.keys = keys,
                // The members have refused the caller, so its cached permissions must go.
                Ok(Err(status)) if !is_outage(&status) => {
                    self.0.remove(hash);
                    return Err(status);
                }
                // The members are unavailable or slow, so the last answer stays.
                _ => {}
            }
            // The time is updated only after the refresh. If it were updated first, a client could cancel each call
            // during the refresh, and so keep revoked permissions for ever.
            last.fetched_at = Instant::now();
            // Storing the entry again marks it as recent, which protects it from eviction.
            self.0.insert(hash, entry.clone());
        }
        Ok(last.keys.clone())
    }
}

fn is_outage(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded)
}

/// Asks the members for a caller's permissions, with that caller's own credentials.
async fn fetch_permissions(caller: &dyn Caller) -> Result<Arc<PermittedKeys>, Status> {
    let response = caller.call("/cfgstore.v1.Access/Identity", Bytes::new()).await;
    let response = response.map_err(|status| match status.code() {
        Code::Unimplemented => cause!("cfgstore: etcd does not report a user's permissions")
            .hint("call without a login")
            .into_status(Code::FailedPrecondition),
        _ => status,
    })?;

    let response: IdentityResponse = decode(response)?;
    Ok(Arc::new(PermittedKeys {
        readable: Arc::new(key_ranges(response.readable)),
        writable: Arc::new(key_ranges(response.writable)),
    }))
}
