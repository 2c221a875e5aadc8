//! The wall clock of this machine, which is not trusted. It only provides the timestamps of batches on the
//! leader, and the store limits how far it follows them ([`cfgstore_store::StoreTime`]). All deadlines use
//! the monotonic clock.

/// The clock of this machine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    /// Offset that tests add to the real time.
    #[cfg(test)]
    pub(crate) ahead_ms: i64,
}

impl Clock {
    /// Returns the milliseconds since the Unix epoch.
    pub(crate) fn unix_ms(self) -> i64 {
        let now = i64::try_from(cfgstore_os::now_unix_ms()).unwrap_or(i64::MAX);
        #[cfg(test)]
        let now = now + self.ahead_ms;
        now
    }
}
