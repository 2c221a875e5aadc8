//! `cfgctl search`.

use std::os::unix::ffi::OsStringExt;
use std::process::ExitCode;

use cfgstore_client::Client;
use cfgstore_client::browse::{KeyMatch, Scope, SearchKeysRequest};
use cfgstore_common::printable;
use serde_json::{Value, json};

use super::{count_of_keys, json_of_key, shown};
use crate::arguments::Search;
use crate::failure::Failure;
use crate::output::Output;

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
    let (mut count, mut in_json, mut store) = (0, Vec::new(), None);
    let more = loop {
        // One further match shows whether the limit hides any.
        request.limit = (limit - count).saturating_add(1);
        let mut page = client.search_keys(&request).await?;
        let cluster_id = page.header.map(|header| header.cluster_id);
        if *store.get_or_insert(cluster_id) != cluster_id {
            return Err(Failure::unreachable(
                "the store was replaced during the search; repeat the command".to_owned(),
            ));
        }
        let more = page.matches.len() > (limit - count) as usize;
        page.matches.truncate((limit - count) as usize);
        count += page.matches.len() as u32;
        if output.is_json() {
            in_json.extend(page.matches.iter().map(json_of_match));
        } else if !page.matches.is_empty() {
            output.line(&Vec::from_iter(page.matches.iter().map(line)).join("\n"))?;
        }
        (request.cursor, request.revision) = (page.cursor, page.revision);
        if more || request.cursor.is_empty() {
            break more;
        }
    };
    if output.is_json() {
        output.json(&json!({ "revision": request.revision, "more": more, "matches": in_json }))?;
    } else if more {
        let shown = count_of_keys(count.into());
        output.warn(&format!(
            "stopped after {shown}, and more match; --limit 0 prints all"
        ));
    }
    Ok(ExitCode::from(u8::from(count == 0)))
}

fn line(found: &KeyMatch) -> String {
    let key = shown(&found.key);
    match &found.in_value {
        None => key,
        Some(value) if value.path.is_empty() => format!("{key}  {}", printable(&value.excerpt)),
        // The match is a member's name, which would look like its value.
        Some(value) if value.path.replace("\\.", ".").ends_with(&value.excerpt) => {
            format!("{key}  {}", printable(&value.path))
        }
        Some(value) => format!("{key}  {}: {}", printable(&value.path), printable(&value.excerpt)),
    }
}

fn json_of_match(found: &KeyMatch) -> Value {
    let mut json = json_of_key(&found.key);
    json["revision"] = found.mod_revision.into();
    json["in_name"] = found.in_name.into();
    json["in_value"] = found.in_value.is_some().into();
    if let Some(value) = &found.in_value {
        json["path"] = value.path.as_str().into();
        json["excerpt"] = value.excerpt.as_str().into();
    }
    json
}
