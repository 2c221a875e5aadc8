//! Reads this host's mirror as an application does, for use while the store is unreachable. The mirror is the host's
//! read-only copy of the keys, in shared memory.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::{Error, ErrorKind, KeyValue, LiveKeyring, Options, cause};
use cfgstore_common::namespace::is_reserved;
use cfgstore_local::{MinRevision, Source, from_mirror};
use cfgstore_mirror::Snapshot;
use cfgstore_site::host_server::with_host_copy;

use crate::output::Output;
use crate::value::to_line;

/// One consistent snapshot of the mirror.
pub struct HostCopy {
    snapshot: Arc<Snapshot>,
    /// The time since the store last confirmed the copy, or `u64::MAX` if that is unknown.
    stale_ms: u64,
    keyring: Option<Arc<LiveKeyring>>,
}

impl HostCopy {
    /// Returns `None` if the host has no copy that these options may read.
    pub fn open(options: Options) -> Option<HostCopy> {
        HostCopy::open_and_read(options, |_| ()).map(|(copy, ())| copy)
    }

    /// Like [`HostCopy::open`], and also returns what `read` takes from the mirror.
    pub fn open_and_read<T: Send>(
        options: Options,
        read: impl FnOnce(&mut Source) -> T + Send,
    ) -> Option<(HostCopy, T)> {
        let timeout = options.call_timeout;
        let keyring = options.keyring.clone();
        with_host_copy(options, |source| {
            // `advance` moves the source to the newest snapshot. The source is used only this once, so the time that it
            // is given does not matter.
            let now_ms = 0;
            let stale_ms = source
                .advance(now_ms, MinRevision::default(), timeout)
                .ok()?
                .stale_ms;
            let copy = HostCopy {
                snapshot: source.snapshot()?.clone(),
                stale_ms,
                keyring,
            };
            Some((copy, read(source)))
        })?
    }

    pub fn revision(&self) -> i64 {
        self.snapshot.revision()
    }

    /// Tells the user that the copy is used because of an outage, and how old it is.
    pub fn warn_of_outage(&self, outage: &Error, output: &mut Output) {
        let age = match self.stale_ms {
            u64::MAX => "of unknown age".to_owned(),
            ms => format!("confirmed {} s ago", ms / 1000),
        };
        output.warn(&format!(
            "warning: using this host's copy (revision {}, {age}): {outage}",
            self.revision()
        ));
    }

    /// Returns all keys below a prefix, or with `is_exact` only the key of that name, decrypted.
    pub fn read(&self, prefix: &[u8], is_exact: bool) -> Result<Vec<KeyValue>, Error> {
        // A user's mirror covers only the ranges that the user may read. Elsewhere, a missing key proves nothing, so
        // such a read fails instead of returning too little.
        let is_covered = self.snapshot.covers_prefix(prefix) || (is_exact && self.snapshot.covers(prefix));
        if !is_covered {
            let message = cause!(
                "the store is unreachable, and this user may not read all keys below {} in this host's copy",
                to_line(prefix)
            );
            return Err(Error::new(ErrorKind::Denied, message));
        }

        let mut found = Vec::new();
        for entry in self.snapshot.iter_prefix(prefix) {
            let entry = entry.map_err(|error| from_mirror(&error))?;
            if is_reserved(entry.key) || (is_exact && entry.key != prefix) {
                continue;
            }
            let opened = self
                .keyring
                .as_ref()
                .map(|keyring| keyring.open(entry.key, entry.value));
            // Without a plaintext, the stored value is returned. If its decryption has failed, `unopened` has the
            // error.
            let (plain, unopened) = match opened {
                Some(Ok(plain)) => (plain, None),
                Some(Err(error)) => (None, Some(Box::new(error.into()))),
                None => (None, None),
            };
            found.push(KeyValue {
                key: Bytes::copy_from_slice(entry.key),
                value: plain.unwrap_or_else(|| entry.value.to_vec()).into(),
                unopened,
                create_revision: entry.create_revision,
                mod_revision: entry.mod_revision,
                version: entry.version,
                lease: 0,
            });
        }
        Ok(found)
    }
}
