//! A read for commands that work on plaintexts, but must remember which keys were sealed.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::seal::is_envelope;
use cfgstore_client::{Client, Error, ErrorKind, KeyValue, Range, RangeResult, cause};

use crate::clients::seals;
use crate::value::to_line;

/// The stored form of each sealed value, by key.
pub type Envelopes = HashMap<Bytes, Bytes>;

/// Reads a range, and decrypts what the keyring can.
pub async fn read(client: &Client, range: &Range) -> Result<(RangeResult, Envelopes), Error> {
    let keyring = client.options().keyring.as_ref();
    let (mut found, mut envelopes) = (client.as_stored().range(range).await?, Envelopes::new());
    for kv in found.kvs.iter_mut().filter(|kv| is_envelope(&kv.value)) {
        envelopes.insert(kv.key.clone(), kv.value.clone());
        match keyring.map_or(Ok(None), |it| it.open(&kv.key, &kv.value)) {
            Ok(Some(plaintext)) => kv.value = plaintext.into(),
            Ok(None) => {}
            Err(error) => kv.unopened = Some(Box::new(error.into())),
        }
    }
    Ok((found, envelopes))
}

/// Fails if a value is still encrypted.
pub fn check_opened(kv: &KeyValue) -> Result<(), Error> {
    match &kv.unopened {
        Some(error) => Err(Error::clone(error)),
        None if is_envelope(&kv.value) => {
            let message =
                cause!("key {} is sealed", to_line(&kv.key)).hint("name its keyring with --keyring");
            Err(Error::new(ErrorKind::Sealed, message))
        }
        None => Ok(()),
    }
}

/// Returns whether a key that is about to be edited is a secret. Fails if the keyring would decrypt it, but write it
/// back as plaintext.
pub async fn check_editable(client: &Client, key: &str) -> Result<bool, Error> {
    let is_secret = seals(client, key);
    if is_secret || client.options().keyring.is_none() || read(client, &Range::key(key)).await?.1.is_empty() {
        return Ok(is_secret);
    }
    let message = format!("key {key:?} is sealed; change it with a keyring whose patterns cover it");
    Err(Error::new(ErrorKind::Sealed, message))
}
