//! The C library's one function for administration, which reaches any method of the server with JSON.

use std::ffi::{c_char, c_void};

use crate::boundary::{bytes, handle, out, writing};
use crate::error::cfgstore_error_t;
use crate::result::cfgstore_result_t;
use crate::status::cfgstore_status_t;
use crate::store::{CFGSTORE_VALUE_BYTES_MAX, cfgstore_t, value_argument};

/// Calls a method of the server's JSON gateway. `method` is its path below /v3/, in upper or lower case, such as
/// "history/listretention". `json` is the request, an object; a length of 0 stands for {}.
///
/// Returns one item, whose value is the response: an object, or for a stream the list of its messages, of at most
/// 64 MiB. Its revisions are 0. Neither the prefix nor the keyring applies, and reads may include a write only after
/// cfgstore_sync(). This is the raw protocol, so the caller's locks do not fence its writes.
///
/// Fails with CFGSTORE_UNSUPPORTED if the server or agent has no such method, and with CFGSTORE_INVALID_ARGUMENT
/// for a stream that never ends. Otherwise like cfgstore_put().
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_call(
    store: *const cfgstore_t,
    method: *const c_char,
    method_length: usize,
    json: *const c_void,
    json_length: usize,
    result: *mut *mut cfgstore_result_t,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    writing(error, || {
        let result = out(result, "result")?;
        let client = handle(store, "store")?.store.client();
        let method = bytes(method.cast(), method_length, CFGSTORE_VALUE_BYTES_MAX, "method")?;
        let request = value_argument(json, json_length)?;
        let response = client.run(async |client| client.call_json(method, request).await)?;
        result.give(cfgstore_result_t::of_value(method, response, 0));
        Ok(())
    })
}
