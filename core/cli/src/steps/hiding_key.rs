//! A key that hides a field, as `/shop/db.host` hides `host` in `/shop/db`. `doctor` finds such keys, and `set --fold`
//! moves the value of one into its document.

use bytes::Bytes;
use cfgstore_client::paths::name::is_document;
use cfgstore_client::paths::{edit, json, path};
use cfgstore_client::seal::is_managed;
use cfgstore_client::{Client, Error, ErrorKind, KeyValue, Message, Range, Txn, cause};
use cfgstore_promotion::is_flag;

use crate::clients::encrypts_key;
use crate::steps::sealed::{read_and_decrypt, require_decrypted};
use crate::value::to_line;

/// What a key is to the longest other key at the start of its name.
pub enum Relation {
    Unrelated,
    /// The other key may be a document with that field.
    Undecryptable {
        document: Bytes,
        error: Error,
    },
    Hides(Box<HidingKey>),
}

/// Both keys, decrypted as far as the keyring can.
pub struct HidingKey {
    key: KeyValue,
    document: KeyValue,
    /// Whether either is stored encrypted.
    has_secret: bool,
}

impl HidingKey {
    pub async fn examine(client: &Client, name: &[u8]) -> Result<Relation, Error> {
        let Some((key, is_key_sealed)) = read(client, name).await? else {
            return Ok(Relation::Unrelated);
        };
        for (candidate, path) in path::documents(name) {
            let (document, is_document_sealed) = match read(client, candidate).await {
                Ok(Some(found)) => found,
                // Readers skip a key that they may not read.
                Err(error) if error.kind != ErrorKind::Denied => return Err(error),
                _ => continue,
            };
            if is_managed(&document.value) {
                break;
            }
            if let Err(error) = require_decrypted(&document) {
                let document = document.key;
                return Ok(Relation::Undecryptable { document, error });
            }
            // The flags `a` and `a.state` are both read by their whole names.
            let are_flags = is_flag(&key.key, &key.value) && is_flag(&document.key, &document.value);
            if are_flags || !is_document(&document.value) || json::find(&document.value, path).is_none() {
                break;
            }
            return Ok(Relation::Hides(Box::new(HidingKey {
                key,
                document,
                has_secret: is_key_sealed || is_document_sealed,
            })));
        }
        Ok(Relation::Unrelated)
    }

    pub fn document(&self) -> &Bytes {
        &self.document.key
    }

    /// Returns the transaction that gives the field the key's value, and deletes the key. It fails if readers would
    /// then get another value, or the same one for another time or with less protection.
    pub fn fold(&self, client: &Client) -> Result<Txn, Error> {
        let HidingKey { key, document, .. } = self;
        let [key_name, document_name] = [&key.key, &document.key].map(|name| to_line(name));
        let invalid = |message: Message| Error::new(ErrorKind::InvalidArgument, message);

        require_decrypted(key)?;
        if self.has_secret && !encrypts_key(client, &document.key) {
            let message = cause!("{document_name} would hold a secret as plaintext")
                .hint("add that key to the patterns of your --keyring first");
            return Err(Error::new(ErrorKind::Sealed, message));
        }
        if key.lease != document.lease {
            return Err(invalid(
                cause!("{key_name} and {document_name} do not expire together")
                    .hint("let one expire, or put both again without a TTL"),
            ));
        }

        // Readers take text that is not JSON for a string.
        let value = match (json::parse(&key.value), str::from_utf8(&key.value)) {
            (Some(json), _) => json.to_owned(),
            (None, Ok(text)) => serde_json::Value::from(text).to_string(),
            (None, Err(_)) => {
                return Err(invalid(
                    cause!("{key_name} holds binary data, which a document cannot")
                        .hint("give it a name without that dot, with `cfgctl mv`"),
                ));
            }
        };
        let path = &key.key[document.key.len() + 1..];
        let folded = edit::set(&document.value, path, value.as_bytes()).map_err(|error| {
            invalid(cause!(
                "{document_name} cannot take the value of {key_name}: {error}"
            ))
        })?;
        Ok(Txn::new()
            .if_revision(&key.key, key.mod_revision)
            .if_revision(&document.key, document.mod_revision)
            .put_with_lease(&document.key, folded, document.lease)
            .delete(&key.key))
    }
}

/// Returns a key, and whether it is stored encrypted.
async fn read(client: &Client, key: &[u8]) -> Result<Option<(KeyValue, bool)>, Error> {
    let (mut found, envelopes) = read_and_decrypt(client, &Range::key(key)).await?;
    Ok(found.kvs.pop().map(|kv| (kv, !envelopes.is_empty())))
}
