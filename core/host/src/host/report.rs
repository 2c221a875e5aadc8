//! Describes this host for `cfgctl hosts`, `--wait` and the judge of releases.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use cfgstore_links::file::read_links_or_empty;
use cfgstore_mirror::boot_ms;
use cfgstore_proto::cfgstore::v1::{HostReport, LocalReaders, PoolReport, ReleaseCounts};
use cfgstore_server_base::config::HostConfig;
use cfgstore_server_base::start_error::StartError;
use prost::Message;

use super::mirror::Mirror;
use super::pools;
use super::rules::Rules;

/// Limits on one report, which a member keeps in memory.
pub const MAX_REPORT_BYTES: usize = 8 << 10;
/// The most pools that a host's report lists.
pub const MAX_REPORTED_POOLS: usize = 256;

/// Returns the name of this machine, or an empty string if it is unknown.
pub fn host_name() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname");
    name.unwrap_or_default().trim().to_owned()
}

/// Returns the roles of this host's access rules, and the environments that it links.
pub fn needs_of_programs(config: &HostConfig) -> Result<(Vec<String>, Vec<String>), StartError> {
    let mut roles = Rules::load(config)?.roles();
    roles.extend(config.services.role.clone());
    let links = read_links_or_empty();
    let linked = std::collections::BTreeSet::from_iter(links.iter().map(|it| it.environment().to_owned()));
    Ok((roles, linked.into_iter().collect()))
}

/// Returns the absolute path of a data directory as text.
pub(super) fn data_dir_name(data_dir: &Path) -> String {
    std::path::absolute(data_dir)
        .unwrap_or_default()
        .display()
        .to_string()
}

/// Processes with the same result share the directory's lock, so they cannot have run at the same time.
fn machine(data_dir: &Path) -> Option<u64> {
    let boot_id = cfgstore_os::boot_id();
    if boot_id.is_empty() {
        return None;
    }
    // Servers compare the result with earlier reports, so the hash covers the kernel's whole line.
    let boot = crc32c::crc32c(format!("{boot_id}\n").as_bytes());
    let dir = data_dir.metadata().ok()?;
    Some(u64::from(crc32c::crc32c_append(boot, &dir.dev().to_le_bytes())) << 32 ^ dir.ino())
}

/// Drops the responses of the newest release that has any, if the releases fill most of a report. That takes several
/// which follow users. Its comparison then waits for an older release to end.
fn drop_responses(releases: &mut [ReleaseCounts]) -> bool {
    releases.iter().map(Message::encoded_len).sum::<usize>() > MAX_REPORT_BYTES / 2
        && releases
            .iter_mut()
            .rev()
            .any(|counts| counts.responses.take().is_some())
}

/// The parts of a report that do not come from the mirror.
pub struct HostIdentity {
    /// Distinguishes this run of the server from others.
    pub instance: u64,
    /// Whether this member's machine has lost its address.
    pub has_moved: AtomicBool,
    /// Empty for an agent.
    member: String,
    machine: u64,
    container: u64,
    name: String,
    data_dir: String,
    started_boot_ms: u64,
}

impl HostIdentity {
    /// Determines how the host names itself in its reports.
    pub fn new(data_dir: &Path, node: Option<&cfgstore_join::Node>, member: &str) -> HostIdentity {
        HostIdentity {
            member: member.to_owned(),
            instance: rand::random(),
            has_moved: AtomicBool::new(false),
            machine: machine(data_dir).unwrap_or(0),
            container: std::env::var(cfgstore_client::container::RUN_VARIABLE)
                .map_or(0, |it| it.parse().unwrap_or(0)),
            name: node.map_or_else(host_name, |node| node.name.clone()),
            data_dir: data_dir_name(data_dir),
            started_boot_ms: boot_ms(),
        }
    }

    /// Describes the current state of `mirror`.
    pub fn report(&self, mirror: &Mirror) -> HostReport {
        let (cluster_id, revision) = mirror.shown_everywhere();
        let state = mirror.state();
        let pools = pools::status(&state).take(MAX_REPORTED_POOLS);
        let mut report = HostReport {
            instance: self.instance,
            machine: self.machine,
            container: self.container,
            time_unix_ms: cfgstore_os::now_unix_ms(),
            has_moved: self.has_moved.load(Relaxed),
            fails_to_decrypt: state.decryption.is_failing(),
            cannot_save: state.fails_to_save()
                || cfgstore_os::data_dir::check_free_space(self.data_dir.as_ref()).is_err(),
            keyless_links: state.decryption.keyless_links.clone(),
            overrides: state.overrides.clone(),
            usage: state.usage.as_ref().map(|usage| usage.report()),
            missing_role: state.missing_role.clone(),
            local_readers: None,
            name: self.name.clone(),
            data_dir: self.data_dir.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: boot_ms().saturating_sub(self.started_boot_ms),
            cluster_id,
            revision,
            mirror_age_ms: boot_ms().saturating_sub(mirror.metrics().confirmed_boot_ms.load(Relaxed)),
            stopped: false,
            failed_worker: 0,
            left_worker: 0,
            container_name: if self.container == 0 {
                String::new()
            } else {
                host_name()
            },
            identity: mirror.release_host().identity,
            labels: mirror.release_host().labels.clone(),
            releases: state.release_counts.to_vec(),
            traffic: state.traffic.as_deref().cloned(),
            pools: pools
                .map(|pool| PoolReport {
                    name: pool.name.clone(),
                    revision: pool.revision,
                    processes: pool.processes,
                })
                .collect(),
        };
        // A member would refuse a larger report, and the whole host would be missing.
        while report.encoded_len() > MAX_REPORT_BYTES {
            let dropped = report.traffic.as_mut().and_then(|traffic| traffic.pools.pop());
            if dropped.is_none()
                && !drop_responses(&mut report.releases)
                && report.pools.pop().is_none()
                && report.usage.take().is_none()
            {
                break;
            }
        }
        report.local_readers = self.local_readers(mirror);
        while report.encoded_len() > MAX_REPORT_BYTES
            && let Some(local) = &mut report.local_readers
        {
            local.is_cut = true;
            if local.readers.pop().is_none() {
                report.local_readers = None;
            }
        }
        report
    }

    /// Returns all readers, of which a report may have only some.
    pub fn local_readers(&self, mirror: &Mirror) -> Option<LocalReaders> {
        let member = self.member.clone();
        Some(LocalReaders {
            member,
            ..mirror.state().accounts.readers(mirror.rules())?
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_release_keeps_its_responses() {
        let mut counts = ReleaseCounts::default();
        counts.responses.get_or_insert_default().users = vec![1; 256];
        let mut releases = vec![counts; 8];
        while drop_responses(&mut releases) {}
        assert_eq!(
            releases.iter().rposition(|counts| counts.responses.is_some()),
            Some(0)
        );
    }
}
