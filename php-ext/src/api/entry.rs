//! The PHP class `Cfgstore\Entry`, which `entry()` returns: one key with its value and revisions.

use bytes::Bytes;

use crate::engine::class::data_class;
use crate::engine::zval::Shared;
use crate::failure::Result;
use crate::read::Reader;

data_class! {
    /// A key with its value and revisions.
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
        reader.with_entry(key, |entry| {
            // The read is noted for the hints about watches. A length of 0 says that the key does not exist.
            let key_length = if entry.is_some() { key.len() } else { 0 };
            reader.note_read(key, key_length);
            let entry = entry.ok_or_else(|| reader.missing_entry_error(key))?;
            Ok(Entry {
                key: Bytes::copy_from_slice(key),
                value: reader.value_of(entry)?,
                revision: entry.mod_revision,
                create_revision: entry.create_revision,
                version: entry.version,
            })
        })
    }
}
