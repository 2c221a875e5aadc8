//! Reads JSON documents for `cfgctl env import`.
//!
//! Without an environment, PHP's setting `cfgstore.env` can name keys whose JSON objects become variables. An import
//! converts these documents, and so reads them exactly as PHP's extension does.

use cfgstore_client::seal::is_envelope;
use cfgstore_client::variables::{Variables, php};
use cfgstore_client::{Client, Error, KeyValue, Range};
use cfgstore_import::{ABOVE_FILES, ResolvedVariable, Values};

use crate::arguments::Connection;
use crate::arguments::env::ImportVariables;
use crate::clients::connect_with_keyring;
use crate::failure::Failure;
use crate::steps::check::ok_unless_outage;
use crate::steps::sealed::require_decrypted;

/// Returns the variables of the documents that the user has named, or else of those usual ones that exist.
pub async fn read_variables(
    client: &Client,
    connection: &Connection,
    arguments: &ImportVariables,
) -> Result<Values, Failure> {
    let usual_keys = php::DOCUMENTS.map(|name| arguments.environment.prefix() + name);
    let are_named = !arguments.documents.is_empty();
    let keys = if are_named {
        &arguments.documents[..]
    } else {
        &usual_keys
    };

    // The first document that has a variable wins, so it is inserted last.
    let mut values = Values::new();
    for key in keys.iter().rev() {
        let key = key.trim();
        let mut document = if are_named {
            get_document(client, key).await?
        } else {
            // A usual key may be missing or unreadable, or hold something other than a JSON object.
            match ok_unless_outage(get_document(client, key).await)? {
                Some(document) if document.value.trim_ascii_start().starts_with(b"{") => document,
                _ => continue,
            }
        };

        let is_secret = is_envelope(&document.value);
        if is_secret {
            // The document is encrypted, so read it again with a client that has the keyring.
            document = get_document(&connect_with_keyring(connection)?, key).await?;
            require_decrypted(&document)
                .map_err(|error| Failure::from(error).with_hint("--no-documents imports only the files"))?;
        }

        // Each document is converted alone, so its position is 0. No name is refused here.
        let mut variables = Variables::default();
        variables.add_for_php(0, key, &document.value)?;
        for (name, variable) in variables.checked(|_| None)? {
            let (name, mut seen) =
                ResolvedVariable::literal(&name, &String::from_utf8_lossy(&variable.value), key, ABOVE_FILES);
            seen.is_secret = is_secret;
            values.insert(name, seen);
        }
    }
    Ok(values)
}

async fn get_document(client: &Client, key: &str) -> Result<KeyValue, Error> {
    let mut found = client.range(&Range::key(key)).await?;
    found.kvs.pop().ok_or_else(|| php::missing(key))
}
