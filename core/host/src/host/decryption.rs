//! Notices that the programs of this host cannot decrypt their secrets, so that the host's report can say so.
//!
//! There are two signs. A link may name an environment whose keys this host does not get. And PHP's workers count each
//! value that they fail to decrypt.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cfgstore_links::Link;

/// How long a failure is reported. It must expire by itself, because the host sees a program's failures, but never
/// learns that its keys were repaired.
const FAILURE_REPORT_DURATION: Duration = Duration::from_secs(60);
/// Bounds the list of links in a report.
const MAX_LINKS_BYTES: usize = 256;

#[derive(Clone, Default)]
pub(crate) struct Decryption {
    /// The linked environments whose keys the host does not offer, separated by spaces.
    pub keyless_links: String,
    /// The number of failures at the last observation.
    failures: u64,
    last_failure: Option<Instant>,
}

impl Decryption {
    /// Takes the host's present links, the environments whose keys it offers if those are known, and the number of
    /// failures that all PHP pools have counted so far.
    pub fn observe(&mut self, links: &[Link], offered: Option<&BTreeSet<String>>, failures: u64) {
        if failures != self.failures {
            self.failures = failures;
            self.last_failure = Some(Instant::now());
        }

        let is_keyless = |name: &&str| offered.is_some_and(|offered| !offered.contains(*name));
        let keyless = BTreeSet::from_iter(links.iter().map(Link::environment).filter(is_keyless));
        self.keyless_links = Vec::from_iter(keyless).join(" ");
        // Only whole names are cut off, because a part of one would be taken for a missing environment.
        while self.keyless_links.len() > MAX_LINKS_BYTES {
            let last_space = self.keyless_links.rfind(' ').unwrap_or(0);
            self.keyless_links.truncate(last_space);
        }
    }

    pub fn is_failing(&self) -> bool {
        self.last_failure
            .is_some_and(|at| at.elapsed() < FAILURE_REPORT_DURATION)
    }
}
