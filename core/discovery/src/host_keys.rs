//! Watches the host's mirror for the keys of instances that have this host's name.
//!
//! The publisher, the task that writes these keys, compares them with its own writes. In this way it learns of a
//! restore, of another host with the same name and of a client's write, without a call to the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::services::{PREFIX, key_of};
use cfgstore_mirror::{KeyRanges, Reader};

use crate::registry::MAX_INSTANCES;
use crate::settings::Mirror;

pub(crate) struct HostKeyReader {
    mirror: Arc<dyn Mirror>,
    /// `@HOST`, as in a key.
    suffix: String,
    /// The open mirror, and the value of its word at the last read. That value is
    /// `u64::MAX` before the first read.
    reader: Option<(Reader, u64)>,
}

/// The host's keys in one generation of the mirror.
pub(crate) struct MirroredKeys {
    pub cluster_id: u64,
    /// The ranges that the mirror covers. A key outside them may exist although the mirror lacks it.
    pub readable: KeyRanges,
    /// The revision of each key with the host's name.
    pub revisions: BTreeMap<Bytes, i64>,
}

impl HostKeyReader {
    pub fn new(mirror: Arc<dyn Mirror>, host: &str) -> HostKeyReader {
        // With an empty service and id, the last part of the key is `@` and the encoded name of the host.
        let key = key_of("", "", host);
        HostKeyReader {
            mirror,
            suffix: key.rsplit('/').next().unwrap_or_default().to_owned(),
            reader: None,
        }
    }

    /// Returns whether a key is that of an instance on a host with this name. Case is ignored, as it is in DNS.
    pub fn has_own_name(&self, key: &[u8]) -> bool {
        let end = &key[key.len().saturating_sub(self.suffix.len())..];
        key.starts_with(PREFIX.as_bytes()) && end.eq_ignore_ascii_case(self.suffix.as_bytes())
    }

    /// Returns the host's keys, or `None` if the mirror has not changed since the last call, or cannot be read.
    pub async fn read_if_changed(&mut self) -> Option<MirroredKeys> {
        // Open the mirror again if its files have been replaced.
        self.reader
            .take_if(|(reader, _)| !reader.is_current(reader.dir()));
        if self.reader.is_none() {
            self.reader = Some((self.mirror.open().await.ok()?, u64::MAX));
        }
        let (reader, seen) = self.reader.as_mut()?;
        let word = reader.watch();
        let snapshot = reader.snapshot().ok()?;
        if std::mem::replace(seen, word) == word {
            return None;
        }
        let entries = snapshot.iter_prefix(PREFIX.as_bytes()).map_while(Result::ok);
        let own = entries.filter(|entry| self.has_own_name(entry.key));
        Some(MirroredKeys {
            cluster_id: snapshot.cluster_id(),
            readable: snapshot.ranges(),
            // Any client may write such keys, so their number is limited. The limit is enough for two hosts.
            revisions: own
                .take(2 * MAX_INSTANCES)
                .map(|entry| (Bytes::copy_from_slice(entry.key), entry.mod_revision))
                .collect(),
        })
    }

    /// Releases the mirror's memory.
    pub fn close(&mut self) {
        self.reader = None;
    }
}
