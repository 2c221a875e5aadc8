//! Protected prefixes, whose keys change only through change sets.

use cfgstore_proto::cfgstore::v1 as pb;
pub use cfgstore_proto::cfgstore::v1::ProtectionRule;
use cfgstore_proto::cfgstore::v1::protection_client::ProtectionClient;

use crate::call::{Call, attempt};
use crate::client::Client;
use crate::error::Result;

impl Client {
    /// Protects a prefix below the client's prefix, or replaces its rule.
    pub async fn protect(&self, rule: &ProtectionRule) -> Result<()> {
        let request = pb::SetProtectionRequest {
            rule: Some(ProtectionRule {
                prefix: self.keyspace().joined(&rule.prefix)?,
                ..rule.clone()
            }),
        };
        let call = Call::write("protection", &rule.prefix);
        let response = self.call(call, attempt!(ProtectionClient, set, request)).await;
        response.map(drop)
    }

    /// Removes the rule of a prefix. Fails with [`NotFound`](crate::ErrorKind::NotFound) if it has none.
    pub async fn unprotect(&self, prefix: &[u8]) -> Result<()> {
        let request = pb::RemoveProtectionRequest {
            prefix: self.keyspace().joined(prefix)?,
        };
        let call = Call::write("removing the protection", prefix);
        let response = self.call(call, attempt!(ProtectionClient, remove, request)).await;
        response.map(drop)
    }

    /// Lists the rules that cover a key which the caller may read or write, with their full prefixes and sorted by
    /// them.
    pub async fn protection(&self) -> Result<Vec<ProtectionRule>> {
        let request = pb::ListProtectionRequest {};
        let call = Call::read("listing the protected prefixes", b"");
        let response = self.call(call, attempt!(ProtectionClient, list, request)).await;
        Ok(response?.rules)
    }
}
