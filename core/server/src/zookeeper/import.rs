//! `cfgstore.v1`'s ZooKeeper service, through which `cfgctl zookeeper import` copies an ensemble's nodes.

use std::sync::Arc;

use cfgstore_client::cause;
use cfgstore_host::grpc::{Reply, Request};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_server_base::errors;
use cfgstore_store::tree::{
    AclEntry, Id, Import, ImportedNode, NodeView, Stat, TreeCommand, TreeError, TreeView, is_valid_path,
};
use cfgstore_store::{CommandError, State};
use tonic::{Code, Response, Status};

use crate::context::Context;

/// Bounds the time for which a batch occupies the applier.
const MAX_BATCH_NODES: usize = 1000;

/// A page ends when its paths and Stats reach about this size.
const PAGE_BYTES: usize = 512 << 10;

pub(crate) struct ImportService(pub Arc<Context>);

/// The gRPC methods.
impl ImportService {
    pub async fn import(&self, request: Request<pb::ImportNodesRequest>) -> Reply<pb::ImportNodesResponse> {
        let caller = request.caller();
        request.describe(|batch| {
            let mode = if batch.overwrite { ", overwriting" } else { "" };
            format!(
                "{} nodes, {} removals{mode}",
                batch.nodes.len(),
                batch.remove.len()
            )
        });
        tree(&*self.0.read_as_root(&caller).await?)?;
        let batch = request.into_inner();
        if batch.nodes.len() + batch.remove.len() > MAX_BATCH_NODES {
            return Err(
                cause!("cfgstore: the batch has more than {MAX_BATCH_NODES} nodes")
                    .hint("split it")
                    .into_status(Code::InvalidArgument),
            );
        }
        let command = TreeCommand::Import(Import {
            source_zxid: batch.source_zxid,
            overwrite: batch.overwrite,
            remove: batch.remove,
            nodes: batch.nodes.into_iter().map(imported_node).collect(),
        });
        let conflict = match self
            .0
            .try_propose(self.0.limits(), &caller, &command.into())
            .await?
        {
            Ok(_) => String::new(),
            Err(CommandError::Import {
                path,
                error: TreeError::NodeExists,
            }) => path,
            Err(error) => return Err(errors::of_command(error)),
        };
        Ok(Response::new(pb::ImportNodesResponse { conflict }))
    }

    pub async fn list(&self, request: Request<pb::ListNodesRequest>) -> Reply<pb::ListNodesResponse> {
        let state = self.0.read_as_root(&request.caller()).await?;
        if !is_valid_path(&request.get_ref().path) {
            return Err(Status::invalid_argument(
                "cfgstore: the root of the subtree is not a valid ZooKeeper path",
            ));
        }
        request.describe(|list| list.path.clone());
        let list = move || Ok(Response::new(page(tree(&state)?, request.get_ref())));
        self.0.short_work.run(list).await?
    }
}

fn tree(state: &State) -> Result<TreeView<'_>, Status> {
    state
        .tree()
        .ok_or_else(|| errors::of_command(CommandError::Tree(TreeError::NotEnabled)))
}

fn page(tree: TreeView<'_>, request: &pb::ListNodesRequest) -> pb::ListNodesResponse {
    let mut page = pb::ListNodesResponse::default();
    let mut size_bytes = 0;
    for node in tree.subtree(&request.path, Some(&request.after)) {
        // An imported root without data is merely built in.
        if node.is_explicit() || node.is_imported() {
            page.nodes.push(listed_node(&node));
        }
        size_bytes += node.path().len() + size_of::<pb::NodeStat>();
        if size_bytes >= PAGE_BYTES {
            page.resume_after = node.path().to_owned();
            break;
        }
    }
    page
}

fn listed_node(node: &NodeView<'_>) -> pb::ListedNode {
    let stat = node.stat();
    pb::ListedNode {
        path: node.path().to_owned(),
        stat: Some(pb::NodeStat {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            pzxid: stat.pzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            cversion: stat.cversion,
            aversion: stat.aversion,
            num_children: stat.num_children,
        }),
        imported: node.is_imported(),
    }
}

fn imported_node(node: pb::ImportedNode) -> ImportedNode {
    let stat = node.stat.unwrap_or_default();
    let entry = |entry: &pb::NodeAclEntry| AclEntry {
        perms: entry.permissions,
        id: Id::new(&entry.scheme, &entry.id),
    };
    ImportedNode {
        path: node.path,
        data: node.data,
        acl: node.acl.iter().map(entry).collect(),
        stat: Stat {
            czxid: stat.czxid,
            mzxid: stat.mzxid,
            pzxid: stat.pzxid,
            ctime: stat.ctime,
            mtime: stat.mtime,
            version: stat.version,
            cversion: stat.cversion,
            aversion: stat.aversion,
            num_children: stat.num_children,
            ..Stat::default()
        },
        must_exist: node.must_exist,
    }
}
