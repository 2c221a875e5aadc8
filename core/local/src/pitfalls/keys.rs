//! Looks at the stored keys to find out whether a call of the program deserves a hint in the log.
//!
//! For example, a program may watch `app.port`, which is no key but a field of the document `app`. The look-ups here
//! do not count as reads of the program, and their failures only mean that there is no hint.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use bytes::Bytes;
use cfgstore_client::blocking::Client;
use cfgstore_client::paths::{json, path};
use cfgstore_client::seal::is_envelope;
use cfgstore_common::prefix_range_end;
use cfgstore_mirror::Snapshot;
use cfgstore_proto::etcdserverpb::{RangeRequest, RangeResponse};

use crate::is_outage;

/// The limit on a listing. A prefix with more keys gives no hint.
const MAX_LISTED_KEYS: usize = 10_000;
/// The limit on the requests that a process without a mirror sends for hints. They slow down correct calls too, so they
/// must stop at some point.
const MAX_REQUESTS: usize = 64;

/// The source in which stored keys are looked up. A key that cannot be read there gives no hint.
pub enum KeySource {
    /// A snapshot of the mirror, the host's copy of the store in shared memory.
    Mirror(Arc<Snapshot>),
    /// The server's newest revision.
    Server(Client),
}

/// The keys that begin with a prefix.
#[derive(Default)]
pub(super) struct KeyListing {
    /// Each key with the revision of its last change.
    pub keys: Vec<(Vec<u8>, i64)>,
    pub revision: i64,
}

/// Sends a request for a hint, unless the process has sent enough of them. An outage ends all further ones, because
/// each may take a whole timeout.
fn send_range_request(client: &Client, request: RangeRequest) -> Option<RangeResponse> {
    static SENT: AtomicUsize = AtomicUsize::new(0);
    if SENT.fetch_add(1, Relaxed) >= MAX_REQUESTS {
        return None;
    }
    let response = client.run(async |client| client.range_as_is(request).await);
    if response.as_ref().is_err_and(is_outage) {
        SENT.store(MAX_REQUESTS, Relaxed);
    }
    response.ok()
}

impl KeySource {
    fn value(&self, key: &[u8]) -> Option<Bytes> {
        match self {
            KeySource::Mirror(snapshot) => Some(Bytes::copy_from_slice(snapshot.get(key).ok()??.value)),
            KeySource::Server(client) => {
                let request = RangeRequest {
                    key: Bytes::copy_from_slice(key),
                    ..RangeRequest::default()
                };
                Some(send_range_request(client, request)?.kvs.pop()?.value)
            }
        }
    }

    /// Lists the keys with a prefix. Returns `None` if they cannot be read, or are too many.
    fn list(&self, prefix: &[u8]) -> Option<KeyListing> {
        let listing = match self {
            KeySource::Mirror(snapshot) if !snapshot.covers_prefix(prefix) => return None,
            KeySource::Mirror(snapshot) => {
                let entries = snapshot.iter_prefix(prefix).take(MAX_LISTED_KEYS + 1).flatten();
                KeyListing {
                    keys: entries
                        .map(|entry| (entry.key.to_vec(), entry.mod_revision))
                        .collect(),
                    revision: snapshot.revision(),
                }
            }
            KeySource::Server(client) => {
                let request = RangeRequest {
                    // An empty prefix becomes a zero byte, which is how etcd's protocol says "from the first key".
                    key: Bytes::copy_from_slice(prefix.max(b"\0")),
                    range_end: prefix_range_end(prefix),
                    keys_only: true,
                    limit: MAX_LISTED_KEYS as i64 + 1,
                    ..RangeRequest::default()
                };
                let response = send_range_request(client, request)?;
                KeyListing {
                    keys: response
                        .kvs
                        .iter()
                        .map(|kv| (kv.key.to_vec(), kv.mod_revision))
                        .collect(),
                    revision: response.header?.revision,
                }
            }
        };
        (listing.keys.len() <= MAX_LISTED_KEYS).then_some(listing)
    }
}

/// The keys as one client names them: without its prefix, or without any of the prefixes that it reads as layers.
pub struct LayeredKeys {
    /// The whole store.
    pub keys: KeySource,
    /// The client's prefix, or its layers.
    pub layers: Vec<Vec<u8>>,
}

impl LayeredKeys {
    /// Returns whether a name could be a field, so that it is worth fetching the keys.
    pub fn may_be_field(name: &[u8]) -> bool {
        path::parent(name).is_some()
    }

    /// Returns whether a name is no key, but a field of a document.
    pub fn is_field(&self, name: &[u8]) -> bool {
        // An encrypted document cannot be examined, so it is assumed to have the field.
        let has_field = |(document, path): (Bytes, &[u8])| {
            is_envelope(&document) || json::find(&document, path).is_some()
        };
        self.documents(name).any(has_field) && self.values(name).next().is_none()
    }

    /// Returns whether a watch of this prefix is meant for a field of a document, and matches no key.
    ///
    /// The field need not exist yet if the prefix ends in a dot, or if the program has read it as a name (`was_read`).
    pub fn watches_field(&self, prefix: &[u8], was_read: bool) -> bool {
        let is_object = |(document, _path): (Bytes, &[u8])| document.trim_ascii_start().starts_with(b"{");
        let names_fields = was_read || prefix.ends_with(b".");
        let is_field = self.is_field(prefix) || (names_fields && self.documents(prefix).any(is_object));
        is_field && self.list(prefix).is_some_and(|listing| listing.keys.is_empty())
    }

    /// Lists all layers. The keys of the result do not include their layer.
    pub(super) fn list(&self, prefix: &[u8]) -> Option<KeyListing> {
        let mut all = KeyListing::default();
        for layer in &self.layers {
            let listing = self.keys.list(&[layer, prefix].concat())?;
            all.revision = all.revision.max(listing.revision);
            for (key, revision) in listing.keys {
                all.keys.push((key[layer.len()..].to_vec(), revision));
            }
        }
        Some(all)
    }

    /// Returns a key's value in each layer that has it.
    fn values(&self, key: &[u8]) -> impl Iterator<Item = Bytes> {
        self.layers
            .iter()
            .filter_map(move |layer| self.keys.value(&[layer, key].concat()))
    }

    /// Returns each stored document in which a name may be a path, with that path.
    fn documents<'a>(&'a self, name: &'a [u8]) -> impl Iterator<Item = (Bytes, &'a [u8])> {
        path::documents(name).flat_map(|(key, path)| self.values(key).map(move |document| (document, path)))
    }
}
