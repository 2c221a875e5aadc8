//! Asks the members which keys a client of service discovery may use, and remembers the answer for a moment.
//!
//! During an outage the last answer stays valid, because refused heartbeats would turn every TTL check critical.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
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
const FRESH: Duration = Duration::from_secs(1);
/// How long a known caller waits for members that do not respond.
const PATIENCE: Duration = Duration::from_millis(500);
const MAX_CALLERS: usize = 4_096;

/// A hash that two callers share only if they have the same rights. Tables keep it instead of a password or a token.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct CallerHash([u8; 32]);

impl CallerHash {
    pub fn of(access: &Option<LocalAccess>, credentials: &HeaderMap) -> CallerHash {
        let access = format!("{access:?}");
        let headers = credentials
            .iter()
            .flat_map(|(name, value)| [name.as_ref(), value.as_bytes()]);
        CallerHash::of_parts(headers.chain([access.as_bytes()]))
    }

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

/// A value for each recent caller, with the time at which it was stored.
pub(super) struct Recent<T>(Mutex<HashMap<CallerHash, (T, Instant)>>);

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Recent(Mutex::default())
    }
}

impl<T: Clone> Recent<T> {
    pub fn get(&self, hash: CallerHash) -> Option<T> {
        let table = self.0.lock().ignore_poison();
        table.get(&hash).map(|(value, _)| value.clone())
    }

    /// Stores a caller's value. A full table first forgets its older half.
    pub fn set(&self, hash: CallerHash, value: T) {
        let mut table = self.0.lock().ignore_poison();
        if table.len() >= MAX_CALLERS {
            let mut times = Vec::from_iter(table.values().map(|(_, stored)| *stored));
            let (_, &mut median, _) = times.select_nth_unstable(MAX_CALLERS / 2);
            table.retain(|_, (_, stored)| *stored > median);
        }
        table.insert(hash, (value, Instant::now()));
    }

    pub fn forget(&self, hash: CallerHash) {
        self.0.lock().ignore_poison().remove(&hash);
    }
}

/// What the members have last said about a caller.
struct LastAnswer {
    keys: Arc<PermittedKeys>,
    asked_at: Instant,
}

/// The permissions of the recent callers. Whoever holds the lock of an answer asks for all concurrent calls.
#[derive(Default)]
pub(super) struct Permissions(Recent<Arc<tokio::sync::Mutex<LastAnswer>>>);

impl Permissions {
    /// Returns the keys that a caller may use. It asks the members, as that caller, unless it has a fresh answer.
    pub async fn of(&self, hash: CallerHash, caller: &dyn Caller) -> Result<Arc<PermittedKeys>, Status> {
        let Some(answer) = self.0.get(hash) else {
            let keys = ask(caller).await?;
            let first = LastAnswer {
                keys: keys.clone(),
                asked_at: Instant::now(),
            };
            self.0.set(hash, Arc::new(tokio::sync::Mutex::new(first)));
            return Ok(keys);
        };

        let mut last = answer.lock().await;
        if last.asked_at.elapsed() >= FRESH {
            match timeout(PATIENCE, ask(caller)).await {
                Ok(Ok(keys)) => last.keys = keys,
                Ok(Err(status)) if !is_outage(&status) => {
                    self.0.forget(hash);
                    return Err(status);
                }
                // The members are unavailable or slow, so the last answer stays.
                _ => {}
            }
            // The time moves only after the question, so a client that leaves in between prolongs nothing.
            last.asked_at = Instant::now();
            self.0.set(hash, answer.clone());
        }
        Ok(last.keys.clone())
    }
}

fn is_outage(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded)
}

async fn ask(caller: &dyn Caller) -> Result<Arc<PermittedKeys>, Status> {
    let response = caller.call("/cfgstore.v1.Access/Identity", Bytes::new()).await;
    let response = response.map_err(|status| match status.code() {
        Code::Unimplemented => Status::failed_precondition(
            "cfgstore: the members do not report a user's permissions; upgrade them, or call without a login",
        ),
        _ => status,
    })?;

    let response: IdentityResponse = decode(response)?;
    Ok(Arc::new(PermittedKeys {
        readable: Arc::new(key_ranges(response.readable)),
        writable: Arc::new(key_ranges(response.writable)),
    }))
}
