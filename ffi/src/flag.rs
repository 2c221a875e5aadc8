//! The C library's functions that evaluate feature flags. A flag that cannot be evaluated gives the caller's fallback.
//!
//! A flag has several possible values, its *variants*, and rules that choose one from the caller's *context*. *Layers*
//! are the key prefixes that a store searches in order.
//!
//! `reading` runs a function's body, and turns an error or a panic into a status and the caller's `error`. `unfailing`
//! runs a body that has no status, and returns its first argument after a panic. `handle` borrows the object behind a
//! pointer, and `out` prepares an out-parameter, to which `give` hands a new object.

use std::ffi::c_char;

use cfgstore_client::Result;
use cfgstore_client::on_spare_stack;
use cfgstore_client::paths::json;
use cfgstore_local::Store;
use cfgstore_local::flags::{FlagError, FlagErrorCode, FlagOutcome, VariantKind, parse_context};

use crate::boundary::{bytes, handle, invalid, out, reading, unfailing};
use crate::error::cfgstore_error_t;
use crate::result::cfgstore_result_t;
use crate::status::cfgstore_status_t;
use crate::store::{cfgstore_t, key_argument, value_argument};

/// Returns the value of the boolean flag in the key "flags/NAME" of the first layer that has it. Returns `fallback` if
/// the flag is missing, invalid or of another type, and on every failure; cfgstore_flag_details() tells which.
///
/// `context` is JSON of at most 64 KiB: an object of attributes, such as {"targetingKey":"u1","country":"DE"}, or only
/// the user's id, as a JSON string or number. Its length may be 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_flag(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    fallback: bool,
    context: *const c_char,
    context_length: usize,
) -> bool {
    let is_true = |outcome: FlagOutcome| outcome.variant.map_or(fallback, |variant| variant.json == "true");
    unfailing(fallback, || {
        let flag = || {
            let store = &handle(store, "store")?.store;
            let name = key_argument(name, name_length)?;
            evaluate(store, name, VariantKind::Bool, (context, context_length), is_true)
        };
        flag().unwrap_or(fallback)
    })
}

/// Like cfgstore_flag(), for a flag of any type. `fallback` is JSON, whose type the flag must have unless it is null.
///
/// Returns one item, whose value is an object such as {"value":"blue","variant":"b","reason":"TARGETING_MATCH",
/// "error":null,"message":null}. Its revisions are 0. Fails only if an argument is invalid.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_flag_details(
    store: *const cfgstore_t,
    name: *const c_char,
    name_length: usize,
    fallback: *const c_char,
    fallback_length: usize,
    context: *const c_char,
    context_length: usize,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        let result = out(result, "result")?;
        let store = &handle(store, "store")?.store;
        let name = key_argument(name, name_length)?;
        let fallback = value_argument(fallback.cast(), fallback_length)?;
        let fallback =
            json::parse(&fallback).ok_or_else(|| invalid("fallback is not JSON; pass false or null"))?;
        let to_json = |outcome: FlagOutcome| outcome.to_json(fallback);
        let details = evaluate(
            store,
            name,
            VariantKind::of(fallback),
            (context, context_length),
            to_json,
        )?;
        result.give(cfgstore_result_t::of_value(name, details.into(), 0));
        Ok(())
    })
}

/// Evaluates a flag, and passes the outcome to `convert`. Only an invalid pointer is an error: any other failure is
/// part of the outcome.
fn evaluate<T>(
    store: &Store,
    name: &[u8],
    wanted: VariantKind,
    (context, length): (*const c_char, usize),
    convert: impl FnOnce(FlagOutcome) -> T,
) -> Result<T> {
    // No limit on the length applies here. `parse_context` reports a context that is too long as a fault of the flag.
    let text = bytes(context.cast(), length, isize::MAX.cast_unsigned(), "context")?;
    // A short text has few levels, and is parsed so quickly that a switch of stacks would count.
    let context = if text.len() <= 32 {
        parse_context(text)
    } else {
        on_spare_stack(|| parse_context(text))
    };
    let flag = store.read().and_then(|guard| store.flag(&guard, name));
    let flag = flag.unwrap_or_else(|error| Err(FlagError::new(FlagErrorCode::General, error.message)));
    Ok(match (flag, context) {
        (Ok(flag), Ok(context)) => convert(flag.evaluate(wanted, &context, cfgstore_os::now_unix_ms)),
        (Err(fault), _) | (_, Err(fault)) => convert(fault.into()),
    })
}
