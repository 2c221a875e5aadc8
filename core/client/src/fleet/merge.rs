//! Removes the reports that an agent leaves behind when it moves to another member or restarts.

use std::cmp::Reverse;
use std::time::Duration;

use super::Host;

/// Allows for members that measure their ages at slightly different moments.
const SKEW: Duration = Duration::from_secs(1);

/// Returns the newest report of each host, sorted by name and data directory.
pub(super) fn newest(mut hosts: Vec<Host>) -> Vec<Host> {
    hosts.sort_by(|a, b| {
        let recency = |host: &Host| Reverse((host.uptime, host.is_stopped));
        (process(a), recency(a)).cmp(&(process(b), recency(b)))
    });
    hosts.dedup_by(|a, b| process(a) == process(b));
    hosts
        .chunk_by(|a, b| a.name == b.name && a.data_dir == b.data_dir)
        .flat_map(|alike| {
            alike
                .iter()
                .filter(move |old| !alike.iter().any(|new| replaces(new, old)))
        })
        .cloned()
        .collect()
}

fn process(host: &Host) -> (&str, &str, &str, u64) {
    (&host.name, &host.data_dir, &host.user, host.instance)
}

/// Cloned machines can have the same name, so processes that ran at the same time stay separate hosts.
fn replaces(new: &Host, old: &Host) -> bool {
    let started_later = new.uptime + new.reported_ago <= old.reported_ago + SKEW;
    // A report without a user stems from before authentication was enabled.
    (old.user == new.user || old.user.is_empty())
        && (old.is_stopped || old.is_silent())
        && new.reported_ago < old.reported_ago
        && (started_later || new.instance == old.instance)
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
}
