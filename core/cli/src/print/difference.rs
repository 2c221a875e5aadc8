//! JSON output and summaries of key differences.

use cfgstore_client::{DifferenceKind, KeyDifference};
use cfgstore_documents::diff;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::print::secrets::masked_difference;
use crate::value::to_json;

/// A key difference as JSON. Values keep their stored field order and number formatting.
#[derive(Serialize)]
pub struct JsonDifference {
    pub change: &'static str,
    pub key: String,
    pub before: Option<Box<RawValue>>,
    pub after: Option<Box<RawValue>>,
    pub paths: Vec<String>,
}

impl JsonDifference {
    pub fn of(difference: &KeyDifference) -> JsonDifference {
        let difference = masked_difference(difference);
        let documents = difference.documents();
        let paths = documents
            .iter()
            .flat_map(|(before, after)| diff(before, after))
            .map(|change| change.path)
            .collect();
        let value = |bytes: &Option<_>| bytes.as_deref().map(|bytes| to_json(bytes).0);
        JsonDifference {
            change: difference.kind().name(),
            key: String::from_utf8_lossy(&difference.key).into_owned(),
            before: value(&difference.before),
            after: value(&difference.after),
            paths,
        }
    }
}

/// Formats the numbers of added, changed and deleted keys.
pub fn counts(differences: &[KeyDifference]) -> String {
    let of = |kind| {
        let of_kind = differences.iter().filter(|difference| difference.kind() == kind);
        format!("{} {}", of_kind.count(), kind.name())
    };
    [
        DifferenceKind::Added,
        DifferenceKind::Changed,
        DifferenceKind::Deleted,
    ]
    .map(of)
    .join(", ")
}
