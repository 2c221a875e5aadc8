//! The PHP class `Cfgstore\Entry`, which `entry()` returns: one key with its value and revisions.

use bytes::Bytes;

use crate::engine::class::data_class;
use crate::engine::zval::Shared;
use crate::failure::Result;
use crate::read::Reader;

data_class! {
    /// A key with its value and revisions, or a field with the revisions of its document.
    pub struct Entry {
        key: Bytes,
        value: Shared,
        revision: i64,
        create_revision: i64,
        version: i64,
    }
}

impl Entry {
    pub fn read(reader: &Reader, key: &[u8]) -> Result<Entry> {
        reader.with_first_layer(key, |value, entry| Entry {
            key: Bytes::copy_from_slice(key),
            value,
            revision: entry.mod_revision,
            create_revision: entry.create_revision,
            version: entry.version,
        })
    }
}
