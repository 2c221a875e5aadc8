//! Lease timing. The store replicates which leases exist, but only the leader knows when they expire.
//!
//! - [`lessor`] keeps the deadlines on the leader.
//! - [`requests`] sends renewals and time-to-live queries to the leader, and serves them there.
//! - [`copies`] lets the deadlines of expiring keys outlast their leader.
//! - [`expiry`] proposes the revocation of expired leases.

pub(crate) mod copies;
pub(crate) mod expiry;
pub(crate) mod lessor;
pub(crate) mod requests;
