//! Opens and seals values for the page. The keyring never leaves this process.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use cfgstore_client::LiveKeyring;
use cfgstore_client::seal::SealError;
use serde_json::{Value, json};
use tonic::Status;

use crate::calls::off_thread;

/// [`LiveKeyring::open`] or [`LiveKeyring::seal`].
pub(super) type Operation = fn(&LiveKeyring, &[u8], &[u8]) -> Result<Option<Vec<u8>>, SealError>;

/// A value to which the operation does not apply is returned as it is.
pub(super) async fn apply(
    operation: Operation,
    keyring: Arc<LiveKeyring>,
    request: &Value,
) -> Result<Value, Status> {
    let field = |name: &str| {
        let bytes = request[name]
            .as_str()
            .and_then(|text| BASE64_STANDARD.decode(text).ok());
        bytes.ok_or_else(|| Status::invalid_argument(format!("the request needs \"{name}\" in base64")))
    };
    let (key, value) = (field("key")?, field("value")?);
    // Reloading the keyring may run a command.
    let result =
        off_thread(move || operation(&keyring, &key, &value).map(|changed| changed.unwrap_or(value))).await?;
    let value = result.map_err(|error| Status::failed_precondition(error.to_string()))?;
    Ok(json!({ "value": BASE64_STANDARD.encode(value) }))
}
