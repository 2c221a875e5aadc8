//! Finds the value of a name in the store, with the rules that the libraries use.

use std::collections::HashMap;

use bytes::Bytes;
use cfgstore_client::paths::name::is_document;
use cfgstore_client::paths::{Layers, Place, json, sealed};
use cfgstore_client::seal::{is_envelope, is_managed};
use cfgstore_client::{Client, Error, ErrorKind, KeyValue, Range};

use crate::steps::hints;
use crate::steps::sealed::{is_variable_wrapper, read_and_decrypt, reveal_variable};

/// The key that a name selects.
pub struct SelectedDocument<'a> {
    /// The key in the layer that decides. If no layer has the value, it is the nearest key that lacks the field.
    entry: KeyValue,
    /// The index of that layer.
    layer: usize,
    /// The path into the document: `pool.size` for the name `/shop/db.pool.size`. It is `None` if the name is the key.
    path: Option<&'a [u8]>,
    /// The value that all layers give together, or `None` if the field is missing.
    pub value: Option<Bytes>,
}

impl SelectedDocument<'_> {
    /// Returns the key in the layer that takes precedence.
    pub fn top_entry(&self) -> &KeyValue {
        &self.entry
    }

    /// Returns whether the name is a path, and the document has a field there.
    pub fn has_selected_field(&self) -> bool {
        self.path.is_some() && self.value.is_some()
    }

    /// Returns whether the name selects an environment variable (a member of a document such as `/shop/env`) whose
    /// string contains a JSON list or object.
    pub fn is_variable_with_json(&self) -> bool {
        let text = self
            .value
            .as_ref()
            .and_then(|value| serde_json::from_slice::<String>(value).ok());
        self.path.is_some()
            && self.entry.key.ends_with(b"/env")
            && text.is_some_and(|text| text.starts_with(['[', '{']) && crate::input::is_json(text.as_bytes()))
    }
}

/// A key as the layers have it.
struct LayeredKey {
    /// Its entry in each layer. A layer that the caller may not read has `None`.
    entries: Vec<Option<KeyValue>>,
    /// The refusal of such a layer.
    denial: Option<Error>,
}

/// Why the rules cannot decide with what has been read so far.
enum Obstacle<'a> {
    Unread(&'a [u8]),
    /// The key is a variable in this layer, whose value the server must reveal.
    Unrevealed(usize, &'a [u8]),
    Failed(Box<Error>),
}

/// Resolves names as the libraries do, with all reads at one revision.
pub struct NameResolver<'a> {
    client: &'a Client,
    prefixes: Vec<&'a str>,
    layers: Layers,
    /// The revision of all reads. It is 0 until the first read has chosen one.
    revision: i64,
    keys: HashMap<&'a [u8], LayeredKey>,
    /// The values of variables by layer and key. It is `None` if variables keep their stored form.
    revealed: Option<HashMap<(usize, &'a [u8]), Bytes>>,
}

impl<'a> NameResolver<'a> {
    /// Creates a reader for the `layers`, whose documents it combines if `merge` is set. The revision 0 is the latest.
    pub fn new(
        client: &'a Client,
        layers: &'a [String],
        merge: bool,
        revision: i64,
    ) -> Result<NameResolver<'a>, Error> {
        let mut prefixes: Vec<&str> = layers.iter().map(String::as_str).collect();
        if prefixes.is_empty() {
            prefixes.push("");
        }
        let layers = Layers::new(prefixes.iter().map(|&prefix| prefix.into()).collect(), merge)?;
        Ok(NameResolver {
            client,
            prefixes,
            layers,
            revision,
            keys: HashMap::new(),
            revealed: None,
        })
    }

    /// Creates a reader of the latest revision, for names that include their prefix.
    pub fn without_layers(client: &'a Client) -> Result<NameResolver<'a>, Error> {
        let merge = false;
        let latest_revision = 0;
        NameResolver::new(client, &[], merge, latest_revision)
    }

    /// Lets variables have the values that `env get` prints. The store records who has seen a secret.
    pub fn revealing_variables(mut self) -> NameResolver<'a> {
        self.revealed = Some(HashMap::new());
        self
    }

    /// Returns the key that has the value of a name, or else the document that lacks it, if any. A key that the caller
    /// may not read counts as missing, but it is an error if only some of its layers are readable.
    pub async fn find(&mut self, name: &'a str) -> Result<Option<SelectedDocument<'a>>, Error> {
        self.find_among(name, &Place::of_name(name.as_bytes())).await
    }

    /// Like [`NameResolver::find`], but never takes the name for a field.
    pub async fn find_key(&mut self, name: &'a str) -> Result<Option<SelectedDocument<'a>>, Error> {
        self.find_among(name, &Place::of_name(name.as_bytes())[..1]).await
    }

    async fn find_among(
        &mut self,
        name: &'a str,
        places: &[Place<'a>],
    ) -> Result<Option<SelectedDocument<'a>>, Error> {
        let decision = loop {
            match self
                .layers
                .decide(places, |layer, place| self.value_at(layer, place))
            {
                Ok(decision) => break decision,
                Err(Obstacle::Unread(key)) => self.read(key).await?,
                Err(Obstacle::Unrevealed(layer, key)) => self.reveal(layer, key).await?,
                Err(Obstacle::Failed(error)) => return Err(*error),
            }
        };

        let select = |layer: usize, key: &[u8], value: Option<Bytes>| {
            Some(SelectedDocument {
                entry: self.entry(layer, key)?.clone(),
                layer,
                path: name.as_bytes().get(key.len() + 1..),
                value,
            })
        };
        if let Some(decision) = decision {
            let found = select(decision.layer, decision.key, Some(decision.value.into()));
            // A merge has added fields to an envelope, as if that were the document.
            if let Some(SelectedDocument {
                entry,
                path: None,
                value: Some(value),
                ..
            }) = &found
                && sealed::content(value).is_some()
                && *value != entry.value
            {
                return Err(Error::needs_keyring(name.as_bytes()));
            }
            return Ok(found);
        }

        // If the whole name is forbidden, that error stands, because scripts rely on its exit code.
        if let Some(denial) = self.keys.get(name.as_bytes()).and_then(|key| key.denial.clone()) {
            return Err(denial);
        }
        let mut layers = 0..self.prefixes.len();
        Ok(layers.find_map(|layer| places.iter().find_map(|place| select(layer, place.key, None))))
    }

    fn entry(&self, layer: usize, key: &[u8]) -> Option<&KeyValue> {
        self.keys.get(key)?.entries[layer].as_ref()
    }

    /// Returns the value of a key in one layer, as the rules need it for that place.
    fn value_at(&self, layer: usize, place: &Place<'a>) -> Result<Option<Bytes>, Obstacle<'a>> {
        let failed = |error: Error| Err(Obstacle::Failed(Box::new(error)));
        let key = self.keys.get(place.key).ok_or(Obstacle::Unread(place.key))?;
        // The refused layer might hide or change the value of another.
        if let Some(denial) = &key.denial
            && key.entries.iter().any(Option::is_some)
        {
            return failed(denial.clone());
        }
        let Some(entry) = &key.entries[layer] else {
            return Ok(None);
        };
        if let Some(error) = &entry.unopened {
            return failed(Error::clone(error));
        }

        if place.is_field() {
            // If this field were reported as missing, a script would fall back to its default value.
            if is_envelope(&entry.value) && !is_managed(&entry.value) {
                return failed(Error::needs_keyring(&entry.key));
            }
            // The members of a variable's wrapper are no fields.
            if !is_document(&entry.value) {
                return Ok(Some(Bytes::from_static(b"null")));
            }
        } else if let Some(revealed) = &self.revealed
            && is_variable_wrapper(entry)
        {
            let value = revealed.get(&(layer, place.key)).cloned();
            return value.map(Some).ok_or(Obstacle::Unrevealed(layer, place.key));
        }
        Ok(Some(entry.value.clone()))
    }

    /// Reads a key in all layers.
    async fn read(&mut self, key: &'a [u8]) -> Result<(), Error> {
        let mut entries = Vec::new();
        let mut denial = None;
        for &prefix in &self.prefixes {
            let range = Range::key([prefix.as_bytes(), key].concat()).revision(self.revision);
            match self.client.range(&range).await {
                Ok(mut read) => {
                    if self.revision == 0 {
                        self.revision = read.revision;
                    }
                    entries.push(read.kvs.pop());
                }
                Err(error) if error.kind == ErrorKind::Denied => {
                    denial = denial.or(Some(error));
                    entries.push(None);
                }
                Err(error) => return Err(error),
            }
        }
        self.keys.insert(key, LayeredKey { entries, denial });
        Ok(())
    }

    async fn reveal(&mut self, layer: usize, key: &'a [u8]) -> Result<(), Error> {
        if let Some(entry) = self.entry(layer, key) {
            let value = reveal_variable(self.client, entry, self.revision).await?;
            self.revealed.get_or_insert_default().insert((layer, key), value);
        }
        Ok(())
    }

    /// Returns the prefix of the layer that has given a part of the value that was found for `name`.
    pub fn layer_of_part(&self, name: &'a str, found: &SelectedDocument<'_>, path: &[u8]) -> &'a str {
        let places = Place::of_name(name.as_bytes());
        let has_part = |&layer: &usize| {
            let alone = Layers::single(Vec::new()).decide(&places, |_, place| self.value_at(layer, place));
            matches!(alone, Ok(Some(decision)) if json::find(&decision.value, path).is_some())
        };
        let layer = (found.layer..self.prefixes.len()).find(has_part);
        self.prefixes[layer.unwrap_or(found.layer)]
    }

    /// Returns the prefix of the layer that decides.
    pub fn layer_of(&self, found: &SelectedDocument<'_>) -> &'a str {
        self.prefixes[found.layer]
    }

    /// Returns whether a key may have been decrypted. Hints end up in logs, so they must not reveal the names inside a
    /// secret. A keyring also decrypts keys outside its patterns, so only the stored value tells.
    async fn may_be_secret(&self, entry: &KeyValue) -> bool {
        if self.client.options().keyring.is_none() {
            return false;
        }
        let stored = read_and_decrypt(self.client, &Range::key(&entry.key).revision(self.revision)).await;
        !stored.is_ok_and(|(_, envelopes)| envelopes.is_empty())
    }

    /// Explains why [`NameResolver::find`] has found no value for a name. `prefix_advice` is the advice to print if the
    /// name turns out to be a prefix of keys.
    pub async fn print_hint(&self, name: &str, found: Option<SelectedDocument<'_>>, prefix_advice: &str) {
        if let Some(document) = found
            && let Some(path) = document.path
        {
            let key = &name.as_bytes()[..name.len() - path.len() - 1];
            let layers = document.layer..self.prefixes.len();
            let entries = Vec::from_iter(layers.filter_map(|layer| self.entry(layer, key)));
            for entry in &entries {
                if is_variable_wrapper(entry) || self.may_be_secret(entry).await {
                    return;
                }
            }
            let merged = self.layers.combine(entries.iter().map(|entry| &entry.value[..]));
            let key = String::from_utf8_lossy(&document.entry.key);
            hints::explain_missing_path(&key, &merged.unwrap_or_default(), path);
        } else {
            hints::suggest_for_missing_key(
                self.client,
                &format!("{}{name}", self.prefixes[0]),
                prefix_advice,
            )
            .await;
        }
    }
}
