//! The reads of all keys with a prefix, as a list or as a tree.
//!
//! The variables of environments are left out, unless the prefix reaches into their names. With layers, each key has
//! the value that a read of its name gives.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_client::environment::{MAX_VARIABLES, without_variables};
use cfgstore_client::paths::{Place, TreePlaces, tree};
use cfgstore_client::{Error, ErrorKind, KeyValue, Range, RangeResult, Result, cause, on_spare_stack};
use cfgstore_mirror::KeyPrefix;

use super::layered::LayeredReads;
use super::lookup::{LayerEntry, Lookup, unless_denied};
use super::{ReadGuard, Store};
use crate::variable::{check_opened, is_wrapper};

#[derive(Clone, Copy, PartialEq)]
enum Shape {
    Flat,
    Tree,
}

/// The entries of each key, in the order of the layers.
type EntriesByKey = BTreeMap<Bytes, Vec<LayerEntry>>;

impl Store {
    /// Returns the keys of all layers that begin with `prefix`, in ascending order and at one revision. A value that
    /// cannot be decrypted has an error in `unopened`.
    ///
    /// A `limit` of 0 means no limit. Unless the result comes from one request, `count` is the number of keys
    /// returned.
    pub fn range(&self, guard: &ReadGuard, prefix: &[u8], limit: u32) -> Result<RangeResult> {
        self.list(guard, prefix, limit, Shape::Flat)
    }

    /// Like [`Store::range`], but asks the server for the keys at a revision, and resolves no variable.
    pub fn range_at(&self, revision: i64, prefix: &[u8], limit: u32) -> Result<RangeResult> {
        let read = |layer: &KeyPrefix, prefix: &[u8], limit| {
            range_without_variables(limit, |limit| {
                let range = |start: &[u8]| Range::prefix(start).limit(limit).revision(revision);
                self.shared.server_range(layer, prefix, range)
            })
        };
        let (mut all, entries) = self.combined_range(prefix, limit, Shape::Flat, read)?;
        for LayerEntry { layer, mut kv } in entries {
            if kv.unopened.is_none() && !self.shared.keeps_wrappers {
                let refusal = check_opened(&kv.key, &kv.value).err().or_else(|| {
                    is_wrapper(&self.shared.full_key(layer, &kv.key), &kv.value).then(old_template_error)
                });
                kv.unopened = refusal.map(Box::new);
            }
            all.kvs.push(kv);
        }
        Ok(all)
    }

    /// Like [`Store::range`], without the keys whose place in a tree is filled by a document of an earlier layer.
    pub fn tree_entries(&self, guard: &ReadGuard, prefix: &[u8]) -> Result<RangeResult> {
        self.list(guard, prefix, 0, Shape::Tree)
    }

    /// Returns the keys that begin with `prefix` as one JSON object, nested at their slashes, and its revision.
    pub fn tree(&self, guard: &ReadGuard, prefix: &[u8]) -> Result<(String, i64)> {
        let found = self.tree_entries(guard, prefix)?;
        if let Some(error) = found.kvs.iter().find_map(|kv| kv.unopened.as_deref()) {
            return Err(error.clone());
        }
        let entries = found
            .kvs
            .iter()
            .map(|kv| (&kv.key[prefix.len()..], &kv.value[..]));
        Ok((on_spare_stack(|| tree::to_json(entries))?, found.revision))
    }

    fn list(&self, guard: &ReadGuard, prefix: &[u8], limit: u32, shape: Shape) -> Result<RangeResult> {
        let mut lookup = Lookup::new(self, guard);
        let read = |layer: &KeyPrefix, prefix: &[u8], limit| lookup.read_range_in_layer(layer, prefix, limit);
        let (mut all, entries) = self.combined_range(prefix, limit, shape, read)?;
        for entry in entries {
            let mut kv = entry.kv.clone();
            if kv.unopened.is_none() {
                match lookup.unwrap(entry) {
                    Ok(found) => kv = found.kv,
                    Err(error) if error.kind == ErrorKind::Sealed => kv.unopened = Some(Box::new(error)),
                    Err(error) => return Err(error),
                }
            }
            all.kvs.push(kv);
        }
        if !guard.0.skips_journal {
            self.note_listing(prefix, &all);
        }
        Ok(all)
    }

    /// Calls `read` for each layer, and combines the keys with the same name. They are returned beside the result,
    /// whose `kvs` are empty.
    fn combined_range(
        &self,
        prefix: &[u8],
        limit: u32,
        shape: Shape,
        mut read: impl FnMut(&KeyPrefix, &[u8], u32) -> Result<RangeResult>,
    ) -> Result<(RangeResult, Vec<LayerEntry>)> {
        let of_layer = |layer, kvs: Vec<KeyValue>| kvs.into_iter().map(move |kv| LayerEntry { layer, kv });
        let mut all = read(&self.shared.first_layer, prefix, limit)?;
        let mut entries = Vec::from_iter(of_layer(0, std::mem::take(&mut all.kvs)));
        let Some(layered) = &self.shared.layered else {
            return Ok((all, entries));
        };
        for (index, layer) in layered.later.iter().enumerate() {
            let found = read(layer, prefix, limit)?;
            all.more |= found.more;
            entries.extend(of_layer(index + 1, found.kvs));
        }

        // A document sorts before the keys that are named like its fields. It may even be shorter than the prefix.
        let with_any_field = [prefix, b"_"].concat();
        for place in Place::of_name(&with_any_field).iter().skip(1) {
            for (index, layer) in self.shared.layers().enumerate() {
                let first = unless_denied(read(layer, place.key, 1).map(|mut found| found.kvs.pop()))?;
                let document = first.filter(|kv| kv.key == place.key);
                entries.extend(document.map(|kv| LayerEntry { layer: index, kv }));
            }
        }
        let mut by_key = EntriesByKey::new();
        for entry in entries {
            by_key.entry(entry.kv.key.clone()).or_default().push(entry);
        }

        let listed = || {
            by_key
                .keys()
                .map(|key| &key[..])
                .filter(|key| key.starts_with(prefix))
        };
        let splits_dots = false;
        let tree = (shape == Shape::Tree).then(|| TreePlaces::new(listed(), prefix.len(), splits_dots));
        let mut keys = listed();
        let mut entries = Vec::new();
        for key in keys.by_ref().take(max_keys(limit)) {
            let places = tree
                .as_ref()
                .map_or_else(|| Place::of_name(key), |tree| tree.of_key(key));
            entries.extend(listed_entry(layered, &by_key, &places));
        }
        all.more |= keys.next().is_some();
        all.count = entries.len() as i64;
        Ok((all, entries))
    }
}

/// Returns the entry that a listing has for the key of the first place.
fn listed_entry(layered: &LayeredReads, by_key: &EntriesByKey, places: &[Place]) -> Option<LayerEntry> {
    let own = &by_key[places[0].key];
    if !places[1..].iter().any(|place| by_key.contains_key(place.key)) {
        let may_cache = false;
        return layered.combine_entries(own.clone(), may_cache);
    }

    let entry_of = |layer, key: &[u8]| by_key.get(key)?.iter().find(|entry| entry.layer == layer);
    let decision = layered.layers.decide(places, |layer, place| {
        let entry = entry_of(layer, place.key);
        entry
            .map(|entry| layered.value_for_decision(entry, place))
            .transpose()
    });
    let mut entry = own[0].clone();
    match decision {
        Ok(decision) => {
            let decision = decision.filter(|decision| !decision.is_shown_by_other_key)?;
            entry = entry_of(decision.layer, decision.key)?.clone();
            entry.kv.key = own[0].kv.key.clone();
            entry.kv.value = decision.value.into();
        }
        Err(error) => entry.kv.unopened = Some(Box::new(error)),
    }
    Some(entry)
}

fn old_template_error() -> Error {
    let message = cause!("the references of a variable are not resolved at an earlier revision")
        .hint("read the present one");
    Error::new(ErrorKind::Unsupported, message)
}

impl Lookup<'_> {
    /// Reads the keys with a prefix in one layer. It asks the server whenever the mirror cannot answer: if that lacks
    /// the range or the revision, or is damaged.
    fn read_range_in_layer(&mut self, layer: &KeyPrefix, prefix: &[u8], limit: u32) -> Result<RangeResult> {
        let ask_server = |lookup: &mut Self| {
            range_without_variables(limit, |limit| {
                let mut found =
                    lookup.ask_server(layer, prefix, |start| Range::prefix(start).limit(limit))?;
                if let Some(held) = lookup.held_variables(layer, prefix, found.cluster_id)? {
                    found.count = held.len() as i64;
                    found.more = false;
                    found.kvs = held;
                }
                Ok(found)
            })
        };
        let start = [layer.bytes(), prefix].concat();
        let Some(snapshot) = self.guard.covering(&start) else {
            return ask_server(self);
        };
        if !self.try_use_mirror() {
            return ask_server(self);
        }
        let Ok(released) = self.store.range_with_candidates(self.guard, &start) else {
            return ask_server(self);
        };

        // The entries come from a release if it has keys in this range, and otherwise straight from the snapshot.
        let stored = released.is_none().then(|| snapshot.iter_prefix(&start));
        let stored_entries = stored.into_iter().flatten();
        let released_entries = released.into_iter().flatten().map(Ok);
        let all_entries = stored_entries.chain(released_entries);
        let mut is_not_variable = without_variables();
        let mut entries = all_entries.filter(|entry| match entry {
            Ok(entry) => is_not_variable(entry.key, entry.value),
            Err(_damaged) => true,
        });

        let mut kvs = Vec::new();
        for entry in entries.by_ref().take(max_keys(limit)) {
            match entry {
                Ok(entry) => kvs.push(self.copy_entry(layer, &entry)?),
                Err(_damaged) => return ask_server(self),
            }
        }
        Ok(RangeResult {
            count: kvs.len() as i64,
            kvs,
            more: entries.next().is_some(),
            revision: snapshot.revision(),
            cluster_id: snapshot.cluster_id(),
        })
    }
}

/// Converts a limit, in which 0 stands for none, into a number of keys.
fn max_keys(limit: u32) -> usize {
    if limit == 0 { usize::MAX } else { limit as usize }
}

/// Requests a range without the variables of environments, which must not use up the `limit`.
fn range_without_variables(
    limit: u32,
    mut request: impl FnMut(u32) -> Result<RangeResult>,
) -> Result<RangeResult> {
    let mut asked = limit;
    loop {
        let mut found = request(asked)?;
        let mut is_not_variable = without_variables();
        let skipped = found
            .kvs
            .extract_if(.., |kv| !is_not_variable(&kv.key, &kv.value))
            .count();
        let has_everything = !found.more || asked == 0;
        let has_enough = skipped == 0 || found.kvs.len() > max_keys(limit);
        if has_everything || has_enough {
            found.count -= skipped as i64;
            found.more |= found.kvs.len() > max_keys(limit);
            found.kvs.truncate(max_keys(limit));
            return Ok(found);
        }

        // Variables have taken the place of wanted keys, so ask for twice as many, and at least for twice the size of
        // an environment. On overflow, 0 asks for all.
        asked = asked.max(MAX_VARIABLES as u32).checked_mul(2).unwrap_or(0);
    }
}
