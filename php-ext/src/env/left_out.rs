//! Tells the user about variables that a script does not get, and about other problems with its environment.
//!
//! The reports go to PHP's error log, because a PHP warning could reach the page, or become an exception. Every request
//! would find the same problem again, so most reports appear only once an hour.

use std::ffi::CString;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{IsTerminal, Write};
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use cfgstore_links::{Link, log_line};
use ext_php_rs::ffi;

use super::facts::{SAPI, Sapi};
use super::sys;
use crate::engine;
use crate::failure::Result;
use crate::read::now_ms;

const REPEAT_INTERVAL_MS: u32 = 3_600_000;

/// A hash table of the recent reports, for rate limiting. Each slot has the upper half of a report's hash in its high
/// 32 bits, and the time of the report in its low ones. A web server's workers share this memory, because each new
/// worker finds the same problems. It is `None` if the memory could not be mapped.
static RECENT_REPORTS: LazyLock<Option<&[AtomicU64]>> = LazyLock::new(|| cfgstore_local::shared_words(512));

/// Creates the shared memory before the web server forks its workers.
pub fn startup() {
    LazyLock::force(&RECENT_REPORTS);
}

/// Reports the variables of `cfgstore.env` that a request does not get.
pub fn log_skipped_document_variables(problems: &[impl std::fmt::Display]) -> Result {
    let line = |problem| format!("cfgstore.env leaves out a variable: {problem}");
    log_hourly(&Vec::from_iter(problems.iter().map(line)))
}

/// Reports the variables that a request does not get from its *link*, which gives stored variables to a directory.
pub fn log_skipped_link_variables(link: &Link, problems: &[impl std::fmt::Display]) -> Result {
    let line = |problem| {
        log_line(
            &format!("{} leaves out a variable: {problem}", link.environment()),
            "",
        )
    };
    log_hourly(&Vec::from_iter(problems.iter().map(line)))
}

/// Writes lines to PHP's error log, unless a worker of this web server has written the same within an hour.
pub fn log_hourly(lines: &[String]) -> Result {
    if lines.is_empty() || !check_rate_limit(lines) {
        return Ok(());
    }
    lines.iter().cloned().try_for_each(log_error)
}

/// Like [`log_hourly`], for a problem that does not keep the script from working. A command without a terminal writes
/// to the system log instead, because cron would mail its output every minute.
pub fn log_hourly_or_syslog(line: String) -> Result {
    if *SAPI != Sapi::CommandLine || std::io::stderr().is_terminal() {
        return log_hourly(&[line]);
    }
    if check_rate_limit(std::slice::from_ref(&line)) {
        let line = CString::new(line).unwrap_or_default();
        // SAFETY: the format takes one C string.
        unsafe { libc::syslog(libc::LOG_WARNING, c"%s".as_ptr(), line.as_ptr()) };
    }
    Ok(())
}

/// Ends the request with a fatal error.
#[cold]
pub fn abort_request(message: String) -> Result {
    // With display_errors, PHP would answer with 200.
    sys::cfg_set_response_code(500);
    // A tool may have turned PHP's errors off or sent them to a file, and would then end without a word.
    if *SAPI == Sapi::CommandLine && !sys::cfg_prints_fatal_errors() {
        print_to_stderr(&message);
    }
    engine::warn(ffi::E_ERROR, message)
}

/// Writes a line to a command's standard error, even if PHP's log is a file.
pub fn print_to_stderr(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

/// Writes a line to PHP's error log.
pub fn log_error(message: String) -> Result {
    engine::error_log(message)
}

/// Returns whether the caller should log these lines, because nobody has done so within the last hour. If so, it
/// records them as logged now.
fn check_rate_limit(lines: &[String]) -> bool {
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(lines);
    let report_id = hash >> 32;
    let now = now_ms() as u32;
    let Some(slots) = *RECENT_REPORTS else {
        return true;
    };

    // The update is atomic, so only one of several workers logs.
    let slot = &slots[hash as usize % slots.len()];
    let try_claim = |last: u64| {
        let is_recent = last >> 32 == report_id && now.abs_diff(last as u32) < REPEAT_INTERVAL_MS;
        (!is_recent).then_some(report_id << 32 | u64::from(now))
    };
    slot.fetch_update(Relaxed, Relaxed, try_claim).is_ok()
}
