//! Keeps daemon threads from aborting the process at its exit.
//!
//! Before version 3.14, a finalizing interpreter ends every other thread that asks for the GIL with `pthread_exit`.
//! glibc then unwinds the thread's stack, which aborts the process if it reaches a Rust frame. That can happen
//! wherever this module runs Python code: in a decoder, a tracer, a patched `select`, or a finalizer that an
//! allocation triggers. Such a thread is therefore stopped for good before anything is unwound, as Python 3.14
//! does by itself.

use std::cell::UnsafeCell;
use std::ffi::c_void;
use std::time::Duration;

/// Space for the C library's record of a cleanup handler, which has at most four words.
type CleanupRecord = UnsafeCell<[usize; 4]>;

unsafe extern "C" {
    /// The function behind `pthread_cleanup_push` in glibc's original ABI and in musl.
    fn _pthread_cleanup_push(record: *mut c_void, handler: extern "C" fn(*mut c_void), argument: *mut c_void);
}

thread_local! {
    /// The record of this thread's cleanup handler, which the first access registers.
    ///
    /// glibc runs a handler as soon as the unwinder is above its record. A record outside the stack counts as below
    /// every frame, so its handler runs before any frame is unwound. Thread-local values are dropped after all
    /// handlers.
    static CLEANUP_RECORD: Box<CleanupRecord> = {
        let record = Box::<CleanupRecord>::default();
        // SAFETY: the record is large enough, and keeps its address until the thread has ended.
        unsafe { _pthread_cleanup_push(record.get().cast(), hang_if_finalizing, std::ptr::null_mut()) };
        record
    };
}

/// Protects this thread for the rest of its life. Call it before anything that may run Python code.
#[inline]
pub(crate) fn guard_against_thread_exit() {
    // The access alone registers the handler. It fails only while the thread's locals are being destroyed.
    let _ = CLEANUP_RECORD.try_with(|_| ());
}

/// The cleanup handler. It blocks the exiting thread for ever if the interpreter is finalizing.
extern "C" fn hang_if_finalizing(_: *mut c_void) {
    // SAFETY: the call needs neither the GIL nor an interpreter. It returns 0 from the start of the finalization.
    if unsafe { pyo3::ffi::Py_IsInitialized() } == 0 {
        loop {
            std::thread::sleep(Duration::from_secs(3600));
        }
    }
}
