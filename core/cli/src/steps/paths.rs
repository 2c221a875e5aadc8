//! Resolves the names in commands such as `cfgctl get`, and warns of a path where only a whole key can stand.
//!
//! A name is a key, or a key followed by a path into its JSON document, as in `/shop/db.pool.size`. It may be looked up
//! in several layers. These are prefixes, of which the first that has the value wins, unless their documents are merged.

mod resolver;
mod wording;

use std::process::ExitCode;

use bytes::Bytes;
use cfgstore_client::documents::{Format, Value, leaves};
use cfgstore_client::paths::name::is_document;
use cfgstore_client::paths::path;
use cfgstore_client::seal::{is_envelope, is_managed};
use cfgstore_client::{Client, ErrorKind, KeyValue, Message, Range, cause};
use serde::Serialize;

pub use self::resolver::NameResolver;
use self::resolver::SelectedDocument;
use crate::arguments::InLayers;
use crate::failure::Failure;
use crate::output::Output;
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

/// Returns the key of the document, if `name` is a field, present or not. An encrypted key counts as a document if it
/// cannot be decrypted. A lookup that fails is ignored.
pub async fn document_of_field(client: &Client, name: &str) -> Option<Bytes> {
    let name = name.as_bytes();
    path::parent(name)?;
    for key in [name]
        .into_iter()
        .chain(path::documents(name).map(|(key, _)| key))
    {
        let mut found = match client.range(&Range::key(key)).await {
            Err(error) if error.kind == ErrorKind::Denied => continue,
            found => found.ok()?,
        };
        if let Some(kv) = found.kvs.pop() {
            let may_have_fields =
                is_document(&kv.value) || (is_envelope(&kv.value) && !is_managed(&kv.value));
            if key == name || !may_have_fields {
                return None;
            }
            return Some(kv.key);
        }
    }
    None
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
        let bad = |why: Message| Failure::invalid(cause!("{name:?} can't be converted").because(why));
        Ok(match (self, serde_json::from_slice::<String>(value)) {
            (OutputForm::Raw, Ok(text)) => text.into(),
            (OutputForm::File(format), _) => {
                let value =
                    Value::of_stored(value).map_err(|error| bad(Message::ending_in(&error, error.hint())))?;
                let text = format
                    .print(&value)
                    .map_err(|error| bad(Message::ending_in(&error, error.hint)))?;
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
    let mut resolver = NameResolver::new(client, &from.layers, from.merge, revision)?.revealing_variables();
    let found = if is_exact {
        resolver.find_key(name).await?
    } else {
        resolver.find(name).await?
    };

    let with_value = found
        .as_ref()
        .and_then(|document| Some((document, document.value.as_ref()?)));
    let Some((document, value)) = with_value else {
        let code = Failure::not_found(name).report(output.is_json());
        // The search for similar keys reads the present, so it cannot explain a miss at an earlier revision.
        if !output.is_json() && (found.is_some() || revision == 0) {
            resolver
                .print_hint(name, found, "`cfgctl get --prefix PREFIX` prints them")
                .await;
        }
        return Ok(code);
    };

    if from.explain {
        print_leaf_origins(&resolver, name, document, value, output)?;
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
fn print_leaf_origins<'a>(
    resolver: &NameResolver<'a>,
    name: &'a str,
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
        let layer = if is_whole_value {
            resolver.layer_of(document)
        } else {
            resolver.layer_of_part(name, document, path.as_bytes())
        };
        let origin = LeafOrigin {
            layer,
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
