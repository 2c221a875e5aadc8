//! Writing a snapshot file.

use std::io::{self, Write};

use cfgstore_store::State;
use cfgstore_store::codec::{self, LeaseView};
use ring::digest;
use serde_json::json;

use crate::auth;
use crate::bolt::write::{Layout, PAGE_BYTES, Pages, Tree};
use crate::content::{
    BUCKET_CHANGES, BUCKET_KEY, BUCKET_LEASE, BUCKET_MEMBERS, BUCKET_META, BUCKET_NODES, BUCKET_RULES,
    EMPTY_BUCKETS, Entries, KeyValue, META_CLUSTER_ID, META_CONF_STATE, META_CONSISTENT_INDEX,
    META_FINISHED_COMPACTION, META_JUMP, META_SCHEDULED_COMPACTION, META_STORAGE_VERSION, META_TERM,
    RULES_REVISION, Revision, STORAGE_VERSION, SnapshotSource, encode_lease, encode_revision_key,
};

/// A state prepared for writing as an etcd snapshot file, whose size is known in advance.
///
/// It keeps its own version of the state, so writes to the store can continue. Creating and writing each scan
/// all records and block, so do not call them on an async runtime's thread. They need memory for a few pages
/// and a pointer per record older than the log.
pub struct EtcdSnapshot {
    state: State,
    source: SnapshotSource,
    layout: Layout,
}

impl EtcdSnapshot {
    /// Computes the layout of the file.
    pub fn new(state: State, source: SnapshotSource) -> EtcdSnapshot {
        let layout = write_trees(&state, &source, Pages::counted());
        let layout = layout.expect("counting pages does no I/O");
        EtcdSnapshot {
            state,
            source,
            layout,
        }
    }

    /// Size of the database in bytes, without the checksum of [`TRAILER_BYTES`](crate::TRAILER_BYTES) after it.
    pub fn database_bytes(&self) -> u64 {
        self.layout.pages * PAGE_BYTES as u64
    }

    /// Writes the whole file: the database, then its SHA-256. The database is written in whole pages.
    ///
    /// # Errors
    /// Returns any error from `out`.
    pub fn write_to(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut hashed = Hashed {
            out,
            hash: digest::Context::new(&digest::SHA256),
        };
        self.write_database(&mut hashed)?;
        let hash = hashed.hash.finish();
        out.write_all(hash.as_ref())
    }

    /// Writes the database without its checksum.
    ///
    /// # Errors
    /// Returns any error from `out`.
    pub fn write_database(&self, out: &mut dyn Write) -> io::Result<()> {
        let pages = Pages::written(out, &self.layout)?;
        let written = write_trees(&self.state, &self.source, pages)?;
        assert_eq!(written, self.layout, "the same state has the same pages");
        Ok(())
    }
}

struct Hashed<'a> {
    out: &'a mut dyn Write,
    hash: digest::Context,
}

impl Write for Hashed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.out.write(bytes)?;
        self.hash.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

fn write_trees(state: &State, source: &SnapshotSource, mut pages: Pages<'_>) -> io::Result<Layout> {
    let mut buckets: Vec<(&[u8], u64)> = vec![
        (BUCKET_KEY, records(state, &mut pages)?),
        (BUCKET_LEASE, leases(state, &mut pages)?),
        (BUCKET_MEMBERS, write_entries(members(source), &mut pages)?),
        (BUCKET_META, write_entries(meta(state, source), &mut pages)?),
        (BUCKET_RULES, write_entries(rules(state), &mut pages)?),
        (BUCKET_CHANGES, changes(state, &mut pages)?),
    ];
    if state.tree_prefix().is_some() {
        buckets.push((BUCKET_NODES, nodes(state, &mut pages)?));
    }
    for (name, entries) in auth::buckets(state.auth()) {
        buckets.push((name, write_entries(entries, &mut pages)?));
    }
    for name in EMPTY_BUCKETS {
        buckets.push((name, Tree::new().finish(&mut pages)?));
    }
    buckets.sort_unstable();
    pages.finish(&buckets)
}

fn records(state: &State, pages: &mut Pages<'_>) -> io::Result<u64> {
    let mut tree = Tree::new();
    let (mut key, mut value) = (Vec::new(), Vec::new());
    // Sequence order is also revision order, so the keys ascend.
    for record in state.records_in_seq_order() {
        key.clear();
        value.clear();
        let revision = Revision {
            main: record.mod_revision(),
            sub: record.sub(),
        };
        encode_revision_key(revision, record.is_tombstone(), &mut key);
        // etcd's tombstones have nothing but the key.
        let kv = if record.is_tombstone() {
            KeyValue {
                key: record.key(),
                ..KeyValue::default()
            }
        } else {
            KeyValue {
                key: record.key(),
                create_revision: record.create_revision(),
                mod_revision: record.mod_revision(),
                version: record.version(),
                value: record.value(),
                lease: record.lease(),
            }
        };
        kv.encode(&mut value);
        tree.push(pages, &key, &value)?;
    }
    tree.finish(pages)
}

fn leases(state: &State, pages: &mut Pages<'_>) -> io::Result<u64> {
    let mut leases: Vec<LeaseView> = state.leases().map(LeaseView::of).collect();
    // Sort by the encoded key, in which negative ids come last.
    leases.sort_unstable_by_key(|lease| lease.id as u64);
    let mut tree = Tree::new();
    let mut value = Vec::new();
    for lease in leases {
        value.clear();
        encode_lease(lease, &mut value);
        tree.push(pages, &lease.id.to_be_bytes(), &value)?;
    }
    tree.finish(pages)
}

fn changes(state: &State, pages: &mut Pages<'_>) -> io::Result<u64> {
    let mut tree = Tree::new();
    let mut value = Vec::new();
    for change in state.all_logged_changes() {
        value.clear();
        codec::encode_change(change, &mut value);
        let revision = change.record.mod_revision().to_be_bytes();
        let key = [&revision[..], &change.record.sub().to_be_bytes()].concat();
        tree.push(pages, &key, &value)?;
    }
    tree.finish(pages)
}

fn nodes(state: &State, pages: &mut Pages<'_>) -> io::Result<u64> {
    let (mut tree, mut number) = (Tree::new(), 0_u64);
    codec::encode_nodes(state, |node| {
        number += 1;
        tree.push(pages, &number.to_be_bytes(), node)
    })?;
    tree.finish(pages)
}

fn rules(state: &State) -> Entries {
    let mut entries = vec![(RULES_REVISION.to_vec(), state.revision().to_be_bytes().to_vec())];
    let _: Result<(), std::convert::Infallible> = codec::encode_rules_without_auth(state, |item| {
        let number = entries.len() as u32;
        entries.push((number.to_be_bytes().to_vec(), item.to_vec()));
        Ok(())
    });
    entries
}

fn write_entries(mut entries: Entries, pages: &mut Pages<'_>) -> io::Result<u64> {
    entries.sort_unstable();
    let mut tree = Tree::new();
    for (key, value) in &entries {
        tree.push(pages, key, value)?;
    }
    tree.finish(pages)
}

fn meta(state: &State, source: &SnapshotSource) -> Entries {
    let of_kind = |is_learner| {
        let members = source
            .members
            .iter()
            .filter(move |member| member.is_learner == is_learner);
        members.map(|member| member.id).collect::<Vec<u64>>()
    };
    let mut conf_state = json!({ "voters": of_kind(false), "auto_leave": false });
    if source.members.iter().any(|member| member.is_learner) {
        conf_state["learners"] = of_kind(true).into();
    }
    let mut entries = vec![
        (
            META_CONSISTENT_INDEX.to_vec(),
            source.applied_index.to_be_bytes().to_vec(),
        ),
        (META_TERM.to_vec(), source.term.to_be_bytes().to_vec()),
        (META_CONF_STATE.to_vec(), conf_state.to_string().into_bytes()),
        (META_STORAGE_VERSION.to_vec(), STORAGE_VERSION.into()),
    ];
    if source.cluster_id != 0 {
        entries.push((META_CLUSTER_ID.to_vec(), source.cluster_id.to_be_bytes().to_vec()));
        entries.push((META_JUMP.to_vec(), vec![1]));
    }
    if state.compact_revision() > 0 {
        for name in [META_SCHEDULED_COMPACTION, META_FINISHED_COMPACTION] {
            let mut revision = Vec::new();
            let main = state.compact_revision();
            encode_revision_key(Revision { main, sub: 0 }, false, &mut revision);
            entries.push((name.to_vec(), revision));
        }
    }
    entries
}

fn members(source: &SnapshotSource) -> Entries {
    let member = |member: &crate::MemberEntry| {
        let mut value = json!({ "id": member.id, "peerURLs": member.peer_urls, "name": member.name });
        if !member.client_urls.is_empty() {
            value["clientURLs"] = json!(member.client_urls);
        }
        if member.is_learner {
            value["isLearner"] = true.into();
        }
        (
            format!("{:x}", member.id).into_bytes(),
            value.to_string().into_bytes(),
        )
    };
    source.members.iter().map(member).collect()
}

#[cfg(test)]
mod tests {
    use cfgstore_store::Store;

    use super::*;

    #[test]
    fn the_file_records_its_storage_version() {
        let entries = meta(&Store::new().state(), &SnapshotSource::default());
        assert!(entries.contains(&(b"storageVersion".to_vec(), b"3.6.0".to_vec())));
    }
}
