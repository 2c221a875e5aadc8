//! What people have changed in the store since the files were last applied. `apply` warns before it undoes that, and
//! with --base keeps it.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{ChangeKind, Client, Error, ErrorKind, HistoryChange, HistoryQuery, KeyValue, Range};
use cfgstore_common::{listed, printable};
use cfgstore_documents::Value;
use cfgstore_promotion::{overlap, replay};
use cfgstore_write_warnings::Edit;

use super::plan::Plan;
use super::source::Source;
use crate::failure::Failure;
use crate::print::author::author_text;
use crate::steps::check::temporary_changes;
use crate::steps::sealed::Envelopes;

/// Each key costs a call, so only the most recently changed ones are examined.
const MAX_KEYS: usize = 100;
const MAX_EDITS_PER_KEY: u64 = 20;

/// Returns the latest writes of the keys that the plan changes. A failed read only costs warnings.
pub async fn read(client: &Client, plan: &Plan<'_>) -> HashMap<Bytes, Vec<Edit>> {
    let mut edits = HashMap::new();
    let mut changes = Vec::from_iter(&plan.changes);
    changes.sort_by_key(|it| Reverse(it.before.map(|kv| kv.mod_revision)));
    let user = client.identity().await.unwrap_or_default().user;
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
pub async fn keep(
    client: &Client,
    prefix: &str,
    prunes: bool,
    base: &Source,
    source: &mut Source,
    stored: &[KeyValue],
    envelopes: &Envelopes,
) -> Result<(), Failure> {
    if stored.is_empty() && !base.documents.is_empty() {
        let cause = cfgstore_client::cause!(
            "nothing is written: no key has the prefix {prefix:?}, so the base was not applied there"
        );
        return Err(Failure::invalid(
            cause.hint("check the prefix, or leave out --base for a first import"),
        ));
    }
    let temporary = temporary_changes(client, &Range::prefix(prefix), None).await?;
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
            crate::steps::sealed::check_opened(&stored[at])?;
        }
        // A temporary value is no edit to keep, and its end would undo a file that agrees with it.
        let sale = temporary
            .iter()
            .find(|(_, it)| it.key == key && overlap(&it.key, [[&old, &new], [&it.before, &it.after]]));
        if let Some((id, _)) = sale {
            let cause = cfgstore_client::cause!(
                "nothing is written, because the files change a field of {} that change set {id} has set for a while",
                printable(&key)
            );
            let hint = format!("apply again after its end, or end it now with `cfgctl change revert {id}`");
            return Err(Error::new(ErrorKind::Conflict, cause.hint(&hint)).into());
        }
        let old = with_agreed_text(&old, &new, &live)
            .filter(|_| name.rsplit('/').next() == Some("env"))
            .or(old);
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

/// Returns the base with the stored variables that spell what the files do. `set` stores 30, and a dotenv file "30".
fn with_agreed_text(old: &Option<Bytes>, new: &Option<Bytes>, live: &Option<Bytes>) -> Option<Bytes> {
    let [
        Some(Value::Object(mut old)),
        Some(Value::Object(new)),
        Some(Value::Object(live)),
    ] = [old, new, live].map(|it| Value::of_stored(it.as_ref()?).ok())
    else {
        return None;
    };
    for (name, value) in live {
        let as_text = (name, Value::String(value.to_json()));
        if !matches!(value, Value::String(_)) && (new.contains(&as_text) || old.contains(&as_text)) {
            match old.iter_mut().find(|it| it.0 == as_text.0) {
                Some(member) => member.1 = value,
                None => old.push((as_text.0, value)),
            }
        }
    }
    Some(Value::Object(old).to_json().into())
}
