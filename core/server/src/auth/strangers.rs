//! Limits the ZooKeeper sessions that clients open without ever logging in.
//!
//! The protocol sends credentials only after the session is open. A session outlives its connection, so the limits
//! on connections do not bound these sessions.

use std::net::IpAddr;
use std::sync::Mutex;
use std::time::Duration;

use cfgstore_common::IgnorePoison;
use tokio::time::Instant;

use super::recent::Recent;

/// Maximum number of such sessions from one address in one period.
const MAX_SESSIONS: u32 = 1_024;

/// The recent sessions without a login, by address. All unix sockets count as the address `None`.
#[derive(Default)]
pub(crate) struct Strangers(Mutex<Recent<Option<IpAddr>, Period>>);

struct Period {
    sessions: u32,
    until: Instant,
}

impl Strangers {
    /// Counts a session that can outlive its connection by `lifetime`. Returns `false` at the limit.
    pub fn admit(&self, address: Option<IpAddr>, lifetime: Duration) -> bool {
        let (mut periods, now) = (self.0.lock().ignore_poison(), Instant::now());
        match periods.get(&address).filter(|period| now < period.until) {
            Some(period) if period.sessions == MAX_SESSIONS => return false,
            Some(period) => period.sessions += 1,
            None => periods.insert(
                address,
                Period {
                    sessions: 1,
                    until: now + lifetime,
                },
            ),
        }
        true
    }

    /// Stops counting one session of `address`.
    pub fn logged_in(&self, address: Option<IpAddr>) {
        if let Some(period) = self.0.lock().ignore_poison().get(&address) {
            period.sessions = period.sessions.saturating_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_recent_sessions_without_a_login_count() {
        let (strangers, lifetime) = (Strangers::default(), Duration::from_secs(40));
        let flood = |address| (0..2_000).filter(|_| strangers.admit(address, lifetime)).count();
        assert_eq!(
            [None, None, "10.0.0.1".parse().ok()].map(flood),
            [1_024, 0, 1_024]
        );
        strangers.logged_in(None);
        assert_eq!(flood(None), 1);
        tokio::time::advance(lifetime).await;
        assert_eq!(flood(None), 1_024);
    }
}
