//! What the check needs to know of the store, and the reads that find it out.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use cfgstore_client::Timeline;
use cfgstore_client::environment::{Declaration, Name};
use cfgstore_client::paths::path;
use cfgstore_client::variables::php::successor;
use cfgstore_common::Pattern;
use cfgstore_proto::cfgstore::v1::IdentityResponse;
use cfgstore_proto::etcdserverpb::{RangeRequest, RangeResponse};
use cfgstore_proto::mvccpb::KeyValue;
use futures_util::future::try_join_all;

use crate::change::Write;
use crate::forgotten_env::environment_to_read;
use crate::laravel;
use crate::undone::Edit;
use crate::variables::document_above;

/// Up to this many keys are read one by one, and that many at a time.
const FEW: usize = 16;
/// One range reads more keys, unless this many others lie between them.
const MAX_OTHER_KEYS: usize = 1000;
const MAX_DOTTED_KEYS: i64 = 100;

/// The reads of a writer. One that the writer may not make, or that the server lacks, gives `None`.
pub trait Store {
    /// Why the store could not be reached.
    type Error;

    /// Reads keys as they are stored.
    fn range(
        &self,
        request: RangeRequest,
    ) -> impl Future<Output = Result<Option<RangeResponse>, Self::Error>>;

    /// Returns the writer's rights.
    fn identity(&self) -> impl Future<Output = Result<Option<IdentityResponse>, Self::Error>>;

    /// Returns the bound schemas, each after its pattern.
    fn schemas(&self) -> impl Future<Output = Result<Option<Vec<(String, Bytes)>>, Self::Error>>;
}

/// The store before a write.
#[derive(Debug, Default)]
pub struct Facts {
    /// The written keys, and those whose names differ from them by a path.
    pub(crate) stored: BTreeMap<Bytes, KeyValue>,
    pub(crate) schemas: Vec<(Pattern, Bytes)>,
    /// The values over time of the keys with a scheduled change. A stored change set has its own.
    pub timelines: Vec<Timeline>,
    /// The temporary change sets whose values the writes copy, each with one such key.
    pub temporary: Vec<(i64, Bytes)>,
    /// The latest writes of each key, newest first, if the new values come from files.
    pub edits: HashMap<Bytes, Vec<Edit>>,
    /// Whether the writes are a proposal, which somebody else reviews.
    pub is_change_set: bool,
}

impl Facts {
    /// Reads the keys at a revision, or the present ones for 0.
    pub async fn read<S: Store>(store: &S, writes: &[Write], revision: i64) -> Result<Facts, S::Error> {
        let single = |key: &[u8]| RangeRequest {
            key: Bytes::copy_from_slice(key),
            revision,
            ..RangeRequest::default()
        };
        // The slash follows the dot in ASCII.
        let end = |key: &[u8]| Bytes::from([key, b"/"].concat());
        // A permitted write must not leave a refusal in the audit log.
        let identity = store.identity().await?;
        let may_read = |read: &RangeRequest| may_read(identity.as_ref(), read);
        let (mut facts, mut requests) = (Facts::default(), Vec::new());
        // The two sides of a move may lie far apart.
        for is_put in [true, false] {
            let part = Vec::from_iter(writes.iter().filter(|it| it.value.is_some() == is_put));
            let mut keys = BTreeSet::from_iter(part.iter().map(|it| &it.key[..]));
            keys.extend(
                part.iter()
                    .filter(|_| is_put)
                    .flat_map(|it| documents(&it.key))
                    .map(|it| it.0),
            );
            if let (Some(first), Some(last), true) = (keys.first(), keys.last(), keys.len() > FEW) {
                let limit = (keys.len() + MAX_OTHER_KEYS) as i64;
                let span = RangeRequest {
                    range_end: end(last),
                    limit,
                    ..single(first)
                };
                let count = RangeRequest {
                    count_only: true,
                    ..span.clone()
                };
                if may_read(&span)
                    && store.range(count).await?.is_some_and(|it| it.count <= limit)
                    && let Some(found) = store.range(span).await?
                {
                    facts.add(found);
                    continue;
                }
            }
            requests.extend(keys.into_iter().map(single));
            for Write { key, value, .. } in part {
                if let Some([b'{' | b'[', ..]) = value.as_deref().map(<[u8]>::trim_ascii_start) {
                    let start = single(&[key, &b"."[..]].concat());
                    requests.push(RangeRequest {
                        range_end: end(key),
                        keys_only: true,
                        limit: MAX_DOTTED_KEYS,
                        ..start
                    });
                }
            }
        }
        let folders = BTreeSet::from_iter(
            writes
                .iter()
                .filter_map(|it| {
                    Name::of_key(&it.key)
                        .map(|it| it.0)
                        .or_else(|| successor(&it.key))
                        .or_else(|| environment_to_read(it))
                })
                .map(|it| it.folder()),
        );
        requests.extend(folders.iter().map(|it| single(it.as_bytes())));
        requests.extend(
            BTreeSet::from_iter(writes.iter().filter_map(document_above))
                .into_iter()
                .map(single),
        );
        requests.extend(
            writes
                .iter()
                .flat_map(laravel::needed_keys)
                .map(|it| single(it.as_bytes())),
        );
        requests.retain(may_read);
        // A key with its value must replace the same key without.
        requests.sort_by_key(|it| !it.keys_only);
        for some in requests.chunks(FEW) {
            let reads = Vec::from_iter(some.iter().map(|it| store.range(it.clone())));
            try_join_all(reads)
                .await?
                .into_iter()
                .flatten()
                .for_each(|it| facts.add(it));
        }
        let may_get_float = |it: &Write| {
            facts.stored.contains_key(&it.key) && it.value.as_ref().is_some_and(|it| it.contains(&b'.'))
        };
        if writes
            .iter()
            .any(|it| may_get_float(it) || documents(&it.key).next().is_some())
        {
            let all = store.schemas().await?.unwrap_or_default().into_iter();
            facts.schemas = all
                .filter_map(|(pattern, it)| Some((Pattern::parse(&pattern).ok()?, it)))
                .collect();
        }
        Ok(facts)
    }

    fn add(&mut self, found: RangeResponse) {
        self.stored
            .extend(found.kvs.into_iter().map(|kv| (kv.key.clone(), kv)));
    }

    pub(crate) fn is_declared(&self, environment: &Name) -> bool {
        self.value(environment.folder().as_bytes())
            .is_some_and(|it| Declaration::parse(it).is_some())
    }

    pub(crate) fn value(&self, key: &[u8]) -> Option<&Bytes> {
        self.stored.get(key).map(|kv| &kv.value)
    }
}

/// Returns whether the rights cover a read. Unknown rights do.
pub fn may_read(identity: Option<&IdentityResponse>, read: &RangeRequest) -> bool {
    identity.filter(|it| !it.root).is_none_or(|it| {
        it.readable.iter().any(|range| match &range.range_end[..] {
            [] => read.key == range.key && read.range_end.is_empty(),
            [0] => read.key >= range.key,
            end => read.key >= range.key && read.key[..] < *end && read.range_end[..] <= *end,
        })
    })
}

/// Returns the keys beside `name` in which it may be a path, each with that path, the longest first.
pub fn documents(name: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    path::documents(name).take_while(|(key, path)| !path.contains(&b'/') && !key.ends_with(b"/"))
}
