//! Warnings about keys with a lease, which neither a file nor the history can hold.

use cfgstore_client::KeyValue;

use crate::output::Output;
use crate::value::to_line;

pub const MADE_PERMANENT: &str = "this makes keys with a lease permanent";
/// A cache may have thousands of such keys.
const MAX_NAMED: usize = 10;

/// Says what happens to those of the keys that have a lease, if there are any.
pub fn warn<'a>(what: &str, keys: impl IntoIterator<Item = &'a KeyValue>, output: &mut Output) {
    let mut keys = keys.into_iter().filter(|kv| kv.lease != 0);
    let names = Vec::from_iter(keys.by_ref().take(MAX_NAMED).map(|kv| to_line(&kv.key))).join(", ");
    match keys.count() {
        _ if names.is_empty() => {}
        0 => output.warn(&format!("warning: {what}: {names}")),
        more => output.warn(&format!("warning: {what}: {names} and {more} more")),
    }
}
