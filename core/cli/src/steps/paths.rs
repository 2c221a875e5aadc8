//! Resolves the names in commands such as `cfgctl get`, and warns of a path where only a whole key can stand.
//!
//! A name is a key, or a key followed by a path into its JSON document, as in `/shop/db.pool.size`. It may be looked up
//! in several layers. These are prefixes, of which the first that has the key wins, unless their documents are merged.

mod wording;

use std::process::ExitCode;

use bytes::Bytes;
use cfgstore_client::documents::{Format, Value, leaves};
use cfgstore_client::paths::{Layers, json, path, sealed};
use cfgstore_client::{Client, Error, ErrorKind, KeyValue, Range};
use serde::Serialize;

use crate::arguments::InLayers;
use crate::failure::Failure;
use crate::output::Output;
use crate::stderr;
use crate::steps::{self, hints};
use crate::value::{self, to_line};

/// Fails if `name` is no key, but selects a field in one, as `/shop/db.port` does in `/shop/db`. Commands that take
/// only whole keys call this. A lookup that fails is ignored.
pub async fn refuse_field_path(client: &Client, name: &str) -> Result<(), Failure> {
    match NameResolver::without_layers(client)?.find(name).await {
        Ok(Some(document)) if document.has_selected_field() => {
            Err(wording::path_instead_of_key(name, &document.top_entry().key))
        }
        _ => Ok(()),
    }
}

/// Prints a hint if a watched name is a field of a document, and no key begins with it.
pub async fn hint_if_watch_of_field(client: &Client, name: &str) {
    let Ok(mut resolver) = NameResolver::without_layers(client) else {
        return;
    };
    if path::parent(name.as_bytes()).is_some()
        && let Ok(Some(document)) = resolver.find(name).await
        && document.has_selected_field()
        && let Ok(first) = client.range(&Range::prefix(name).limit(1).keys_only()).await
        && first.kvs.is_empty()
    {
        let key = to_line(&document.top_entry().key);
        stderr::hint(&wording::watch_of_field(name, &key));
    }
}

/// Warns if the key, prefix or pattern of a protection rule or schema looks like a path, such as `/shop/db.port`,
/// because those cover only whole keys. With a client, there is no warning if some key begins with the name.
pub async fn warn_if_field_path(client: Option<&Client>, name: &[u8], output: &mut Output) {
    let name = name.strip_suffix(b"*").unwrap_or(name);
    if output.is_json() {
        return;
    }
    let Some((document, _)) = cfgstore_write_warnings::split_into_key_and_path(name).last() else {
        return;
    };
    if let Some(client) = client {
        let first = client.range(&Range::prefix(name).limit(1).keys_only()).await;
        if !first.is_ok_and(|first| first.kvs.is_empty()) {
            return;
        }
    }

    let [name, document] = [name, document].map(to_line);
    output.warn(&wording::rule_for_field(&name, &document));
}

/// A line of `get --explain`: one leaf of a value, and the layer that it comes from.
#[derive(Serialize)]
struct LeafOrigin<'a> {
    path: String,
    layer: &'a str,
    value: Box<serde_json::value::RawValue>,
}

/// A key as one layer has it.
struct LayerEntry<'a> {
    prefix: &'a str,
    entry: KeyValue,
}

/// The key that a name selects.
pub struct SelectedDocument<'a> {
    /// The key in each layer that counts. There is at least one.
    layers: Vec<LayerEntry<'a>>,
    /// The value that these layers give together.
    value: Bytes,
    /// The path into the document: `pool.size` for the name `/shop/db.pool.size`. It is `None` if the name is the key.
    path: Option<&'a [u8]>,
}

/// The result of looking for one key in all layers.
enum Lookup<'a> {
    Found(SelectedDocument<'a>),
    Missing,
    /// No readable layer has the key, but this error has refused the read of another layer.
    Denied(Error),
}

impl SelectedDocument<'_> {
    /// Returns the key in the layer that takes precedence.
    fn top_entry(&self) -> &KeyValue {
        &self.layers[0].entry
    }

    /// Returns whether the name is a path, and the document has a field there.
    fn has_selected_field(&self) -> bool {
        self.path.is_some() && self.selected_value().is_some()
    }

    fn at_path<'v>(&self, value: &'v [u8]) -> Option<&'v [u8]> {
        self.path.map_or(Some(value), |path| json::find(value, path))
    }

    /// Returns whether the name selects an environment variable (a member of a document such as `/shop/env`) whose
    /// string contains a JSON list or object.
    pub fn is_variable_with_json(&self) -> bool {
        let text = self
            .selected_value()
            .and_then(|value| serde_json::from_slice::<String>(value).ok());
        self.path.is_some()
            && self.top_entry().key.ends_with(b"/env")
            && text.is_some_and(|text| text.starts_with(['[', '{']) && crate::input::is_json(text.as_bytes()))
    }

    /// Returns the part of the value that the name selects.
    fn selected_value(&self) -> Option<&[u8]> {
        self.at_path(&self.value)
    }

    /// Suggests another spelling for a path that selects nothing, in case a field has dots in its own name, as those
    /// from a `.properties` file do. If `/app` is `{"db.url": …}`, the name `/app.db.url` gives `/app.db\.url`.
    pub fn suggest_escaped_dots(&self, name: &str) -> Option<String> {
        let path = str::from_utf8(self.path?).ok()?;
        if self.selected_value().is_some() {
            return None;
        }

        // Try each segment as the start of the field's name.
        let starts = [0]
            .into_iter()
            .chain(path.match_indices('.').map(|(at, _)| at + 1));
        let meant = starts
            .map(|at| format!("{}{}", &path[..at], path[at..].replace('.', "\\.")))
            .find(|meant| json::find(&self.value, meant.as_bytes()).is_some())?;
        Some(format!("{}{meant}", name.strip_suffix(path)?))
    }
}

/// Resolves names as the libraries do, with all reads at one revision.
pub struct NameResolver<'a> {
    client: &'a Client,
    prefixes: Vec<&'a str>,
    layers: Layers,
    /// The revision of all reads. It is 0 until the first read has chosen one.
    revision: i64,
    /// The denial or decryption error that has ended the search of [`Self::find`]. It is kept for [`Self::print_hint`].
    blocking_error: Option<Error>,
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
            blocking_error: None,
        })
    }

    /// Creates a reader of the latest revision, for names that include their prefix.
    pub fn without_layers(client: &'a Client) -> Result<NameResolver<'a>, Error> {
        let merge = false;
        let latest_revision = 0;
        NameResolver::new(client, &[], merge, latest_revision)
    }

    /// Splits a name into the longest existing key and a path, and reads that key. Returns `None` if there is no such
    /// key. A key that the caller may not read counts as missing, but it is an error if only some of its layers are
    /// readable.
    pub async fn find(&mut self, name: &'a str) -> Result<Option<SelectedDocument<'a>>, Error> {
        let denial = match self.read(name.as_bytes(), None).await? {
            Lookup::Found(document) => return Ok(Some(document)),
            Lookup::Missing => None,
            Lookup::Denied(denial) => Some(denial),
        };

        // The whole name is no readable key, so try each shorter key with the rest of the name as its path.
        let mut found = None;
        for (key, path) in path::documents(name.as_bytes()) {
            if found.is_some() || self.blocking_error.is_some() {
                break;
            }
            match self.read(key, Some(path)).await {
                Ok(Lookup::Found(document)) => found = Some(document),
                Ok(Lookup::Missing | Lookup::Denied(_)) => {}
                Err(error) if matches!(error.kind, ErrorKind::Denied | ErrorKind::Sealed) => {
                    self.blocking_error = Some(error);
                }
                Err(error) => return Err(error),
            }
        }

        // If the whole name was forbidden, that error stands, because scripts rely on its exit code. Only a shorter key
        // that really has the path overrides it.
        match denial {
            Some(denial)
                if found
                    .as_ref()
                    .and_then(SelectedDocument::selected_value)
                    .is_none() =>
            {
                Err(denial)
            }
            _ => Ok(found),
        }
    }

    /// Looks for a key in all layers. Fails if one layer has the key and another is refused, because the value could
    /// then be wrong.
    async fn read(&mut self, key: &[u8], path: Option<&'a [u8]>) -> Result<Lookup<'a>, Error> {
        let mut layers = Vec::new();
        let mut denial = None;
        for &prefix in &self.prefixes {
            let range = Range::key([prefix.as_bytes(), key].concat()).revision(self.revision);
            let mut read = match self.client.range(&range).await {
                Err(error) if error.kind == ErrorKind::Denied => {
                    denial = denial.or(Some(error));
                    continue;
                }
                read => read?,
            };
            if self.revision == 0 {
                self.revision = read.revision;
            }

            let layer_counts = layers.is_empty() || self.layers.merges();
            if layer_counts && let Some(entry) = read.kvs.pop() {
                // The keyring has failed to decrypt the value.
                if let Some(error) = entry.unopened {
                    return Err(*error);
                }
                layers.push(LayerEntry { prefix, entry });
            }
        }

        let value = self
            .layers
            .combine(layers.iter().map(|layer| &layer.entry.value[..]));
        match (value.map(|value| Bytes::from(value.into_owned())), denial) {
            (None, None) => Ok(Lookup::Missing),
            (None, Some(denial)) => Ok(Lookup::Denied(denial)),
            (Some(_), Some(denial)) => Err(denial),
            (Some(value), None) => Ok(Lookup::Found(SelectedDocument { layers, value, path })),
        }
    }

    /// Returns whether a document may have been decrypted. Hints end up in logs, so they must not reveal the names
    /// inside a secret. A keyring also decrypts keys outside its patterns, so only the stored value tells.
    async fn may_be_secret(&self, document: &SelectedDocument<'_>) -> bool {
        if self.client.options().keyring.is_none() {
            return false;
        }
        for layer in &document.layers {
            let range = Range::key(&layer.entry.key).revision(self.revision);
            let stored = steps::sealed::read_and_decrypt(self.client, &range).await;
            if !stored.is_ok_and(|(_, envelopes)| envelopes.is_empty()) {
                return true;
            }
        }
        false
    }

    /// Explains why [`NameResolver::find`] has found no value for a name. `prefix_advice` is the advice to print if the
    /// name turns out to be a prefix of keys.
    pub async fn print_hint(&self, name: &str, found: Option<SelectedDocument<'_>>, prefix_advice: &str) {
        if let Some(error) = &self.blocking_error {
            stderr::hint(&wording::unreadable_parent_key(error));
        } else if let Some(meant) = found
            .as_ref()
            .and_then(|document| document.suggest_escaped_dots(name))
        {
            stderr::hint(&wording::escape_dots(&meant));
        } else if let Some(document) = found
            && let Some(path) = document.path
        {
            if !self.may_be_secret(&document).await {
                let key = String::from_utf8_lossy(&document.top_entry().key);
                hints::explain_missing_path(&key, &document.value, path);
            }
        } else if name.starts_with('/') || !hints::suggest_slash_for_layers(self.client, &self.prefixes).await
        {
            hints::suggest_for_missing_key(
                self.client,
                &format!("{}{name}", self.prefixes[0]),
                prefix_advice,
            )
            .await;
        }
    }
}

/// How `get` prints a value as text.
#[derive(Clone, Copy)]
pub enum OutputForm {
    /// The bytes as they are stored.
    Stored,
    /// A JSON string loses its quotes and escapes.
    Raw,
    /// The value is converted to the text of a file, such as YAML.
    File(Format),
}

impl OutputForm {
    fn apply(self, name: &str, value: &[u8]) -> Result<Bytes, Failure> {
        let bad = |why: String| Failure::invalid(format!("{name:?} can't be converted: {why}"));
        Ok(match (self, serde_json::from_slice::<String>(value)) {
            (OutputForm::Raw, Ok(text)) => text.into(),
            (OutputForm::File(format), _) => {
                let value = Value::of_stored(value).map_err(|error| bad(error.to_string()))?;
                let text = format.print(&value).map_err(|error| bad(error.to_string()))?;
                text.strip_suffix('\n').unwrap_or(&text).to_owned().into()
            }
            _ => Bytes::copy_from_slice(value),
        })
    }
}

/// Prints the value that a reader with these layers gets for a key or a path, or the layer of each of its leaves. With
/// `is_exact`, the name is never taken for a path.
pub async fn get(
    client: &Client,
    name: &str,
    is_exact: bool,
    revision: i64,
    from: &InLayers,
    form: OutputForm,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let mut resolver = NameResolver::new(client, &from.layers, from.merge, revision)?;
    let found = if is_exact {
        match resolver.read(name.as_bytes(), None).await? {
            Lookup::Found(document) => Some(document),
            Lookup::Missing => None,
            Lookup::Denied(denial) => return Err(denial.into()),
        }
    } else {
        resolver.find(name).await?
    };

    // A path into a sealed (encrypted) value fails with an error of its own. If it were reported as missing, a script
    // would fall back to its default value.
    if let Some(document) = &found
        && document.path.is_some()
        && sealed::hides(&document.value, document.selected_value())
    {
        return Err(Error::needs_keyring(&document.top_entry().key).into());
    }

    let at_path = found
        .as_ref()
        .and_then(|document| Some((document, document.selected_value()?)));
    let Some((document, value)) = at_path else {
        let code = Failure::not_found(name).report(output.is_json());
        // The search for similar keys reads the present, so it cannot explain a miss at an earlier revision.
        if !output.is_json() && (found.is_some() || resolver.blocking_error.is_some() || revision == 0) {
            resolver
                .print_hint(name, found, "`cfgctl get --prefix PREFIX` prints them")
                .await;
        }
        return Ok(code);
    };

    if from.explain {
        print_leaf_origins(name, document, value, output)?;
    } else {
        let form = if output.is_json() {
            OutputForm::Stored
        } else {
            form
        };
        let value = form.apply(name, value)?;
        let entry = KeyValue {
            value,
            ..document.top_entry().clone()
        };
        let keys_only = false;
        output.value(&entry, keys_only)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints each leaf of `value`, with the first layer that has it.
fn print_leaf_origins(
    name: &str,
    document: &SelectedDocument<'_>,
    value: &[u8],
    output: &mut Output,
) -> Result<(), Failure> {
    let value = Value::of_stored(value)
        .map_err(|error| Failure::invalid(format!("cannot explain the value: {error}")))?;
    // The empty path means the whole value, except in an object, where it belongs to a member without a name.
    let has_members = matches!(&value, Value::Object(members) if !members.is_empty());

    for (path, leaf) in leaves(&value) {
        let is_whole_value = path.is_empty() && !has_members;
        let has_leaf = |layer: &&LayerEntry<'_>| {
            let part = document.at_path(&layer.entry.value);
            part.is_some_and(|part| is_whole_value || json::find(part, path.as_bytes()).is_some())
        };
        let layer = document
            .layers
            .iter()
            .find(has_leaf)
            .unwrap_or(&document.layers[0]);
        let origin = LeafOrigin {
            layer: layer.prefix,
            value: value::to_json(leaf.to_json().as_bytes()).0,
            path: if path.is_empty() {
                name.to_owned()
            } else {
                format!("{name}.{path}")
            },
        };

        if output.is_json() {
            output.json(&origin)?;
        } else {
            let columns =
                [&origin.path, origin.layer, origin.value.get()].map(|text| to_line(text.as_bytes()));
            output.line(&columns.join("\t"))?;
        }
    }
    Ok(())
}
