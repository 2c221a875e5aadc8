//! Writes stored variables as the lines of a dotenv file, for an export or to restore a site's files. Each library has
//! its own *dialect* of that format, and not every dialect can express every value or reference.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Part, Text};
use cfgstore_documents::{Dialect, IfEmpty, ValuePiece, env_line, is_symfony_name};

/// Returns the dotenv line for a variable, with its references such as `${HOST}` intact. Returns `None` if the dialect
/// cannot express it. `values` has the resolved value of every variable.
pub fn format_dotenv_line(
    name: &str,
    text: &Text,
    values: &BTreeMap<String, String>,
    dialect: Dialect,
) -> Option<String> {
    env_line(name, &to_value_pieces(text, values, dialect)?, dialect)
}

/// Returns whether Symfony may read a file of this dialect.
pub fn is_for_symfony(dialect: Dialect) -> bool {
    matches!(dialect, Dialect::Common | Dialect::Symfony)
}

/// Orders the names so that each comes after those that it refers to, because most readers know only the variables of
/// earlier lines. The caller has resolved the references, so they have no cycle.
pub fn sort_by_dependencies(texts: &BTreeMap<String, Text>) -> Vec<&String> {
    let mut order = Vec::new();
    let mut pending = Vec::from_iter(texts.keys());
    while !pending.is_empty() {
        // Each round takes the names whose references all point at names of earlier rounds.
        let unwritten = pending.clone();
        let is_written = |target: &str| unwritten.iter().all(|name| *name != target);
        order.extend(pending.extract_if(.., |name| texts[*name].uses().all(is_written)));
    }
    order
}

/// Converts a text to the pieces of a dotenv value. Returns `None` if the dialect would not read one of its references
/// as the store does.
fn to_value_pieces(
    text: &Text,
    values: &BTreeMap<String, String>,
    dialect: Dialect,
) -> Option<Vec<ValuePiece>> {
    let pieces = text.parts().iter().map(|part| match part {
        Part::Literal(text) => Some(ValuePiece::Text(text.clone())),
        Part::Reference { name, default } => to_reference_piece(name, default, &values[name], dialect),
    });
    pieces.collect()
}

/// Converts a reference to the variable `name`, whose present value is `value`. `default` is empty if the reference has
/// none. Returns `None` if a library might resolve it differently than the store.
fn to_reference_piece(name: &str, default: &str, value: &str, dialect: Dialect) -> Option<ValuePiece> {
    // Some versions of Symfony unescape what they have substituted.
    let suits_symfony = is_symfony_name(name) && !value.contains("\\\\") && !value.ends_with('\\');
    if is_for_symfony(dialect) && !suits_symfony {
        return None;
    }
    if default.is_empty() {
        return Some(ValuePiece::Reference(name.to_owned(), IfEmpty::Nothing));
    }

    // The libraries and their versions differ on when a default applies, so it is written only while it is not needed.
    if value.is_empty() {
        return None;
    }
    Some(ValuePiece::Reference(
        name.to_owned(),
        IfEmpty::Use(default.to_owned()),
    ))
}
