//! The messages about a name that is a path into a document, such as `/shop/db.port`.

use cfgstore_client::cause;

use crate::failure::Failure;
use crate::value::to_line;

pub fn path_instead_of_key(name: &str, key: &[u8]) -> Failure {
    Failure::invalid(
        cause!(
            "{name:?} is a path in the key {}, and this command takes whole keys",
            to_line(key)
        )
        .hint("name that key, or use `cfgctl set`"),
    )
}

pub fn rule_for_field(name: &str, document: &str) -> String {
    format!(
        "warning: this covers only whole keys; if {name} is a field of a document such as {document}, name the document"
    )
}
