//! Writes variables as the lines of a dotenv file.

use std::collections::BTreeMap;

use cfgstore_client::environment::{Part, Text};
use cfgstore_documents::{Dialect, IfEmpty, Piece, env_line, is_symfony_name};

/// Returns the line of a variable with its references, if the dialect has one. `values` are the resolved ones.
pub fn line_for(
    name: &str,
    text: &Text,
    values: &BTreeMap<String, String>,
    dialect: Dialect,
) -> Option<String> {
    env_line(name, &pieces(text, values, dialect)?, dialect)
}

/// Returns whether Symfony may read a file of this dialect.
pub fn is_for_symfony(dialect: Dialect) -> bool {
    matches!(dialect, Dialect::Common | Dialect::Symfony)
}

/// Most readers know only the variables of earlier lines. The references have been resolved, so they have no cycle.
pub fn targets_first(texts: &BTreeMap<String, Text>) -> Vec<&String> {
    let (mut order, mut waiting) = (Vec::new(), Vec::from_iter(texts.keys()));
    while !waiting.is_empty() {
        let unwritten = waiting.clone();
        order.extend(waiting.extract_if(.., |name| {
            texts[*name]
                .uses()
                .all(|it| unwritten.iter().all(|other| *other != it))
        }));
    }
    order
}

fn pieces(text: &Text, values: &BTreeMap<String, String>, dialect: Dialect) -> Option<Vec<Piece>> {
    let pieces = text.parts().iter().map(|part| match part {
        Part::Literal(text) => Some(Piece::Text(text.clone())),
        Part::Reference { name, default } => {
            let value = &values[name];
            // Some versions of Symfony unescape what they have substituted, and they differ on when a default applies.
            let suits_symfony = is_symfony_name(name) && !value.contains("\\\\") && !value.ends_with('\\');
            let if_empty = match default.is_empty() {
                true => IfEmpty::Nothing,
                false => (!value.is_empty()).then(|| IfEmpty::Use(default.clone()))?,
            };
            (suits_symfony || !is_for_symfony(dialect)).then(|| Piece::Reference(name.clone(), if_empty))
        }
    });
    pieces.collect()
}
