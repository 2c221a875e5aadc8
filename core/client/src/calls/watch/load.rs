//! Reads the keys that a watch needs before it can follow their changes.
//!
//! The watch of a name that may be a field needs its documents as they were before its first revision. A watch whose
//! first revision is compacted may start with the present state of all its keys instead.

use bytes::Bytes;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use cfgstore_proto::mvccpb::KeyValue;
use cfgstore_vocabulary::StoreRevision;
use cfgstore_vocabulary::etcd::EtcdError;
use tokio::time::timeout_at;
use tonic::Status;

use crate::client::Client;
use crate::error::ErrorKind;
use crate::transport::call::on;
use crate::transport::connection::Connection;

const PAGE_KEYS: i64 = 256;
/// The limit on the keys and values of a state.
const MAX_STATE_BYTES: usize = 256 << 20;

/// A key and the end of its range, in etcd's notation.
pub(super) type Pair = (Bytes, Bytes);

/// The full keys of a watch in one layer.
#[derive(Clone)]
pub(super) struct LayerKeys {
    pub watched: Pair,
    /// The keys in which the name may be a field, with the longest first.
    pub documents: Vec<Bytes>,
}

#[derive(Clone)]
pub(super) struct Load {
    pub layers: Vec<LayerKeys>,
    /// Whether the watch starts with the present state if its first revision is compacted.
    pub may_skip_history: bool,
    /// Whether it has to.
    pub skips_history: bool,
}

pub(super) struct Loaded {
    /// The store's revision when the load began.
    pub now: StoreRevision,
    /// The revision of `kvs`.
    pub revision: i64,
    pub kvs: Vec<KeyValue>,
    /// Whether `kvs` is the present state of all keys. Otherwise it has the keys that can hold a field.
    pub has_skipped_history: bool,
    /// The ranges to watch.
    pub pairs: Vec<Pair>,
}

struct Reader {
    client: Client,
    connection: Connection,
}

impl Load {
    /// Reads what a watch needs whose first revision is `start`, or the next one if that is 0.
    pub async fn run(self, client: Client, connection: Connection, start: i64) -> Result<Loaded, Status> {
        let reader = Reader { client, connection };
        let Readable { pairs, now, refusal } = reader.readable_ranges(&self.layers).await?;
        let is_readable = |key: &Bytes| pairs.iter().any(|pair| contains(pair, key));
        let mut holders = Vec::new();
        for layer in self.layers.iter().filter(|layer| !layer.documents.is_empty()) {
            let keys = std::iter::once(&layer.watched.0).chain(&layer.documents);
            holders.extend(keys.filter(|key| is_readable(key)).map(|key| single(key.clone())));
        }

        // A process that may not read all keys of the prefix can still watch a field.
        if let Some(refusal) = refusal
            && reader.read(&holders, now.revision).await?.is_empty()
        {
            return Err(refusal);
        }

        let mut loaded = Loaded {
            now,
            revision: match start {
                0 => now.revision,
                _ => (start - 1).min(now.revision),
            },
            kvs: Vec::new(),
            has_skipped_history: false,
            pairs: pairs.clone(),
        };
        if !self.skips_history {
            // The first revision is that of the empty store.
            match reader.read(&holders, loaded.revision.max(1)).await {
                Ok(kvs) => return Ok(Loaded { kvs, ..loaded }),
                Err(status) if !reader.is_kind(&status, ErrorKind::Compacted) => return Err(status),
                Err(_) => {}
            }
        }
        if self.may_skip_history {
            loaded.kvs = reader.read(&pairs, now.revision).await?;
            (loaded.revision, loaded.has_skipped_history) = (now.revision, true);
        } else {
            // A watch can start at the oldest retained revision, although the state before that is gone.
            loaded.kvs = reader.read(&holders, start).await?;
            loaded.kvs.retain(|kv| kv.mod_revision < start);
        }
        Ok(loaded)
    }
}

struct Readable {
    pairs: Vec<Pair>,
    now: StoreRevision,
    /// Set if the watched keys of some layer may not be read.
    refusal: Option<Status>,
}

impl Reader {
    /// Returns ranges that cover as much of the layers as the caller may read. It prefers one range for each layer,
    /// because several cost one more round trip for each change.
    async fn readable_ranges(&self, layers: &[LayerKeys]) -> Result<Readable, Status> {
        let mut pairs = Vec::new();
        let mut now = None;
        let mut refusal = None;
        for layer in layers {
            let (name, end) = layer.watched.clone();
            let mut probe = async |pair: Pair| match self.range(&pair, 0, true).await {
                Ok(response) => {
                    now = response.header;
                    pairs.push(pair);
                    Ok(Ok(()))
                }
                Err(status) if self.is_kind(&status, ErrorKind::Denied) => Ok(Err(status)),
                Err(status) => Err(status),
            };

            if let Some(shortest) = layer.documents.last() {
                let end = if end.is_empty() {
                    [&name[..], b"\0"].concat().into()
                } else {
                    end.clone()
                };
                if probe((shortest.clone(), end)).await?.is_ok() {
                    continue;
                }
            }
            if let Err(denied) = probe((name, end)).await? {
                refusal = Some(denied);
            }
            for document in &layer.documents {
                let _ = probe(single(document.clone())).await?;
            }
        }

        let Some(header) = now else {
            return Err(refusal.unwrap_or_else(|| Status::internal("a response has no header")));
        };
        let now = StoreRevision {
            cluster_id: header.cluster_id,
            revision: header.revision,
        };
        Ok(Readable { pairs, now, refusal })
    }

    async fn read(&self, pairs: &[Pair], revision: i64) -> Result<Vec<KeyValue>, Status> {
        let mut kvs = Vec::new();
        let mut size_bytes = 0;
        for pair in pairs {
            let mut rest = pair.clone();
            loop {
                let page = self.range(&rest, revision, false).await?;
                size_bytes += page
                    .kvs
                    .iter()
                    .map(|kv| kv.key.len() + kv.value.len())
                    .sum::<usize>();
                if size_bytes > MAX_STATE_BYTES {
                    return Err(Status::out_of_range(EtcdError::Compacted.text()));
                }
                kvs.extend(page.kvs);
                match kvs.last() {
                    Some(last) if page.more => rest.0 = [&last.key[..], b"\0"].concat().into(),
                    _ => break,
                }
            }
        }
        Ok(kvs)
    }

    async fn range(&self, pair: &Pair, revision: i64, count_only: bool) -> Result<pb::RangeResponse, Status> {
        let request = pb::RangeRequest {
            key: pair.0.clone(),
            range_end: pair.1.clone(),
            limit: PAGE_KEYS,
            revision,
            count_only,
            ..Default::default()
        };
        let mut service = on!(KvClient, self.connection.clone());
        match timeout_at(self.client.deadline(), service.range(request)).await {
            Ok(response) => Ok(response?.into_inner()),
            Err(_) => Err(Status::unavailable(
                "no response to the request for the watched keys",
            )),
        }
    }

    fn is_kind(&self, status: &Status, kind: ErrorKind) -> bool {
        self.connection.failure(status).kind == kind
    }
}

fn single(key: Bytes) -> Pair {
    (key, Bytes::new())
}

fn contains((start, end): &Pair, key: &Bytes) -> bool {
    key == start || (key > start && (key < end || end == "\0"))
}
