//! Notices that the programs of this host cannot decrypt their secrets.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use cfgstore_links::Link;

/// A keyring belongs to a program, so the host sees only its failures, and no repair.
const FAILURE_MEMORY: Duration = Duration::from_secs(60);
const MAX_LINKS_BYTES: usize = 256;

#[derive(Default)]
pub(crate) struct Decryption {
    /// The environments whose keys any mirror has. `None` until the grants are known.
    pub offered: Option<BTreeSet<String>>,
    pub keyless_links: String,
    failures: u64,
    failed: Option<Instant>,
}

impl Decryption {
    /// `failures` is the total of all PHP pools.
    pub fn observe(&mut self, links: &[Link], failures: u64) {
        if std::mem::replace(&mut self.failures, failures) != failures {
            self.failed = Some(Instant::now());
        }
        let is_keyless = |name: &&str| self.offered.as_ref().is_some_and(|it| !it.contains(*name));
        let keyless = BTreeSet::from_iter(links.iter().map(Link::environment).filter(is_keyless));
        self.keyless_links = Vec::from_iter(keyless).join(" ");
        // A part of a name would be taken for a missing environment.
        while self.keyless_links.len() > MAX_LINKS_BYTES {
            self.keyless_links
                .truncate(self.keyless_links.rfind(' ').unwrap_or(0));
        }
    }

    pub fn is_failing(&self) -> bool {
        self.failed.is_some_and(|at| at.elapsed() < FAILURE_MEMORY)
    }
}
