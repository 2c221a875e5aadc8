//! The store's time, which is protected against wrong clocks.
//!
//! The leader timestamps each entry, and its clock may be wrong by years. Timestamps decide which history is
//! pruned, so the store only follows a plausible clock: time never goes back, a clock more than a year ahead
//! is ignored, and one jump ages the history by at most two days. The result depends only on the entries, so
//! it is the same on all members. Deadlines do not use this time; they use the monotonic clock.

const DAY_MS: i64 = 24 * 3600 * 1000;

/// A clock further ahead than this is ignored. A leader advances the time at least once a day
/// ([`Store::pass_time`](crate::Store::pass_time)), so this is the longest expected downtime.
const LONGEST_PAUSE_MS: i64 = 366 * DAY_MS;

/// 2026-01-01. No store is older, so an earlier time must come from a clock that was not set yet. A store
/// with such a time accepts any later clock.
const FIRST_RELEASE_UNIX_MS: i64 = 1_767_225_600_000;

/// The store's time, and the basis for the age of history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreTime {
    /// The latest accepted timestamp in milliseconds since 1970, initially 0. It never decreases.
    pub unix_ms: i64,
    /// Milliseconds by which the age of history lags behind `unix_ms`. A clock jump ages the history by at
    /// most two days, so a wrong clock cannot expire all of it. The rest of the jump is added to the lag,
    /// which shrinks while the store runs.
    pub lag_ms: i64,
}

impl StoreTime {
    /// Advances to the timestamp of an entry. Returns `false` if it was ignored as too far ahead.
    pub(crate) fn follow(&mut self, clock_unix_ms: i64) -> bool {
        let ahead_ms = clock_unix_ms.saturating_sub(self.unix_ms);
        if ahead_ms <= 0 {
            return true;
        }
        if self.unix_ms < FIRST_RELEASE_UNIX_MS {
            self.unix_ms = clock_unix_ms;
            return true;
        }
        if ahead_ms > LONGEST_PAUSE_MS {
            return false;
        }
        self.unix_ms = clock_unix_ms;
        self.lag_ms = (self.lag_ms + ahead_ms - 2 * ahead_ms.min(DAY_MS)).max(0);
        true
    }

    /// Like `follow`, for an entry whose only purpose is to advance the time. An implausible clock advances
    /// the store by one day, so that it gradually catches up after years of downtime.
    pub(crate) fn pass(&mut self, clock_unix_ms: i64) {
        if !self.follow(clock_unix_ms) {
            self.unix_ms += DAY_MS;
            self.lag_ms += DAY_MS;
        }
    }

    /// Returns the age of a timestamp, reduced by the lag.
    pub(crate) fn age_ms(&self, unix_ms: i64) -> i64 {
        self.unix_ms.saturating_sub(self.lag_ms).saturating_sub(unix_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000_000;
    const YEAR_MS: i64 = 365 * DAY_MS;

    fn at(unix_ms: i64) -> StoreTime {
        let mut time = StoreTime::default();
        time.follow(unix_ms);
        time
    }

    #[test]
    fn time_follows_the_clock_and_never_goes_back() {
        let mut time = at(NOW);
        assert_eq!((time.unix_ms, time.age_ms(NOW)), (NOW, 0));
        time.follow(NOW + 5);
        time.follow(NOW - 5);
        assert_eq!((time.unix_ms, time.age_ms(NOW)), (NOW + 5, 5));
    }

    #[test]
    fn a_store_created_with_an_unset_clock_accepts_the_correct_time() {
        let mut time = at(60_000);
        time.follow(NOW);
        assert_eq!(time.unix_ms, NOW);
    }

    #[test]
    fn a_clock_that_is_years_ahead_is_ignored() {
        let mut time = at(NOW);
        for second in 0..100_000 {
            time.follow(NOW + 10 * YEAR_MS + second * 1000);
        }
        assert_eq!(time, at(NOW));
        time.follow(NOW + 7);
        assert_eq!(time.unix_ms, NOW + 7);
    }

    #[test]
    fn a_clock_jump_ages_history_by_at_most_two_days() {
        let mut time = at(NOW);
        time.follow(NOW + 100 * DAY_MS);
        assert_eq!(time.unix_ms, NOW + 100 * DAY_MS);
        assert_eq!(time.age_ms(NOW), 2 * DAY_MS);
        // Catching up takes about as long as the jump.
        for day in 101..=200 {
            time.pass(NOW + day * DAY_MS);
        }
        assert_eq!(time.age_ms(NOW), 200 * DAY_MS);
    }

    #[test]
    fn a_store_that_was_switched_off_for_years_catches_up_one_day_at_a_time() {
        let mut time = at(NOW);
        let now = NOW + 3 * YEAR_MS;
        let passes = (0..).take_while(|_| {
            time.pass(now);
            time.unix_ms < now
        });
        assert_eq!(passes.count(), 3 * 365 - 366);
        assert_eq!(time.unix_ms, now);
        assert!(time.age_ms(NOW) <= 2 * DAY_MS);
    }
}
