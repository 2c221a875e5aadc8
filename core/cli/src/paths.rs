//! Paths and layers on the command line: `set`, `unset`, `get --layers`, and the warning of `put`.

use bytes::Bytes;
use cfgstore_client::documents::{Value, leaves};
use cfgstore_client::paths::{Layers, json, path};
use cfgstore_client::{Client, Error, KeyValue, PathOptions, Range};
use serde::Serialize;

use crate::arguments::{InLayers, PathWrite};
use crate::failure::Failure;
use crate::output::Output;
use crate::value::{self, to_line};

/// Sets a path to the value of an argument, or removes it.
pub async fn write(
    client: &Client,
    target: PathWrite,
    value: Option<Vec<u8>>,
    output: &mut Output,
) -> Result<(), Failure> {
    let PathWrite {
        path,
        if_revision,
        comment,
    } = target;
    let json = value.map(as_json).transpose()?;
    let options = PathOptions { if_revision, comment };
    let revision = client
        .write_path(b"", path.as_bytes(), json.as_deref(), &options)
        .await?;
    Ok(output.written(revision)?)
}

/// Readers take other text for a string, so it becomes one. A broken document is more likely a mistake.
fn as_json(value: Vec<u8>) -> Result<Vec<u8>, Failure> {
    if let Some(error) = value::json_error(&value) {
        return Err(Failure::invalid(format!(
            "the value is not valid JSON: {error}; put a string in double quotes"
        )));
    }
    match value::to_json(&value) {
        (_, None) => Ok(value),
        (text, Some("text")) => Ok(text.get().into()),
        _ => Err(Failure::invalid(
            "the value is not UTF-8, so it cannot be a part of a document".to_owned(),
        )),
    }
}

/// Warns if a key that was just written hides a path of the same name.
pub async fn warn_if_shadowing(client: &Client, key: &str) {
    let documents = path::documents(key.as_bytes()).take_while(|(_, path)| !path.contains(&b'/'));
    for (document, path) in documents {
        // The write has succeeded, so a failed read only costs the warning.
        let Ok(Some(found)) = client.get(document).await else {
            continue;
        };
        if json::find(&found.value, path).is_some() {
            eprintln!(
                "cfgctl: warning: the key {document} also has a value at {path}, which readers of the whole document \
                 still get; to change that value, delete this key and use `cfgctl set` in place of `put`",
                document = to_line(document),
                path = to_line(path),
            );
        }
        return;
    }
}

#[derive(Serialize)]
struct Origin<'a> {
    path: String,
    layer: &'a str,
    value: Box<serde_json::value::RawValue>,
}

/// Prints the value that a reader with these layers gets for a key, or the layer of each of its leaves.
pub async fn get(
    client: &Client,
    key: &str,
    mut revision: i64,
    from: InLayers,
    output: &mut Output,
) -> Result<(), Failure> {
    let prefixes = from.layers.iter().map(|layer| layer.as_bytes().to_vec());
    let layers = Layers::new(prefixes.collect(), from.merge).map_err(Error::from)?;
    let mut found: Vec<(&str, KeyValue)> = Vec::new();
    for layer in &from.layers {
        let mut read = client
            .range(&Range::key(format!("{layer}{key}")).revision(revision))
            .await?;
        if revision == 0 {
            revision = read.revision;
        }
        if found.is_empty() || layers.merges() {
            found.extend(read.kvs.pop().map(|kv| (layer.as_str(), kv)));
        }
    }
    if let Some(error) = found.iter().find_map(|(_, kv)| kv.unopened.as_deref()) {
        return Err(error.clone().into());
    }
    let value = layers
        .combine(found.iter().map(|(_, kv)| &kv.value[..]))
        .ok_or_else(|| Failure::not_found(key))?;
    if !from.explain {
        let value = Bytes::copy_from_slice(&value);
        return Ok(output.value(
            &KeyValue {
                value,
                ..found[0].1.clone()
            },
            false,
        )?);
    }
    let document = Value::of_stored(&value)
        .map_err(|error| Failure::invalid(format!("cannot explain the value: {error}")))?;
    for (path, leaf) in leaves(&document) {
        let has_leaf = |(_, kv): &&(&str, KeyValue)| json::find(&kv.value, path.as_bytes()).is_some();
        let origin = Origin {
            layer: found.iter().find(has_leaf).unwrap_or(&found[0]).0,
            value: value::to_json(leaf.to_json().as_bytes()).0,
            path: if path.is_empty() {
                key.to_owned()
            } else {
                format!("{key}.{path}")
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
