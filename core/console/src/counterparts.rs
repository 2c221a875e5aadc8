//! Finds the places at which a key is encrypted in its other environments, or in its later versions.
//!
//! If `/shop/prod/db` is *sealed*, which means encrypted, the plaintext in `/shop/staging/db` may be the same secret,
//! and so may an old version from before the sealing. The callers mask such plaintext. All reads have the rights of the
//! page's user.
//!
//! These two keys are *counterparts*: they have the same application `/shop/` and the same name `db`. A value may be
//! sealed as a whole or in single fields, and [`SealedParts`] collects those places.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_client::environment::Name;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_write_warnings::{SealedParts, WriterStore, may_read};
use tonic::Status;

use crate::calls::run_blocking;
use crate::store::UserStore;

// These bound the reads for one response.
const MAX_APPLICATIONS: usize = 32;
const MAX_ENVIRONMENTS: usize = 32;
/// The most entries that are listed below one application.
const MAX_LISTED_ENTRIES: u32 = 2000;
const MAX_COUNTERPART_READS: usize = 4096;
const MAX_HISTORY_READS: usize = 128;
/// The number of versions that are read of an environment's variable.
const MAX_VARIABLE_VERSIONS: u64 = 100;
/// Fewer versions of an ordinary key are read, because they may be large.
const MAX_ORDINARY_KEY_VERSIONS: u64 = 3;

/// The sealed parts of each key.
pub(crate) type SealedByKey = BTreeMap<Bytes, SealedParts>;

/// The keys of one application, grouped by their name within an environment.
type KeysByName<'a> = BTreeMap<&'a [u8], Vec<Bytes>>;

/// Returns for each key the parts that are sealed in any of its counterparts. Beyond the limits above, counterparts are
/// silently left out.
pub(crate) async fn find_sealed_in_other_environments(
    store: &UserStore<'_>,
    keys: BTreeSet<Bytes>,
) -> Result<SealedByKey, Status> {
    if keys.is_empty() {
        return Ok(SealedByKey::new());
    }
    let identity = store.identity().await?;
    let response: Option<pb::ListEnvironmentsResponse> = store
        .call_if_permitted("/cfgstore.v1.Environments/List", ())
        .await?;
    // A *declared* environment is one that the store has registered, with a name such as `shop/prod`.
    let declared = response.unwrap_or_default().environments;
    let declared_names = BTreeSet::from_iter(declared.iter().map(|environment| environment.name.as_bytes()));

    // List the counterparts that the user may read. Each maps to those of `keys` that it is a counterpart of.
    let mut counterparts = BTreeMap::<Bytes, Vec<Bytes>>::new();
    let applications = group_by_application(&keys, &declared);
    for (application, keys_by_name) in Vec::from_iter(applications.into_iter().take(MAX_APPLICATIONS)) {
        for folder in list_environment_folders(store, application, &declared_names).await? {
            for (name, keys) in &keys_by_name {
                let read = RangeRequest {
                    key: [&folder[..], name].concat().into(),
                    ..Default::default()
                };
                if counterparts.len() < MAX_COUNTERPART_READS && may_read(identity.as_ref(), &read) {
                    counterparts
                        .entry(read.key)
                        .or_default()
                        .extend(keys.iter().cloned());
                }
            }
        }
    }

    // Read the counterparts, and record the sealed parts of each for the keys that it belongs to. A missing counterpart
    // is treated as an empty value, which has no sealed parts.
    let stored = store
        .get_all(&Vec::from_iter(counterparts.keys().cloned()))
        .await?;
    run_blocking(move || {
        let mut sealed = SealedByKey::new();
        for (keys, counterpart) in counterparts.into_values().zip(stored) {
            let mut parts = SealedParts::default();
            parts.add(&counterpart.unwrap_or_default().value);
            for key in keys {
                sealed.entry(key).or_default().merge(&parts);
            }
        }
        sealed
    })
    .await
}

/// Groups keys by their application's prefix. A key that is in no environment is left out.
fn group_by_application<'a>(
    keys: &'a BTreeSet<Bytes>,
    declared: &[pb::Environment],
) -> BTreeMap<&'a [u8], KeysByName<'a>> {
    let declared_applications = BTreeSet::from_iter(declared.iter().filter_map(|environment| {
        let (application, _) = environment.name.rsplit_once('/')?;
        Some(application.as_bytes())
    }));

    let mut applications = BTreeMap::<_, KeysByName<'a>>::new();
    for key in keys {
        if let Some((application, name)) = split_at_environment(key, &declared_applications) {
            let keys_by_name = applications.entry(application).or_default();
            keys_by_name.entry(name).or_default().push(key.clone());
        }
    }
    applications
}

/// Splits `/shop/prod/db` into the application's prefix `/shop/` and the name `db`, and drops the environment.
///
/// By default the application is the key's first folder. A declared application may be longer, and the longest match
/// wins: with `eu/shop` declared, `/eu/shop/prod/db` gives `/eu/shop/` and `db`. Returns `None` for a key with fewer
/// than two folders.
fn split_at_environment<'a>(
    key: &'a [u8],
    declared_applications: &BTreeSet<&[u8]>,
) -> Option<(&'a [u8], &'a [u8])> {
    // These are the positions of all slashes but the leading one. Two neighbouring ones enclose a folder's name.
    let slashes = Vec::from_iter((1..key.len()).filter(|&index| key[index] == b'/'));
    let after_declared = slashes
        .windows(2)
        .rfind(|around| declared_applications.contains(&key[1..around[0]]));
    let around_environment = after_declared.or(slashes.get(..2))?;
    Some((&key[..=around_environment[0]], &key[around_environment[1] + 1..]))
}

/// Lists the folders below an application's prefix. Declared environments come first, in case there are too many.
async fn list_environment_folders(
    store: &UserStore<'_>,
    application: &[u8],
    declared_names: &BTreeSet<&[u8]>,
) -> Result<Vec<Bytes>, Status> {
    let request = pb::ListKeysRequest {
        prefix: Bytes::copy_from_slice(application),
        limit: MAX_LISTED_ENTRIES,
        ..Default::default()
    };
    let response: Option<pb::ListKeysResponse> =
        store.call_if_permitted("/cfgstore.v1.Keys/List", request).await?;

    let mut folders = response.unwrap_or_default().entries;
    // The listing has both keys and folders. Only a folder has keys below it.
    folders.retain(|entry| entry.key_count > 0);
    // An environment is named like its folder, without the slashes around it.
    folders.sort_by_key(|folder| !declared_names.contains(&folder.name[1..folder.name.len() - 1]));
    folders.truncate(MAX_ENVIRONMENTS);
    Ok(folders.into_iter().map(|folder| folder.name).collect())
}

/// Adds to `sealed` the parts that are sealed in the latest versions of each key after the given revision. The present
/// value would not be enough, because the key may have been deleted since.
pub(crate) async fn add_sealed_in_history(
    store: &UserStore<'_>,
    revisions: BTreeMap<Bytes, i64>,
    mut sealed: SealedByKey,
) -> Result<SealedByKey, Status> {
    for (key, revision) in revisions.into_iter().take(MAX_HISTORY_READS) {
        let is_variable = Name::of_key(&key).is_some();
        let request = pb::ChangesRequest {
            key: key.clone(),
            from_revision: revision + 1,
            descending: true,
            limit: if is_variable {
                MAX_VARIABLE_VERSIONS
            } else {
                MAX_ORDINARY_KEY_VERSIONS
            },
            ..Default::default()
        };
        // The response is a stream, of which this takes the first batch.
        let batch: Option<pb::ChangesResponse> = store
            .call_if_permitted("/cfgstore.v1.History/Changes", request)
            .await?;

        sealed = run_blocking(move || {
            let parts = sealed.entry(key).or_default();
            for change in batch.unwrap_or_default().changes {
                parts.add(&change.value);
            }
            sealed
        })
        .await?;
    }
    Ok(sealed)
}
