//! Checks the files that may hold only a part of their key's value.
//!
//! A *partial* file is a PHP file in which --skip-code has left out some settings. Its key keeps the stored settings
//! that it lacks. A `.env` *variant*, such as `.env.local`, replaces the whole key `env`.

use cfgstore_client::{Client, KeyValue};
use cfgstore_common::printable;
use cfgstore_documents::Value;

use super::source::{FileDocument, SourceFiles};
use super::wording::{ApplyWarning, display_path};
use crate::failure::Failure;
use crate::steps::sealed;

/// Fails unless the stored value of each partial file can be completed. Warns of the settings that stay.
pub async fn check_partial_files(
    client: &Client,
    prefix: &str,
    source: &mut SourceFiles,
    stored: &[KeyValue],
) -> Result<(), Failure> {
    let mut warnings = Vec::new();
    for (name, document) in source
        .documents
        .iter()
        .filter(|(name, _)| source.is_partial(name))
    {
        let key = format!("{prefix}{name}");
        let Some(kv) = find(stored, &key) else {
            continue;
        };
        sealed::require_decrypted(kv)?;
        sealed::check_editable(client, &key).await?;

        let count = count_missing_fields(kv, document);
        if count > 0 {
            let (key, file) = (&printable(&key), display_path(&document.file));
            warnings.push(ApplyWarning::KeepsSettings { key, file, count }.to_string());
        }
    }
    source.warnings.extend(warnings);
    Ok(())
}

/// Warns if the merged value of a `.env` variant lacks stored variables.
pub fn warn_of_lost_variables(prefix: &str, source: &mut SourceFiles, stored: &[KeyValue]) {
    let key = format!("{prefix}env");
    let (Some(document), Some(kv)) = (source.documents.get("env"), find(stored, &key)) else {
        return;
    };
    let file_name = document.file.file_name().unwrap_or_default();
    if !file_name.as_encoded_bytes().starts_with(b".env.") || sealed::require_decrypted(kv).is_err() {
        return;
    }
    let count = count_missing_fields(kv, document);
    if count > 0 {
        let (key, file) = (&printable(&key), display_path(&document.file));
        source
            .warnings
            .push(ApplyWarning::RemovesVariables { key, file, count }.to_string());
    }
}

fn find<'a>(stored: &'a [KeyValue], key: &str) -> Option<&'a KeyValue> {
    let index = stored.binary_search_by_key(&key.as_bytes(), |kv| &kv.key).ok()?;
    Some(&stored[index])
}

fn count_missing_fields(kv: &KeyValue, document: &FileDocument) -> usize {
    match (Value::of_stored(&kv.value), Value::of_stored(&document.value)) {
        (Ok(old), Ok(mut new)) => add_missing_fields(old, &mut new),
        _ => 0,
    }
}

/// Copies the object members that only `old` has into `new`, at any depth, and returns their number. For example, the
/// old `{"a":1,"b":2}` turns the new `{"a":5}` into `{"a":5,"b":2}`, and the result is 1.
pub fn add_missing_fields(old: Value, new: &mut Value) -> usize {
    let (Value::Object(old), Value::Object(new)) = (old, new) else {
        return 0;
    };
    let mut count = 0;
    for (index, (name, value)) in old.into_iter().enumerate() {
        if let Some((_, member)) = new.iter_mut().find(|(other, _)| *other == name) {
            count += add_missing_fields(value, member);
        } else {
            new.insert(index.min(new.len()), (name, value));
            count += 1;
        }
    }
    count
}
