//! Distributed tracing.

use std::ffi::c_char;

use cfgstore_client::trace::{self, TraceContext};

use crate::boundary::{bytes, invalid, reading};
use crate::error::cfgstore_error_t;
use crate::status::cfgstore_status_t;

const MAX_HEADER_BYTES: usize = 64 << 10;

/// Makes the later requests of this thread, on any store, part of a distributed trace. The arguments are the
/// values of the W3C headers with the same names, and are copied. `tracestate` may be empty. An empty
/// `traceparent` removes the context. Reads from shared memory send no request and are never traced.
///
/// Fails with CFGSTORE_INVALID_ARGUMENT if `traceparent` is malformed. After any failure, the thread has no
/// context.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cfgstore_set_trace_context(
    traceparent: *const c_char,
    traceparent_length: usize,
    tracestate: *const c_char,
    tracestate_length: usize,
    error: *mut cfgstore_error_t,
) -> cfgstore_status_t {
    reading(error, || {
        trace::replace(None);
        let parent = bytes(
            traceparent.cast(),
            traceparent_length,
            MAX_HEADER_BYTES,
            "traceparent",
        )?;
        let state = bytes(
            tracestate.cast(),
            tracestate_length,
            MAX_HEADER_BYTES,
            "tracestate",
        )?;
        let context = TraceContext::parse(parent, state);
        if context.is_none() && !parent.is_empty() {
            return Err(invalid(
                "traceparent is malformed; expected 00-TRACE-SPAN-FLAGS with 32, 16 and 2 lowercase hexadecimal digits",
            ));
        }
        trace::replace(context);
        Ok(())
    })
}
