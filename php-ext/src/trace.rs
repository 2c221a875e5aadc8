//! Connects the store with the application's distributed trace. `c/trace.c` calls the tracers.
//!
//! Both functions may run PHP code, so their callers must not borrow anything.

use std::cell::Cell;

use cfgstore_client::trace::TraceContext;
use ext_php_rs::types::Zval;

use crate::engine::zval::{self, Shared};
use crate::engine::{protect, sys};
use crate::failure::{Failure, Result};
use crate::module::globals;

#[derive(Default)]
pub struct TraceState {
    /// A tracer may use the store itself, which must not call the tracer again.
    is_in_tracer: Cell<bool>,
}

/// Returns the context for a call to the store.
pub fn context() -> Result<Option<TraceContext>> {
    let mut found = [Zval::new(), Zval::new()];
    // SAFETY: a request is running, both values are null, and `call_tracer` catches the bailout.
    let called = call_tracer(|| unsafe { sys::cfg_trace_headers(&mut found) });
    let found = found.map(Shared::new);
    let [parent, state] = found
        .each_ref()
        .map(|value| zval::as_string(value).map_or(&[][..], zval::bytes));
    called.map(|()| TraceContext::parse(parent, state))
}

/// Sets `cfgstore.revision` on the root span. Returns whether a tracer is loaded.
#[inline(always)]
pub fn tag_root_span(revision: i64) -> Result<bool> {
    if !globals().settings.trace.get() || !sys::cfg_may_have_root_span() {
        return Ok(false);
    }
    // SAFETY: a request is running, and `call_tracer` catches the bailout.
    call_tracer(|| unsafe { sys::cfg_tag_root_span(revision) })?;
    Ok(true)
}

#[cold]
fn call_tracer(call: impl FnOnce()) -> Result {
    let is_in_tracer = &globals().trace.is_in_tracer;
    if !globals().settings.trace.get() || sys::cfg_has_exception() || is_in_tracer.replace(true) {
        return Ok(());
    }
    let called = protect(call);
    is_in_tracer.set(false);
    called?;
    if sys::cfg_has_exception() {
        return Err(Failure::Pending);
    }
    Ok(())
}
