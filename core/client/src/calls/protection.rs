//! Sets and lists the rules of protected prefixes, whose keys change only through reviewed change sets.
//!
//! Besides approvals, a rule can require a release, which tries a change on a part of the requests first, and a
//! comparison of the responses in it. It can also name a role with a kill switch, which may turn feature flags off
//! without a review.

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::protection_client::ProtectionClient;

use crate::client::Client;
use crate::error::Result;
use crate::transport::call::{Call, send};

pub use cfgstore_proto::cfgstore::v1::ProtectionRule;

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
        send!(self, call, ProtectionClient, set, request).await.map(drop)
    }

    /// Removes the rule of a prefix. Fails with [`NotFound`](crate::ErrorKind::NotFound) if it has none.
    pub async fn unprotect(&self, prefix: &[u8]) -> Result<()> {
        let request = pb::RemoveProtectionRequest {
            prefix: self.keyspace().joined(prefix)?,
        };
        let call = Call::write("removing the protection", prefix);
        let response = send!(self, call, ProtectionClient, remove, request).await;
        response.map(drop)
    }

    /// Lists the rules that cover a key which the caller may read or write, with their full prefixes and sorted by
    /// them.
    pub async fn protection(&self) -> Result<Vec<ProtectionRule>> {
        let request = pb::ListProtectionRequest {};
        let call = Call::read("listing the protected prefixes", b"");
        Ok(send!(self, call, ProtectionClient, list, request).await?.rules)
    }
}
