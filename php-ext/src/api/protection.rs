//! The PHP methods for protected prefixes, below which keys change only through a reviewed change set.

use bytes::Bytes;
use cfgstore_client::ProtectionRule;

use super::session::Session;
use crate::engine::class::data_class;
use crate::failure::{Result, invalid};

data_class! {
    /// The rule for one prefix.
    pub struct Protection {
        prefix: Bytes,
        approvals: u64,
        role: String,
        require_release: bool,
        compare_responses: bool,
    }
}

/// Protects a prefix below the client's own, or replaces its rule.
pub fn set(
    session: &Session,
    prefix: &[u8],
    approvals: i64,
    role: &[u8],
    require_release: bool,
    compare_responses: bool,
) -> Result {
    let rule = ProtectionRule {
        require_release,
        compare_responses,
        prefix: session.scope.prefixed(prefix).into(),
        approvals: u32::try_from(approvals)
            .map_err(|_| invalid(format!("approvals is {approvals}; expected 0 to 5")))?,
        role: String::from_utf8(role.to_vec()).map_err(|_| invalid("the role is not UTF-8"))?,
        ..ProtectionRule::default()
    };
    session.run(async |client| client.protect(&rule).await)
}

pub fn remove(session: &Session, prefix: &[u8]) -> Result {
    session.run(async |client| client.unprotect(&session.scope.prefixed(prefix)).await)
}

/// Returns the rules below the client's prefix.
pub fn list(session: &Session) -> Result<Vec<Protection>> {
    let mut rules = session.run(async |client| client.protection().await)?;
    rules.retain(|rule| rule.prefix.starts_with(session.scope.prefix()));
    let rules = rules.into_iter().map(|rule| Protection {
        prefix: session.relative(&rule.prefix),
        approvals: rule.approvals.into(),
        role: rule.role,
        require_release: rule.require_release,
        compare_responses: rule.compare_responses,
    });
    Ok(rules.collect())
}
