//! Detects that a rule, such as a schema or the protection of a prefix, names a field inside a JSON value instead of a
//! key.
//!
//! Readers can address a field with a path, such as `/shop/db.password` for a field of the *document* `/shop/db`. Rules
//! cover only whole keys, so one for such a path would silently have no effect.

use std::ops::ControlFlow;

use cfgstore_client::paths::{json, path};
use cfgstore_client::{Message, cause};
use cfgstore_host::grpc::keys_text;
use cfgstore_store::{KeyRange, State, prefix_range_end};
use tonic::{Code, Status};

/// If `keys` is a single key or a prefix that matches no stored key, but is the path of a field in a stored document,
/// this returns the key of that document.
fn find_enclosing_document<'a>(state: &State, keys: KeyRange<'a>) -> Option<&'a [u8]> {
    let name = keys.start();
    let is_key_or_prefix =
        keys == KeyRange::Single(name) || keys == KeyRange::Between(name, &prefix_range_end(name));
    if !is_key_or_prefix {
        return None;
    }

    // Try the ways to split the name into a key and a path, and take the first whose key exists.
    let (key, path, record) =
        path::documents(name).find_map(|(key, path)| Some((key, path, state.get(key)?)))?;
    // A prefix that ends in a dot names all fields of an object.
    let is_field = match path.strip_suffix(b".").unwrap_or(path) {
        [] => json::parse(record.value()).is_some_and(|text| text.starts_with(['{', '['])),
        path => json::find(record.value(), path).is_some(),
    };
    if !is_field || has_key(state, keys) {
        return None;
    }
    Some(key)
}

/// Returns whether any key exists in a range.
pub(super) fn has_key(state: &State, keys: KeyRange<'_>) -> bool {
    let mut has_key = false;
    state.each_key(keys, |_| {
        has_key = true;
        ControlFlow::Break(())
    });
    has_key
}

/// Says why a rule for these keys has no effect, if they name a field.
pub(super) fn explain_field_path(state: &State, keys: KeyRange<'_>) -> Option<Message> {
    let document = keys_text(KeyRange::Single(find_enclosing_document(state, keys)?));
    let name = keys_text(KeyRange::Single(keys.start()));
    let hint = format!("name {document}, or first store that field as a key of its own");
    Some(cause!("{name} is a path in the document {document}, but rules cover only whole keys").hint(hint))
}

/// Fails if these keys name a field.
pub(super) fn check_not_field_path(state: &State, keys: KeyRange<'_>) -> Result<(), Status> {
    match explain_field_path(state, keys) {
        Some(message) => Err(cfgstore_server_base::errors::refusal(
            Code::InvalidArgument,
            message,
        )),
        None => Ok(()),
    }
}
