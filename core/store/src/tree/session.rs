//! Sessions. A session is a part of its lease, so both end together, and a lease that an etcd client grants
//! later with the same id is not a session.

use std::sync::Arc;

use super::TreeError;
use super::error::require;
use crate::error::CommandError;
use crate::lease::Lease;
use crate::outcome::Outcome;
use crate::state::State;

/// Maximum number of open sessions in a cluster.
pub const MAX_SESSIONS: usize = 250_000;

/// A session's lease outlasts its timeout by this many seconds, because members renew sessions in batches.
pub const SESSION_GRACE_SECS: i64 = 1;

/// The session of a ZooKeeper client.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Session {
    /// Identifies the connection that serves the session. The number is opaque to the store.
    pub owner: u64,
    /// The negotiated timeout.
    pub timeout_ms: u32,
    /// The hash of the session's random password, so that a backup does not allow resuming the session.
    pub password_hash: [u8; 32],
}

impl State {
    pub(super) fn open_session(&mut self, id: i64, session: Session) -> Result<Outcome, CommandError> {
        if self.leases.contains_key(&id) {
            return Err(CommandError::LeaseExists { id });
        }
        require(self.session_count < MAX_SESSIONS, TreeError::TooManySessions)?;
        let ttl_secs = i64::from(session.timeout_ms.div_ceil(1000)) + SESSION_GRACE_SECS;
        let mut lease = Lease::new(id, ttl_secs);
        lease.session = Some(Arc::new(session));
        self.add_lease(lease);
        Ok(Outcome::LeaseGrant { id, ttl_secs })
    }

    pub(super) fn move_session(&mut self, id: i64, owner: u64) -> Result<(), TreeError> {
        let session = self.leases.get_mut(&id).and_then(|lease| lease.session.as_mut());
        Arc::make_mut(session.ok_or(TreeError::SessionExpired)?).owner = owner;
        Ok(())
    }

    pub(super) fn check_session(&self, id: i64, owner: u64) -> Result<(), TreeError> {
        let session = self.lease(id).and_then(Lease::session);
        require(
            session.ok_or(TreeError::SessionExpired)?.owner == owner,
            TreeError::SessionMoved,
        )
    }
}
