//! Writes that depend on the locks of the calling thread.

use cfgstore_client::{Result, TxnOutcome};
use cfgstore_local::{Caller, NameChange, Store, Writes};

/// Makes a write of keys.
pub(crate) fn write<T>(store: &Store, write: impl Fn(&Store) -> Result<T>) -> Result<T> {
    store.write_under(Caller::this_thread().locks(), write)
}

/// See [`Writes::change`].
pub(crate) fn change(
    store: &Store,
    name: &[u8],
    change: NameChange,
    if_revision: Option<i64>,
) -> Result<TxnOutcome> {
    write(store, |store| store.change(name, change.clone(), if_revision, ""))
}
