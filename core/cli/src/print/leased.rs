//! Warns of keys with a lease. Such a key expires, and neither a file nor the history records its lease.

use cfgstore_client::KeyValue;

use crate::output::Output;
use crate::value::to_line;

/// Prints a warning that lists the keys with a lease, if there are any. `consequence` says what happens to them.
pub fn warn_of_leased_keys<'a>(
    consequence: &str,
    keys: impl IntoIterator<Item = &'a KeyValue>,
    output: &mut Output,
) {
    let names = cfgstore_common::join_abbreviated(
        keys.into_iter()
            .filter(|kv| kv.lease != 0)
            .map(|kv| to_line(&kv.key)),
    );
    if !names.is_empty() {
        output.warn(&format!("warning: {consequence}: {names}"));
    }
}
