//! The calls that import nodes from a ZooKeeper ensemble.
//!
//! They need the root role. They name nodes by their paths, so the client's prefix and keyring do not apply.

use cfgstore_proto::cfgstore::v1::zoo_keeper_client::ZooKeeperClient;

use crate::client::Client;
use crate::error::Result;
use crate::transport::call::{Call, send};

pub use cfgstore_proto::cfgstore::v1::{
    ImportNodesRequest, ImportNodesResponse, ImportedNode, ListNodesRequest, ListNodesResponse, NodeAclEntry,
    NodeStat,
};

impl Client {
    /// Applies a batch of nodes as a whole. It is safe to repeat the call if its outcome is unknown.
    pub async fn import_nodes(&self, batch: ImportNodesRequest) -> Result<ImportNodesResponse> {
        let call = Call::write("import nodes", b"");
        send!(self, call, ZooKeeperClient, import, batch).await
    }

    /// Lists one page of the nodes of a subtree.
    pub async fn list_nodes(&self, request: ListNodesRequest) -> Result<ListNodesResponse> {
        let call = Call::read("list nodes", b"");
        send!(self, call, ZooKeeperClient, list, request).await
    }
}
