//! Logs the calls of a Python program that hardly ever do what their caller expects.
//!
//! [`cfgstore_local::pitfalls`] lists and words these mistakes. One is a lock whose object is not kept, as in
//! `if config.lock("a"):`, which releases it at once. To notice that, this file looks at the caller's bytecode.

use std::time::Duration;

use cfgstore_local::pitfalls::{Pitfall, SuggestedCalls};
use pyo3::exceptions::PyException;
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::PyBytes;

use crate::argument::Key;
use crate::exit::guard_against_thread_exit;

/// Python's names for the remedies that the warnings recommend.
const SUGGESTED_CALLS: SuggestedCalls = SuggestedCalls {
    with_lock: "a with statement",
};

/// The instructions that lie between a call and the use of its result, in one version of Python or another.
const SKIPPED_INSTRUCTIONS: [&str; 7] = [
    "CACHE",
    "EXTENDED_ARG",
    "NOT_TAKEN",
    "YIELD_VALUE",
    "RESUME",
    "JUMP_BACKWARD_NO_INTERRUPT",
    "END_SEND",
];
/// Prefixes of the instructions that only test or drop a result. `is_held` is the lock's method that only tests it.
const DROPPING_INSTRUCTIONS: [&str; 6] = [
    "POP_TOP",
    "POP_JUMP_",
    "JUMP_IF_FALSE_OR_POP",
    "TO_BOOL",
    "UNARY_NOT",
    "is_held",
];

/// Writes a warning to the logger "cfgstore", once for each process and mistake.
fn log(py: Python<'_>, pitfall: Pitfall, name: &[u8]) -> PyResult<()> {
    guard_against_thread_exit();
    if let Some(line) = pitfall.take_warning(name, &SUGGESTED_CALLS) {
        let logger = py.import("logging")?.call_method1("getLogger", ("cfgstore",))?;
        logger.call_method1("warning", ("cfgstore: %s", line))?;
    }
    Ok(())
}

/// Logs if the caller only tests or drops the lock that the running call returns.
pub(crate) fn warn_if_lock_is_dropped(py: Python<'_>, name: &[u8]) -> PyResult<()> {
    let is_awaited = false;
    warn_if_caller_drops_lock(py, name, is_awaited)
}

/// Logs if a coroutine is about to wait for a lock with a blocking call.
pub(crate) fn warn_if_blocking_event_loop(py: Python<'_>, name: &[u8], wait: Duration) -> PyResult<()> {
    const CO_COROUTINE: u32 = 0x80;
    if wait.is_zero() || !Pitfall::BlockedLoop.is_unlogged() {
        return Ok(());
    }
    guard_against_thread_exit();
    if frame_at(py, 0).is_ok_and(|frame| flags_of(&frame).is_ok_and(|flags| flags & CO_COROUTINE != 0)) {
        log(py, Pitfall::BlockedLoop, name)?;
    }
    Ok(())
}

/// Like [`warn_if_lock_is_dropped`], for a coroutine of `aio.py`, which calls this just before it returns a lock.
#[pyfunction]
pub(crate) fn check_awaited_lock(py: Python<'_>, name: Key) -> PyResult<()> {
    let is_awaited = true;
    warn_if_caller_drops_lock(py, &name.0, is_awaited)
}

fn warn_if_caller_drops_lock(py: Python<'_>, name: &[u8], is_awaited: bool) -> PyResult<()> {
    guard_against_thread_exit();
    if !Pitfall::UnkeptLock.is_unlogged() {
        return Ok(());
    }
    match caller_drops_result(py, is_awaited) {
        Ok(true) => log(py, Pitfall::UnkeptLock, name),
        // Ctrl-C must not get lost. Other errors mean that the caller's code cannot be examined.
        Err(error) if !error.is_instance_of::<PyException>(py) => Err(error),
        _ => Ok(()),
    }
}

/// Returns whether the caller only tests or drops the result of the running call. This looks at the caller's next
/// instruction, and follows the result up through the functions that only return it.
fn caller_drops_result(py: Python<'_>, mut is_awaited: bool) -> PyResult<bool> {
    // For an awaited call, the innermost frame is the coroutine of `aio.py`, which is skipped.
    let mut frame = frame_at(py, usize::from(is_awaited))?;

    // Walk up the stack while each caller only returns the result. An awaited result reaches the next frame only if
    // that frame is a coroutine too. Otherwise the frame belongs to the event loop, and the search ends.
    while !frame.is_none() && (!is_awaited || is_coroutine(&frame)?) {
        let instruction = next_instruction(&frame)?;
        if instruction != "RETURN_VALUE" {
            return Ok(DROPPING_INSTRUCTIONS
                .iter()
                .any(|start| instruction.starts_with(start)));
        }
        is_awaited = is_coroutine(&frame)?;
        frame = frame.getattr(intern!(py, "f_back"))?;
    }
    Ok(false)
}

/// Returns the frame that has called this module, or one of its callers.
fn frame_at(py: Python<'_>, depth: usize) -> PyResult<Bound<'_, PyAny>> {
    static GET_FRAME: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    GET_FRAME.import(py, "sys", "_getframe")?.call1((depth,))
}

fn is_coroutine(frame: &Bound<'_, PyAny>) -> PyResult<bool> {
    const CO_GENERATOR_OR_COROUTINE: u32 = 0x20 | 0x80;
    Ok(flags_of(frame)? & CO_GENERATOR_OR_COROUTINE != 0)
}

fn flags_of(frame: &Bound<'_, PyAny>) -> PyResult<u32> {
    frame.getattr("f_code")?.getattr("co_flags")?.extract()
}

/// Returns the name of the instruction that uses the result of the running call, or that of the method which it loads.
fn next_instruction(frame: &Bound<'_, PyAny>) -> PyResult<String> {
    let py = frame.py();
    let names = py.import(intern!(py, "opcode"))?.getattr(intern!(py, "opname"))?;
    let name_of = |operation: u8| names.get_item(operation)?.extract::<String>();
    let code = frame.getattr(intern!(py, "f_code"))?;
    let position: usize = frame.getattr(intern!(py, "f_lasti"))?.extract()?;
    let bytes = code.getattr(intern!(py, "co_code"))?.cast_into::<PyBytes>()?;

    // Each instruction is an operation and an argument. Python 3.11 may run a call in the instruction before CALL.
    let mut instructions = bytes
        .as_bytes()
        .get(position..)
        .unwrap_or_default()
        .chunks_exact(2);
    let running = instructions
        .next()
        .map(|instruction| name_of(instruction[0]))
        .transpose()?;
    // If the call runs in PRECALL, the next CALL belongs to the same call, and is skipped once.
    let mut is_before_own_call = running.as_deref() == Some("PRECALL");

    for instruction in instructions {
        let name = name_of(instruction[0])?;
        if SKIPPED_INSTRUCTIONS.contains(&name.as_str())
            || (name == "CALL" && std::mem::take(&mut is_before_own_call))
        {
            continue;
        }
        // The argument is an index into `co_names`. Since Python 3.12, the lowest bit of that of LOAD_ATTR is a flag.
        let method = match name.as_str() {
            "LOAD_METHOD" => instruction[1],
            "LOAD_ATTR" if py.version_info() >= (3, 12) => instruction[1] >> 1,
            _ => return Ok(name),
        };
        return code.getattr(intern!(py, "co_names"))?.get_item(method)?.extract();
    }
    Ok(String::new())
}
