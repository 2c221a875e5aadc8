//! The records by which somebody accepts the variables of a restored backup.
//!
//! After a restore, a host keeps serving its newer variables until they are written or *released*. A record is the key
//! [`RELEASED_PREFIX`], followed by what it releases: the store key of one variable, the folder of an environment, or
//! nothing for all environments. It counts only for the restore that came before it.

use bytes::Bytes;

use crate::command::{Put, TxnOp};

/// The prefix of the records.
const RELEASED_PREFIX: &str = "/_cfgstore/env/released";
/// The value of each record, which is the version of its format.
const FORMAT_VERSION: &[u8] = b"1";

/// Returns the write that releases `scope`: a variable's key, an environment's folder, or all variables if it is empty.
pub fn release_variables(scope: &str) -> TxnOp {
    let key = Bytes::from(format!("{RELEASED_PREFIX}{scope}"));
    TxnOp::Put(Put::new(key, Bytes::from_static(FORMAT_VERSION)))
}
