//! `cfgctl search` finds a text in the names and values of keys.
//!
//! The server searches page by page. With --schemas, this command also finds the keys whose schema has the text in a
//! label (a title or a description), and merges them into those pages in the order of the keys.

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;

use bytes::Bytes;
use cfgstore_client::browse::{KeyMatch, ListKeysRequest, Scope, SearchKeysRequest};
use cfgstore_client::{Client, cause};
use cfgstore_common::printable;
use cfgstore_schema::{Label, find_label};
use serde_json::{Value, json};

use super::{escape_key, format_key_count, key_to_json};
use crate::arguments::Search;
use crate::failure::Failure;
use crate::output::Output;

/// A key that the search has found.
#[derive(Default)]
struct SearchHit {
    found: KeyMatch,
    /// The label in the key's schema, if that contains the text.
    label: Option<Label>,
}

type HitsByKey = BTreeMap<Bytes, SearchHit>;

/// Prints the keys that match, up to --limit. As with `grep`, the exit code is a failure if there are none.
pub async fn run(client: &Client, search: Search, output: &mut Output) -> Result<ExitCode, Failure> {
    let scope = match (search.names_only, search.values_only) {
        (true, _) => Scope::Names,
        (_, true) => Scope::Values,
        _ => Scope::NamesAndValues,
    };
    let mut request = SearchKeysRequest {
        text: search.text,
        prefix: search.prefix.into_vec().into(),
        case_sensitive: search.case_sensitive,
        scope: scope.into(),
        ..SearchKeysRequest::default()
    };
    let limit = if search.limit == 0 { u32::MAX } else { search.limit };
    let mut schema_hits = if search.schemas {
        search_schema_labels(client, &request, limit as usize).await?
    } else {
        HitsByKey::new()
    };

    let mut count = 0;
    let mut hits_as_json = Vec::new();
    let mut first_cluster_id = None;
    // The loop yields whether the limit has hidden further matches.
    let more = loop {
        // One further match shows whether the limit hides any.
        request.limit = (limit - count).saturating_add(1);
        let page = client.search_keys(&request).await?;
        let cluster_id = page.header.map(|header| header.cluster_id);
        let expected_cluster_id = *first_cluster_id.get_or_insert(cluster_id);
        if cluster_id != expected_cluster_id {
            return Err(Failure::unreachable(
                cause!("the store was replaced during the search").hint("repeat the command"),
            ));
        }

        // Merge the server's matches with the schema hits in the same range of keys. A key may be in both.
        let mut hits = take_hits_before(&mut schema_hits, &page.cursor);
        for found in page.matches {
            let hit = hits.entry(found.key.clone()).or_default();
            hit.found = found;
        }
        let remaining = (limit - count) as usize;
        let more = hits.len() > remaining;
        let hits = Vec::from_iter(hits.into_values().take(remaining));
        count += hits.len() as u32;

        // Text is printed page by page, but JSON is one document.
        if output.is_json() {
            hits_as_json.extend(hits.iter().map(hit_to_json));
        } else if !hits.is_empty() {
            output.line(&Vec::from_iter(hits.iter().map(format_hit)).join("\n"))?;
        }

        request.cursor = page.cursor;
        request.revision = page.revision;
        if more || request.cursor.is_empty() {
            break more;
        }
    };

    if output.is_json() {
        output.json(&json!({ "revision": request.revision, "more": more, "matches":  hits_as_json }))?;
    } else if more {
        let shown = format_key_count(count.into());
        output.warn(&format!(
            "stopped after {shown}, and more match; --limit 0 prints all"
        ));
    }
    Ok(if count == 0 {
        ExitCode::FAILURE
    } else {
        ExitCode::SUCCESS
    })
}

/// Removes and returns the hits that belong to the page which ends at `cursor`. The last page has an empty cursor.
fn take_hits_before(hits: &mut HitsByKey, cursor: &Bytes) -> HitsByKey {
    let later = if cursor.is_empty() {
        HitsByKey::new()
    } else {
        hits.split_off(cursor)
    };
    std::mem::replace(hits, later)
}

/// Finds the readable keys whose schema has the text in a label. Of each schema, it finds enough to exceed `limit`.
async fn search_schema_labels(
    client: &Client,
    search: &SearchKeysRequest,
    limit: usize,
) -> Result<HitsByKey, Failure> {
    let mut hits = HitsByKey::new();
    for binding in client.schemas().await? {
        let Some(label) = find_label(&binding.schema, &search.text, search.case_sensitive) else {
            continue;
        };

        // A schema applies to one key, or with `*` to a prefix. List only the keys that are below both that prefix and
        // the searched one: for `/shop/*` and `/shop/db/`, those below `/shop/db/`. If one prefix continues the other,
        // it is the one that sorts last. Otherwise no key is below both.
        let start = binding.pattern.trim_end_matches('*').as_bytes();
        let is_one_key = start.len() == binding.pattern.len();
        let prefix = start.max(&search.prefix[..]);
        if !prefix.starts_with(start.min(&search.prefix[..])) {
            continue;
        }

        let mut request = ListKeysRequest {
            prefix: Bytes::copy_from_slice(prefix),
            depth: u32::MAX,
            // A single key can only be the first entry. Otherwise the limit 0 leaves the page size to the server.
            limit: u32::from(is_one_key),
            ..ListKeysRequest::default()
        };
        let mut count = 0;
        loop {
            let with_sizes = false;
            let page = client.list_keys(&request, with_sizes).await?;
            count += page.entries.len();
            for entry in page
                .entries
                .into_iter()
                .filter(|entry| !is_one_key || entry.name == start)
            {
                let found = KeyMatch {
                    key: entry.name.clone(),
                    mod_revision: entry.mod_revision,
                    ..KeyMatch::default()
                };
                let label = Some(label.clone());
                hits.insert(entry.name, SearchHit { found, label });
            }
            request.cursor = page.cursor;
            if is_one_key || count > limit || request.cursor.is_empty() {
                break;
            }
        }
    }
    Ok(hits)
}

/// Formats a hit: the key, followed by the schema's label or by the matching part of the value.
fn format_hit(SearchHit { found, label }: &SearchHit) -> String {
    let key = escape_key(&found.key);
    if let Some(Label { path, text }) = label {
        let gap = if path.is_empty() { "" } else { " " };
        return format!("{key}  {}{gap}({})", printable(path), printable(text));
    }
    match &found.in_value {
        None => key,
        Some(value) if value.path.is_empty() => format!("{key}  {}", printable(&value.excerpt)),
        // The text was found in the name of a JSON field, so only the path is printed. `db.host: host` would look as if
        // the field's value were "host".
        Some(value) if value.path.replace("\\.", ".").ends_with(&value.excerpt) => {
            format!("{key}  {}", printable(&value.path))
        }
        Some(value) => format!("{key}  {}: {}", printable(&value.path), printable(&value.excerpt)),
    }
}

fn hit_to_json(SearchHit { found, label }: &SearchHit) -> Value {
    let mut json = key_to_json(&found.key);
    json["revision"] = found.mod_revision.into();
    json["in_name"] = found.in_name.into();
    json["in_value"] = found.in_value.is_some().into();
    if let Some(value) = &found.in_value {
        json["path"] = value.path.as_str().into();
        json["excerpt"] = value.excerpt.as_str().into();
    }
    if let Some(label) = label {
        json["in_schema"] = json!({ "path": label.path, "text": label.text });
    }
    json
}
