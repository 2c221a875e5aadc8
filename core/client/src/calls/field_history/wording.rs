//! The errors of the history's calls for a field. None quotes a value.

use std::fmt::Display;

use crate::data::keyspace::printable;
use crate::error::{Error, ErrorKind};
use crate::message::Message;

pub const NO_DOCUMENT: &str = "that key is no longer an object or a list";
pub const WOULD_HIDE_LAYER: &str = "that key is deleted, and would hide the other fields of a later layer";
pub const SHAPE_HAS_CHANGED: &str = "the list or object around it has changed its shape";

pub fn key_and_field(name: &[u8], document: &[u8]) -> Error {
    let [name, document] = [name, document].map(printable);
    Error::invalid(
        cause!("{name} has a history both as a key and as a field of {document}").hint(format!(
            "for the field, name {document}; for the key, give {name} as a prefix to history, diff or rollback, which \
             also selects longer keys"
        )),
    )
}

pub fn two_documents(name: &[u8], documents: [&[u8]; 2]) -> Error {
    let [longer, shorter] = documents.map(printable);
    let name = printable(name);
    Error::invalid(
        cause!("in the history, {name} can be a field of {longer} or of {shorter}")
            .hint("give the name of that key as a prefix, which also selects longer keys"),
    )
}

pub fn missing(name: &[u8]) -> Message {
    cause!("field {} does not exist", printable(name))
}

pub fn undecodable(name: &[u8], error: &impl Display) -> Error {
    Error::invalid(
        cause!("field {} cannot be decoded: {error}", printable(name)).hint("see its history instead"),
    )
}

pub fn no_history(document: &[u8]) -> Error {
    let message = cause!(
        "no history is kept of {}: a retention rule disables it, or the key was created with a lease",
        printable(document)
    );
    Error::new(ErrorKind::Compacted, message)
}

pub fn redacted(document: &[u8], revision: i64) -> Error {
    let message = cause!(
        "the value of {} at revision {revision} was redacted",
        printable(document)
    );
    Error::invalid(message.hint("choose a later revision, or write a new value"))
}

pub fn would_decrypt(document: &[u8]) -> Error {
    let message = cause!(
        "the rollback would store a secret in {} as plaintext",
        printable(document)
    );
    Error::new(
        ErrorKind::Sealed,
        message.hint("use a keyring whose patterns cover that key"),
    )
}

pub fn hidden_meanwhile(name: &[u8], key: &[u8]) -> Error {
    let [name, key] = [name, key].map(printable);
    Error::invalid(
        cause!("the new key {key} hides the field {name}").hint("roll back the field's document instead"),
    )
}

pub fn cannot_restore(name: &[u8], document: &[u8], reason: &str) -> Message {
    let [name, document] = [name, document].map(printable);
    cause!("{name} cannot be restored alone in {document}, because {reason}")
        .hint("roll back the value that contains it")
}
