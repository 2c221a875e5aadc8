//! The protocol between members (`core/proto/proto/cfgstore/peer/v1.proto`). It runs entirely on the Raft
//! thread.

pub(crate) mod accept;
pub(crate) mod convert;
pub(crate) mod exchange;
pub(crate) mod handshake;
pub(crate) mod leader;
pub(crate) mod leader_service;
pub(crate) mod link;
pub(crate) mod notices;
pub(crate) mod ping;
pub(crate) mod removal;
pub(crate) mod routes;
pub(crate) mod server;
pub(crate) mod traffic;
pub(crate) mod versions;
