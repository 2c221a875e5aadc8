//! What people have changed in the store since the files were last applied. `apply` warns before it undoes that, and
//! with --base keeps it.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use cfgstore_check::Edit;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{ChangeKind, Client, Error, ErrorKind, HistoryChange, HistoryQuery, KeyValue, Range};
use cfgstore_common::{listed, printable};
use cfgstore_documents::Value;
use cfgstore_promotion::replay;

use super::plan::Plan;
use super::source::Source;
use crate::failure::Failure;
use crate::views::author::author_text;
use crate::views::sealed::Envelopes;

/// Each key costs a call, so only the most recently changed ones are examined.
const MAX_KEYS: usize = 100;
const MAX_EDITS_PER_KEY: u64 = 20;

/// Returns the latest writes of the keys that the plan changes. A failed read only costs warnings.
pub async fn read(client: &Client, plan: &Plan<'_>) -> HashMap<Bytes, Vec<Edit>> {
    let mut edits = HashMap::new();
    let mut changes = Vec::from_iter(&plan.changes);
    changes.sort_by_key(|it| Reverse(it.before.map(|kv| kv.mod_revision)));
    let user = client.user_name().await.unwrap_or_default();
    let edit = |it: HistoryChange| Edit {
        revision: it.revision,
        author: author_text(&it.author),
        is_own: match it.author.user.is_empty() || user.is_empty() {
            true => (it.author.client != client.options().client_name).then_some(false),
            false => Some(it.author.user == user),
        },
        value: (it.kind == ChangeKind::Put).then_some(it.value),
    };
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

/// Reduces `source` to what has changed since `base`, merged into the stored values. Fails if the store has another
/// change of the same field.
pub fn keep(
    prefix: &str,
    prunes: bool,
    base: &Source,
    source: &mut Source,
    stored: &[KeyValue],
    envelopes: &Envelopes,
) -> Result<(), Failure> {
    let (mut conflicts, mut kept, mut removed) = (Vec::new(), Vec::new(), BTreeSet::new());
    for name in BTreeSet::from_iter(base.documents.keys().chain(source.documents.keys()).cloned()) {
        let key = format!("{prefix}{name}");
        let [old, new] = [base, &*source].map(|it| Some(it.documents.get(&name)?.value.clone()));
        let (found, envelope) = (
            stored.binary_search_by_key(&key.as_bytes(), |kv| &kv.key),
            envelopes.get(key.as_bytes()),
        );
        // An exported secret is compared in its sealed form, and formatting alone is no edit.
        let is_exported = old.iter().chain(&new).any(|it| is_envelope(it));
        let live = envelope
            .filter(|_| is_exported)
            .or(found.ok().map(|at| &stored[at].value))
            .map(|live| {
                let compact = Value::of_stored(live).ok().map(|it| Bytes::from(it.to_json()));
                compact
                    .filter(|it| old.iter().chain(&new).any(|file| file == it))
                    .unwrap_or(live.clone())
            });
        if new.is_none() && !prunes {
            continue;
        }
        if let (Ok(at), false) = (found, old == new || is_exported) {
            crate::views::sealed::check_opened(&stored[at])?;
        }
        let merged = replay(key.as_bytes(), [&old, &new], &live, false);
        conflicts.extend(
            merged
                .conflicts
                .iter()
                .map(|path| match path.is_empty() || envelope.is_some() {
                    true => key.clone(),
                    false => format!("{key}.{path}"),
                }),
        );
        kept.extend((merged.value != new).then(|| key.clone()));
        match (merged.value, source.documents.get_mut(&name)) {
            (Some(value), Some(document)) => document.value = value,
            (None, Some(_)) => drop(source.documents.remove(&name)),
            (_, None) => drop(removed.insert(Bytes::from(key))),
        }
    }
    conflicts.dedup();
    if !conflicts.is_empty() {
        let names = listed(conflicts);
        let cause = cfgstore_client::cause!(
            "nothing is written, because both the files and the store have changed {}",
            printable(&names)
        );
        let hint =
            "`cfgctl history KEY` names the author. Make the file and the store agree there, and apply again";
        return Err(Failure::from(Error::new(ErrorKind::Conflict, cause)).with_hint(hint));
    }
    if !kept.is_empty() {
        let names = listed(kept);
        crate::stderr::above_bars(|| {
            crate::stderr::say(&format!(
                "edits in the store are kept, so these keys differ from their files: {}",
                printable(&names)
            ))
        });
    }
    source.removed = Some(removed);
    Ok(())
}
