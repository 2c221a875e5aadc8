//! Hosts that are too old for an environment.

use cfgstore_client::environment::Name;
use cfgstore_client::fleet::Host;
use cfgstore_client::{Message, cause};
use cfgstore_common::listed;

/// Returns whether an extension or agent of this version knows environments.
pub fn is_recent(version: &str) -> bool {
    is_at_least(version, [0, 4])
}

/// Compares a version with the major and minor number of a release.
pub fn is_at_least(version: &str, release: [u32; 2]) -> bool {
    version
        .split('.')
        .map_while(|it| it.parse::<u32>().ok())
        .ge(release)
}

/// Versions before 0.4 take variables for ordinary keys, so a read of their whole prefix can fail on a secret. Refuses a
/// new environment beside such a host, and otherwise warns, because hosts do not report their extensions.
pub fn older_readers(environment: &Name, mut hosts: Vec<Host>) -> Result<String, Message> {
    let prefix = environment.prefix();
    let risk =
        format!("programs that read all of {prefix} with a version before 0.4 may fail on its variables");
    hosts.retain(|it| !it.is_stopped && !it.is_silent() && !is_recent(&it.version));
    match listed(hosts.into_iter().map(|it| it.name)) {
        old if old.is_empty() => Ok(format!(
            "{risk}; restart any that have run since before the upgrade"
        )),
        old => Err(cause!("{environment} is not created, because {risk}")
            .hint(format!("choose an unused name, or upgrade {old}"))),
    }
}
