//! The network location of a member: the loopback interface or its own network namespace.

use std::path::Path;
use std::process::Command;

use crate::free_port;
use crate::netns::Namespace;

/// The addresses of one member. They stay reserved while the member is down.
#[derive(Debug)]
pub(super) struct Location {
    pub client_url: String,
    pub peer_url: String,
    pub zookeeper_address: Option<String>,
    namespace: Option<Namespace>,
}

impl Location {
    /// Two free ports of 127.0.0.1.
    pub fn loopback(scheme: &str) -> Location {
        let (client, peer) = (free_port(), free_port());
        Location {
            client_url: format!("{scheme}://127.0.0.1:{client}"),
            peer_url: format!("{scheme}://127.0.0.1:{peer}"),
            zookeeper_address: None,
            namespace: None,
        }
    }

    /// Uses etcd's default ports at the address of a namespace.
    pub fn within(namespace: Namespace) -> Location {
        Location {
            client_url: format!("http://{}:2379", namespace.address()),
            peer_url: format!("http://{}:2380", namespace.address()),
            zookeeper_address: None,
            namespace: Some(namespace),
        }
    }

    /// Adds an address for ZooKeeper's clients.
    pub fn add_zookeeper_address(&mut self) {
        self.zookeeper_address = Some(match &self.namespace {
            None => format!("127.0.0.1:{}", free_port()),
            Some(namespace) => format!("{}:2181", namespace.address()),
        });
    }

    /// Builds a command that runs `program` at this location.
    pub fn command(&self, program: &Path) -> Command {
        match &self.namespace {
            None => Command::new(program),
            Some(namespace) => namespace.command(program),
        }
    }

    /// Returns whether the addresses are beyond loopback.
    pub fn has_namespace(&self) -> bool {
        self.namespace.is_some()
    }

    /// Returns the namespace.
    ///
    /// # Panics
    /// Panics for a loopback location.
    pub fn namespace(&self) -> &Namespace {
        self.namespace
            .as_ref()
            .expect("a cluster in namespaces: Cluster::in_namespaces")
    }
}
