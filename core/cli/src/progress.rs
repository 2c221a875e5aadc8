//! Progress bars for long work.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

use crate::output::Output;
use crate::stderr::PROGRESS_BARS;

const REDRAW_INTERVAL: Duration = Duration::from_millis(100);

/// One line that shows a step of work. It is erased when the value is dropped, and never shown with --json.
pub struct Progress(ProgressBar);

impl Progress {
    /// Shows a step of unknown length.
    pub fn spinner(output: &Output, label: &'static str) -> Progress {
        Progress::start(output, label, None, "{spinner} {msg} ({elapsed})")
    }

    /// Shows a count of items, and a bar if their total is known.
    pub fn items(output: &Output, label: &'static str, total: Option<u64>) -> Progress {
        let template = match total {
            Some(_) => "{spinner} {msg} [{wide_bar}] {human_pos}/{human_len} ({elapsed})",
            None => "{spinner} {msg} {human_pos} ({elapsed})",
        };
        Progress::start(output, label, total, template)
    }

    /// Shows a count of bytes, and a bar if their total is known.
    pub fn bytes(output: &Output, label: &'static str, total: Option<u64>) -> Progress {
        let template = match total {
            Some(_) => "{spinner} {msg} [{wide_bar}] {decimal_bytes}/{decimal_total_bytes} ({elapsed})",
            None => "{spinner} {msg} {decimal_bytes} ({elapsed})",
        };
        Progress::start(output, label, total, template)
    }

    fn start(output: &Output, label: &'static str, total: Option<u64>, template: &str) -> Progress {
        let bar = ProgressBar::hidden();
        if output.is_json() || PROGRESS_BARS.is_hidden() {
            return Progress(bar);
        }
        if let Some(total) = total {
            bar.set_length(total);
        }
        let style = ProgressStyle::with_template(template).expect("the templates are constants");
        // ASCII, because the terminal's encoding is unknown.
        let bar = bar
            .with_style(style.tick_chars("-\\|/ ").progress_chars("=> "))
            .with_message(label)
            .with_finish(ProgressFinish::AndClear);
        let bar = PROGRESS_BARS.add(bar);
        bar.tick();
        // A thread of its own redraws the line, so it also moves while the caller computes.
        bar.enable_steady_tick(REDRAW_INTERVAL);
        Progress(bar)
    }

    /// Counts more items or bytes as done.
    pub fn advance(&self, count: u64) {
        self.0.inc(count);
    }
}
