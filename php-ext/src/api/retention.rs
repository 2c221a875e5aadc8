//! Rules for how much history is kept.

use bytes::Bytes;

use super::session::Session;
use crate::engine::class::data_class;
use crate::failure::{Result, invalid};

data_class! {
    /// The rule for one prefix.
    pub struct Retention {
        prefix: Bytes,
        count: u64,
        max_age: u64,
    }
}

pub fn set(session: &Session, prefix: &[u8], count: i64, max_age: i64) -> Result {
    let rule = cfgstore_client::Retention {
        prefix: session.scope.prefixed(prefix).into(),
        count: u32::try_from(count)
            .map_err(|_| invalid(format!("count is {count}; expected 0 to {} changes", u32::MAX)))?,
        max_age_secs: u64::try_from(max_age).map_err(|_| {
            invalid(format!(
                "maxAge is {max_age}; expected seconds, or 0 for no bound"
            ))
        })?,
        ..Default::default()
    };
    session.run(async |client| client.set_retention(&rule).await)
}

pub fn remove(session: &Session, prefix: &[u8]) -> Result {
    session.run(async |client| client.remove_retention(session.scope.prefixed(prefix)).await)
}

/// Returns the rules below the client's prefix.
pub fn list(session: &Session) -> Result<Vec<Retention>> {
    let mut rules = session.run(async |client| client.retention().await)?;
    rules.retain(|rule| rule.prefix.starts_with(session.scope.prefix()));
    let rules = rules.iter().map(|rule| Retention {
        prefix: session.relative(&rule.prefix),
        count: rule.count.into(),
        max_age: rule.max_age_secs,
    });
    Ok(rules.collect())
}
