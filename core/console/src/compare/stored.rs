//! The call `/console/differences`, which compares a source and a target prefix in the store.
//!
//! It reads both with the user's rights, so that the page gets only what it shows. The first answer has a row for each
//! difference, with unencrypted secrets masked. The page then asks again with the ids of the rows that the user has
//! selected, and gets the writes that would promote them to the target.
//!
//! A key whose value is a document has a row for each field that differs. The *outer keys* lie above the target's
//! prefix, and may hold lists of the settings that must never be promoted. *Sealed* means encrypted.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use cfgstore_client::LiveKeyring;
use cfgstore_client::documents::Value as Document;
use cfgstore_client::seal::is_managed;
use cfgstore_common::namespace::RESERVED_PREFIX;
use cfgstore_common::{prefix_range_end, quoted_key};
use cfgstore_gateway::response;
use cfgstore_promotion::{
    ComparedKey, Comparison, DifferenceRow, Error, KeyWithValue, SkipReason, parent_folder_keys, value_at,
};
use cfgstore_proto::etcdserverpb::RangeRequest;
use cfgstore_proto::mvccpb::KeyValue;
use cfgstore_write_warnings::{SealedParts, WriterStore, hidden_placeholder, hide_likely_secrets, may_read};
use hyper::{Response, StatusCode};
use serde::Deserialize;
use serde_json::{Value, json};
use tonic::Status;
use tonic::body::Body;

use super::{
    Base64, CONCURRENCY_LIMIT, MAX_PREFIX_BYTES, MAX_VALUE_BYTES, TOO_LARGE_MESSAGE, compare_sides,
    new_budget, validate_prefixes,
};
use crate::calls::{invalid_argument, read_request, run_blocking};
use crate::counterparts::{SealedByKey, find_sealed_in_other_environments};
use crate::store::UserStore;

const MAX_KEYS: i64 = 20_000;

#[derive(Deserialize)]
struct Question {
    source: Base64,
    target: Base64,
    /// The keys to compare, without the prefix. By default, all are compared.
    #[serde(default)]
    named: Vec<Base64>,
    /// One more key to compare, as if it were in `named`.
    only: Option<Base64>,
    /// Whether the rows show unencrypted secrets instead of masking them.
    #[serde(default)]
    reveals: bool,
    /// The ids of the rows to merge. Without it, the answer has the rows.
    selected: Option<HashSet<String>>,
}

/// The two prefixes, and all their keys as they were read.
struct ComparedPrefixes {
    source: Bytes,
    target: Bytes,
    stored: HashMap<Bytes, KeyValue>,
}

/// The keys below one prefix, and the store's revision when they were read.
struct PrefixContent {
    keys: Vec<KeyValue>,
    revision: i64,
}

pub(crate) async fn handle_differences(
    store: UserStore<'_>,
    body: &mut Body,
    keyring: Option<Arc<LiveKeyring>>,
) -> Result<Response<Body>, Status> {
    let permit = CONCURRENCY_LIMIT.acquire().await;
    let request: Question = read_request(body).await?;
    let [source, target] = validate_prefixes(request.source, request.target).map_err(invalid_argument)?;
    let named = request.named.into_iter().chain(request.only);
    let named: HashSet<Bytes> = named.map(|Base64(name)| name).collect();

    let source_content = read_prefix(&store, &source).await?;
    let target_content = read_prefix(&store, &target).await?;
    let outer = read_outer_keys(&store, &target).await?;
    let revision = source_content.revision;

    // The work goes on if the browser disconnects, so it holds the permit.
    let (result, prefixes, permit) = run_blocking(move || {
        let sides = [(&source, &source_content), (&target, &target_content)]
            .map(|(prefix, content)| (prefix.clone(), content.keys.iter().map(to_entry).collect()));
        let keyring = keyring.and_then(|keyring| keyring.for_reading());
        let result = compare_sides(sides, &outer, &named, keyring, &new_budget());

        let all_keys = source_content.keys.into_iter().chain(target_content.keys);
        let stored = all_keys.map(|kv| (kv.key.clone(), kv)).collect();
        let prefixes = ComparedPrefixes {
            source,
            target,
            stored,
        };
        (result, prefixes, permit)
    })
    .await?;
    let mut comparison = result.map_err(invalid_argument)?;
    comparison.keys.retain(|compared| !compared.rows.is_empty());

    // If another environment encrypts a field, plaintext in the same field here may be the same secret. So masking
    // needs to know those fields.
    let must_mask = !request.reveals && request.selected.is_none();
    let sealed = if must_mask {
        let keys = BTreeSet::from_iter(
            comparison
                .keys
                .iter()
                .flat_map(|compared| prefixes.both_keys(compared)),
        );
        Some(find_sealed_in_other_environments(&store, keys).await?)
    } else {
        None
    };

    let text = run_blocking(move || {
        let _permit = permit;
        let response_body = match request.selected {
            Some(selected) => prefixes.writes(comparison, selected),
            None => prefixes.rows(&comparison, revision, sealed),
        };
        response_body
            .map(|json| json.to_string())
            .map_err(invalid_argument)
    });
    Ok(response::json(StatusCode::OK, text.await??))
}

/// Reads all keys below a prefix. It fails if the user may not read them all, or if they are too many or too large.
async fn read_prefix(store: &UserStore<'_>, prefix: &Bytes) -> Result<PrefixContent, Status> {
    // Refuse a prefix so short that the store's internal keys lie below it.
    if RESERVED_PREFIX.starts_with(prefix) {
        return Err(invalid_argument(
            "a prefix includes cfgstore's own keys; name the prefix of an application",
        ));
    }

    let request = RangeRequest {
        key: prefix.clone(),
        range_end: prefix_range_end(prefix),
        limit: MAX_KEYS,
        ..Default::default()
    };
    let Some(response) = store.range(request).await? else {
        return Err(Status::permission_denied(format!(
            "you may not read all of {}; try a longer prefix",
            quoted_key(prefix)
        )));
    };

    let mut sizes = response.kvs.iter().map(|kv| kv.key.len() + kv.value.len());
    let total_bytes: usize = sizes.clone().sum();
    if response.more || total_bytes > MAX_PREFIX_BYTES || sizes.any(|bytes| bytes > MAX_VALUE_BYTES) {
        return Err(invalid_argument(TOO_LARGE_MESSAGE));
    }
    Ok(PrefixContent {
        keys: response.kvs,
        revision: response.header.unwrap_or_default().revision,
    })
}

/// Reads the outer keys that the user may read. Each comes with its content, or with `None` if it does not exist.
async fn read_outer_keys(
    store: &UserStore<'_>,
    target: &Bytes,
) -> Result<Vec<(Bytes, Option<KeyWithValue>)>, Status> {
    let identity = store.identity().await?;
    let reads = parent_folder_keys(target).map(|key| RangeRequest {
        key: target.slice_ref(key),
        ..Default::default()
    });
    let allowed = reads.filter(|read| may_read(identity.as_ref(), read));
    let keys = Vec::from_iter(allowed.map(|read| read.key));

    let stored = store.get_all(&keys).await?;
    let entries = stored.iter().map(|kv| kv.as_ref().map(to_entry));
    Ok(keys.into_iter().zip(entries).collect())
}

fn to_entry(kv: &KeyValue) -> KeyWithValue {
    KeyWithValue {
        key: kv.key.clone(),
        value: kv.value.clone(),
        revision: kv.mod_revision,
        is_leased: kv.lease != 0,
    }
}

impl ComparedPrefixes {
    /// Returns a key without its prefix.
    fn relative_name<'a>(&self, compared: &'a ComparedKey) -> &'a [u8] {
        &compared.key[self.target.len()..]
    }

    /// Returns the full key in the target, and that in the source.
    fn both_keys(&self, compared: &ComparedKey) -> [Bytes; 2] {
        let source_key = [&self.source, self.relative_name(compared)].concat();
        [compared.key.clone(), source_key.into()]
    }

    /// Returns the stored key in the target, and that in the source. Each is `None` if it does not exist.
    fn both_stored(&self, compared: &ComparedKey) -> [Option<&KeyValue>; 2] {
        self.both_keys(compared).map(|key| self.stored.get(&key))
    }

    /// Returns the id by which the page selects a row. The id includes the key's revision on both sides. So any later
    /// write makes it invalid, and the user cannot promote a value that the page has not shown.
    fn row_id(&self, compared: &ComparedKey, row: &DifferenceRow) -> String {
        let [target_revision, source_revision] = self
            .both_stored(compared)
            .map(|stored| stored.map_or(0, |kv| kv.mod_revision));
        let name = BASE64_STANDARD.encode(row.name(self.relative_name(compared)));
        format!("{name} {} {target_revision} {source_revision}", row.path.len())
    }

    /// Returns the answer with the rows. `sealed` has the parts of each key that other environments encrypt. If it is
    /// `None`, the values are not masked.
    fn rows(
        &self,
        comparison: &Comparison,
        revision: i64,
        mut sealed: Option<SealedByKey>,
    ) -> Result<Value, Error> {
        let budget = new_budget();
        let mut rows = Vec::new();
        for compared in &comparison.keys {
            let [target_value, source_value] = self
                .both_stored(compared)
                .map(|stored| stored.map(|kv| &kv.value[..]));
            let Some(reason_if_sealed) = secret_skip_reason(target_value, source_value) else {
                continue;
            };

            let mut target_mask = None;
            let mut source_mask = None;
            let [target_key, source_key] = self.both_keys(compared);
            if let Some(sealed) = &mut sealed {
                let mut parts_of = |key| sealed.remove(key).unwrap_or_default();
                target_mask = Mask::new(&target_key, target_value, None, parts_of(&target_key));
                source_mask = Mask::new(&source_key, source_value, target_value, parts_of(&source_key));
            }

            for row in &compared.rows {
                budget(compared.key.len())?;
                // Returns one side's part of the row, with its secrets masked. If the `old` part is given, the
                // placeholder of a secret also says whether the secret has changed.
                let masked_part = |part: &Option<Bytes>, mask: &Option<Mask<'_>>, old: Option<&[u8]>| {
                    let part = part.as_ref()?;
                    let masked = mask.as_ref().and_then(|mask| mask.apply(&row.path, part, old));
                    Some(Base64(
                        masked.map_or(part.clone(), |masked| masked.to_json().into()),
                    ))
                };
                let skipped = row.skipped.map(|SkipReason(name, _)| match name {
                    "sealed" => reason_if_sealed,
                    other => other,
                });
                rows.push(json!({
                    "id": self.row_id(compared, row),
                    "key": Base64(compared.key.clone()),
                    "name": Base64(row.name(self.relative_name(compared))),
                    "before": masked_part(&row.before, &target_mask, None),
                    "after": masked_part(&row.after, &source_mask, row.before.as_deref()),
                    "skipped": skipped,
                }));
            }
        }

        Ok(json!({
            "source": Base64(self.source.clone()),
            "target": Base64(self.target.clone()),
            "revision": revision.to_string(),
            "rows": rows,
            "warnings": comparison.warnings,
        }))
    }

    /// Returns the answer with the writes that promote the `selected` rows.
    fn writes(&self, mut comparison: Comparison, mut selected: HashSet<String>) -> Result<Value, Error> {
        // Keep only the selected rows, and take each id out of `selected` as it is found. The rows are moved out
        // meanwhile, because `row_id` borrows the key.
        for compared in &mut comparison.keys {
            let mut rows = std::mem::take(&mut compared.rows);
            rows.retain(|row| row.skipped.is_none() && selected.remove(&self.row_id(compared, row)));
            compared.rows = rows;
        }
        // An id that is left over belongs to a row whose key has been written since.
        if !selected.is_empty() {
            return Err(Error::Invalid(
                "a selected value has just changed; check it, and select it again".to_owned(),
            ));
        }

        let budget = new_budget();
        let mut writes = Vec::new();
        for compared in comparison.changed() {
            writes.push(json!({
                "key": Base64(compared.key.clone()),
                "value": compared.merged(&budget)?.map(|value| Base64(value.into())),
                "base": self.stored.get(&compared.key).map(|kv| Base64(kv.value.clone())),
                "revision": compared.revision.to_string(),
            }));
        }

        // The page gets the revisions of the outer keys too, because those lists must not change before the write.
        let lists = comparison.lists.into_iter();
        let lists = Vec::from_iter(lists.map(|(key, revision)| (Base64(key), revision.to_string())));
        Ok(json!({ "writes": writes, "lists": lists }))
    }
}

/// Returns the reason that the page shows if a row is skipped for being encrypted, or `None` if the key gets no rows.
///
/// The comparison itself always says "sealed". The reason is more exact if either value is *managed*, which means that
/// it is a secret variable of an environment.
fn secret_skip_reason(target_value: Option<&[u8]>, source_value: Option<&[u8]>) -> Option<&'static str> {
    // For each side, `None` is a missing key, `Some(true)` a secret variable, and `Some(false)` any other value.
    match (target_value.map(is_managed), source_value.map(is_managed)) {
        // Each environment has its own encryption key, so two secrets always differ.
        (Some(true), Some(true)) => None,
        (None, Some(true)) => Some("missing_secret"),
        (Some(true), None) => Some("own_variable"),
        (Some(true), Some(false)) | (Some(false), Some(true)) => Some("variable"),
        (None | Some(false), None | Some(false)) => Some("sealed"),
    }
}

/// Hides the secrets in the rows of one side's value. A field is masked within its whole document, because the names
/// around it tell whether it is a secret.
struct Mask<'a> {
    key: &'a [u8],
    sealed: SealedParts,
    masked_document: Document,
}

impl<'a> Mask<'a> {
    /// Masks the whole `value`. `old` is the value that it would replace, if any. Returns `None` if there is no value,
    /// or nothing to hide in it.
    fn new(key: &'a [u8], value: Option<&[u8]>, old: Option<&[u8]>, sealed: SealedParts) -> Option<Mask<'a>> {
        let masked_document = hide_likely_secrets(key, value?, old, &sealed)?;
        Some(Mask {
            key,
            sealed,
            masked_document,
        })
    }

    /// Returns the masked form of the `part` at a path, or `None` if the part can be shown as it is.
    fn apply(&self, path: &[String], part: &[u8], old: Option<&[u8]>) -> Option<Document> {
        // A row without a path may have only some fields of a feature flag, so it is masked on its own.
        if path.is_empty() {
            return hide_likely_secrets(self.key, part, old, &self.sealed);
        }
        // The path is missing from the masked document if one of its parents is hidden.
        let masked_part = value_at(Some(&self.masked_document), path);
        let is_changed = false;
        Some(
            masked_part
                .cloned()
                .unwrap_or_else(|| hidden_placeholder(is_changed)),
        )
    }
}
