//! Removes the reports that an agent leaves behind when it moves to another member or restarts.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

use super::Host;

/// Allows for members that measure their ages at slightly different moments.
const SKEW: Duration = Duration::from_secs(1);

/// Returns the newest report of each host, sorted by name and data directory.
pub(super) fn newest(mut hosts: Vec<Host>) -> Vec<Host> {
    hosts.sort_by(|a, b| {
        // The copies that members share may lack the pools.
        let recency = |host: &Host| Reverse((host.uptime, host.is_stopped, host.pools.len()));
        (process(a), recency(a)).cmp(&(process(b), recency(b)))
    });
    hosts.dedup_by(|a, b| process(a) == process(b));
    hosts
        .chunk_by(|a, b| a.name == b.name && a.data_dir == b.data_dir)
        .flat_map(without_replaced)
        .cloned()
        .collect()
}

fn process(host: &Host) -> (&str, &str, &str, u64) {
    (&host.name, &host.data_dir, &host.user, host.instance)
}

/// Filters hosts with the same name and directory. A user can invent thousands, so no pairs are compared.
fn without_replaced(alike: &[Host]) -> Vec<&Host> {
    let mut by_age = Vec::from_iter(alike);
    by_age.sort_by_key(|host| host.reported_ago);
    let (mut newer, mut kept) = (NewerReports::default(), Vec::<&Host>::new());
    for same_age in by_age.chunk_by(|a, b| a.reported_ago == b.reported_ago) {
        kept.extend(same_age.iter().copied().filter(|host| !newer.replace(host)));
        for &host in same_age {
            newer.add(host);
        }
    }
    kept.sort_by_key(|&host| process(host));
    kept
}

#[derive(Default)]
struct NewerReports<'a> {
    /// The time since the latest start of a process, by user.
    started_ago: HashMap<&'a str, Duration>,
    instances: HashSet<(&'a str, u64)>,
}

impl<'a> NewerReports<'a> {
    fn add(&mut self, host: &'a Host) {
        // A report without a user stems from before authentication was enabled, so any user can replace it.
        for user in [host.user.as_str(), ""] {
            let latest = self.started_ago.entry(user).or_insert(Duration::MAX);
            *latest = (host.uptime + host.reported_ago).min(*latest);
            self.instances.insert((user, host.instance));
        }
    }

    /// Cloned machines can have the same name, so processes that ran at the same time stay separate hosts.
    fn replace(&self, old: &Host) -> bool {
        let user = old.user.as_str();
        let started_later = self
            .started_ago
            .get(user)
            .is_some_and(|&ago| ago <= old.reported_ago + SKEW);
        (old.is_stopped || old.is_silent())
            && (started_later || self.instances.contains(&(user, old.instance)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(user: &str, instance: u64, uptime_secs: u64, reported_secs_ago: u64) -> Host {
        Host {
            user: user.to_owned(),
            instance,
            uptime: Duration::from_secs(uptime_secs),
            reported_ago: Duration::from_secs(reported_secs_ago),
            ..Host::default()
        }
    }

    #[test]
    fn only_the_same_host_replaces_a_report() {
        for (case, old, new, count) in [
            ("moved", host("a", 1, 50, 2), host("a", 1, 52, 0), 1),
            ("restarted", host("a", 1, 50, 20), host("a", 2, 15, 0), 1),
            ("logged in", host("", 1, 50, 20), host("a", 1, 70, 0), 1),
            ("old clone", host("a", 1, 50, 20), host("a", 2, 70, 0), 2),
            ("new clone", host("a", 1, 50, 4), host("a", 2, 1, 0), 2),
            ("forged agent", host("a", 1, 5, 20), host("b", 1, 9, 0), 2),
            ("forged member", host("", 1, 5, 0), host("b", 1, 9, 0), 2),
        ] {
            let merged = newest(vec![old, new.clone()]);
            assert!(
                merged.len() == count && merged.contains(&new),
                "{case}: {merged:?}"
            );
        }
    }

    #[test]
    fn the_full_tables_of_five_members_can_have_one_name() {
        let clones = (0..50_000).map(|instance| host("a", instance, 100_000, instance));
        assert_eq!(newest(clones.collect()).len(), 50_000);
    }
}
