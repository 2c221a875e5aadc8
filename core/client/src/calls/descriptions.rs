//! Stores descriptions, which tell people what a key is for. The keys are absolute, so the client's prefix does not
//! apply.

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::keys_client::KeysClient;

use crate::client::Client;
use crate::error::Result;
use crate::transport::call::{Call, send};

pub use pb::Description;

/// The limit for the text of a description, and for its key.
pub const MAX_DESCRIPTION_BYTES: usize = 1_000;

impl Client {
    /// Stores up to 1,000 descriptions in one revision. Returns how many it has added or replaced.
    pub async fn describe_keys(&self, descriptions: Vec<Description>) -> Result<u32> {
        let call = Call::write("storing descriptions", b"");
        let request = pb::DescribeKeysRequest { descriptions };
        Ok(send!(self, call, KeysClient, describe, request).await?.changed)
    }
}
