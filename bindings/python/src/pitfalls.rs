//! Logs the calls that hardly ever do what their caller expects.

use cfgstore_local::Store;
use cfgstore_local::pitfalls::{Cures, Pitfall};
use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyBytes;

use crate::exit::protect_thread;
use crate::wait::waiting_untraced;

const CURES: Cures = Cures {
    watch_value: "watch_value",
    with_lock: "a with statement",
};

/// The instructions that lie between a call and the use of its result, in one version of Python or another.
const PASSED_OVER: [&str; 4] = ["CACHE", "CALL", "EXTENDED_ARG", "NOT_TAKEN"];
/// The beginnings of the names of the instructions that test or drop a result.
const DROPPING: [&str; 5] = ["POP_TOP", "POP_JUMP_", "JUMP_IF_", "TO_BOOL", "UNARY_NOT"];

/// Writes a warning to the logger "cfgstore", once for each process and mistake.
pub(crate) fn log(py: Python<'_>, pitfall: Pitfall, name: &[u8]) -> PyResult<()> {
    protect_thread();
    if let Some(line) = pitfall.line_once(name, &CURES) {
        let logger = py.import("logging")?.call_method1("getLogger", ("cfgstore",))?;
        logger.call_method1("warning", ("cfgstore: %s", line))?;
    }
    Ok(())
}

/// Logs `pitfall` if a name is a field of a document.
pub(crate) fn check_key(py: Python<'_>, store: Store, name: &[u8], pitfall: Pitfall) -> PyResult<()> {
    if !pitfall.is_due() || !name.contains(&b'.') {
        return Ok(());
    }
    let copy = name.to_vec();
    let is_field = waiting_untraced(py, move || Ok(store.mistakes_field(&copy, pitfall)))?;
    if matches!(is_field, Ok(true)) {
        log(py, pitfall, name)?;
    }
    Ok(())
}

/// Logs if the caller only tests or drops the lock that the running call returns.
pub(crate) fn check_lock_is_kept(py: Python<'_>, name: &[u8]) -> PyResult<()> {
    protect_thread();
    if !Pitfall::UnkeptLock.is_due() {
        return Ok(());
    }
    match drops_result(py) {
        Ok(true) => log(py, Pitfall::UnkeptLock, name),
        // Ctrl-C must not get lost. Other errors mean that the caller's code cannot be examined.
        Err(error) if !error.is_instance_of::<pyo3::exceptions::PyException>(py) => Err(error),
        _ => Ok(()),
    }
}

/// Looks at the caller's next instruction, and follows the result through the functions that only return it.
fn drops_result(py: Python<'_>) -> PyResult<bool> {
    let mut frame = py
        .import(intern!(py, "sys"))?
        .call_method0(intern!(py, "_getframe"))?;
    while !frame.is_none() {
        let instruction = next_instruction(&frame)?;
        if instruction != "RETURN_VALUE" || is_coroutine(&frame)? {
            return Ok(DROPPING.iter().any(|start| instruction.starts_with(start)));
        }
        frame = frame.getattr(intern!(py, "f_back"))?;
    }
    Ok(false)
}

/// The result of a generator or coroutine does not go to the frame that has resumed it.
fn is_coroutine(frame: &Bound<'_, PyAny>) -> PyResult<bool> {
    const CO_GENERATOR_OR_COROUTINE: u32 = 0x20 | 0x80;
    let flags: u32 = frame.getattr("f_code")?.getattr("co_flags")?.extract()?;
    Ok(flags & CO_GENERATOR_OR_COROUTINE != 0)
}

fn next_instruction(frame: &Bound<'_, PyAny>) -> PyResult<String> {
    let py = frame.py();
    let names = py.import(intern!(py, "opcode"))?.getattr(intern!(py, "opname"))?;
    let position: usize = frame.getattr(intern!(py, "f_lasti"))?.extract()?;
    let code = frame
        .getattr(intern!(py, "f_code"))?
        .getattr(intern!(py, "co_code"))?;
    let code = code.cast_into::<PyBytes>()?;

    // Each instruction has two bytes, of which the first is its operation.
    let mut operations = code.as_bytes().iter().skip(position).step_by(2);
    let mut next_name = || -> PyResult<String> {
        match operations.next() {
            Some(&operation) => names.get_item(operation)?.extract(),
            None => Ok(String::new()),
        }
    };

    // Only Python 3.11 may run a call in the instruction before CALL. Otherwise a further CALL takes the result.
    let mut may_skip_call = next_name()? == "PRECALL";
    loop {
        let name = next_name()?;
        if !PASSED_OVER.contains(&name.as_str()) || (name == "CALL" && !std::mem::take(&mut may_skip_call)) {
            return Ok(name);
        }
    }
}
