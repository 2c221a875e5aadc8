//! Converts between a file and its record, which says what the file held when it was last applied.
//!
//! A record holds no secret. In the place of each, it names a revision at which the key had the same value. If that
//! revision is gone, the secret is unknown, and a difference between the file and the store is a conflict there.
//!
//! A *field* is a value that a merge does not divide: anything but an object with members.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Client, Error, KeyDifference, Range};
use cfgstore_common::redacted::is_placeholder;
use cfgstore_documents::Value;
use cfgstore_flags::unfold_flag;
use cfgstore_promotion::{is_same_value, value_at};
use cfgstore_proto::cfgstore::v1::{AppliedFile, SecretReference};

use crate::input::is_json;
use crate::print::secrets::mask_for_log;
use crate::steps::check::ok_unless_outage;

/// Stands for the revision in which a record is stored.
pub const THIS_REVISION: i64 = 0;
const UNKNOWN_REVISION: i64 = -1;
/// Takes the place of an unknown secret, so that both the file and the store differ from it.
const UNKNOWN_SECRET: &str = "\0unknown";

/// The value of a key at a revision.
#[derive(Clone)]
pub struct Version {
    pub revision: i64,
    pub value: Bytes,
}

/// The earlier content of a file, against which its changes are merged.
pub struct Base {
    pub value: Bytes,
    /// Whether all its secrets are known.
    pub is_complete: bool,
    /// The versions of the key that its secrets come from.
    pub versions: Vec<Version>,
}

type Field = (Vec<String>, Value);

/// Returns the record of a file, without its directory. The secrets are looked for in `versions`, in their order.
/// With `hides_all`, the whole file is a secret, including the names of its fields.
pub fn encode(
    client: &Client,
    key: &str,
    file: &Bytes,
    versions: &[Version],
    hides_all: bool,
) -> AppliedFile {
    let mut record = AppliedFile {
        key: Bytes::copy_from_slice(key.as_bytes()),
        ..AppliedFile::default()
    };
    // Nobody can tell whether text or binary data holds a secret.
    if hides_all || !is_json(file) {
        record.secrets = refer_to_all(file, versions);
        return record;
    }

    let written = KeyDifference {
        key: record.key.clone(),
        before: None,
        after: Some(file.clone()),
        unopened: None,
    };
    let masked = mask_for_log(client, b"", &written).after.unwrap_or_default();
    let (Ok(mut document), Ok(masked)) = (Value::of_stored(file), Value::of_stored(&masked)) else {
        record.secrets = refer_to_all(file, versions);
        return record;
    };
    let mut secret_names = SecretNames::new(client);
    let key_name = key.rsplit('/').next().unwrap_or_default();
    if document == masked && !secret_names.contains(key_name) && !secret_names.occur_in(&document) {
        record.content = Some(file.clone());
        return record;
    }

    let stored = Vec::from_iter(versions.iter().map(|version| parse(&version.value)));
    for ((path, value), (_, shown)) in fields(&document).into_iter().zip(fields(&masked)) {
        // A secret's name also covers what is nested below it.
        let mut names = Vec::from_iter([key_name].into_iter().chain(path.iter().map(String::as_str)));
        if !value.is_nested() {
            names.pop();
        }
        let is_in_secret =
            names.iter().any(|name| secret_names.contains(name)) || secret_names.occur_in(&value);
        if value == shown && !is_in_secret {
            continue;
        }
        let found = stored
            .iter()
            .position(|stored| value_at(stored.as_ref(), &path) == Some(&value));
        set_field(&mut document, &path, Value::Null);
        record.secrets.push(SecretReference {
            revision: found.map_or(UNKNOWN_REVISION, |index| versions[index].revision),
            path,
            position: None,
        });
    }
    record.content = Some(document.to_json().into());
    record
}

/// Tells which names stand for a secret, such as `password`.
struct SecretNames<'a> {
    client: &'a Client,
    known: HashMap<String, bool>,
}

impl SecretNames<'_> {
    fn new(client: &Client) -> SecretNames<'_> {
        let known = HashMap::new();
        SecretNames { client, known }
    }

    /// Returns whether any text under this name would be hidden.
    fn contains(&mut self, name: &str) -> bool {
        *self.known.entry(name.to_owned()).or_insert_with(|| {
            let sample = KeyDifference {
                key: Bytes::copy_from_slice(name.as_bytes()),
                before: None,
                after: Some(Bytes::from_static(br#""text""#)),
                unopened: None,
            };
            mask_for_log(self.client, b"", &sample).after != sample.after
        })
    }

    /// Returns whether a value has an object or a list under such a name.
    fn occur_in(&mut self, value: &Value) -> bool {
        match value {
            Value::Object(members) => members
                .iter()
                .any(|(name, member)| member.is_nested() && (self.contains(name) || self.occur_in(member))),
            Value::Array(items) => items.iter().any(|item| self.occur_in(item)),
            _ => false,
        }
    }
}

/// Returns the request to delete a record.
pub fn deletion(record: &AppliedFile) -> AppliedFile {
    AppliedFile {
        key: record.key.clone(),
        directory: record.directory.clone(),
        is_deleted: true,
        ..AppliedFile::default()
    }
}

/// Returns a reference to a whole value.
pub fn whole_value_at(revision: i64) -> SecretReference {
    SecretReference {
        revision,
        ..SecretReference::default()
    }
}

/// Returns references that make up a file without naming anything in it, or none if a field is in no version.
fn refer_to_all(file: &Bytes, versions: &[Version]) -> Vec<SecretReference> {
    let is_file = |version: &&Version| is_same_value(&Some(version.value.clone()), &Some(file.clone()));
    if let Some(version) = versions.iter().find(is_file) {
        return vec![whole_value_at(version.revision)];
    }

    // The earlier ones of `versions` are preferred, so they are inserted last.
    let mut places = HashMap::new();
    for version in versions.iter().rev() {
        let stored = parse(&version.value).map_or_else(Vec::new, |document| fields(&document));
        for (position, (path, value)) in (0..).zip(stored) {
            let reference = SecretReference {
                position: Some(position),
                ..whole_value_at(version.revision)
            };
            places.insert((path, value.to_json()), reference);
        }
    }
    let wanted = parse(file).map_or_else(Vec::new, |document| fields(&document));
    let found = wanted
        .into_iter()
        .map(|(path, value)| places.remove(&(path, value.to_json())));
    found.collect::<Option<_>>().unwrap_or_default()
}

/// Returns the file of a record, or `None` if it cannot be told any more. `live` is the key's present version.
pub async fn decode(
    client: &Client,
    record: &AppliedFile,
    live: Option<&Version>,
) -> Result<Option<Base>, Error> {
    let mut revisions = Vec::from_iter(record.secrets.iter().map(|secret| secret.revision));
    revisions.sort_unstable();
    revisions.dedup();
    let mut versions = Vec::new();
    for revision in revisions.into_iter().rev().filter(|revision| *revision > 0) {
        let value = read_version(client, &record.key, revision, live).await?;
        versions.extend(value.map(|value| Version { revision, value }));
    }

    let file = match &record.content {
        Some(content) => fill_in_secrets(content, &record.secrets, &versions),
        None => assemble(&record.secrets, &versions).map(|value| (value, true)),
    };
    Ok(file.map(|(value, is_complete)| Base {
        value,
        is_complete,
        versions,
    }))
}

/// Returns the value that a key had at a revision. The history and the old revisions have different limits, so either
/// may still have it.
async fn read_version(
    client: &Client,
    key: &[u8],
    revision: i64,
    live: Option<&Version>,
) -> Result<Option<Bytes>, Error> {
    if let Some(live) = live.filter(|live| live.revision <= revision) {
        return Ok(Some(live.value.clone()));
    }
    let value = match ok_unless_outage(client.keys_at(&Range::key(key), revision).await)? {
        Some(mut keys) => keys.pop().map(|key| key.value),
        None => {
            let found = ok_unless_outage(client.range(&Range::key(key).revision(revision)).await)?;
            found.and_then(|mut found| found.kvs.pop()).map(|kv| kv.value)
        }
    };
    Ok(value.filter(|value| !is_placeholder(value)))
}

/// Returns a record's content with its secrets, and whether all of them are known.
fn fill_in_secrets(
    content: &Bytes,
    secrets: &[SecretReference],
    versions: &[Version],
) -> Option<(Bytes, bool)> {
    if secrets.is_empty() {
        return Some((content.clone(), true));
    }
    let stored: HashMap<_, _> = versions
        .iter()
        .filter_map(|version| Some((version.revision, parse(&version.value)?)))
        .collect();
    let mut document = Value::of_stored(content).ok()?;
    let mut is_complete = true;
    for secret in secrets {
        let value = value_at(stored.get(&secret.revision), &secret.path).cloned();
        is_complete &= value.is_some();
        let value = value.unwrap_or_else(|| Value::String(UNKNOWN_SECRET.to_owned()));
        set_field(&mut document, &secret.path, value);
    }
    Some((document.to_json().into(), is_complete))
}

/// The inverse of [`refer_to_all`].
fn assemble(secrets: &[SecretReference], versions: &[Version]) -> Option<Bytes> {
    let first = secrets.first()?;
    if first.position.is_none() {
        let version = versions
            .iter()
            .find(|version| version.revision == first.revision)?;
        return Some(version.value.clone());
    }

    let stored: HashMap<_, _> = versions
        .iter()
        .filter_map(|version| Some((version.revision, fields(&parse(&version.value)?))))
        .collect();
    let mut document = Value::Null;
    for secret in secrets {
        let (path, value) = stored.get(&secret.revision)?.get(secret.position? as usize)?;
        set_field(&mut document, path, value.clone());
    }
    Some(document.to_json().into())
}

/// Returns whether a change from `live` to `next` gives a field a value that it has in one of the `earlier` versions.
pub fn restores_field(live: &[u8], next: &[u8], earlier: &[Bytes]) -> bool {
    let (Some(live), Some(next)) = (parse(live), parse(next)) else {
        return earlier.iter().any(|version| version == next);
    };
    let earlier = Vec::from_iter(earlier.iter().filter_map(|version| parse(version)));
    fields(&live).into_iter().chain(fields(&next)).any(|(path, _)| {
        let value = value_at(Some(&next), &path);
        value != value_at(Some(&live), &path) && earlier.iter().any(|old| value_at(Some(old), &path) == value)
    })
}

/// Parses a value unless it is encrypted. A flag that is off has its rule in place, as its file has.
fn parse(value: &[u8]) -> Option<Value> {
    if is_envelope(value) {
        return None;
    }
    Value::of_stored(&unfold_flag(value)).ok()
}

/// Returns the fields of a document in their order, each with its path.
fn fields(document: &Value) -> Vec<Field> {
    let members = match document {
        Value::Object(members) if !members.is_empty() => members,
        _ => return vec![(Vec::new(), document.clone())],
    };
    let mut found = Vec::new();
    for (name, member) in members {
        for (mut path, value) in fields(member) {
            path.insert(0, name.clone());
            found.push((path, value));
        }
    }
    found
}

/// Sets a field, and creates the objects that lead to it.
fn set_field(document: &mut Value, path: &[String], value: Value) {
    let Some((name, rest)) = path.split_first() else {
        *document = value;
        return;
    };
    let Value::Object(members) = document else {
        *document = Value::Object(Vec::new());
        return set_field(document, path, value);
    };
    let index = members.iter().position(|(other, _)| other == name);
    let index = index.unwrap_or_else(|| {
        members.push((name.clone(), Value::Null));
        members.len() - 1
    });
    set_field(&mut members[index].1, rest, value);
}
