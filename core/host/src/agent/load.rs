//! Loads a consistent copy of the readable keys by reading pages while a watch reports concurrent changes.
//!
//! Every page is read at the latest revision, so loading completes no matter how quickly the members compact
//! their history.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::{ChangeBatch, ChangeKind, Client, Error, ErrorKind, Result, Watch, WatchOptions};
use cfgstore_mirror::KeyRanges;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::mvccpb::KeyValue;
use cfgstore_store::{jobs_prefix, prefix_range_end};
use tokio::sync::Notify;

use crate::host::mirror_writer::is_mirrored;

/// Target size of a page. A page can be larger, because its key limit is estimated from the previous page.
const PAGE_BYTES: usize = 2 << 20;
const FIRST_PAGE_KEYS: i64 = 256;
const MAX_PAGE_KEYS: i64 = 10_000;

/// Every key of `ranges` as of one revision.
pub(super) struct Loaded {
    /// The cluster id from the response headers.
    pub cluster_id: u64,
    pub revision: i64,
    pub is_etcd: bool,
    pub ranges: KeyRanges,
    kvs: BTreeMap<Bytes, KeyValue>,
}

impl Loaded {
    /// Returns whether a key exists, including reserved keys other than jobs.
    pub fn has(&self, key: &[u8]) -> bool {
        self.kvs.contains_key(key)
    }

    /// Iterates in key order over the keys that belong in the mirror.
    pub fn mirrored(&self, has_releases: bool) -> impl Iterator<Item = &KeyValue> {
        self.kvs
            .values()
            .filter(move |kv| is_mirrored(&kv.key, has_releases))
    }
}

/// Reads every key of `ranges`. The returned watch continues after the revision of the copy. For `catch_up`,
/// see [`Client::watch_ranges`].
///
/// # Errors
/// Returns [`ErrorKind::Compacted`] if the watch was interrupted and missed changes, or if the store was
/// replaced.
pub(super) async fn load(
    client: &Client,
    ranges: KeyRanges,
    catch_up: Arc<Notify>,
) -> Result<(Loaded, Watch)> {
    let mut pages = Pages::new(&ranges);
    let mut watch = match ranges.is_all() {
        true => client.watch(WatchOptions::prefix("").with_reserved())?,
        false => client.watch_ranges(pages.unread.clone().into(), catch_up.clone())?,
    };
    let is_etcd = client.is_etcd().await?;
    if is_etcd {
        watch.verify_continuity();
    }
    // Open the watch before requesting the first page, so that no change is missed.
    watch.opened().await?;
    let mut limit = FIRST_PAGE_KEYS;
    while let Some((key, range_end)) = pages.next_range() {
        let request = pb::RangeRequest {
            key,
            range_end,
            limit,
            ..Default::default()
        };
        let mut page = pin!(client.range_as_is(request));
        // Keep reading the watch. Otherwise it falls behind and may miss compacted changes.
        let mut meanwhile = Vec::new();
        let page = loop {
            tokio::select! {
                page = &mut page => break page?,
                changes = watch.next() => meanwhile.push(changes?),
            }
        };
        let cluster_id = page.header.unwrap_or_default().cluster_id;
        if cluster_id != watch.cluster_id() {
            return Err(Error::new(
                ErrorKind::Compacted,
                "the store that was being copied was replaced by another",
            ));
        }
        limit = next_limit(&page.kvs);
        pages.add(page)?;
        meanwhile.into_iter().for_each(|changes| pages.change(changes));
    }
    catch_up.notify_one();
    while watch.position() <= pages.newest {
        pages.change(watch.next().await?);
    }
    let loaded = Loaded {
        cluster_id: watch.cluster_id(),
        revision: watch.position() - 1,
        is_etcd,
        ranges,
        kvs: pages.kvs,
    };
    Ok((loaded, watch))
}

/// The pages read so far, with later changes applied.
///
/// Changes arrive in order, and each page includes at least the changes that arrived before it was requested.
/// Once all changes up to the revision of the last page have arrived, every key therefore reflects the same
/// revision.
#[derive(Default)]
struct Pages {
    kvs: BTreeMap<Bytes, KeyValue>,
    /// The ranges that remain to be read, in ascending order.
    unread: VecDeque<(Bytes, Bytes)>,
    /// The revision of the last page, which is the highest.
    newest: i64,
}

impl Pages {
    fn new(ranges: &KeyRanges) -> Pages {
        let owned = |(key, end)| (Bytes::copy_from_slice(key), Bytes::copy_from_slice(end));
        Pages {
            unread: ranges.pairs().map(owned).collect(),
            ..Pages::default()
        }
    }

    /// Returns the range of the next page, or `None` after the last page.
    fn next_range(&self) -> Option<(Bytes, Bytes)> {
        self.unread.front().cloned()
    }

    fn add(&mut self, page: pb::RangeResponse) -> Result<()> {
        if page.more && page.kvs.is_empty() {
            return Err(Error::new(
                ErrorKind::Internal,
                "a member returned an empty page but reported more keys",
            ));
        }
        self.newest = page.header.unwrap_or_default().revision;
        if let (Some((_, end)), Some(last), true) = (self.unread.pop_front(), page.kvs.last(), page.more) {
            // A queue can hold millions of jobs, and an agent needs none of them.
            let next = match jobs_prefix(&last.key) {
                Some(jobs) => prefix_range_end(jobs),
                None => [&last.key[..], b"\0"].concat().into(),
            };
            self.unread.push_front((next, end));
        }
        page.kvs.into_iter().for_each(|kv| self.put(kv));
        Ok(())
    }

    fn change(&mut self, batch: ChangeBatch) {
        for change in batch.changes {
            let is_read = self.unread.front().is_none_or(|(next, _)| change.key < next);
            match change.kind {
                // A later page will include this change.
                _ if !is_read => {}
                ChangeKind::Delete => drop(self.kvs.remove(&change.key)),
                ChangeKind::Put => self.put(KeyValue {
                    key: change.key,
                    value: change.value,
                    create_revision: change.create_revision,
                    mod_revision: change.revision,
                    version: change.version,
                    lease: change.lease,
                }),
            }
        }
    }

    /// Stores a copy of `kv`, because a slice would keep the whole response in memory. Only the values
    /// that a mirror can hold are needed.
    fn put(&mut self, kv: KeyValue) {
        let key = Bytes::copy_from_slice(&kv.key);
        let value = match is_mirrored(&key, true) {
            true => Bytes::copy_from_slice(&kv.value),
            false => Bytes::new(),
        };
        let own = KeyValue {
            key: key.clone(),
            value,
            ..kv
        };
        self.kvs.insert(key, own);
    }
}

/// Estimates from `kvs` how many keys fill a page of the target size.
fn next_limit(kvs: &[KeyValue]) -> i64 {
    let bytes: usize = kvs.iter().map(|kv| kv.key.len() + kv.value.len() + 32).sum();
    let keys = (kvs.len().max(1) * PAGE_BYTES) / bytes.max(1);
    i64::try_from(keys)
        .unwrap_or(MAX_PAGE_KEYS)
        .clamp(1, MAX_PAGE_KEYS)
}

#[cfg(test)]
mod tests {
    use cfgstore_client::Change;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    use super::*;

    fn kv(bytes: usize) -> KeyValue {
        KeyValue {
            value: vec![0; bytes].into(),
            ..Default::default()
        }
    }

    #[test]
    fn the_key_limit_adapts_to_the_value_size() {
        assert_eq!(next_limit(&[]), MAX_PAGE_KEYS);
        assert_eq!(next_limit(&[kv(0)]), MAX_PAGE_KEYS);
        assert_eq!(next_limit(&[kv((1 << 20) - 32), kv((1 << 20) - 32)]), 2);
        assert_eq!(next_limit(&[kv(100 << 20)]), 1);
    }

    #[test]
    fn the_rest_of_a_queue_is_skipped() {
        let job = KeyValue {
            key: "/_cfgstore/lock/q##queue/jobs/payloads/1".into(),
            ..kv(0)
        };
        let mut pages = Pages::new(&KeyRanges::all());
        pages
            .add(pb::RangeResponse {
                kvs: vec![job],
                more: true,
                ..Default::default()
            })
            .unwrap();
        assert_eq!(pages.next_range().unwrap().0, "/_cfgstore/lock/q##queue/jobs0");
    }

    /// A store as of each of its revisions, and the changes that led there.
    struct Model {
        states: Vec<BTreeMap<Bytes, KeyValue>>,
        changes: Vec<ChangeBatch>,
    }

    impl Model {
        fn new() -> Model {
            Model {
                states: vec![BTreeMap::new()],
                changes: Vec::new(),
            }
        }

        fn revision(&self) -> i64 {
            self.changes.len() as i64
        }

        fn write(&mut self, rng: &mut StdRng) {
            let key = Bytes::from(rng.random_range(0..20).to_string());
            let revision = self.revision() + 1;
            let mut state = self.states[self.changes.len()].clone();
            let before = state.remove(&key);
            let kind = match before.is_some() && rng.random_bool(0.5) {
                true => ChangeKind::Delete,
                false => ChangeKind::Put,
            };
            let kv = KeyValue {
                key: key.clone(),
                value: revision.to_string().into(),
                create_revision: before.as_ref().map_or(revision, |kv| kv.create_revision),
                mod_revision: revision,
                version: before.map_or(1, |kv| kv.version + 1),
                lease: 0,
            };
            let change = Change {
                layer: 0,
                kind,
                key: key.clone(),
                value: kv.value.clone(),
                unopened: None,
                previous: None,
                revision,
                version: kv.version,
                create_revision: kv.create_revision,
                lease: 0,
            };
            if kind == ChangeKind::Put {
                state.insert(key, kv);
            }
            self.states.push(state);
            self.changes.push(ChangeBatch {
                is_state: false,
                revision,
                changes: vec![change],
            });
        }

        fn page(&self, from: &Bytes, limit: usize) -> pb::RangeResponse {
            let mut rest = self.states[self.changes.len()].range::<Bytes, _>(from..);
            let kvs: Vec<_> = rest.by_ref().take(limit).map(|(_, kv)| kv.clone()).collect();
            pb::RangeResponse {
                header: Some(pb::ResponseHeader {
                    revision: self.revision(),
                    ..Default::default()
                }),
                more: rest.next().is_some(),
                kvs,
                ..Default::default()
            }
        }
    }

    #[test]
    fn a_copy_is_consistent_despite_concurrent_writes() {
        for seed in 0..1_000 {
            let rng = &mut StdRng::seed_from_u64(seed);
            let mut store = Model::new();
            let write = |store: &mut Model, rng: &mut StdRng| {
                (0..rng.random_range(0..10)).for_each(|_| store.write(rng));
            };
            write(&mut store, rng);
            let (mut pages, mut seen) = (Pages::new(&KeyRanges::all()), store.changes.len());
            while let Some((from, _)) = pages.next_range() {
                write(&mut store, rng);
                let page = store.page(&from, 4);
                write(&mut store, rng);
                // The watch may be behind the page, or ahead of it.
                let taken = rng.random_range(seen..=store.changes.len());
                pages.add(page).unwrap();
                store.changes[seen..taken]
                    .iter()
                    .for_each(|changes| pages.change(changes.clone()));
                seen = taken;
            }
            while (seen as i64) < pages.newest {
                pages.change(store.changes[seen].clone());
                seen += 1;
            }
            assert_eq!(pages.kvs, store.states[seen], "seed {seed}");
        }
    }
}
