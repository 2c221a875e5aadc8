//! The refusals of writes by name. Every language shows them, and none quotes a value.

use cfgstore_paths::edit::{self, EditError};
use cfgstore_seal::is_managed;

use crate::data::keyspace::printable;
use crate::error::{Error, ErrorKind};
use crate::message::Message;

pub(super) fn unclear_name(name: &[u8], document: &[u8]) -> Error {
    let with_slash = [document, b"/", &name[document.len() + 1..]].concat();
    let message = cause!(
        "{} is unclear, because the document {} has no such field",
        printable(name),
        printable(document)
    );
    Error::invalid(message.hint(format!(
        "to add the field, use set() or `cfgctl set`; for a key of its own, write a slash in place of the dot: {}",
        printable(&with_slash)
    )))
}

/// A new field would not turn a flag on or off, which is what such a caller usually wants.
pub(super) fn unknown_field_of_flag(name: &[u8], flag: &[u8]) -> Error {
    let message = cause!(
        "{} is unclear, because the feature flag {} has no such field",
        printable(name),
        printable(flag)
    );
    let hint = "to turn the flag off or on, use `cfgctl flag kill` or `cfgctl flag enable`; for another flag, write a \
        slash in place of the dot";
    Error::invalid(message.hint(hint))
}

pub(super) fn field_cannot_expire(name: &[u8], document: &[u8]) -> Error {
    let message = cause!(
        "{} is a field of the document {}, and only a whole key has a time to live",
        printable(name),
        printable(document)
    );
    Error::invalid(
        message.hint("name the document, or for a key of its own, write a slash in place of the dot"),
    )
}

pub(super) fn bytes_in_field(name: &[u8], document: &[u8]) -> Error {
    let message = cause!(
        "{} is a field of the document {}, and only a whole key can hold bytes",
        printable(name),
        printable(document)
    );
    Error::invalid(message.hint("use set(), or for a key of its own, write a slash in place of the dot"))
}

pub(super) fn deletion_of_inherited(name: &[u8], merges: bool) -> Error {
    let message = cause!(
        "{} is inherited from a later layer, and only the first layer is written",
        printable(name)
    );
    Error::invalid(message.hint(if merges {
        "set it to null to hide it, or remove it in the layer that has it"
    } else {
        "remove it in the layer that has it, or put the document without it"
    }))
}

pub(super) fn override_without_merge(name: &[u8], document: &[u8]) -> Error {
    let message = cause!(
        "{} is a field of an inherited document, whose other fields a new {} would hide",
        printable(name),
        printable(document)
    );
    Error::invalid(
        message.hint("merge the layers, put the whole document, or write to the layer that has it"),
    )
}

pub(super) fn overlapping_writes(document: &[u8]) -> Error {
    let message = cause!(
        "the transaction writes a part of the document {} twice",
        printable(document)
    );
    Error::invalid(
        message.hint(
            "write either the whole value or its fields, and each once; otherwise use two transactions",
        ),
    )
}

pub(super) fn no_document(name: &[u8]) -> Error {
    let message = cause!("{} is neither a key nor a path in one", printable(name));
    Error::new(
        ErrorKind::NotFound,
        message.hint("check the name, or put the document first"),
    )
}

/// Words a `set` or a `remove` of a path in a `value` that has no fields.
pub(super) fn not_a_document(key: &[u8], path: &[u8], value: &[u8], is_set: bool) -> Error {
    if is_managed(value) {
        return Error::managed_secret(key);
    }
    let edited = if is_set {
        edit::set(value, path, b"0")
    } else {
        edit::remove(value, path)
    };
    match edited {
        Err(error) => failed_edit(key, path, &error),
        // Only the wrapper of a variable is an object without being a document.
        Ok(_) => Error::invalid(
            cause!("key {} is a variable, which has no fields", printable(key)).hint("use `cfgctl env set`"),
        ),
    }
}

pub(super) fn failed_edit(key: &[u8], path: &[u8], error: &EditError) -> Error {
    let kind = match error {
        EditError::Missing => ErrorKind::NotFound,
        _ => ErrorKind::InvalidArgument,
    };
    Error::new(
        kind,
        cause!("cannot change {} in key {}", printable(path), printable(key))
            .because(Message::ending_in(error, &error.hint())),
    )
}

pub(super) fn value_not_json(key: &[u8]) -> Error {
    Error::invalid(cause!("the new value of {} is not JSON", printable(key)).hint("encode it first"))
}

pub(super) fn sealed_document(key: &[u8]) -> Error {
    let message = cause!("key {} is sealed", printable(key));
    Error::new(
        ErrorKind::Sealed,
        message.hint("change it with a keyring whose patterns cover it"),
    )
}

pub(super) fn plaintext_over_sealed(key: &[u8]) -> Error {
    let message = cause!(
        "key {} is sealed, and the new value would be stored as plaintext",
        printable(key)
    );
    let hint = "write it with a keyring whose patterns cover it; to store plaintext, use `cfgctl put --plain`, or delete \
        the key first";
    Error::new(ErrorKind::Sealed, message.hint(hint))
}

pub(super) fn plaintext_over_secret(key: &[u8]) -> Error {
    let message = cause!(
        "key {} is a secret of an environment, and the new value would be stored as plaintext",
        printable(key)
    );
    Error::new(
        ErrorKind::Sealed,
        message.hint("use `cfgctl env set`, which encrypts it unless you add --plain"),
    )
}

pub(super) fn unreadable_name(name: &[u8]) -> Error {
    let message = cause!(
        "permission denied: this change of {} needs to read its key",
        printable(name)
    );
    Error::new(
        ErrorKind::Denied,
        message.hint("ask an administrator for permission"),
    )
}

pub(super) fn unreadable_document(name: &[u8], document: &[u8]) -> Error {
    let message = cause!(
        "permission denied: {} names a field of the document {}, which the caller may not read",
        printable(name),
        printable(document)
    );
    let hint = "ask for permission to read and write the document, or for a key of its own, write a slash in place of \
        the dot";
    Error::new(ErrorKind::Denied, message.hint(hint))
}

pub(super) fn too_much_to_search(limit_bytes: usize) -> Error {
    let message = cause!(
        "the names of this write lead through more than {} MiB of documents",
        limit_bytes >> 20
    );
    Error::new(
        ErrorKind::TooLarge,
        message.hint("change fewer fields at once, or put the whole document"),
    )
}

pub(super) fn unknown_kind() -> Error {
    Error::invalid(
        cause!("this server does not know a condition or a write of the request").hint("upgrade it"),
    )
}

pub(super) fn negative_ttl() -> Error {
    Error::invalid(cause!("a time to live is negative").hint("give seconds, or 0 for none"))
}
