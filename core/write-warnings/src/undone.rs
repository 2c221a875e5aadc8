//! Finds the edits in the store that are lost when configuration files are applied over them.
//!
//! The history does not say which writes came from files, and which were edits by hand. So this is a guess. Overwriting
//! a field counts as undoing an edit if another author has set the field, or if the file brings back an earlier value.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_client::paths::json;
use cfgstore_client::seal::Keyring;
use cfgstore_documents::{Value, diff};

use crate::change::{Change, decrypt_if_sealed, parse_document};

/// At most this many changed fields are examined, because each costs a search in every version of the key.
const MAX_FIELDS: usize = 200;

/// An earlier write of a key.
#[derive(Debug, Clone)]
pub struct EarlierEdit {
    /// Its revision.
    pub revision: i64,
    /// The name of its author, for messages.
    pub author: String,
    /// Whether its author is the present writer. It is `None` if that cannot be told.
    pub is_own: Option<bool>,
    /// The value as it was stored. `None` stands for a deletion.
    pub value: Option<Bytes>,
}

/// An edit that the write undoes.
pub(crate) struct UndoneEdit<'a> {
    pub edit: &'a EarlierEdit,
    pub kind: UndoKind,
}

/// How the write undoes an edit.
pub(crate) enum UndoKind {
    DeletesKey,
    RecreatesKey,
    OverwritesKey,
    /// Each of these paths begins with the key.
    OverwritesFields(Vec<String>),
}

/// Checks a write against the latest `edits` of its key, the newest of which comes first.
pub(crate) fn check<'a>(
    change: &Change<'_>,
    edits: &'a [EarlierEdit],
    keyring: Option<&Keyring>,
) -> Vec<UndoneEdit<'a>> {
    let Some(newest) = edits.first() else {
        return Vec::new();
    };
    let (Some(old), Some(new)) = (&change.old, &change.new) else {
        return Vec::from_iter(check_whole_key(change, newest));
    };
    // The history is of use back to the first deletion, or the first value that cannot be decrypted.
    let versions = Vec::from_iter(
        edits
            .iter()
            .map_while(|edit| decrypt_if_sealed(&change.write.key, edit.value.as_ref()?, keyring)),
    );

    let mut paths_by_edit = BTreeMap::<usize, Vec<String>>::new();
    for field in diff(old, new)
        .iter()
        .filter(|field| !field.is_order())
        .take(MAX_FIELDS)
    {
        // Find the edit that gave the field its present value. `history` is newest first, so for the values [5, 5, 3],
        // the count is 2, and the edit at index 1 has changed 3 to 5.
        let history = Vec::from_iter(versions.iter().map(|version| value_at(version, &field.path)));
        let with_present_value = history
            .iter()
            .take_while(|value| value.as_ref() == field.before)
            .count();
        // No edit can be blamed if even the newest version has another value, or if all known versions have this one.
        if with_present_value == 0 || with_present_value == history.len() {
            continue;
        }
        let edit_index = with_present_value - 1;

        let is_by_other_author = edits[edit_index].is_own == Some(false);
        let brings_back_earlier = history[with_present_value..]
            .iter()
            .any(|value| value.as_ref() == field.after);
        if is_by_other_author || brings_back_earlier {
            let dot = if field.path.is_empty() { "" } else { "." };
            let path = format!("{}{dot}{}", change.name, field.path);
            paths_by_edit.entry(edit_index).or_default().push(path);
        }
    }

    let undone = paths_by_edit.into_iter().map(|(index, paths)| UndoneEdit {
        edit: &edits[index],
        kind: UndoKind::OverwritesFields(paths),
    });
    undone.collect()
}

/// Checks a write whose old or new value is missing or unreadable. There are no fields to compare, so the newest edit
/// decides. A deletion or re-creation is reported even if the edit's author is unknown, and an overwrite is not.
fn check_whole_key<'a>(change: &Change<'_>, newest: &'a EarlierEdit) -> Option<UndoneEdit<'a>> {
    if newest.is_own == Some(true) {
        return None;
    }
    let kind = match (&newest.value, &change.write.value) {
        (Some(_), None) => UndoKind::DeletesKey,
        (None, Some(_)) => UndoKind::RecreatesKey,
        _ if newest.is_own == Some(false) => UndoKind::OverwritesKey,
        _ => return None,
    };
    Some(UndoneEdit { edit: newest, kind })
}

/// Returns the value at a path of a document. The empty path stands for the whole document.
fn value_at(version: &[u8], path: &str) -> Option<Value> {
    if path.is_empty() {
        return parse_document(version);
    }
    parse_document(json::find(version, path.as_bytes())?)
}
