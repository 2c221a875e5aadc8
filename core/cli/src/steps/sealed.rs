//! Reads sealed (encrypted) values for commands that work on plaintexts, but must remember which keys were sealed.
//!
//! A client decrypts most of them with its own keyring, whose patterns say which keys it encrypts. The secret variables
//! of an environment (an application's set of variables) are "managed" instead: only the server can decrypt them. The
//! encrypted form of a value is called an envelope.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use cfgstore_client::environment::{Name, Stored, check_name, resolve};
use cfgstore_client::environments::{Variables, needed_for};
use cfgstore_client::seal::{is_envelope, is_managed};
use cfgstore_client::{Client, Error, ErrorKind, KeyValue, Range, RangeResult, cause};

use crate::clients::encrypts_key;
use crate::value::to_line;

/// The stored form of each sealed value, by key.
pub type Envelopes = HashMap<Bytes, Bytes>;

/// Reads a range, and decrypts what the keyring can. A value whose decryption fails has the error in `unopened`.
pub async fn read_and_decrypt(client: &Client, range: &Range) -> Result<(RangeResult, Envelopes), Error> {
    let keyring = client.options().keyring.as_ref();
    let mut found = client.as_stored().range(range).await?;
    let mut envelopes = Envelopes::new();
    for kv in found.kvs.iter_mut().filter(|kv| is_envelope(&kv.value)) {
        envelopes.insert(kv.key.clone(), kv.value.clone());
        match keyring.map_or(Ok(None), |keyring| keyring.open(&kv.key, &kv.value)) {
            Ok(Some(plaintext)) => kv.value = plaintext.into(),
            Ok(None) => {}
            Err(error) => kv.unopened = Some(Box::new(error.into())),
        }
    }
    Ok((found, envelopes))
}

/// Has the server decrypt the environments' secrets among some stored values, and returns their plaintexts by key.
pub async fn reveal_managed_secrets(
    client: &Client,
    entries: impl Iterator<Item = (&Bytes, &Bytes)>,
) -> Result<HashMap<Bytes, Bytes>, Error> {
    // The server reveals the secrets of one environment in each call.
    let mut secrets = BTreeMap::<Name, Variables>::new();
    for (key, value) in entries.filter(|(_, value)| is_managed(value)) {
        if let Some((environment, name)) = Name::of_key(key) {
            let name = check_name(name)?;
            let secret = Stored::parse(value).map_err(|error| error.of(name))?;
            secrets
                .entry(environment)
                .or_default()
                .insert(name.to_owned(), secret);
        }
    }

    let mut revealed = HashMap::new();
    for (environment, variables) in secrets {
        for (name, text) in client.reveal(&environment, variables).await? {
            revealed.insert(environment.key(&name).into(), Stored::Plain(text).encode().into());
        }
    }
    Ok(revealed)
}

/// Returns whether a key holds the stored form of a secret variable, or of one that refers to others.
pub fn is_variable_wrapper(kv: &KeyValue) -> bool {
    let is_template = || kv.value.trim_ascii_start().starts_with(b"{") && Stored::parse(&kv.value).is_ok();
    is_managed(&kv.value) || (Name::of_key(&kv.key).is_some() && is_template())
}

/// Returns the value that applications get for such a key, as a JSON string. As for `env get`, the server decrypts only
/// the variable and those to which it refers, and records that.
pub async fn reveal_variable(client: &Client, kv: &KeyValue, revision: i64) -> Result<Bytes, Error> {
    // Outside an environment, a template is an ordinary value.
    let outside_environment = || {
        if is_managed(&kv.value) {
            return Err(Error::managed_secret(&kv.key));
        }
        Ok(kv.value.clone())
    };
    let Some((environment, name)) = Name::of_key(&kv.key) else {
        return outside_environment();
    };
    let variables = match client.variables(&environment, revision).await {
        Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Unsupported) => {
            return outside_environment();
        }
        variables => variables?,
    };

    let name = check_name(name)?;
    let texts = client.reveal(&environment, needed_for(name, &variables)).await?;
    let value = resolve(&environment, &texts)?.remove(name).unwrap_or_default();
    Ok(serde_json::Value::from(value).to_string().into())
}

/// Fails if a value is still encrypted.
pub fn require_decrypted(kv: &KeyValue) -> Result<(), Error> {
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

/// Returns whether a key that is about to be edited is a secret, which the keyring will encrypt when it is written.
///
/// Fails if the stored value is sealed, but no keyring covers the key. The new value would then be stored as plaintext.
pub async fn check_editable(client: &Client, key: &str) -> Result<bool, Error> {
    if encrypts_key(client, key) {
        return Ok(true);
    }

    let (_, envelopes) = read_and_decrypt(client, &Range::key(key)).await?;
    if envelopes.is_empty() {
        return Ok(false);
    }
    let message = cause!("key {key:?} is sealed").hint("change it with a keyring whose patterns cover it");
    Err(Error::new(ErrorKind::Sealed, message))
}
