//! Reads the content of nodes and writes it to the cluster, in batches of a bounded size.

use bytes::Bytes;
use cfgstore_client::zookeeper::{ImportNodesRequest, ImportedNode, NodeAclEntry};
use cfgstore_zookeeper::{Acl, Read, Reply, Response};

use super::{BATCH_NODES, Copier, Outdated};
use crate::commands::zookeeper::Interruption;
use crate::commands::zookeeper::problems::Problem;
use crate::commands::zookeeper::source::Query;
use crate::commands::zookeeper::target::Entry;
use crate::commands::zookeeper::version::{Version, node_stat};
use crate::failure::Failure;
use crate::stderr;

/// Batches stay below the members' default limit of 1.5 MiB. A larger node travels alone.
const BATCH_BYTES: usize = 512 << 10;

const CONTENT: [Query; 2] = [
    |path| Read::GetData { path, watch: false }.into(),
    |path| Read::GetAcl { path }.into(),
];

const SUPPORTED_SCHEMES: [&str; 4] = ["world", "ip", "digest", "x509"];

impl Copier<'_> {
    pub(super) async fn copy(&mut self, outdated: Vec<Outdated>) -> Result<(), Interruption> {
        for group in batches(outdated, |node| node.data_bytes) {
            let paths: Vec<String> = group.into_iter().map(|node| node.path).collect();
            let replies = self.source.ask(&paths, &CONTENT).await?;
            let mut nodes = Vec::new();
            for (path, replies) in paths.into_iter().zip(replies.as_chunks().0) {
                match self.node(&path, replies)? {
                    Some(node) => nodes.push(node),
                    // The watch or the next scan finds the node again.
                    None => self.last_change = Some(path),
                }
            }
            // Only now are the sizes of the ACLs known, and the data may have grown.
            for batch in batches(nodes, size_bytes) {
                self.write(Vec::new(), batch).await?;
            }
        }
        Ok(())
    }

    /// Removes nodes whose paths are sorted, children first.
    pub(super) async fn remove(&mut self, paths: &[String]) -> Result<(), Failure> {
        for paths in paths.rchunks(BATCH_NODES) {
            let mut batch = Vec::new();
            for path in paths.iter().rev() {
                self.target.index.remove(path.as_str());
                batch.push(self.scope.target.absolute(path));
            }
            self.last_change = paths.first().cloned();
            self.write(batch, Vec::new()).await?;
        }
        Ok(())
    }

    /// The index may be updated before this call, because a batch that is not written ends the import.
    pub(super) async fn write(
        &mut self,
        remove: Vec<String>,
        nodes: Vec<ImportedNode>,
    ) -> Result<(), Failure> {
        self.counts.removed += remove.len() as u64;
        self.counts.copied += nodes.len() as u64;
        if self.options.dry_run || !self.problems.is_empty() {
            return Ok(());
        }
        let batch = ImportNodesRequest {
            source_zxid: self.source.last_zxid(),
            overwrite: self.overwrite && remove.is_empty(),
            remove,
            nodes,
        };
        self.target.write(&batch, &mut self.problems).await
    }

    /// Combines the replies to [`CONTENT`] and adds the node to the index. Returns `None` if they do not
    /// describe one state of a persistent node.
    fn node(&mut self, path: &str, [data, acl]: &[Reply; 2]) -> Result<Option<ImportedNode>, Failure> {
        let Some(Response::Data { data, stat }) = self.response(path, data)? else {
            return Ok(None);
        };
        let Some(Response::Acl { acl, stat: later }) = self.response(path, acl)? else {
            return Ok(None);
        };
        if stat.ephemeral_owner != 0 || (stat.czxid, stat.aversion) != (later.czxid, later.aversion) {
            return Ok(None);
        }
        self.check_acl(path, &acl);
        let stat = node_stat(&stat);
        let must_exist = self.is_copied(path) && !self.scope.target.is_top(path);
        let copied = Entry::Copied(Version::of(&stat), self.scan_number);
        self.target.index.insert(path.into(), copied);
        let entry = |entry: &Acl<'_>| NodeAclEntry {
            permissions: entry.permissions,
            scheme: entry.scheme.to_owned(),
            id: entry.id.to_owned(),
        };
        Ok(Some(ImportedNode {
            path: self.scope.target.absolute(path),
            data: data.map(Bytes::copy_from_slice),
            acl: acl.iter().map(entry).collect(),
            stat: Some(stat),
            must_exist,
        }))
    }

    fn check_acl(&mut self, path: &str, acl: &[Acl<'_>]) {
        // ZooKeeper replaces the hashes with `x` for a session without the ADMIN permission.
        if acl
            .iter()
            .any(|entry| entry.scheme == "digest" && entry.id.ends_with(":x"))
        {
            self.problems
                .add(Problem::MaskedAcl, self.scope.source.absolute(path));
        }
        for &Acl { scheme, .. } in acl {
            if !SUPPORTED_SCHEMES.contains(&scheme) && self.unsupported_schemes.insert(scheme.to_owned()) {
                stderr::with_progress_hidden(|| {
                    eprintln!(
                        "cfgctl: warning: ACL entries of the scheme {scheme:?}, first found at {}, are copied but \
                     match no client of the cluster",
                        self.scope.source.absolute(path)
                    )
                });
            }
        }
    }
}

fn size_bytes(node: &ImportedNode) -> usize {
    let entry_bytes = |entry: &NodeAclEntry| size_of::<NodeAclEntry>() + entry.scheme.len() + entry.id.len();
    let acl_bytes: usize = node.acl.iter().map(entry_bytes).sum();
    node.path.len() + node.data.as_ref().map_or(0, Bytes::len) + acl_bytes
}

fn batches<T>(items: Vec<T>, size_bytes: fn(&T) -> usize) -> Vec<Vec<T>> {
    let (mut batches, mut batch_bytes) = (Vec::<Vec<T>>::new(), 0);
    for item in items {
        batch_bytes += size_bytes(&item);
        match batches.last_mut() {
            Some(batch) if batch_bytes <= BATCH_BYTES => batch.push(item),
            _ => {
                batch_bytes = size_bytes(&item);
                batches.push(vec![item]);
            }
        }
    }
    batches
}
