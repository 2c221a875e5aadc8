//! Reads what the rules must know of the store before they can warn about a write.
//!
//! The rules themselves perform no I/O. [`StoreBeforeWrite::read`] fetches the written keys, the related keys and the
//! schemas for them, in few requests, and leaves out whatever the writer may not read.
//!
//! Keys are related through dot notation: readers take `/a.b` for the path `b` in the JSON document `/a`, unless a key
//! `/a.b` exists. So a write of either key needs to know about the other. `/a.b` is called a dotted key here.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cfgstore_client::Timeline;
use cfgstore_client::environment::{Declaration, Name};
use cfgstore_client::paths::name::is_document;
use cfgstore_client::paths::{json, path};
use cfgstore_client::seal::Keyring;
use cfgstore_client::variables::php::successor;
use cfgstore_common::Pattern;
use cfgstore_proto::cfgstore::v1::IdentityResponse;
use cfgstore_proto::etcdserverpb::{RangeRequest, RangeResponse};
use cfgstore_proto::mvccpb::KeyValue;
use futures_util::future::{try_join, try_join_all};
use serde_json::value::RawValue;

use crate::argument::ExpectedType;
use crate::change::{PlannedWrite, decrypt_if_sealed};
use crate::forgotten_env::{environment_to_read, intended_variable};
use crate::laravel;
use crate::types::is_label;
use crate::value_type::{ValueType, declared_types};
use crate::variables::parent_document_key;

/// Up to this many keys are read one by one. This is also the number of reads that run at the same time.
const MAX_SINGLE_READS: usize = 16;
/// A larger number of keys is read as one range, unless more than this many other keys lie between them.
const MAX_UNRELATED_KEYS: usize = 1000;
/// For a written document `/a`, at most this many keys such as `/a.b` are listed.
const MAX_DOTTED_KEYS: i64 = 100;

/// The store as the writer sees it. A read that the writer may not make, or that the server lacks, gives `None`.
pub trait WriterStore {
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
pub struct StoreBeforeWrite {
    /// The stored entries of the written keys and of the related ones. A dotted key that was only listed has an empty
    /// value.
    pub(crate) stored: BTreeMap<Bytes, KeyValue>,
    /// The JSON schemas, each with the pattern of the keys that it applies to. They are read only if a rule needs them.
    pub(crate) schemas: Vec<(Pattern, Bytes)>,
    /// The predicted values of the written keys that a scheduled change set (a stored proposal) is going to change. The
    /// caller fills in this field and the following ones.
    pub timelines: Vec<Timeline>,
    /// The temporary values that the writes would copy. Each is the id of the change set that has set the value until a
    /// scheduled end, with one of its keys.
    pub temporary: Vec<(i64, Bytes)>,
    /// Whether the writes are a proposal, which somebody else reviews.
    pub is_change_set: bool,
}

impl StoreBeforeWrite {
    /// Reads the keys at a revision, or the present ones for 0.
    pub async fn read<S: WriterStore>(
        store: &S,
        writes: &[PlannedWrite],
        revision: i64,
    ) -> Result<StoreBeforeWrite, S::Error> {
        // A permitted write must not leave a refusal in the audit log, so forbidden reads are not even tried.
        let identity = store.identity().await?;
        let mut before = StoreBeforeWrite::default();
        let mut requests = Vec::new();

        // Puts and deletions are read apart, because the two sides of a move may lie far from each other.
        for is_put in [true, false] {
            let group = Vec::from_iter(writes.iter().filter(|write| write.value.is_some() == is_put));
            let mut keys = BTreeSet::from_iter(group.iter().map(|write| &write.key[..]));
            // A put of `/a.b` may shadow a path in `/a`, so that key is read too.
            if is_put {
                for write in &group {
                    keys.extend(split_into_key_and_path(&write.key).map(|(document, _)| document));
                }
            }

            if let Some(response) = read_as_one_range(store, identity.as_ref(), &keys, revision).await? {
                before.add(response);
                continue;
            }
            requests.extend(keys.into_iter().map(|key| request_for_key(key, revision)));
            requests.extend(
                group
                    .iter()
                    .filter_map(|write| request_for_dotted_keys(write, revision)),
            );
        }
        requests.extend(requests_for_variables(writes, revision));

        requests.retain(|request| may_read(identity.as_ref(), request));
        // A key may be both listed and read. The listings come first, so that the entry with the value replaces theirs.
        requests.sort_by_key(|request| !request.keys_only);
        for batch in requests.chunks(MAX_SINGLE_READS) {
            let reads = Vec::from_iter(batch.iter().map(|request| store.range(request.clone())));
            for response in try_join_all(reads).await?.into_iter().flatten() {
                before.add(response);
            }
        }

        if writes.iter().any(|write| before.needs_schemas(write)) {
            before.set_schemas(store.schemas().await?);
        }
        Ok(before)
    }

    /// Returns whether a rule may need the schemas for this write. That is so if an existing value may become a float
    /// (the new one contains a dot), or if the key is a dotted key.
    fn needs_schemas(&self, write: &PlannedWrite) -> bool {
        let may_get_float = self.stored.contains_key(&write.key)
            && write.value.as_ref().is_some_and(|value| value.contains(&b'.'));
        may_get_float || split_into_key_and_path(&write.key).next().is_some()
    }

    fn set_schemas(&mut self, bindings: Option<Vec<(String, Bytes)>>) {
        let bindings = bindings.into_iter().flatten();
        self.schemas = bindings
            .filter_map(|(pattern, schema)| Some((Pattern::parse(&pattern).ok()?, schema)))
            .collect();
    }

    pub(crate) fn schemas_of(&self, key: &[u8]) -> Vec<serde_json::Value> {
        let bound = self.schemas.iter().filter(|(pattern, _)| pattern.matches(key));
        bound
            .filter_map(|(_, schema)| serde_json::from_slice(schema).ok())
            .collect()
    }

    /// Returns the type of a key, or else of a field in the nearest document.
    fn expected_type(&self, name: &[u8], keyring: Option<&Keyring>) -> ExpectedType {
        let plaintext = |key: &[u8]| decrypt_if_sealed(key, self.value(key)?, keyring);
        if self.value(name).is_none()
            && let Some((key, path)) = path::documents(name).find(|(key, _)| self.value(key).is_some())
            && let Some(document) = plaintext(key).filter(|value| is_document(value))
        {
            return ExpectedType {
                present: type_at(&document, path),
                is_label: is_label(&String::from_utf8_lossy(name)),
                declared: declared_types(&self.schemas_of(key), Some(path)),
            };
        }

        // A variable is text, even if it is stored in the wrapper of a secret or a template.
        let is_variable = Name::of_key(name)
            .is_some_and(|(environment, variable)| !variable.is_empty() && self.is_declared(&environment));
        let present = if is_variable {
            Some(ValueType::String)
        } else {
            plaintext(name).map(|value| ValueType::of_stored(&value))
        };
        ExpectedType {
            present,
            declared: declared_types(&self.schemas_of(name), None),
            is_label: is_label(&String::from_utf8_lossy(name)),
        }
    }

    fn add(&mut self, response: RangeResponse) {
        self.stored
            .extend(response.kvs.into_iter().map(|kv| (kv.key.clone(), kv)));
    }

    /// Returns whether the environment exists. Its declaration is the value of its folder.
    pub(crate) fn is_declared(&self, environment: &Name) -> bool {
        self.value(environment.folder().as_bytes())
            .is_some_and(|value| Declaration::parse(value).is_some())
    }

    pub(crate) fn value(&self, key: &[u8]) -> Option<&Bytes> {
        self.stored.get(key).map(|kv| &kv.value)
    }
}

/// Returns the type of a field. A new item of a list takes the type that the other items share.
fn type_at(document: &[u8], path: &[u8]) -> Option<ValueType> {
    if let Some(field) = json::find(document, path) {
        return Some(ValueType::of_stored(field));
    }
    let list = path::parent(path).map_or(Some(document), |parent| json::find(document, parent))?;
    let items: Vec<&RawValue> = serde_json::from_slice(list).ok()?;
    let mut types = items
        .iter()
        .map(|item| ValueType::of_stored(item.get().as_bytes()));
    let first = types.next()?;
    types.all(|other| other == first).then_some(first)
}

/// Reads the type of a key or a field, which says how an argument for it is read.
///
/// # Errors
/// Fails if the store cannot be reached.
pub async fn read_expected_type<S: WriterStore>(
    store: &S,
    name: &[u8],
    keyring: Option<&Keyring>,
) -> Result<ExpectedType, S::Error> {
    let (identity, schemas) = try_join(store.identity(), store.schemas()).await?;
    let mut before = StoreBeforeWrite::default();
    before.set_schemas(schemas);

    let declaration = Name::of_key(name).map(|(environment, _)| environment.folder());
    let mut keys = vec![name];
    keys.extend(path::documents(name).map(|(document, _)| document));
    keys.extend(declaration.as_ref().map(String::as_bytes));
    let requests = keys.into_iter().map(|key| request_for_key(key, 0));
    let permitted = requests.filter(|request| may_read(identity.as_ref(), request));
    let reads = Vec::from_iter(permitted.map(|request| store.range(request)));
    for response in try_join_all(reads).await?.into_iter().flatten() {
        before.add(response);
    }
    Ok(before.expected_type(name, keyring))
}

/// Reads many keys with a single request. Returns `None` if they are few, or if the range is too large or forbidden.
async fn read_as_one_range<S: WriterStore>(
    store: &S,
    identity: Option<&IdentityResponse>,
    keys: &BTreeSet<&[u8]>,
    revision: i64,
) -> Result<Option<RangeResponse>, S::Error> {
    let (Some(first), Some(last)) = (keys.first(), keys.last()) else {
        return Ok(None);
    };
    if keys.len() <= MAX_SINGLE_READS {
        return Ok(None);
    }

    let limit = (keys.len() + MAX_UNRELATED_KEYS) as i64;
    let span = RangeRequest {
        range_end: end_of_dotted_keys(last),
        limit,
        ..request_for_key(first, revision)
    };
    if !may_read(identity, &span) {
        return Ok(None);
    }

    // The keys are counted first, so that a range with too many unrelated keys is not transferred.
    let count = RangeRequest {
        count_only: true,
        ..span.clone()
    };
    let is_small = store
        .range(count)
        .await?
        .is_some_and(|response| response.count <= limit);
    if !is_small {
        return Ok(None);
    }
    store.range(span).await
}

fn request_for_key(key: &[u8], revision: i64) -> RangeRequest {
    RangeRequest {
        key: Bytes::copy_from_slice(key),
        revision,
        ..RangeRequest::default()
    }
}

/// If a document is written to `/a`, lists the keys such as `/a.b`, which would hide its paths from readers.
fn request_for_dotted_keys(write: &PlannedWrite, revision: i64) -> Option<RangeRequest> {
    if !matches!(write.value.as_deref()?.trim_ascii_start(), [b'{' | b'[', ..]) {
        return None;
    }
    let start = [&write.key, &b"."[..]].concat();
    Some(RangeRequest {
        range_end: end_of_dotted_keys(&write.key),
        keys_only: true,
        limit: MAX_DOTTED_KEYS,
        ..request_for_key(&start, revision)
    })
}

/// Returns the first key after all that continue `key` with a dot. The slash follows the dot in ASCII.
fn end_of_dotted_keys(key: &[u8]) -> Bytes {
    Bytes::from([key, b"/"].concat())
}

/// Returns the reads for the rules about variables: the declarations of environments, the documents of variables
/// above the written keys, Laravel's related variables, and those that a key is named after.
fn requests_for_variables(writes: &[PlannedWrite], revision: i64) -> Vec<RangeRequest> {
    let environments = writes.iter().filter_map(related_environment);
    let folders = BTreeSet::from_iter(environments.map(|environment| environment.folder()));
    let documents_above = BTreeSet::from_iter(writes.iter().filter_map(parent_document_key));
    let intended = writes.iter().filter_map(intended_variable);
    let intended_keys = intended.map(|(environment, name)| environment.key(name));
    let variables = writes.iter().flat_map(laravel::needed_keys).chain(intended_keys);

    let mut requests = Vec::new();
    requests.extend(
        folders
            .iter()
            .map(|folder| request_for_key(folder.as_bytes(), revision)),
    );
    requests.extend(
        documents_above
            .into_iter()
            .map(|key| request_for_key(key, revision)),
    );
    requests.extend(variables.map(|key| request_for_key(key.as_bytes(), revision)));
    requests
}

/// Returns the environment (a folder with a key for each variable) whose existence matters for a write. It is `shop`
/// for each of these: its variable `/shop/env/NAME`, its older form `/shop/env`, and a key `shop` that gets
/// `NAME=value`.
fn related_environment(write: &PlannedWrite) -> Option<Name> {
    if let Some((environment, _)) = Name::of_key(&write.key) {
        return Some(environment);
    }
    successor(&write.key).or_else(|| environment_to_read(write))
}

/// Returns whether a user's rights cover a read. If the rights are unknown, the read counts as allowed.
pub fn may_read(identity: Option<&IdentityResponse>, read: &RangeRequest) -> bool {
    let Some(identity) = identity else { return true };
    if identity.root {
        return true;
    }
    identity.readable.iter().any(|range| match &range.range_end[..] {
        // As in etcd, an empty end stands for a single key, and a zero byte for no upper bound.
        [] => read.key == range.key && read.range_end.is_empty(),
        [0] => read.key >= range.key,
        end => read.key >= range.key && read.key[..] < *end && read.range_end[..] <= *end,
    })
}

/// Returns each way to split `name` into a key of the same folder and a path in that key's document, the longest key
/// first. For `/a.b.c`, these are `/a.b` with `c`, and `/a` with `b.c`.
pub fn split_into_key_and_path(name: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    path::documents(name).take_while(|(key, path)| !path.contains(&b'/') && !key.ends_with(b"/"))
}
