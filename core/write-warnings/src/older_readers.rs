//! Checks whether the hosts of a cluster are recent enough for a new environment.
//!
//! An environment is a folder with one key for each environment variable of an application. Environments exist since
//! version 0.4. Older versions take their variables for ordinary keys, so a program that reads the whole prefix can
//! fail on an encrypted variable.

use cfgstore_client::environment::Name;
use cfgstore_client::fleet::Host;
use cfgstore_client::{Message, cause};
use cfgstore_common::join_abbreviated;

/// Returns whether a PHP extension, or an agent (the server process on a client's host), of this version knows
/// environments.
pub fn supports_environments(version: &str) -> bool {
    is_version_at_least(version, [0, 4])
}

/// Returns whether a version is the release with this major and minor number, or a later one.
pub fn is_version_at_least(version: &str, release: [u32; 2]) -> bool {
    version
        .split('.')
        .map_while(|number| number.parse::<u32>().ok())
        .ge(release)
}

/// Refuses a new environment if a running host is too old for it. Otherwise it still returns a warning, because hosts
/// report only the version of their agent, and not those of the extensions that programs have loaded.
pub fn check_host_versions(environment: &Name, mut hosts: Vec<Host>) -> Result<String, Message> {
    let prefix = environment.prefix();
    let risk =
        format!("programs that read all of {prefix} with a version before 0.4 may fail on its variables");

    // A host that has stopped, or no longer reports, does not block the environment.
    hosts.retain(|host| !host.is_stopped && !host.is_silent() && !supports_environments(&host.version));
    let old_hosts = join_abbreviated(hosts.into_iter().map(|host| host.name));
    if !old_hosts.is_empty() {
        let refusal = cause!("{environment} is not created, because {risk}");
        return Err(refusal.hint(format!("choose an unused name, or upgrade {old_hosts}")));
    }
    Ok(format!(
        "{risk}; restart any that have run since before the upgrade"
    ))
}
