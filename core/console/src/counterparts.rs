//! Finds what is encrypted in a key's other environments and later versions. Its plaintext may be the same secret.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_write_warnings::{SealedParts, Store, may_read};
use tonic::Status;

use crate::calls::off_thread;
use crate::store::UserStore;

// These bound the reads for one response.
const MAX_APPLICATIONS: usize = 32;
const MAX_ENVIRONMENTS: usize = 32;
const MAX_LISTED: u32 = 2000;
const MAX_READS: usize = 4096;
const MAX_HISTORIES: usize = 128;
const VERSIONS_OF_VARIABLE: u64 = 100;
/// A setting may be large.
const VERSIONS_OF_SETTING: u64 = 3;

/// The sealed parts of each key.
pub(crate) type Sealed = BTreeMap<Bytes, SealedParts>;

/// Splits a key into its application's prefix and the name within its environment, which is the second folder unless
/// it is in one of the `parents` of declared environments.
fn split<'a>(key: &'a [u8], parents: &BTreeSet<&[u8]>) -> Option<(&'a [u8], &'a [u8])> {
    let slashes = Vec::from_iter((1..key.len()).filter(|&at| key[at] == b'/'));
    let folder = slashes.windows(2).rfind(|it| parents.contains(&key[1..it[0]]));
    let folder = folder.or(slashes.get(..2))?;
    Some((&key[..=folder[0]], &key[folder[1] + 1..]))
}

pub(crate) async fn in_environments(store: &UserStore<'_>, keys: BTreeSet<Bytes>) -> Result<Sealed, Status> {
    if keys.is_empty() {
        return Ok(Sealed::new());
    }
    let identity = store.identity().await?;
    let all: Option<pb::ListEnvironmentsResponse> =
        store.optional("/cfgstore.v1.Environments/List", ()).await?;
    let all = all.unwrap_or_default().environments;
    let declared = BTreeSet::from_iter(all.iter().map(|it| it.name.as_bytes()));
    let parents = BTreeSet::from_iter(
        all.iter()
            .filter_map(|it| Some(it.name.rsplit_once('/')?.0.as_bytes())),
    );
    let mut applications = BTreeMap::<_, BTreeMap<_, Vec<Bytes>>>::new();
    for key in &keys {
        if let Some((application, name)) = split(key, &parents) {
            applications
                .entry(application)
                .or_default()
                .entry(name)
                .or_default()
                .push(key.clone());
        }
    }
    // Each key to read, with the keys that it tells about.
    let mut reads = BTreeMap::<Bytes, Vec<Bytes>>::new();
    for (application, names) in Vec::from_iter(applications.into_iter().take(MAX_APPLICATIONS)) {
        let request = pb::ListKeysRequest {
            prefix: Bytes::copy_from_slice(application),
            limit: MAX_LISTED,
            ..Default::default()
        };
        let listed: Option<pb::ListKeysResponse> = store.optional("/cfgstore.v1.Keys/List", request).await?;
        let mut folders = listed.unwrap_or_default().entries;
        folders.retain(|it| it.key_count > 0);
        folders.sort_by_key(|it| !declared.contains(&it.name[1..it.name.len() - 1]));
        for folder in folders.iter().take(MAX_ENVIRONMENTS) {
            for (name, keys) in &names {
                let read = RangeRequest {
                    key: [&folder.name[..], name].concat().into(),
                    ..Default::default()
                };
                if reads.len() < MAX_READS && may_read(identity.as_ref(), &read) {
                    reads.entry(read.key).or_default().extend(keys.iter().cloned());
                }
            }
        }
    }
    let stored = store.get_all(&Vec::from_iter(reads.keys().cloned())).await?;
    off_thread(move || {
        let mut sealed = Sealed::new();
        for (keys, found) in reads.into_values().zip(stored) {
            let mut parts = SealedParts::default();
            parts.add(&found.unwrap_or_default().value);
            keys.into_iter()
                .for_each(|key| sealed.entry(key).or_default().merge(&parts));
        }
        sealed
    })
    .await
}

/// Adds the latest versions of each key after its revision, because the key may have been deleted since.
pub(crate) async fn in_history(
    store: &UserStore<'_>,
    revisions: BTreeMap<Bytes, i64>,
    mut sealed: Sealed,
) -> Result<Sealed, Status> {
    for (key, revision) in revisions.into_iter().take(MAX_HISTORIES) {
        let request = pb::ChangesRequest {
            key: key.clone(),
            from_revision: revision + 1,
            descending: true,
            limit: Name::of_key(&key).map_or(VERSIONS_OF_SETTING, |_| VERSIONS_OF_VARIABLE),
            ..Default::default()
        };
        // This takes the stream's first batch.
        let found: Option<pb::ChangesResponse> =
            store.optional("/cfgstore.v1.History/Changes", request).await?;
        sealed = off_thread(move || {
            let parts = sealed.entry(key).or_default();
            found
                .iter()
                .flat_map(|it| &it.changes)
                .for_each(|it| parts.add(&it.value));
            sealed
        })
        .await?;
    }
    Ok(sealed)
}
