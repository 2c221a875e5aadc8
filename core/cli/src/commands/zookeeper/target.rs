//! The copy in the cluster, and an index of its nodes. The index holds no data.

use std::collections::BTreeMap;

use cfgstore_client::Client;
use cfgstore_client::zookeeper::{ImportNodesRequest, ListNodesRequest};

use super::problems::{Problem, Problems};
use super::scope::Scope;
use super::version::{Difference, Version};
use crate::failure::Failure;
use crate::retry;

/// What the cluster has at a path.
#[derive(Clone, Copy)]
pub enum Entry {
    /// A client of the cluster has written the key.
    Foreign,
    /// An earlier import has copied the node, and this one has not found it at the source yet.
    Inherited(Version),
    /// The node is a copy of one that the source had during the scan with this number.
    Copied(Version, u32),
}

pub struct Target<'a> {
    client: Client,
    scope: &'a Scope,
    pub index: BTreeMap<Box<str>, Entry>,
}

impl<'a> Target<'a> {
    pub async fn open(client: Client, scope: &'a Scope) -> Result<Target<'a>, Failure> {
        let mut index = BTreeMap::new();
        list(&client, scope, &mut |path, version| {
            index.insert(path.into(), version.map_or(Entry::Foreign, Entry::Inherited));
        })
        .await?;
        Ok(Target { client, scope, index })
    }

    pub fn foreign_count(&self) -> usize {
        self.index
            .values()
            .filter(|entry| matches!(entry, Entry::Foreign))
            .count()
    }

    pub async fn write(&self, batch: &ImportNodesRequest, problems: &mut Problems) -> Result<(), Failure> {
        let written = retry::idempotent(async || self.client.import_nodes(batch.clone()).await).await;
        let response = written.map_err(|error| match batch.nodes.as_slice() {
            [node] => Failure::from(error).explained(&format!("cannot copy {}", node.path)),
            _ => error.into(),
        })?;
        if !response.conflict.is_empty() {
            problems.add(Problem::WrittenByClient, response.conflict);
        }
        Ok(())
    }

    /// Reads the copy back, and fails unless it has exactly the copied nodes of the index.
    pub async fn verify(&self) -> Result<(), Failure> {
        let root = &self.scope.target;
        let mut problems = Problems::default();
        let mut differs = |path: &str| {
            // Unrelated keys also create children of `/`.
            if !root.is_top(path) {
                problems.add(Problem::WrittenByClient, root.absolute(path));
            }
        };
        let copies = self.index.iter().filter_map(|(path, entry)| match entry {
            Entry::Copied(version, _) => Some((&**path, version)),
            _ => None,
        });
        let mut copies = copies.peekable();
        list(&self.client, self.scope, &mut |path, found| {
            while let Some((missing, _)) = copies.next_if(|&(copy, _)| copy < path) {
                differs(missing);
            }
            match (copies.next_if(|&(copy, _)| copy == path), found) {
                (None, None) => {}
                (Some((_, version)), Some(found)) if version.difference(&found) == Difference::None => {}
                _ => differs(path),
            }
        })
        .await?;
        copies.for_each(|(missing, _)| differs(missing));
        problems.check()
    }
}

/// Visits the nodes of the cluster in the order of their paths. Only imported nodes have a version.
async fn list(
    client: &Client,
    scope: &Scope,
    visit: &mut dyn FnMut(&str, Option<Version>),
) -> Result<(), Failure> {
    let mut request = ListNodesRequest {
        path: scope.target.absolute(""),
        after: String::new(),
    };
    loop {
        let page = client.list_nodes(request.clone()).await?;
        for node in &page.nodes {
            if let Some(path) = scope.target.relative(&node.path)
                && scope.includes(path)
            {
                visit(
                    path,
                    node.stat.as_ref().filter(|_| node.imported).map(Version::of),
                );
            }
        }
        if page.resume_after.is_empty() {
            return Ok(());
        }
        request.after = page.resume_after;
    }
}
