//! Runs a search of `cfgctl doctor` through the store's keys.

use cfgstore_client::{Client, Error, ErrorKind, Options};
use cfgstore_vocabulary::Topic;

use super::report::Report;

/// Runs `search` for at most one `--timeout`, and reports it if the search for `subject` did not finish.
pub async fn run_search(
    options: Options,
    subject: &str,
    report: &mut Report,
    search: impl AsyncFnOnce(&Client, &mut Report) -> Result<(), Error>,
) {
    let time_limit = options.call_timeout;
    let Ok(client) = Client::new(Options {
        autostart: false,
        ..options
    }) else {
        return;
    };
    let unfinished = format!("the search for {subject} did not finish");
    match tokio::time::timeout(time_limit, search(&client, report)).await {
        Ok(Ok(())) => {}
        // Other findings report a store that refuses the caller or does not answer.
        Ok(Err(error)) if error.retryable() || is_refusal(&error) => {}
        Ok(Err(error)) => {
            let message = format!("{unfinished}: {}", error.cause_first());
            report.add(Topic::Store.unexamined("search_failed", message, "repeat this"));
        }
        Err(_) => report.add(Topic::Store.unexamined(
            "search_timed_out",
            unfinished,
            "repeat this with a longer --timeout",
        )),
    }
}

/// Returns whether the caller may not read something.
pub fn is_refusal(error: &Error) -> bool {
    matches!(error.kind, ErrorKind::Denied | ErrorKind::Unauthenticated)
}
