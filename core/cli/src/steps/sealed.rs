//! A read for commands that work on plaintexts, but must remember which keys were sealed.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use cfgstore_client::environment::{Name, Stored, check_name};
use cfgstore_client::environments::Variables;
use cfgstore_client::seal::{is_envelope, is_managed};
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

/// Has the server decrypt the environments' secrets among some stored values, and returns their plaintexts by key.
pub async fn reveal(
    client: &Client,
    entries: impl Iterator<Item = (&Bytes, &Bytes)>,
) -> Result<HashMap<Bytes, Bytes>, Error> {
    let (mut secrets, mut revealed) = (BTreeMap::<_, Variables>::new(), HashMap::new());
    for (key, value) in entries.filter(|it| is_managed(it.1)) {
        if let Some((environment, name)) = Name::of_key(key) {
            let name = check_name(name)?;
            secrets
                .entry(environment)
                .or_default()
                .insert(name.to_owned(), Stored::parse(value).map_err(|it| it.of(name))?);
        }
    }
    for (environment, variables) in secrets {
        for (name, text) in client.reveal(&environment, variables).await? {
            revealed.insert(environment.key(&name).into(), Stored::Plain(text).encode().into());
        }
    }
    Ok(revealed)
}

/// Fails if a value is still encrypted.
pub fn check_opened(kv: &KeyValue) -> Result<(), Error> {
    match &kv.unopened {
        Some(error) => Err(Error::clone(error)),
        None if is_managed(&kv.value) => Err(Error::managed_secret(&kv.key)),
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
