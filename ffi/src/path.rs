//! The C library's functions that read and write a field inside a key's JSON document, and that read all keys with a
//! prefix as one document.
//!
//! *Layers* are the key prefixes that a store searches in order. A *view* reads one fixed revision.
//!
//! `reading` and `writing` run a function's body, and turn an error or a panic into a status and the caller's `error`.
//! `handle` borrows the object behind a pointer, and `out` prepares an out-parameter, to which `give` hands a new
//! object. `set` writes an out-parameter unless it is NULL.

use std::ffi::{c_char, c_void};

use cfgstore_client::Result;
use cfgstore_local::{NameChange, ReadGuard, Store};

use crate::boundary::{handle, out, reading, set, writing};
use crate::error::cfgstore_error_t;
use crate::fenced;
use crate::result::cfgstore_result_t;
use crate::status::cfgstore_status_t;
use crate::store::{cfgstore_get, cfgstore_t, condition, decodable_argument, key_argument, prefix_argument};

/// The same as cfgstore_get().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_get_path(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    // SAFETY: both functions have the same contract.
    unsafe { cfgstore_get(store, name, name_length, result, error) }
}

/// Returns one item, whose value is a JSON object of all keys that begin with `prefix`. The rest of each key
/// is split at its slashes, so for "mail/", the key "mail/smtp/host" becomes {"smtp":{"host":…}}. Empty parts
/// are skipped. A document merges with the folder of its name, and a scalar that is also a folder goes under the
/// empty name. Names that are all integers come in numeric order. The item's revisions are 0, and the result's is
/// that of the read.
///
/// Fails with CFGSTORE_TOO_LARGE if a key has more than 64 parts, and with CFGSTORE_SEALED if a value cannot be
/// decrypted.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_tree(
    store: *const cfgstore_t,
    prefix: *const c_char,
    prefix_length: usize,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(result, "result")?;
        let store = &handle(store, "store")?.store;
        let prefix = prefix_argument(prefix, prefix_length)?;
        result.give(tree(store, &store.read()?, prefix)?);
        Ok(())
    })
}

pub(crate) fn tree(store: &Store, guard: &ReadGuard, prefix: &[u8]) -> Result<cfgstore_result_t> {
    let (json, revision) = store.tree(guard, prefix)?;
    Ok(cfgstore_result_t::of_value(prefix, json.into(), revision))
}

/// Writes JSON text at a path, and leaves every other byte of the document alone. The write is atomic beside
/// other writers, and a key that expires keeps its time.
///
/// The name is resolved as in cfgstore_get_path(). Missing objects on the way are created, and the index after a
/// list's last item appends. A name that is a key, or that has no dot, is written whole. `if_revision` refers to the
/// document. An inherited field gets an override in the first layer, if the layers are merged.
///
/// Fails with CFGSTORE_NOT_FOUND if no key matches the start of the path, and with CFGSTORE_INVALID_ARGUMENT if
/// `json` or the document is not JSON, or if the path leads through a scalar or beyond a list. Otherwise like
/// cfgstore_put().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_set(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    json: *const c_void,
    json_length: usize,
    if_revision: i64,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let store = &handle(store, "store")?.store;
        let name = key_argument(name, name_length)?;
        let json = decodable_argument(json, json_length)?;
        let written = fenced::change(store, name, NameChange::Set(json), condition(if_revision)?)?;
        set(revision, written.revision);
        Ok(())
    })
}

/// Removes the member or list item at a path. A name that is a key deletes it. Fails with CFGSTORE_NOT_FOUND if
/// there is nothing at the path. Otherwise like cfgstore_set().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_remove(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    if_revision: i64,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let store = &handle(store, "store")?.store;
        let name = key_argument(name, name_length)?;
        let written = fenced::change(store, name, NameChange::Remove, condition(if_revision)?)?;
        set(revision, written.revision);
        Ok(())
    })
}
