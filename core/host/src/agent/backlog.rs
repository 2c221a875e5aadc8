//! Buffers the data that the members have sent, and converts it for the mirrors.

use cfgstore_client::{ChangeBatch, ChangeKind};
use cfgstore_mirror::{Change, Entry, Origin};

use super::load::Loaded;
use crate::host::mirror_writer::is_mirrored;
use crate::host::mirrors::Mirrors;

/// Maximum size of the keys and values that are buffered while publishing fails.
const MAX_BACKLOG_BYTES: usize = 64 << 20;

/// Data received from the members but not yet published. It accumulates only while publishing fails.
#[derive(Default)]
pub(super) struct Backlog {
    pub copy: Option<Loaded>,
    /// The changes after `copy`, or after the published revision.
    pub changes: Vec<ChangeBatch>,
    changes_bytes: usize,
}

impl Backlog {
    pub fn is_empty(&self) -> bool {
        self.copy.is_none() && self.changes.is_empty()
    }

    /// Appends changes. Returns `false` if the backlog is now so large that reloading is better.
    pub fn add(&mut self, batches: Vec<ChangeBatch>) -> bool {
        let changes = batches.iter().flat_map(|batch| &batch.changes);
        self.changes_bytes += changes
            .map(|change| change.key.len() + change.value.len())
            .sum::<usize>();
        let is_first = self.changes.is_empty();
        self.changes.extend(batches);
        is_first || self.changes_bytes <= MAX_BACKLOG_BYTES
    }
}

pub(super) fn publish_copy(mirrors: &mut Mirrors, loaded: &Loaded, has_releases: bool) -> bool {
    let served = mirrors.main.current().map(|served| served.cluster_id());
    if served.is_some_and(|cluster_id| cluster_id != 0 && cluster_id != loaded.cluster_id) {
        tracing::warn!(
            cluster = format!("{:016x}", loaded.cluster_id),
            "the members have a different store than the mirror: theirs was restored from a \
             backup of it, or the mirror came from a seed"
        );
    }
    let origin = Origin {
        cluster_id: loaded.cluster_id,
        revision: loaded.revision,
        restored: false,
    };
    let entries = loaded.mirrored(has_releases).map(|kv| Entry {
        key: &kv.key,
        value: &kv.value,
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
    });
    mirrors.publish_full(origin, &loaded.ranges, &Vec::from_iter(entries))
}

pub(super) fn publish_changes(mirrors: &mut Mirrors, batches: &[ChangeBatch], has_releases: bool) -> bool {
    let Some(revision) = batches.last().map(|batch| batch.revision) else {
        return true;
    };
    let all = batches.iter().flat_map(|batch| &batch.changes);
    let changes = all
        .filter(|change| is_mirrored(&change.key, has_releases))
        .map(|change| {
            if change.kind == ChangeKind::Delete {
                return Change::Delete {
                    key: &change.key,
                    mod_revision: change.revision,
                };
            }
            Change::Put(Entry {
                key: &change.key,
                value: &change.value,
                create_revision: change.create_revision,
                mod_revision: change.revision,
                version: change.version,
            })
        });
    mirrors.publish_changes(revision, &Vec::from_iter(changes))
}
