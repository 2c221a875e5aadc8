//! Remarks on standard error.

use std::io::{self, Write};
use std::sync::LazyLock;

use cfgstore_common::printable;
use cfgstore_os::Machine;
use indicatif::MultiProgress;

/// The progress bars of the process. They are drawn on standard error, unless that is no terminal or a dumb one.
pub static PROGRESS_BARS: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// Prints a line on standard error, which may be closed.
pub fn say(text: &str) {
    let _ = writeln!(io::stderr(), "cfgctl: {}", printable(text));
}

/// Prints a hint. The commands in it are adapted if this is a container.
pub fn hint(text: &str) {
    say(&format!("hint: {}", Machine::detect().adapt_hint(text)));
}

/// Runs `print` while no bar is on the screen, so that its lines stay intact. Calls must not be nested.
pub fn with_progress_hidden<T>(print: impl FnOnce() -> T) -> T {
    PROGRESS_BARS.suspend(print)
}
