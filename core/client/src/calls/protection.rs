//! Sets and lists the rules of protected prefixes, whose keys change only through reviewed change sets.
//!
//! Besides approvals, a rule can require a release, which tries a change on a part of the requests first, and a
//! comparison of the responses in it. It can also name a role with a kill switch, which may turn feature flags off
//! without a review.
//!
//! An older member of the cluster silently ignores the parts of a rule that it does not know, which would weaken the
//! protection. So support is checked before a rule is set, and the stored rule is checked afterwards.

use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::protection_client::ProtectionClient;

use crate::client::Client;
use crate::error::{Error, ErrorKind, Result};
use crate::transport::call::{Call, send};

pub use cfgstore_proto::cfgstore::v1::ProtectionRule;

impl Client {
    /// Protects a prefix below the client's prefix, or replaces its rule.
    ///
    /// A rule that requires a release fails with [`Unsupported`](ErrorKind::Unsupported) if the server has no releases.
    pub async fn protect(&self, rule: &ProtectionRule) -> Result<()> {
        let prefix = self.keyspace().joined(&rule.prefix)?;
        self.check_rule_is_supported(rule).await?;

        let request = pb::SetProtectionRequest {
            rule: Some(ProtectionRule {
                prefix: prefix.clone(),
                ..rule.clone()
            }),
        };
        let call = Call::write("protection", &rule.prefix);
        send!(self, call, ProtectionClient, set, request).await?;

        // During an upgrade, the check and the write can reach members of different versions.
        self.check_rule_is_stored_whole(rule, &prefix).await
    }

    /// Fails if the member would ignore a part of the rule.
    async fn check_rule_is_supported(&self, rule: &ProtectionRule) -> Result<()> {
        if rule.compare_responses {
            self.check_comparison_supported().await?;
        }
        if has_kill_switch_role(rule) && !self.list_protection().await?.has_kill_switches {
            return Err(kill_switch_unsupported_error("nothing was changed"));
        }
        // Asking for the release 0, which never exists, probes whether the server has releases at all. Only the error
        // `Unsupported` matters.
        if rule.require_release
            && let Err(error) = self.release_status(0).await
            && error.kind == ErrorKind::Unsupported
        {
            return Err(Error::new(
                ErrorKind::Unsupported,
                "the rule was not set, because the server has no releases; upgrade all members and this host's agent",
            ));
        }
        Ok(())
    }

    /// Fails if the rule that is stored for the full `prefix` lacks a part of `rule`.
    async fn check_rule_is_stored_whole(&self, rule: &ProtectionRule, prefix: &[u8]) -> Result<()> {
        let lacks_comparison = |stored: &ProtectionRule| stored.prefix == prefix && !stored.compare_responses;
        if rule.compare_responses && self.protection().await?.iter().any(lacks_comparison) {
            return Err(comparison_unsupported_error(
                "the rule was stored without the comparison",
            ));
        }

        let lacks_kill_switch =
            |stored: &ProtectionRule| stored.prefix == prefix && stored.kill_switch_role.is_none();
        if has_kill_switch_role(rule) && self.protection().await?.iter().any(lacks_kill_switch) {
            return Err(kill_switch_unsupported_error(
                "only the rest of the rule was stored",
            ));
        }

        let lacks_release = |stored: &ProtectionRule| stored.prefix == prefix && !stored.require_release;
        if rule.require_release && self.protection().await?.iter().any(lacks_release) {
            return Err(Error::new(
                ErrorKind::Unsupported,
                "an older member has stored the rule without requiring a release; upgrade all members, and set it again",
            ));
        }
        Ok(())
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
        Ok(self.list_protection().await?.rules)
    }

    /// Fails if the server would ignore `compare_responses`. The next call may reach another member of the cluster, so
    /// the caller must check that call's result too.
    pub(crate) async fn check_comparison_supported(&self) -> Result<()> {
        if !self.list_protection().await?.can_compare_responses {
            return Err(comparison_unsupported_error("nothing was changed"));
        }
        Ok(())
    }

    async fn list_protection(&self) -> Result<pb::ListProtectionResponse> {
        let request = pb::ListProtectionRequest {};
        let call = Call::read("listing the protected prefixes", b"");
        send!(self, call, ProtectionClient, list, request).await
    }
}

/// Returns whether the rule names a role that may turn flags off without a review.
fn has_kill_switch_role(rule: &ProtectionRule) -> bool {
    rule.kill_switch_role
        .as_ref()
        .is_some_and(|role| !role.is_empty())
}

fn kill_switch_unsupported_error(effect: &str) -> Error {
    let message = format!("{effect}, because a member is too old for a kill switch; upgrade all members");
    Error::new(ErrorKind::Unsupported, message)
}

pub(crate) fn comparison_unsupported_error(effect: &str) -> Error {
    let message = format!("{effect}, because a member is too old to compare responses; upgrade all members");
    Error::new(ErrorKind::Unsupported, message)
}
