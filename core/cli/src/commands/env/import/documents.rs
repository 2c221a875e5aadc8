//! Reads the documents of `cfgstore.env` as PHP gets them.

use cfgstore_client::Client;
use cfgstore_client::Range;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::variables::{Variables, php};
use cfgstore_import::{ABOVE_FILES, Seen, Values};

use crate::arguments::Connection;
use crate::arguments::env::ImportVariables;
use crate::clients::connect_with_keyring;
use crate::failure::Failure;
use crate::steps::check::unless_refused;
use crate::steps::sealed::check_opened;

/// Reads the named documents, or else the usual ones that exist.
pub async fn read(
    client: &Client,
    connection: &Connection,
    arguments: &ImportVariables,
) -> Result<Values, Failure> {
    let usual = php::DOCUMENTS.map(|it| arguments.environment.prefix() + it);
    let (is_named, mut values) = (!arguments.documents.is_empty(), Values::new());
    for key in if is_named {
        &arguments.documents[..]
    } else {
        &usual
    }
    .iter()
    .rev()
    {
        let key = key.trim();
        let get = async |client: &Client| {
            client
                .range(&Range::key(key))
                .await?
                .kvs
                .pop()
                .ok_or_else(|| php::missing(key))
        };
        let found = match is_named {
            true => Some(get(client).await?),
            false => {
                unless_refused(get(client).await)?.filter(|it| it.value.trim_ascii_start().starts_with(b"{"))
            }
        };
        let Some(mut document) = found else { continue };
        let is_secret = is_envelope(&document.value);
        if is_secret {
            document = get(&connect_with_keyring(connection)?).await?;
            check_opened(&document)
                .map_err(|it| Failure::from(it).with_hint("--no-documents imports only the files"))?;
        }
        let mut variables = Variables::default();
        variables.add_for_php(0, key, &document.value)?;
        for (name, variable) in variables.checked(|_| None)? {
            let (name, mut seen) =
                Seen::literal(&name, &String::from_utf8_lossy(&variable.value), key, ABOVE_FILES);
            seen.is_secret = is_secret;
            values.insert(name, seen);
        }
    }
    Ok(values)
}
