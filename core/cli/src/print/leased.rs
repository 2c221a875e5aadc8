//! Warns of keys with a lease. Such a key expires, and neither a file nor the history records its lease.

use cfgstore_client::KeyValue;

use crate::output::Output;
use crate::value::to_line;

/// Says what happens to those of the keys that have a lease, if there are any.
pub fn warn<'a>(what: &str, keys: impl IntoIterator<Item = &'a KeyValue>, output: &mut Output) {
    let names = cfgstore_common::listed(
        keys.into_iter()
            .filter(|kv| kv.lease != 0)
            .map(|kv| to_line(&kv.key)),
    );
    if !names.is_empty() {
        output.warn(&format!("warning: {what}: {names}"));
    }
}
