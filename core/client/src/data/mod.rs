//! Keys, values and transactions, and their form in messages. Nothing here uses a connection.

pub(crate) mod comment;
pub(crate) mod keyspace;
pub mod redaction;

pub(crate) mod key_difference;
pub(crate) mod kv;

pub(crate) mod txn;

pub mod names;
