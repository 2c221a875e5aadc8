//! The JSON calls with which `cfgctl` changes the role of its host's server, at `/v3/local/NAME` on the socket.

use serde::{Deserialize, Serialize};

use crate::{Address, Node};

/// The request of `create`.
#[derive(Serialize, Deserialize)]
pub struct Create {
    /// The default is the host name.
    pub name: Option<String>,
    /// Where the others reach this member.
    pub address: Address,
    /// How long certificates last.
    pub certificate_secs: u64,
}

/// The request of `join`.
#[derive(Default, Serialize, Deserialize)]
pub struct Join {
    /// The whole token.
    pub token: String,
    /// The default is the host name.
    pub name: Option<String>,
    /// Set for a member. An empty host stands for this host's address towards the cluster.
    pub address: Option<Address>,
    /// Whether to give up the host's own keys, or its present cluster.
    pub set_aside: bool,
}

/// The response of `role`. A call that changes the role responds before the server restarts, and this one afterwards.
#[derive(Serialize, Deserialize)]
pub struct Role {
    /// `None` on a single host.
    pub node: Option<Node>,
    /// Whether the host's programs can read and write.
    pub is_ready: bool,
    /// Whether a program has started the server as its own user, and therefore has all rights.
    pub is_autostarted: bool,
}
