//! Watches the host's mirror (its copy of the store) for the keys of instances that have this host's name.
//!
//! The publisher compares them with what it has written. It so learns of a restore, of another host with the same name
//! and of a client's write, without a call to a member.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::services::{PREFIX, key_of};
use cfgstore_mirror::{KeyRanges, Reader};

use crate::registry::MAX_INSTANCES;
use crate::settings::Mirror;

pub(crate) struct Lookout {
    mirror: Arc<dyn Mirror>,
    /// `@HOST`, as in a key.
    suffix: String,
    /// The open mirror, and the generation that was last looked at.
    reader: Option<(Reader, u64)>,
}

/// What one generation of the mirror shows.
pub(crate) struct MirroredKeys {
    pub cluster_id: u64,
    /// The mirror tells nothing about other keys.
    pub readable: KeyRanges,
    /// The revision of each key with the host's name.
    pub revisions: BTreeMap<Bytes, i64>,
}

impl Lookout {
    pub fn new(mirror: Arc<dyn Mirror>, host: &str) -> Lookout {
        let key = key_of("", "", host);
        Lookout {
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

    /// Returns `None` if the mirror has not changed, or cannot be read.
    pub async fn look(&mut self) -> Option<MirroredKeys> {
        self.reader
            .take_if(|(reader, _)| !reader.is_current(reader.dir()));
        if self.reader.is_none() {
            self.reader = Some((self.mirror.open().await.ok()?, u64::MAX));
        }
        let (reader, seen) = self.reader.as_mut()?;
        let snapshot = reader.snapshot().ok()?;
        if std::mem::replace(seen, snapshot.generation()) == snapshot.generation() {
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
