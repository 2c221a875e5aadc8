//! Asks the members which keys a caller may use, and remembers the answer.
//!
//! During an outage the last answer stays valid. Refused heartbeats would turn every TTL check critical.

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
pub(super) struct Identity([u8; 32]);

impl Identity {
    pub fn of(access: &Option<LocalAccess>, credentials: &HeaderMap) -> Identity {
        let access = format!("{access:?}");
        let headers = credentials
            .iter()
            .flat_map(|(name, value)| [name.as_ref(), value.as_bytes()]);
        Identity::of_parts(headers.chain([access.as_bytes()]))
    }

    pub fn of_parts<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Identity {
        let (mut hash, mut bytes) = (Context::new(&SHA256), [0; 32]);
        for part in parts {
            hash.update(&part.len().to_le_bytes());
            hash.update(part);
        }
        bytes.copy_from_slice(hash.finish().as_ref());
        Identity(bytes)
    }
}

pub(super) struct Keys {
    pub readable: Arc<KeyRanges>,
    pub writable: Arc<KeyRanges>,
}

/// A value for each recent caller, with the time at which it was stored.
pub(super) struct Recent<T>(Mutex<HashMap<Identity, (T, Instant)>>);

impl<T> Default for Recent<T> {
    fn default() -> Self {
        Recent(Mutex::default())
    }
}

impl<T: Clone> Recent<T> {
    pub fn get(&self, identity: Identity) -> Option<T> {
        let table = self.0.lock().ignore_poison();
        table.get(&identity).map(|(value, _)| value.clone())
    }

    /// A full table forgets its older half.
    pub fn set(&self, identity: Identity, value: T) {
        let mut table = self.0.lock().ignore_poison();
        if table.len() >= MAX_CALLERS {
            let mut times = Vec::from_iter(table.values().map(|(_, stored)| *stored));
            let median = *times.select_nth_unstable(MAX_CALLERS / 2).1;
            table.retain(|_, (_, stored)| *stored > median);
        }
        table.insert(identity, (value, Instant::now()));
    }

    pub fn forget(&self, identity: Identity) {
        self.0.lock().ignore_poison().remove(&identity);
    }
}

/// The last answer for a caller, and its time. Whoever holds the lock asks for all concurrent calls.
type Answer = tokio::sync::Mutex<(Arc<Keys>, Instant)>;

#[derive(Default)]
pub(super) struct Permissions(Recent<Arc<Answer>>);

impl Permissions {
    pub async fn of(&self, identity: Identity, caller: &dyn Caller) -> Result<Arc<Keys>, Status> {
        let Some(answer) = self.0.get(identity) else {
            let keys = ask(caller).await?;
            self.0
                .set(identity, Arc::new(Answer::new((keys.clone(), Instant::now()))));
            return Ok(keys);
        };
        let mut last = answer.lock().await;
        // The time moves only after the question, so a client that leaves in between prolongs nothing.
        if last.1.elapsed() >= FRESH {
            match timeout(PATIENCE, ask(caller)).await {
                Ok(Ok(keys)) => last.0 = keys,
                Ok(Err(status)) if !is_outage(&status) => {
                    self.0.forget(identity);
                    return Err(status);
                }
                _ => {}
            }
            last.1 = Instant::now();
            self.0.set(identity, answer.clone());
        }
        Ok(last.0.clone())
    }
}

fn is_outage(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded)
}

async fn ask(caller: &dyn Caller) -> Result<Arc<Keys>, Status> {
    let response = caller.call("/cfgstore.v1.Access/Identity", Bytes::new()).await;
    let response: IdentityResponse = decode(response.map_err(|status| match status.code() {
        Code::Unimplemented => Status::failed_precondition(
            "cfgstore: the members do not report a user's permissions; upgrade them, or call without a login",
        ),
        _ => status,
    })?)?;
    Ok(Arc::new(Keys {
        readable: Arc::new(key_ranges(response.readable)),
        writable: Arc::new(key_ranges(response.writable)),
    }))
}
