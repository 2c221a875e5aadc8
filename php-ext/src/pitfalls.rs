//! Logs the calls of a script that hardly ever do what their caller expects, such as a watch of a document's field.
//!
//! [`cfgstore_local::pitfalls`] lists and words these mistakes. The lines go straight to PHP's error log, because a
//! framework would turn a warning into an exception.
//!
//! A *field* is a dotted name such as `app.port` that is no key, but a part of the JSON document in the key `app`. The
//! *journal* records the script's reads.

use cfgstore_client::StoreRevision;
use cfgstore_local::pitfalls::{KeySource, LayeredKeys, Pitfall, SuggestedCalls};

use crate::engine::{self, sys};
use crate::failure::Result;
use crate::read::Scope;

/// PHP's names for the remedies that the warnings recommend.
const SUGGESTED_CALLS: SuggestedCalls = SuggestedCalls {
    watch_value: "watchValue",
    with_lock: "a variable for the object, or withLock() in place of lock()",
};

/// Writes a line to PHP's error log, once for each process and mistake.
pub fn log(pitfall: Pitfall, name: &[u8]) -> Result {
    match pitfall.take_warning(name, &SUGGESTED_CALLS) {
        Some(line) => engine::error_log(format!("cfgstore: {line}")),
        None => Ok(()),
    }
}

/// Logs `pitfall` if a name is a field of a document.
pub fn warn_if_field(scope: &Scope, name: &[u8], pitfall: Pitfall) -> Result {
    match first_field(scope, [name], pitfall) {
        Some(name) => log(pitfall, &name),
        None => Ok(()),
    }
}

/// Returns the first of some names that is a field of a document, unless `pitfall` has been logged.
pub fn first_field<'a>(
    scope: &Scope,
    names: impl IntoIterator<Item = &'a [u8]>,
    pitfall: Pitfall,
) -> Option<Vec<u8>> {
    let mut dotted = names
        .into_iter()
        .filter(|name| LayeredKeys::may_be_field(name))
        .peekable();
    if !pitfall.is_unlogged() || dotted.peek().is_none() {
        return None;
    }
    let keys = mirrored_keys(scope)?;
    dotted.find(|name| keys.is_field(name)).map(<[u8]>::to_vec)
}

/// Logs a likely mistake in a new watch. `after` is the revision after which it starts, or `None` if the script has
/// chosen the start itself.
pub fn warn_of_watch_pitfall(scope: &Scope, prefix: &[u8], after: Option<StoreRevision>) -> Result {
    let journal = &scope.store.journal;
    let full_prefix = scope.prefixed(prefix);

    if Pitfall::WatchOfField.is_unlogged() && LayeredKeys::may_be_field(prefix) {
        let was_read = journal.borrow_mut().has_read(&full_prefix);
        if mirrored_keys(scope).is_some_and(|keys| keys.watches_field(prefix, was_read)) {
            return log(Pitfall::WatchOfField, prefix);
        }
    }

    let Some(after) = after else {
        return Ok(());
    };
    let has_older_reads =
        Pitfall::UnreadChange.is_unlogged() && journal.borrow_mut().has_older_reads(&full_prefix, after);
    if has_older_reads && let Some(keys) = mirrored_keys(scope) {
        let unread = journal.borrow().find_unread_change(&keys, prefix, after.revision);
        if let Some(key) = unread {
            return log(Pitfall::UnreadChange, &key);
        }
    }
    Ok(())
}

/// Logs if the script only tests or drops the lock that the running call returns.
pub fn warn_if_lock_is_dropped(name: &[u8]) -> Result {
    if sys::cfg_drops_result() {
        log(Pitfall::UnkeptLock, name)?;
    }
    Ok(())
}

/// Returns the keys in the mirror (the host's copy of the store), if that is available at once. This bypasses the
/// normal read path, which could wait, and would fix the revision that the request reads.
fn mirrored_keys(scope: &Scope) -> Option<LayeredKeys> {
    Some(LayeredKeys {
        keys: KeySource::Mirror(scope.store.source().glance()?),
        layers: scope.layers.prefixes().to_vec(),
    })
}
