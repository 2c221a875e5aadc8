//! The calls `/console/open` and `/console/seal`, with which the page of `cfgctl ui` has values decrypted and
//! encrypted.
//!
//! The page gets only the results, so the keyring never leaves this process.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use cfgstore_client::LiveKeyring;
use cfgstore_client::seal::SealError;
use serde_json::{Value, json};
use tonic::Status;
use tonic::body::Body;

use super::MAX_BODY_BYTES;
use crate::calls::{read_json, run_blocking};

/// [`LiveKeyring::open`] or [`LiveKeyring::seal`].
pub(super) type Operation = fn(&LiveKeyring, &[u8], &[u8]) -> Result<Option<Vec<u8>>, SealError>;

/// Applies an operation to the key and value in a request. A value that needs no such change is returned as it is.
pub(super) async fn handle_operation(
    operation: Operation,
    keyring: Arc<LiveKeyring>,
    body: &mut Body,
) -> Result<Value, Status> {
    let request = read_json(body, MAX_BODY_BYTES).await?;
    let field = |name: &str| {
        let bytes = request[name]
            .as_str()
            .and_then(|text| BASE64_STANDARD.decode(text).ok());
        bytes.ok_or_else(|| Status::invalid_argument(format!("the request needs \"{name}\" in base64")))
    };
    let key = field("key")?;
    let value = field("value")?;

    // The operation may block, because reloading the keyring may run a command.
    let result =
        run_blocking(move || operation(&keyring, &key, &value).map(|changed| changed.unwrap_or(value)))
            .await?;
    let value = result.map_err(|error| Status::failed_precondition(error.to_string()))?;
    Ok(json!({ "value": BASE64_STANDARD.encode(value) }))
}
