//! Connections to servers. Nothing here knows a `Client`.

// The parts of a connection.
mod connect_mutex;
pub(crate) mod endpoint;
pub(crate) mod first_read;
pub(crate) mod interrupt;
pub(crate) mod listed_members;
pub(crate) mod refusal;
pub(crate) mod token;
pub(crate) mod yielding_socket;

pub(crate) mod frames;
pub(crate) mod tls;

pub(crate) mod connection;

// Requests on one connection.
pub(crate) mod call;

pub(crate) mod etcd;
pub(crate) mod login;
pub(crate) mod replaced;

pub(crate) mod version;

pub(crate) mod http;
pub(crate) mod pin;

// The choice among servers.
pub(crate) mod connections;

pub mod upstream;
