//! The part of `cfgctl doctor` that finds the keys which hide a field, as `/shop/db.host` hides `host` in `/shop/db`.
//!
//! Our clients create no such key by name, but etcd's clients, imported files and older versions can.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::browse::ListKeysRequest;
use cfgstore_client::paths::path;
use cfgstore_client::seal::Source;
use cfgstore_client::{Client, Error, LiveKeyring, Options, RESERVED_PREFIX};

use super::report::Report;
use super::search::run_search;
use super::wording::hidden_fields::HiddenFieldFinding;
use crate::arguments::Connection;
use crate::clients::keyring_source;
use crate::steps::hiding_key::{HidingKey, Relation};

/// The most keys that one report names.
const MAX_FINDINGS: usize = 100;

/// Reports the hiding keys that the caller may read. The search ends after one `--timeout`.
pub async fn examine_hidden_fields(connection: &Connection, options: &Options, report: &mut Report) {
    // Doctor runs no keyring's command, and reading a pipe would take its content away.
    let keyring = keyring_source(connection)
        .ok()
        .flatten()
        .filter(|source| match source {
            Source::File(path) => path.is_file(),
            Source::Command(_) => false,
            _ => true,
        });
    let options = Options {
        keyring: keyring.map(|source| Arc::new(LiveKeyring::new(source))),
        ..options.clone()
    };
    run_search(options, "keys that hide a field", report, search).await;
}

async fn search(client: &Client, report: &mut Report) -> Result<(), Error> {
    let mut request = ListKeysRequest {
        depth: u32::MAX,
        ..ListKeysRequest::default()
    };
    // The keys arrive in order, so this needs to hold only those with which the latest one begins.
    let mut shorter_keys = Vec::<Bytes>::new();
    let mut findings = 0;
    loop {
        let with_sizes = false;
        let page = client.list_keys(&request, with_sizes).await?;
        for key in page.entries.into_iter().map(|entry| entry.name) {
            shorter_keys.retain(|shorter| key.starts_with(shorter));
            let has_parent = path::documents(&key)
                .any(|(document, _)| shorter_keys.iter().any(|shorter| shorter == document));
            if has_parent
                && !key.starts_with(RESERVED_PREFIX)
                && let Some(finding) = examine_key(client, &key).await?
            {
                if findings == MAX_FINDINGS {
                    HiddenFieldFinding::More.add_to(report);
                    return Ok(());
                }
                finding.add_to(report);
                findings += 1;
            }
            shorter_keys.push(key);
        }
        if page.cursor.is_empty() {
            return Ok(());
        }
        request.cursor = page.cursor;
    }
}

async fn examine_key(client: &Client, key: &Bytes) -> Result<Option<HiddenFieldFinding>, Error> {
    Ok(match HidingKey::examine(client, key).await? {
        Relation::Unrelated => None,
        Relation::Undecryptable { document, .. } => Some(HiddenFieldFinding::Undecryptable {
            key: key.clone(),
            document,
        }),
        Relation::Hides(hiding) => Some(HiddenFieldFinding::Hides {
            key: key.clone(),
            document: hiding.document().clone(),
            obstacle: hiding.fold(client).err(),
        }),
    })
}
