//! Suggests a similar name for a missing one, as in "did you mean …?", for the message of the exception. It runs only
//! for a read that throws. `layers` are the client's key prefixes, which the script's names do not include.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use cfgstore_client::browse::Suggestions;
use cfgstore_client::paths::path;
use cfgstore_common::{closest_spelling, prefix_range_end};
use cfgstore_local::variable::name_in_environment;
use cfgstore_mirror::Snapshot;
use ext_php_rs::types::Zval;

use crate::engine::zval;

/// The most names that one listing returns. It is less than in `cfgctl`, because a program may catch the exception and
/// go on.
const PAGE_NAMES: u32 = 128;
const MAX_FIELDS: usize = 1_024;

/// Returns advice for a name that is neither a key nor a path in one.
pub fn for_key(snapshot: &Snapshot, layers: &[Vec<u8>], name: &[u8]) -> Option<String> {
    // The script may have included the client's prefix in the name by mistake, so the search leaves it out.
    let mut prefixes = layers.iter().filter(|layer| !layer.is_empty());
    let without_prefix = prefixes.find_map(|layer| name.strip_prefix(&layer[..]));
    let wanted = str::from_utf8(without_prefix.unwrap_or(name)).ok()?;

    // If the client's prefix has no keys at all, the mistake is more likely in that prefix.
    if list_names(snapshot, layers, "", 1).is_empty() {
        let whole_store = [Vec::new()];
        let meant = find_similar(snapshot, &whole_store, str::from_utf8(&layers[0]).ok()?)?;
        return meant
            .ends_with('/')
            .then(|| format!("did you mean the prefix {meant:?}?"));
    }

    if let Some(variable) = name_in_environment(wanted.as_bytes())
        && list_names(snapshot, layers, &variable, 1).contains(&variable)
    {
        return Some(format!("did you mean the variable {variable:?}?"));
    }

    let meant = find_similar(snapshot, layers, wanted).filter(|meant| meant.as_bytes() != name)?;
    if meant.ends_with('/') {
        Some(format!("{meant:?} is a prefix, whose keys all() and tree() read"))
    } else {
        Some(format!("did you mean {meant:?}?"))
    }
}

/// Returns advice for a path that `document`, the value of `key`, lacks.
pub fn for_path(key: &[u8], document: &Zval, path: &[u8]) -> Option<String> {
    let mut meant = str::from_utf8(key).ok()?.to_owned();
    // Readers get a document with a syntax error as a string.
    if let Some([b'{' | b'[', ..]) = zval::as_string(document).map(|text| zval::bytes(text).trim_ascii()) {
        return Some(format!(
            "{meant:?} holds a string: check that it was stored as valid JSON"
        ));
    }

    // Follow the path, and replace each missing field by the closest one that exists.
    let mut value = document;
    for segment in path::segments(path) {
        let array = zval::as_array(value)?;
        let mut field = str::from_utf8(&segment).ok()?;
        if zval::find(array, &segment).is_none() {
            let fields = zval::entries(array).take(MAX_FIELDS);
            field = closest_spelling(field, fields.filter_map(|(field, _)| str::from_utf8(field?).ok()))?;
        }
        value = zval::find(array, field.as_bytes())?;
        meant.extend([".", &field.replace('\\', r"\\").replace('.', r"\.")]);
    }
    Some(format!("did you mean {meant:?}?"))
}

/// Returns an existing key or prefix that resembles `name`.
fn find_similar(snapshot: &Snapshot, layers: &[Vec<u8>], name: &str) -> Option<String> {
    let list = async |prefix: &str, limit| Some(list_names(snapshot, layers, prefix, limit));
    let mut suggestions = Suggestions::new(PAGE_NAMES, list);
    // The search is asynchronous, but a listing of a snapshot never waits, so one poll completes it.
    match pin!(suggestions.similar(name)).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(found) => found,
        Poll::Pending => None,
    }
}

/// Returns the first readable keys and folders that begin with `prefix` in any layer, without their layer.
fn list_names(snapshot: &Snapshot, layers: &[Vec<u8>], prefix: &str, limit: u32) -> Vec<String> {
    let mut names = Vec::new();
    for layer in layers {
        let start = [layer, prefix.as_bytes()].concat();
        let mut from = start.clone();
        for _ in 0..limit {
            let next = snapshot.first_key_from(&from).ok().flatten();
            let Some(key) = next.filter(|key| key.starts_with(&start)) else {
                break;
            };
            let slash = key[start.len()..].iter().position(|byte| *byte == b'/');
            let name = slash.map_or(key, |position| &key[..=start.len() + position]);
            // All keys of a folder are skipped at once.
            from = match slash {
                Some(_) => prefix_range_end(name).into(),
                None => [key, b"\0"].concat(),
            };
            if snapshot.covers(key) {
                names.extend(str::from_utf8(&name[layer.len()..]).map(str::to_owned));
            }
        }
    }
    names.sort_unstable();
    names.dedup();
    names.truncate(limit as usize);
    names
}
