//! A store, and reading and writing its keys.

use std::ffi::{c_char, c_void};

use bytes::Bytes;
use cfgstore_client::paths::json;
use cfgstore_client::{Error, ErrorKind, KeyValue, MAX_KEY_BYTES, Result, cause, on_spare_stack};
use cfgstore_local::encoding::{MAX_VALUE_BYTES, check_depth};
use cfgstore_local::variable::hint_for_missing;
use cfgstore_local::{Entry, NameChange, ReadGuard, Store};
use cfgstore_server::embedded;

use crate::boundary::{bytes, handle, invalid, out, reading, set, sized_struct, take, unfailing, writing};
use crate::error::cfgstore_error_t;
use crate::fenced;
use crate::options::{ParsedOptions, cfgstore_options_t};
use crate::result::{cfgstore_item_t, cfgstore_result_t};
use crate::status::cfgstore_status_t;

/// For `if_revision`: no condition.
pub const CFGSTORE_ANY_REVISION: i64 = -2;

/// For `if_revision`: only if the key exists.
pub const CFGSTORE_PRESENT: i64 = -1;

/// For `if_revision`: only if the key does not exist.
pub const CFGSTORE_ABSENT: i64 = 0;

/// Maximum size of a value that the library sends. A server's limit is lower, by default 1.5 MiB for a whole
/// request. A key may have 65536 bytes, including the prefix.
pub const CFGSTORE_VALUE_BYTES_MAX: usize = 268435456;
const _: () = assert!(CFGSTORE_VALUE_BYTES_MAX == MAX_VALUE_BYTES);

/// An open store: one client, with a background thread that keeps its connection and its locks alive.
/// Open one for the life of the program. Free it with cfgstore_close().
pub struct cfgstore_t {
    pub(crate) store: Store,
}

/// Opens a store. `options` may be NULL: the embedded store of this host, with every default.
///
/// This does not connect, so it does not wait or fail if the server is down. The exception is an "embedded:"
/// address, for which it waits until the member is ready. That usually takes a fraction of a second, but
/// longer after a large store has crashed.
///
/// Fails with CFGSTORE_INVALID_ARGUMENT for invalid options, and with CFGSTORE_UNSUPPORTED for options that
/// this version does not support. With an "embedded:" address it also fails if the member cannot start, for
/// example with CFGSTORE_UNAVAILABLE if another process uses the directory.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_open(
    options: *const cfgstore_options_t,
    store: *mut *mut cfgstore_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let store = out(store, "store")?;
        let options = sized_struct(options, "options")?;
        let ParsedOptions {
            address,
            options,
            reads,
        } = ParsedOptions::of(options.as_ref())?;
        let opened = on_spare_stack(|| embedded::Store::open(&address, options))?;
        store.give(cfgstore_t {
            store: Store::new(opened.client().clone(), reads, opened)?,
        });
        Ok(())
    })
}

/// Closes and frees a store. NULL is allowed. If it was the last user of an in-process member, this waits
/// until that member has saved its state and stopped.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_close(store: *mut cfgstore_t) {
    unfailing((), || drop(take(store)));
}

/// Reads a key or a field, and returns a result with one item. See "Reads" above for the revision that it sees.
/// With layers, the first layer that has the value decides, and the item has its revisions.
///
/// A dotted name that is not a key is a path: "database.replicas.0" is item 0 of the list "replicas" in the key
/// "database". The name is split at each of its last 16 dots, and the longest existing key is used. In a path,
/// `\.` is a literal dot and `\\` a backslash. The item has the key and the revisions of the document. Its value is
/// the JSON text at the path, so a string keeps its quotes.
///
/// A variable of an environment gives what getenv() would, as a JSON string: decrypted, with its references
/// resolved and with the host's overrides. Fails with CFGSTORE_SEALED if this process cannot decrypt the value.
///
/// A document is scanned at each read, whereas a view does so once for each path. A read from the server costs one
/// request for each key that it tries and each layer, all at one revision. A key that one layer has and another may not
/// read fails with CFGSTORE_DENIED. A store keeps up to 4,096 merged documents, within 8 MiB.
///
/// A value from the mirror is not copied. Its bytes stay valid and unchanged until cfgstore_result_free(), in
/// any thread, even if the key changes or the store is closed. The result keeps its whole snapshot in memory,
/// so copy a value that you need for a long time.
///
/// Fails with CFGSTORE_NOT_FOUND if there is no such name. That is faster if `error` is NULL. A read from
/// the server is retried, on another member if possible, until call_timeout_ms has passed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_get(
    store: *const cfgstore_t,
    key: *const c_char,
    key_length: usize,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    read_one(
        store,
        (key, key_length),
        result,
        error,
        #[inline(always)]
        |store, guard, name| store.try_find(guard, name),
        |store, guard, name| Ok(store.find(guard, name)?.map(|found| found.kv)),
    )
}

/// Like cfgstore_get(), but returns a variable in its stored form. Without a keyring, that also goes for a sealed
/// value.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_get_bytes(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    read_one(
        store,
        (name, name_length),
        result,
        error,
        #[inline(always)]
        |store, guard, name| store.try_find(guard, name),
        |store, guard, name| Ok(store.find_stored(guard, name)?.map(|found| found.kv)),
    )
}

/// Like cfgstore_get(), but reads only the first layer. Its revision is the one that `if_revision` compares.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_entry(
    store: *const cfgstore_t,
    key: *const c_char,
    key_length: usize,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    read_one(
        store,
        (key, key_length),
        result,
        error,
        Store::try_entry,
        Store::entry,
    )
}

/// Reads one item with `mapped`, or with `copied` if the mirror cannot answer.
#[inline(always)]
fn read_one(
    store: *const cfgstore_t,
    (key, key_length): (*const c_char, usize),
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
    mapped: impl for<'a> FnOnce(&Store, &'a ReadGuard, &[u8]) -> Option<Option<Entry<'a>>>,
    copied: impl FnOnce(&Store, &ReadGuard, &[u8]) -> Result<Option<KeyValue>>,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(result, "result")?;
        let store = &handle(store, "store")?.store;
        let key = key_argument(key, key_length)?;
        let guard = store.read()?;
        match mapped(store, &guard, key) {
            Some(Some(entry)) => result.give(cfgstore_result_t::mapped(
                cfgstore_item_t::of_entry(&entry),
                guard,
            )),
            Some(None) => return Err(not_found(key, error)),
            None => {
                let kv = copied(store, &guard, key)?.ok_or_else(|| not_found(key, error))?;
                result.give(cfgstore_result_t::of_one(kv));
            }
        }
        Ok(())
    })
}

/// Reads all keys that begin with `prefix`, at one revision and in ascending order. An empty prefix matches
/// all keys. If no key matches, the result has no items. Each value is the one that cfgstore_get() returns.
///
/// `limit` is the maximum number of items, or 0 for no limit. If `revision` is 0, this sees the same revision
/// as cfgstore_get(). Any other revision is read from the server.
///
/// Fails with CFGSTORE_COMPACTED if that revision has been compacted, and with CFGSTORE_INVALID_ARGUMENT if
/// it is in the future.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_range(
    store: *const cfgstore_t,
    prefix: *const c_char,
    prefix_length: usize,
    limit: u32,
    revision: i64,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(result, "result")?;
        let store = &handle(store, "store")?.store;
        let prefix = prefix_argument(prefix, prefix_length)?;
        result.give(cfgstore_result_t::of_range(match revision {
            0 => store.range(&store.read()?, prefix, limit)?,
            _ => store.range_at(revision, prefix, limit)?,
        }));
        Ok(())
    })
}

/// Writes a value, which is JSON or plain text. When it returns CFGSTORE_OK, the value is durable.
///
/// A name such as "database.host" changes that field of the document "database". Fails with
/// CFGSTORE_INVALID_ARGUMENT if the document lacks the field (use cfgstore_set()), or if the value is text that begins
/// with a quote or a bracket and is not valid JSON (use cfgstore_put_bytes()). Fails with CFGSTORE_SEALED if plaintext
/// would replace an encrypted value.
///
/// `if_revision`: write only if the key's last change was in this revision; or CFGSTORE_ANY_REVISION,
/// CFGSTORE_PRESENT, CFGSTORE_ABSENT. `revision`, which may be NULL, receives the revision of the write.
///
/// Fails with CFGSTORE_CONFLICT if the key is at another revision (see error->current_revision), and with
/// CFGSTORE_TOO_LARGE above the server's limit. If the connection broke before the response arrived,
/// cfgstore_status_maybe_committed() is true for the status. `revision` is written only on success.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_put(
    store: *const cfgstore_t,
    key: *const c_char,
    key_length: usize,
    value: *const c_void,
    value_length: usize,
    if_revision: i64,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let store = handle(store, "store")?;
        let key = key_argument(key, key_length)?;
        let put = NameChange::Put(json_or_text_argument(value, value_length)?, None);
        set(
            revision,
            fenced::change(&store.store, key, put, condition(if_revision)?)?.revision,
        );
        Ok(())
    })
}

/// Like cfgstore_put(), but stores any bytes, and refuses a name that is a field.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_put_bytes(
    store: *const cfgstore_t,
    key: *const c_char,
    key_length: usize,
    value: *const c_void,
    value_length: usize,
    if_revision: i64,
    revision: *mut i64,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let store = handle(store, "store")?;
        let key = key_argument(key, key_length)?;
        let put = NameChange::PutBytes(value_argument(value, value_length)?, None);
        set(
            revision,
            fenced::change(&store.store, key, put, condition(if_revision)?)?.revision,
        );
        Ok(())
    })
}

/// Deletes a key or a field. It is not an error if that does not exist.
///
/// `if_revision` is as in cfgstore_put(). `revision` receives the revision of the store afterwards, `deleted`
/// whether the key existed; both may be NULL, and are written only on success. Fails as cfgstore_put() does.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_delete(
    store: *const cfgstore_t,
    key: *const c_char,
    key_length: usize,
    if_revision: i64,
    revision: *mut i64,
    deleted: *mut bool,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let store = handle(store, "store")?;
        let key = key_argument(key, key_length)?;
        let done = fenced::change(&store.store, key, NameChange::Delete, condition(if_revision)?)?;
        set(revision, done.revision);
        set(deleted, done.deleted);
        Ok(())
    })
}

#[inline(always)]
pub(crate) fn key_argument<'a>(key: *const c_char, length: usize) -> Result<&'a [u8]> {
    bytes(key.cast(), length, MAX_KEY_BYTES, "key")
}

pub(crate) fn prefix_argument<'a>(prefix: *const c_char, length: usize) -> Result<&'a [u8]> {
    bytes(prefix.cast(), length, MAX_KEY_BYTES, "prefix")
}

pub(crate) fn value_argument(value: *const c_void, length: usize) -> Result<Bytes> {
    bytes(value, length, CFGSTORE_VALUE_BYTES_MAX, "value").map(Bytes::copy_from_slice)
}

/// Like [`value_argument`], for a value that readers decode. Refuses JSON that is nested too deeply.
pub(crate) fn decodable_argument(value: *const c_void, length: usize) -> Result<Bytes> {
    let value = value_argument(value, length)?;
    check_depth(&value)?;
    Ok(value)
}

/// Like [`decodable_argument`], but also refuses broken JSON, which readers would take for a string.
pub(crate) fn json_or_text_argument(value: *const c_void, length: usize) -> Result<Bytes> {
    let value = decodable_argument(value, length)?;
    if is_broken_json(&value) {
        let message = cause!("the value begins like JSON, but is not valid JSON").hint(
            "escape the quotes, backslashes and control characters in its strings; to store it as it is, use \
             cfgstore_put_bytes() or cfgstore_txn_put_bytes()",
        );
        return Err(Error::new(ErrorKind::InvalidArgument, message));
    }
    Ok(value)
}

/// Returns whether a value is meant as JSON, and is none. Binary data may begin with a quote or a bracket by chance.
fn is_broken_json(value: &[u8]) -> bool {
    let begins_like_json = matches!(value.trim_ascii_start().first(), Some(b'"' | b'{' | b'['));
    if !begins_like_json || json::parse(value).is_some() {
        return false;
    }
    let is_text = !value
        .iter()
        .any(|byte| byte.is_ascii_control() && !byte.is_ascii_whitespace());
    // A length from `sizeof` includes the zero byte at the end of a string.
    let before_zero = value.split(|&byte| byte == 0).next().unwrap_or_default();
    is_text || json::parse(before_zero).is_some()
}

/// Converts `if_revision` for the client core. Returns `None` for no condition.
pub(crate) fn condition(if_revision: i64) -> Result<Option<i64>> {
    match if_revision {
        CFGSTORE_ANY_REVISION => Ok(None),
        CFGSTORE_PRESENT => Ok(Some(cfgstore_client::Txn::MUST_EXIST)),
        0.. => Ok(Some(if_revision)),
        _ => Err(invalid(format!(
            "revision {if_revision} is negative; revisions begin at 1"
        ))),
    }
}

pub(crate) fn not_found(key: &[u8], error: *mut cfgstore_error_t) -> Error {
    // Formatting a message costs more than the lookup.
    if error.is_null() {
        return Error::new(ErrorKind::NotFound, String::new());
    }
    let shown = key
        .utf8_chunks()
        .map(|chunk| chunk.valid())
        .collect::<Vec<_>>()
        .join("\u{fffd}");
    Error::new(
        ErrorKind::NotFound,
        cause!("key {shown:?} does not exist").hint(hint_for_missing(key)),
    )
}
