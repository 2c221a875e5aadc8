//! Protects live edits: what people have changed in the store since `cfgctl apply` last wrote the files there.
//!
//! Normally `apply` only warns before it undoes such an edit. With --base, it knows the earlier version of the files, and
//! merges their changes into the stored values instead.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{ChangeKind, Client, HistoryChange, HistoryQuery, KeyDifference, KeyValue, Range};
use cfgstore_documents::Value;
use cfgstore_promotion::{apply_change, changes_overlap};
use cfgstore_write_warnings::EarlierEdit;

use super::plan::ApplyPlan;
use super::source::SourceFiles;
use super::wording::{ApplyError, print_kept_edits};
use crate::arguments::Apply;
use crate::failure::Failure;
use crate::print::author::author_text;
use crate::steps::check::list_temporary_changes;
use crate::steps::sealed::{Envelopes, require_decrypted};

/// The most keys whose history is read. Each costs a call, so only the most recently changed keys are examined.
const MAX_KEYS: usize = 100;
const MAX_EDITS_PER_KEY: u64 = 20;

/// Returns the latest writes of the keys that the plan changes, for the warning about undone edits. A failed read is
/// ignored, because only that warning depends on it.
pub async fn read_recent_edits(client: &Client, plan: &ApplyPlan<'_>) -> HashMap<Bytes, Vec<EarlierEdit>> {
    let mut changes = Vec::from_iter(&plan.changes);
    changes.sort_by_key(|change| Reverse(change.before.map(|kv| kv.mod_revision)));

    let user = client.identity().await.unwrap_or_default().user;
    let edit = |write: HistoryChange| EarlierEdit {
        revision: write.revision,
        author: author_text(&write.author),
        is_own: is_own_write(&write, &user, client),
        value: (write.kind == ChangeKind::Put).then_some(write.value),
    };

    let mut edits = HashMap::new();
    for change in changes.into_iter().take(MAX_KEYS) {
        let query = HistoryQuery {
            newest_first: true,
            limit: MAX_EDITS_PER_KEY,
            ..HistoryQuery::of(Range::key(&change.key))
        };
        let Ok(found) = client.as_stored().history(&query).await else {
            break;
        };
        edits.insert(change.key.clone(), found.into_iter().map(edit).collect());
    }
    edits
}

/// Returns whether the present `user` has made a write, or `None` if that is unknown. If either user name is missing,
/// the names of the client programs are compared: a write by another program is not the user's own, and a write by the
/// same program could be anybody's.
fn is_own_write(write: &HistoryChange, user: &str, client: &Client) -> Option<bool> {
    if !write.author.user.is_empty() && !user.is_empty() {
        Some(write.author.user == user)
    } else if write.author.client != client.options().client_name {
        Some(false)
    } else {
        None
    }
}

/// Does the three-way merge of --base: each document of `source` becomes the stored value, plus the changes that its
/// file has had since `base`. Fails if the store has another change of the same field.
///
/// `stored` is sorted by key, and decrypted where possible. `envelopes` has the encrypted form of each sealed value.
pub async fn merge_with_base(
    client: &Client,
    arguments: &Apply,
    base: &SourceFiles,
    source: &mut SourceFiles,
    stored: &[KeyValue],
    envelopes: &Envelopes,
) -> Result<(), Failure> {
    let prefix = arguments.prefix.as_str();
    if stored.is_empty() && !base.documents.is_empty() {
        return Err(ApplyError::BaseNotApplied { prefix }.into());
    }
    let temporary = list_temporary_changes(client, &Range::prefix(prefix), None).await?;

    let mut conflicts = Vec::new();
    let mut edited_keys = Vec::new();
    let mut removed = BTreeSet::new();
    for name in BTreeSet::from_iter(base.documents.keys().chain(source.documents.keys()).cloned()) {
        // Each key has three versions: the `old` file, the `new` file, and the `live` value in the store. `None` means
        // that the file or the key does not exist.
        let key = format!("{prefix}{name}");
        let old = base.documents.get(&name).map(|document| document.value.clone());
        let new = source.documents.get(&name).map(|document| document.value.clone());
        if new.is_none() && !arguments.prune {
            continue;
        }
        let kv = stored
            .binary_search_by_key(&key.as_bytes(), |kv| &kv.key)
            .ok()
            .map(|index| &stored[index]);
        let envelope = envelopes.get(key.as_bytes());

        // An export without a keyring leaves a secret encrypted (sealed) in its file. Such a file is compared with the
        // stored ciphertext, and any other file with the stored plaintext.
        let is_sealed_in_file = old.iter().chain(&new).any(|value| is_envelope(value));
        let live = match envelope {
            Some(envelope) if is_sealed_in_file => Some(envelope),
            _ => kv.map(|kv| &kv.value),
        };
        let live = live.map(|live| normalize_formatting(live, &old, &new));
        // A change of the file can be merged only if the stored value was decrypted.
        if let Some(kv) = kv
            && old != new
            && !is_sealed_in_file
        {
            require_decrypted(kv)?;
        }

        // A temporary change set is a group of writes that the store reverts after a while. If the file changes a field
        // that such a set has written, the revert would undo the file's change. So that is refused.
        let touches_same_field = |change: &KeyDifference| {
            change.key == key && changes_overlap(&change.key, [[&old, &new], [&change.before, &change.after]])
        };
        if let Some((id, _)) = temporary.iter().find(|(_, change)| touches_same_field(change)) {
            return Err(ApplyError::TemporaryFieldChanged { key: &key, id: *id }.into());
        }

        let is_dotenv = name.rsplit('/').next() == Some("env");
        let old = if is_dotenv {
            base_with_stored_types(&old, &new, &live).or(old)
        } else {
            old
        };
        // Apply the difference between `old` and `new` to the live value.
        let overwrites_conflicts = false;
        let merged = apply_change(key.as_bytes(), [&old, &new], &live, overwrites_conflicts);
        for path in &merged.conflicts {
            // The names of a secret's fields are secret too, so a conflict in one names only the key.
            let names_only_key = path.is_empty() || envelope.is_some();
            conflicts.push(if names_only_key {
                key.clone()
            } else {
                format!("{key}.{path}")
            });
        }
        if merged.value != new {
            edited_keys.push(key.clone());
        }
        match (merged.value, source.documents.get_mut(&name)) {
            (Some(value), Some(document)) => document.value = value,
            // The key was deleted in the store, and stays deleted.
            (None, Some(_)) => drop(source.documents.remove(&name)),
            // The file is gone, so --prune may delete the key.
            (_, None) => drop(removed.insert(Bytes::from(key))),
        }
    }

    conflicts.dedup();
    if !conflicts.is_empty() {
        return Err(ApplyError::MergeConflicts { conflicts }.into());
    }
    if !edited_keys.is_empty() {
        print_kept_edits(edited_keys);
    }
    source.removed = Some(removed);
    Ok(())
}

/// Returns a stored value as compact JSON if it then equals a version of its file, because formatting alone is no edit.
fn normalize_formatting(live: &Bytes, old: &Option<Bytes>, new: &Option<Bytes>) -> Bytes {
    let compact = Value::of_stored(live)
        .ok()
        .map(|value| Bytes::from(value.to_json()));
    match compact {
        Some(compact) if old.iter().chain(new).any(|file| *file == compact) => compact,
        _ => live.clone(),
    }
}

/// Returns the `old` version of a `.env` file, in which each variable has its stored form if that differs from a file
/// only in its type. `cfgctl set` stores the number 30 where the file gives the string "30", and that is no edit.
/// Returns `None` unless all three versions are objects.
fn base_with_stored_types(old: &Option<Bytes>, new: &Option<Bytes>, live: &Option<Bytes>) -> Option<Bytes> {
    let [
        Some(Value::Object(mut old)),
        Some(Value::Object(new)),
        Some(Value::Object(live)),
    ] = [old, new, live].map(|version| Value::of_stored(version.as_ref()?).ok())
    else {
        return None;
    };

    for (name, value) in live {
        if matches!(value, Value::String(_)) {
            continue;
        }
        let as_in_file = (name.clone(), Value::String(value.to_json()));
        if new.contains(&as_in_file) || old.contains(&as_in_file) {
            match old.iter_mut().find(|(old_name, _)| *old_name == name) {
                Some((_, old_value)) => *old_value = value,
                None => old.push((name, value)),
            }
        }
    }
    Some(Value::Object(old).to_json().into())
}
