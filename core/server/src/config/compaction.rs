//! The policy for automatic compaction, which discards the old revisions of keys.

use std::time::Duration;

use cfgstore_store::State;

use crate::duration;

/// Which history a member of the cluster discards by itself. The *quota* is the limit on the size of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    /// History is never compacted automatically.
    Off,
    /// Discards history older than this duration. Runs hourly, or once per duration if that is shorter.
    Periodic(Duration),
    /// Keeps this many of the latest revisions. Runs every five minutes.
    Revisions(i64),
    /// Keeps the latest [`BOUNDED_REVISIONS`] revisions, plus up to 10% so that not every write compacts.
    ///
    /// While history uses more than half of the quota or a sixteenth of the available disk space, its older
    /// half is discarded. History is also discarded before a write would exceed the quota. An unattended
    /// store therefore keeps working as long as its live data fits.
    ///
    /// Within these limits, history takes about as much as the live data, or 64 MiB if that is more.
    Bounded,
    /// Like `Off` until a member of the cluster first listens for ZooKeeper's clients, and like `Bounded` from then on.
    /// The server speaks both etcd's protocol and ZooKeeper's. For etcd's clients, history may outgrow the live data.
    BoundedWithZooKeeper,
}

/// Number of revisions that [`AutoCompaction::Bounded`] keeps.
pub const BOUNDED_REVISIONS: i64 = 10_000;

pub(crate) const HOUR: Duration = Duration::from_secs(3600);
/// With a shorter retention, compaction would cost more than it saves.
const MIN_RETENTION: Duration = Duration::from_secs(1);

impl AutoCompaction {
    /// Returns whether the limits of [`AutoCompaction::Bounded`] apply to `state`.
    pub(crate) fn is_bounded(self, state: &State) -> bool {
        // The store has a tree of ZooKeeper's nodes once a member has listened for ZooKeeper's clients.
        self == Self::Bounded || (self == Self::BoundedWithZooKeeper && state.tree().is_some())
    }

    /// Returns whether history may be discarded early, to make room for a write.
    pub(crate) fn may_compact_early(self, state: &State) -> bool {
        matches!(self, Self::Periodic(_) | Self::Revisions(_)) || self.is_bounded(state)
    }

    /// Parses etcd's `--auto-compaction-mode` and `--auto-compaction-retention`. The retention is a duration
    /// in mode `periodic` (a bare number means hours) and a number of revisions in mode `revision`. 0
    /// disables compaction.
    pub fn parse(mode: &str, retention: &str) -> Result<AutoCompaction, String> {
        if retention == "0" || retention.is_empty() {
            return match mode {
                "periodic" | "revision" => Ok(AutoCompaction::Off),
                other => Err(format!("the mode {other:?} is neither periodic nor revision")),
            };
        }
        match mode {
            "periodic" => {
                let time = match retention.parse::<u32>() {
                    Ok(hours) => HOUR * hours,
                    Err(_) => duration::parse(retention)?,
                };
                if time < MIN_RETENTION {
                    return Err(format!(
                        "a retention of {time:?} is too short, it must be 1s or more"
                    ));
                }
                Ok(AutoCompaction::Periodic(time))
            }
            "revision" => match retention.parse::<i64>() {
                Ok(count) if count > 0 => Ok(AutoCompaction::Revisions(count)),
                _ => Err(format!("{retention:?} is not a number of revisions")),
            },
            other => Err(format!("the mode {other:?} is neither periodic nor revision")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes() {
        let parse = AutoCompaction::parse;
        assert_eq!(parse("periodic", "0").unwrap(), AutoCompaction::Off);
        assert_eq!(
            parse("periodic", "2").unwrap(),
            AutoCompaction::Periodic(2 * HOUR)
        );
        assert_eq!(
            parse("periodic", "30m").unwrap(),
            AutoCompaction::Periodic(HOUR / 2)
        );
        assert_eq!(
            parse("revision", "1000").unwrap(),
            AutoCompaction::Revisions(1000)
        );
        for (mode, retention) in [
            ("revision", "1h"),
            ("periodic", "10ms"),
            ("periodic", "x"),
            ("hourly", "1"),
            ("x", "0"),
        ] {
            parse(mode, retention).unwrap_err();
        }
    }
}
