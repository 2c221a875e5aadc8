//! The part of `cfgctl doctor` that checks how cfgstored was started, and what systemd may do to it.
//!
//! There are two dangers:
//!
//! - A client, such as PHP, starts a server if none runs. That server is then in the control group of the client's
//!   service, such as php-fpm, and a restart of the service kills it.
//! - With `RemoveIPC=`, logind deletes the shared memory of a user who logs out. That includes the server's *mirror*,
//!   the copy of the keys from which programs read.

use std::fs;
use std::path::{Path, PathBuf};

use cfgstore_client::autostart::{PRIVATE_BY_DEFAULT, STARTED_BY_CLIENT};
use cfgstore_client::host::HostPaths;

use super::report::Report;
use super::wording::service::{LogHint, ServiceFinding};
use crate::server_process::Process;
use cfgstore_site::access::{Account, glob};
use cfgstore_site::php::service::find_systemd_service;
use cfgstore_vocabulary::Topic;

/// systemd's default for the highest id of a system user, whose files logind never removes.
const LAST_SYSTEM_UID: u32 = 999;

/// Prefixes of the names of well-known services that belong to applications, and not to cfgstored.
const APPLICATION_SERVICES: [&str; 6] = ["php", "apache2", "httpd", "cron", "gunicorn", "uwsgi"];

/// Returns whether `cfgstored.service` is installed and configured for this data directory, but is not enabled.
///
/// The packages do not enable the service if `member.env` already has settings, because the settings may name
/// certificates that do not exist yet. The administrator must then enable it.
pub fn is_configured_but_disabled(paths: &HostPaths) -> bool {
    let is_directory_of_service = paths.data_dir() == Path::new("/var/lib/cfgstore");
    if !is_directory_of_service {
        return false;
    }
    let is_active_or_enabled = paths.belongs_to_service() || cfgstore_client::host::is_service_enabled();
    !is_active_or_enabled && is_unit_installed() && has_service_settings()
}

/// Returns whether systemd runs this host, and has the unit file of cfgstored.
fn is_unit_installed() -> bool {
    let has_unit = |root| Path::new(root).join("systemd/system/cfgstored.service").is_file();
    cfgstore_os::container::runs_systemd() && ["/etc", "/usr/lib"].into_iter().any(has_unit)
}

/// Returns whether the host has settings for `cfgstored.service`, and none for the alternative `cfgstore-agent`.
fn has_service_settings() -> bool {
    fs::metadata("/etc/cfgstore/member.env").is_ok_and(|file| file.len() > 0)
        && !Path::new("/etc/cfgstore/agent.env").exists()
}

/// Returns a sentence that tells the user how to read the server's log. `server` is `None` if its process is unknown.
///
/// A server that a client has started logs to a file in the data directory, and a service logs to the journal.
pub fn log_hint(server: Option<&Process>, paths: &HostPaths) -> String {
    let stderr = server.and_then(|server| fs::read_link(format!("/proc/{}/fd/2", server.id)).ok());
    let unit = match server.and_then(find_systemd_service) {
        None if paths.belongs_to_service() => Some("cfgstored".to_owned()),
        unit => unit,
    };

    // The log is the target of the server's standard error, but only the server's user can see that. If it is hidden,
    // assume that a server without a unit of its own writes the usual log file.
    let has_own_unit = unit.as_ref().is_some_and(|unit| unit.starts_with("cfgstore"));
    let file = match stderr {
        None if !has_own_unit => Some(paths.log()),
        file => file,
    };
    let hint = match (file.filter(|file| file.is_file()), unit) {
        (Some(file), _) => LogHint::File { file },
        (None, Some(unit)) => LogHint::Journal { unit },
        (None, None) => LogHint::Stderr,
    };
    hint.to_string()
}

/// Returns whether the server was started with an environment variable. It fails if this user may not read the server's
/// environment.
fn has_env_variable(server: &Process, name: &str) -> std::io::Result<bool> {
    let variables = fs::read(format!("/proc/{}/environ", server.id))?;
    Ok((variables.split(|&byte| byte == 0)).any(|variable| variable.starts_with(name.as_bytes())))
}

/// Warns if a client has started a store that is private to this host, only because no endpoints of a cluster were set.
/// Such a client passes the variable [`PRIVATE_BY_DEFAULT`] to the server, which logs the same warning.
pub fn examine_private_store(server: &Process, data_dir: &Path, report: &mut Report) {
    let has_joined = cfgstore_client::host::HostPaths::new(data_dir).has_joined();
    if matches!(has_env_variable(server, PRIVATE_BY_DEFAULT), Ok(true)) && !has_joined {
        ServiceFinding::PrivateStore { data_dir }.add_to(report);
    }
}

/// Warns if the server runs inside another program's service.
pub fn examine_control_group(server: &Process, data_dir: &Path, report: &mut Report) {
    let name = format!("cfgstored (process {})", server.id);
    let Some(unit) = find_systemd_service(server) else {
        return report.add(Topic::Service.ok(
            "outside_services",
            format!("{name} is not part of another service"),
        ));
    };
    let client_marker = has_env_variable(server, STARTED_BY_CLIENT);
    let is_environment_readable = client_marker.is_ok();
    let is_started_by_client = client_marker.unwrap_or(false);
    let is_other_service = APPLICATION_SERVICES.iter().any(|prefix| unit.starts_with(prefix));

    if is_other_service || is_started_by_client {
        ServiceFinding::InOtherService { name, unit, data_dir }.add_to(report);
    } else if is_environment_readable || unit.starts_with("cfgstore") {
        // No client has started the server, or the unit is one of cfgstore's own.
        report.add(Topic::Service.ok("own_service", format!("{name} runs as {unit}")));
    } else {
        ServiceFinding::StarterUnknown { name, unit }.add_to(report);
    }
}

/// Warns if logind will delete the mirror when the server's user logs out. System users are exempt, and so are users
/// with "lingering" enabled.
pub fn examine_remove_ipc(server: &Process, mirror_dir: &Path, report: &mut Report) {
    let Some(uid) = server.user().filter(|uid| *uid > LAST_SYSTEM_UID) else {
        return;
    };
    let user = Account::with_id(uid).name;
    let has_logind = Path::new("/run/systemd/seats").is_dir();
    let lingers = Path::new("/var/lib/systemd/linger").join(&user).exists();
    if has_logind && mirror_dir.starts_with("/dev/shm") && !lingers && is_remove_ipc_enabled() {
        ServiceFinding::MirrorDeletedAtLogout { mirror_dir, user }.add_to(report);
    }
}

/// Returns whether logind has `RemoveIPC=` on, which is the default. It reads the main file and then the drop-in files
/// by name, and the last setting counts.
fn is_remove_ipc_enabled() -> bool {
    let matches = |pattern: &str| glob(Path::new(pattern)).unwrap_or_default();
    let mut files: Vec<PathBuf> = ["/usr/lib", "/run", "/etc"]
        .iter()
        .flat_map(|dir| matches(&format!("{dir}/systemd/logind.conf.d/*.conf")))
        .collect();
    files.sort_by_key(|file| file.file_name().map(ToOwned::to_owned));
    files.insert(0, "/etc/systemd/logind.conf".into());

    let texts: Vec<String> = files.iter().flat_map(fs::read_to_string).collect();
    let mut settings = texts
        .iter()
        .flat_map(|text| text.lines())
        .filter_map(|line| line.split_once('='));
    let last = settings.rfind(|(name, _)| name.trim() == "RemoveIPC");
    last.is_none_or(|(_, value)| !["no", "false", "off", "0"].contains(&value.trim()))
}
