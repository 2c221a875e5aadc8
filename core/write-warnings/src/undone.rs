//! Files that overwrite what somebody has edited in the store.
//!
//! The history does not say which writes came from files. So an edit counts as undone if another author has made it, or
//! if the file brings back an earlier value.

use std::collections::BTreeMap;

use bytes::Bytes;
use cfgstore_client::paths::json;
use cfgstore_client::seal::Keyring;
use cfgstore_common::listed;
use cfgstore_documents::diff;

use crate::change::{Change, document, plaintext};
use crate::warning::{Kind, Warning};

/// Each one costs a search in every version of the key.
const MAX_FIELDS: usize = 200;

/// An earlier write of a key.
#[derive(Debug, Clone)]
pub struct Edit {
    /// Its revision.
    pub revision: i64,
    /// Who made it, as people read it.
    pub author: String,
    /// Whether its author is the present writer, if that is known.
    pub is_own: Option<bool>,
    /// The value as it was stored. `None` stands for a deletion.
    pub value: Option<Bytes>,
}

pub(crate) fn check(
    change: &Change<'_>,
    edits: Option<&Vec<Edit>>,
    keyring: Option<&Keyring>,
) -> Vec<Warning> {
    let Some(edits @ [last, ..]) = edits.map(Vec::as_slice) else {
        return Vec::new();
    };
    let name = &change.name;
    let warning = |what: String, verb, Edit { author, revision, .. }: &Edit| {
        change
            .warning(
                Kind::UndoneEdit,
                format!("this {what}, which {author} {verb} in revision {revision}"),
            )
            .with_hint("`cfgctl apply --base` keeps what did not come from the files")
    };
    let (Some(old), Some(new)) = (&change.old, &change.new) else {
        return Vec::from_iter(match (&last.value, &change.write.value) {
            _ if last.is_own == Some(true) => None,
            (Some(_), None) => Some(warning(format!("deletes {name}"), "wrote", last)),
            (None, Some(_)) => Some(warning(format!("brings back {name}"), "deleted", last)),
            _ => (last.is_own == Some(false)).then(|| warning(format!("overwrites {name}"), "changed", last)),
        });
    };
    let versions = Vec::from_iter(
        edits
            .iter()
            .map_while(|it| plaintext(&change.write.key, it.value.as_ref()?, keyring)),
    );
    let mut undone = BTreeMap::<usize, Vec<String>>::new();
    for field in diff(old, new).iter().filter(|it| !it.is_order()).take(MAX_FIELDS) {
        let values = Vec::from_iter(versions.iter().map(|it| match field.path.as_bytes() {
            b"" => document(it),
            path => document(json::find(it, path)?),
        }));
        let since = values.iter().take_while(|it| it.as_ref() == field.before).count();
        let Some(at) = since.checked_sub(1).filter(|_| since < values.len()) else {
            continue;
        };
        if edits[at].is_own == Some(false) || values[since..].iter().any(|it| it.as_ref() == field.after) {
            let dot = if field.path.is_empty() { "" } else { "." };
            undone
                .entry(at)
                .or_default()
                .push(format!("{name}{dot}{}", field.path));
        }
    }
    let describe = |(at, paths): (usize, _)| {
        warning(
            format!("overwrites {}", change.place(&listed(paths))),
            "changed",
            &edits[at],
        )
    };
    undone.into_iter().map(describe).collect()
}
