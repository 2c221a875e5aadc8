//! Builds the context for an evaluation, which is a user's attributes as JSON, from the `NAME=VALUE` pairs that people
//! type to try a feature flag.

use serde_json::{Map, Value as Json};

use crate::MAX_DEPTH;

/// Sets the attribute at a dotted path, such as `app.version`, and creates the objects on the way.
pub fn set_attribute(context: &mut Map<String, Json>, path: &str, value: Json) {
    // With `app=shop app.version=2`, the value cannot be nested, because `app` is a text. So the whole path is also
    // stored as one name, which a rule reads if it finds no nested attribute.
    context.insert(path.to_owned(), value.clone());

    let Some((first, rest)) = path.split_once('.') else {
        return;
    };
    if rest.split('.').count() >= MAX_DEPTH {
        return;
    }

    let mut place = context.entry(first).or_insert(Json::Null);
    for name in rest.split('.') {
        if !matches!(place, Json::Null | Json::Object(_)) {
            return;
        }
        place = &mut place[name];
    }
    *place = value;
}
