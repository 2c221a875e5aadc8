//! The record of *reveals*. In a reveal, a member decrypts secrets for a user.
//!
//! The record says who has seen which secrets, for audits. Each user has an *account* with their reveals. The record is
//! not stored as a key, so it advances no revision, wakes no watch and does not count towards the quota.
//!
//! When the record is full, the largest account loses its oldest reveals. No loss is silent: an account counts the
//! reveals that it has dropped, and a *gap* marks a period in which anybody's reveals may be missing.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::map::Map;
use crate::state::State;

/// The limit for the reveals of one account. The largest single reveal has half of this.
const MAX_ACCOUNT_BYTES: usize = 256 << 10;
const MAX_TOTAL_BYTES: usize = 8 << 20;
const MAX_ACCOUNTS: usize = 2_000;
const MAX_GAPS: usize = 100;
/// The fixed size that each reveal is charged, in addition to the lengths of its texts.
const ENTRY_OVERHEAD_BYTES: usize = 192;
/// An identical reveal within this time of the first one only raises that one's count.
const MERGE_WINDOW_MS: i64 = 24 * 3_600_000;

/// A member's command that adds to the record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RevealReport {
    /// Only raises the store to [`FeatureLevel::Sites`](crate::FeatureLevel::Sites).
    Start,
    /// The member has decrypted secrets for somebody.
    Reveal {
        /// The authenticated user, to whose account the reveal is added.
        account: String,
        /// The secrets and their reader.
        reveal: Reveal,
    },
    /// The member has failed to report some reveals.
    Gap(RevealGap),
}

/// One reading of secrets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reveal {
    /// The reader's name, in the same form as the author of a change in the history.
    pub person: String,
    /// Where the call came from.
    pub place: String,
    /// The environment, such as `shop/prod`. It is empty for a download of the recovery key, which decrypts all
    /// secrets.
    pub environment: String,
    /// The revision that wrote the newest of the values.
    pub revision: i64,
    /// The names of the revealed variables, sorted and separated by spaces.
    pub names: String,
}

/// How often and when something happened. Times are milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Occurrences {
    /// The number, or 0 if it never happened.
    pub count: u64,
    /// The earliest time.
    pub first_unix_ms: i64,
    /// The latest time.
    pub last_unix_ms: i64,
}

impl Occurrences {
    fn add(&mut self, more: Occurrences) {
        if self.count == 0 {
            *self = more;
        } else if more.count > 0 {
            self.count = self.count.saturating_add(more.count);
            self.first_unix_ms = self.first_unix_ms.min(more.first_unix_ms);
            self.last_unix_ms = self.last_unix_ms.max(more.last_unix_ms);
        }
    }
}

/// A time in which anybody's reveals may be missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevealGap {
    /// The reason.
    pub cause: GapCause,
    /// The member whose audit log has the missing reveals, or empty.
    pub member: String,
    /// The start, or 0 for the beginning of the store.
    pub from_unix_ms: i64,
    /// The end, or 0 for the time of a restore, which the store does not know.
    pub until_unix_ms: i64,
}

/// Why reveals are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GapCause {
    /// The store did not record reveals yet, because it was below the feature level for that.
    NotStarted = 0,
    /// A member could not write them.
    Unwritten = 1,
    /// The store was restored from a backup.
    Restored = 2,
    /// The record had too many accounts or gaps.
    Full = 3,
}

impl GapCause {
    /// All causes, each at the index of its number.
    pub const ALL: [GapCause; 4] = [
        GapCause::NotStarted,
        GapCause::Unwritten,
        GapCause::Restored,
        GapCause::Full,
    ];
}

/// The reveals of one user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevealAccount {
    /// Its reveals, the oldest first.
    pub reveals: VecDeque<(Arc<Reveal>, Occurrences)>,
    /// The reveals that a limit has removed.
    pub dropped: Occurrences,
}

impl RevealAccount {
    fn size_bytes(&self) -> usize {
        self.reveals.iter().map(|(reveal, _)| cost_bytes(reveal)).sum()
    }

    fn shrink_to(&mut self, max_bytes: usize) {
        let mut bytes = self.size_bytes();
        while bytes > max_bytes
            && let Some((reveal, occurrences)) = self.reveals.pop_front()
        {
            bytes -= cost_bytes(&reveal);
            self.dropped.add(occurrences);
        }
    }

    fn total(&self) -> Occurrences {
        let mut total = self.dropped;
        self.reveals
            .iter()
            .for_each(|(_, occurrences)| total.add(*occurrences));
        total
    }
}

fn cost_bytes(reveal: &Reveal) -> usize {
    ENTRY_OVERHEAD_BYTES
        + reveal.person.len()
        + reveal.place.len()
        + reveal.environment.len()
        + reveal.names.len()
}

/// An account with the figures that the limits compare.
#[derive(Clone)]
struct MeasuredAccount {
    account: Arc<RevealAccount>,
    size_bytes: usize,
    total: Occurrences,
}

/// The whole record.
#[derive(Clone, Default)]
pub struct Reveals {
    accounts: Map<Arc<str>, MeasuredAccount>,
    size_bytes: usize,
    gaps: Vec<RevealGap>,
}

impl State {
    /// Returns the record of reveals, unless the store is below its feature level.
    pub fn reveals(&self) -> Option<&Reveals> {
        self.reveals.as_deref()
    }

    pub(crate) fn reveals_mut(&mut self) -> &mut Reveals {
        Arc::make_mut(self.reveals.get_or_insert_default())
    }

    /// Starts the record when the store reaches the feature level, with a gap for all earlier time.
    pub(crate) fn start_reveals(&mut self, time_unix_ms: i64) {
        self.reveals_mut().add_gap(RevealGap {
            cause: GapCause::NotStarted,
            member: String::new(),
            from_unix_ms: 0,
            until_unix_ms: time_unix_ms,
        });
    }

    /// Adds a gap after a restore. It begins with the last event that the backup knows.
    pub(crate) fn add_reveal_gap_after_restore(&mut self) {
        let Some(reveals) = self.reveals() else { return };
        let times = reveals
            .accounts
            .iter()
            .map(|(_, measured)| measured.total.last_unix_ms);
        let from_unix_ms = times.fold(self.time().unix_ms, i64::max);
        self.reveals_mut().add_gap(RevealGap {
            cause: GapCause::Restored,
            member: String::new(),
            from_unix_ms,
            until_unix_ms: 0,
        });
    }
}

impl Reveals {
    /// Returns the accounts by name.
    pub fn accounts(&self) -> impl Iterator<Item = (&str, &RevealAccount)> {
        self.accounts
            .iter()
            .map(|(name, measured)| (&**name, &*measured.account))
    }

    /// Returns the gaps that may concern every account, the oldest first.
    pub fn gaps(&self) -> &[RevealGap] {
        &self.gaps
    }

    pub(crate) fn apply(&mut self, time_unix_ms: i64, report: &RevealReport) {
        match report {
            RevealReport::Start => {}
            RevealReport::Reveal { account, reveal } => self.add_reveal(time_unix_ms, account, reveal),
            RevealReport::Gap(gap) => self.add_gap(gap.clone()),
        }
    }

    fn add_reveal(&mut self, time_unix_ms: i64, name: &str, reveal: &Reveal) {
        let now = Occurrences {
            count: 1,
            first_unix_ms: time_unix_ms,
            last_unix_ms: time_unix_ms,
        };
        let mut account = self.take_account(name);
        let repeated = account
            .reveals
            .iter_mut()
            .rev()
            .find(|(earlier, _)| **earlier == *reveal);
        match repeated {
            Some((_, occurrences))
                if time_unix_ms.saturating_sub(occurrences.first_unix_ms) < MERGE_WINDOW_MS =>
            {
                occurrences.add(now)
            }
            _ => account.reveals.push_back((Arc::new(reveal.clone()), now)),
        }

        account.shrink_to(MAX_ACCOUNT_BYTES);
        if self.accounts.len() >= MAX_ACCOUNTS {
            self.evict_least_recent_account();
        }
        self.insert(name, account);
        self.enforce_total_limit();
    }

    /// Shrinks the largest accounts until the whole record fits.
    fn enforce_total_limit(&mut self) {
        while self.size_bytes > MAX_TOTAL_BYTES
            && let Some((name, largest)) = self
                .accounts
                .iter()
                .max_by_key(|(_, measured)| measured.size_bytes)
        {
            let name = name.clone();
            let size_bytes = largest.size_bytes;
            let mut account = self.take_account(&name);
            // Shrink by an eighth, and not by one reveal, so that the search for the largest account runs rarely.
            account.shrink_to(size_bytes * 7 / 8);
            self.insert(&name, account);
        }
    }

    /// Removes the account whose last reveal is the oldest, and leaves a gap for it.
    fn evict_least_recent_account(&mut self) {
        let Some((name, _)) = self
            .accounts
            .iter()
            .min_by_key(|(_, measured)| measured.total.last_unix_ms)
        else {
            return;
        };
        let total = self.take_account(&name.clone()).total();
        self.widen_full_gap(total.first_unix_ms, total.last_unix_ms);
    }

    pub(crate) fn add_gap(&mut self, gap: RevealGap) {
        if !self.gaps.contains(&gap) {
            self.gaps.push(gap);
        }

        // Only the causes `Unwritten` and `Restored` can occur again and again. Beyond the limit, the oldest such gap
        // is merged into the single gap with the cause `Full`.
        let mut repeatable = (0..self.gaps.len())
            .filter(|&index| matches!(self.gaps[index].cause, GapCause::Unwritten | GapCause::Restored));
        if repeatable.clone().count() > MAX_GAPS
            && let Some((oldest, next)) = repeatable.next().zip(repeatable.next())
        {
            // The gap of a restore has 0 as its end, so extend the merged period at least to the start of the next gap.
            let until_unix_ms = self.gaps[oldest].until_unix_ms.max(self.gaps[next].from_unix_ms);
            let from_unix_ms = self.gaps.remove(oldest).from_unix_ms;
            self.widen_full_gap(from_unix_ms, until_unix_ms);
        }
    }

    /// Extends the single gap with the cause [`GapCause::Full`] over this time, or creates it.
    fn widen_full_gap(&mut self, from_unix_ms: i64, until_unix_ms: i64) {
        match self.gaps.iter_mut().find(|gap| gap.cause == GapCause::Full) {
            Some(gap) => {
                gap.from_unix_ms = gap.from_unix_ms.min(from_unix_ms);
                gap.until_unix_ms = gap.until_unix_ms.max(until_unix_ms);
            }
            None => self.gaps.push(RevealGap {
                cause: GapCause::Full,
                member: String::new(),
                from_unix_ms,
                until_unix_ms,
            }),
        }
    }

    /// Removes an account for editing, or returns an empty one. [`Reveals::insert`] puts it back and measures it anew.
    fn take_account(&mut self, name: &str) -> RevealAccount {
        let Some(removed) = self.accounts.remove(name) else {
            return RevealAccount::default();
        };
        self.size_bytes -= removed.size_bytes;
        Arc::unwrap_or_clone(removed.account)
    }

    pub(crate) fn insert(&mut self, name: &str, account: RevealAccount) {
        let measured = MeasuredAccount {
            size_bytes: account.size_bytes(),
            total: account.total(),
            account: Arc::new(account),
        };
        self.size_bytes += measured.size_bytes;
        let replaced = self.accounts.insert(name.into(), measured);
        self.size_bytes -= replaced.map_or(0, |old| old.size_bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reveal(revision: i64, name_bytes: usize) -> Reveal {
        Reveal {
            revision,
            names: "N".repeat(name_bytes),
            ..Reveal::default()
        }
    }

    fn account<'a>(record: &'a Reveals, name: &str) -> &'a RevealAccount {
        &record.accounts.get(name).unwrap().account
    }

    #[test]
    fn repeats_merge_for_a_day_unless_the_value_is_new() {
        let mut record = Reveals::default();
        for (time, revision) in [(1, 5), (2, 6), (MERGE_WINDOW_MS, 5), (MERGE_WINDOW_MS + 1, 5)] {
            record.add_reveal(time, "ci", &reveal(revision, 1));
        }
        let found = account(&record, "ci").reveals.iter();
        let found = Vec::from_iter(
            found.map(|(reveal, occurrences)| (reveal.revision, occurrences.count, occurrences.last_unix_ms)),
        );
        assert_eq!(
            found,
            [(5, 2, MERGE_WINDOW_MS), (6, 1, 2), (5, 1, MERGE_WINDOW_MS + 1)]
        );
    }

    #[test]
    fn floods_displace_only_their_own_reveals_and_are_counted() {
        let mut record = Reveals::default();
        record.add_reveal(1, "quiet", &reveal(1, 1_000));
        for number in 0..5_000 {
            record.add_reveal(
                2 + number,
                &format!("flood{}", number % 50),
                &reveal(number, 10_000),
            );
            assert!(record.size_bytes <= MAX_TOTAL_BYTES);
        }
        assert_eq!(account(&record, "quiet").reveals.len(), 1);
        let flood = account(&record, "flood0");
        assert!(flood.size_bytes() <= MAX_ACCOUNT_BYTES);
        assert_eq!((flood.total().count, flood.dropped.first_unix_ms), (100, 2));
    }

    #[test]
    fn surplus_accounts_and_gaps_leave_one_gap() {
        let mut record = Reveals::default();
        for number in 1..=MAX_ACCOUNTS + 2 {
            record.add_reveal(number as i64, &number.to_string(), &reveal(1, 1));
        }
        let full = |record: &Reveals| (record.gaps[0].from_unix_ms, record.gaps[0].until_unix_ms);
        assert_eq!((record.accounts.len(), full(&record)), (MAX_ACCOUNTS, (1, 2)));
        for from_unix_ms in 10..=10 + MAX_GAPS as i64 {
            record.add_gap(RevealGap {
                cause: GapCause::Restored,
                member: String::new(),
                from_unix_ms,
                until_unix_ms: 0,
            });
        }
        assert_eq!((record.gaps.len(), full(&record)), (MAX_GAPS + 1, (1, 11)));
    }
}
