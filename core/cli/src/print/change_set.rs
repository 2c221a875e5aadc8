//! Shows change sets as text and as JSON. A change set is a stored proposal to change several keys, with its reviews.

pub mod json;
mod release_json;
pub mod text;

use cfgstore_client::ChangeSet;

fn state_name(set: &ChangeSet) -> String {
    set.state.as_str_name().to_lowercase()
}
