//! The messages and remedies of `doctor/service.rs`.

use std::fmt;
use std::path::{Path, PathBuf};

use cfgstore_client::RequireEndpoints;
use cfgstore_vocabulary::Topic;

use crate::commands::doctor::report::Report;
use crate::value::quoted;

/// The remedy for a service that is configured but disabled. The unit creates the data directory, or takes it over.
pub const ENABLE_SERVICE_REMEDY: &str =
    "check /etc/cfgstore/member.env, and run `systemctl enable --now cfgstored` as root";

/// A finding about how the server runs. `name` is its process as messages call it, and `unit` its systemd service.
pub enum ServiceFinding<'a> {
    PrivateStore {
        data_dir: &'a Path,
    },
    InOtherService {
        name: String,
        unit: String,
        data_dir: &'a Path,
    },
    /// It is unknown whether a client has started the server.
    StarterUnknown {
        name: String,
        unit: String,
    },
    MirrorDeletedAtLogout {
        mirror_dir: &'a Path,
        user: String,
    },
}

impl ServiceFinding<'_> {
    pub fn add_to(self, report: &mut Report) {
        match self {
            ServiceFinding::PrivateStore { data_dir } => {
                let message = format!(
                    "a client has started the store in {}: {}",
                    data_dir.display(),
                    RequireEndpoints::WARNING
                );
                let remedy = format!(
                    "{}; then run `cfgctl stop --data-dir {}`",
                    RequireEndpoints::REMEDY,
                    quoted(data_dir)
                );
                report.add(Topic::Store.warning("private_store", message, &remedy));
            }
            ServiceFinding::InOtherService { name, unit, data_dir } => {
                let remedy = format!(
                    "run it as a service of its own: `cfgctl stop --data-dir {}`, and `systemctl enable \
                     --now cfgstored` (for an agent, cfgstore-agent) with that data directory",
                    quoted(data_dir)
                );
                let message = format!(
                    "{name} runs in the control group of {unit}, so a restart of that service kills it"
                );
                report.add(Topic::Service.warning("in_other_service", message, &remedy));
            }
            ServiceFinding::StarterUnknown { name, unit } => {
                let message =
                    format!("{name} runs in {unit}, and only its user can see whether a client started it");
                let remedy = format!(
                    "check that `systemctl status {}` shows it as the main process",
                    quoted(&unit)
                );
                report.add(Topic::Service.unexamined("starter_unknown", message, &remedy));
            }
            ServiceFinding::MirrorDeletedAtLogout { mirror_dir, user } => {
                report.add(Topic::Service.warning(
                    "mirror_deleted_at_logout",
                    format!(
                        "systemd-logind deletes {} when user {user} logs out, because of RemoveIPC",
                        mirror_dir.display()
                    ),
                    &format!(
                        "run `loginctl enable-linger {}`, or run the server as a system user",
                        quoted(&user)
                    ),
                ));
            }
        }
    }
}

/// Tells the user where to find the server's log.
pub enum LogHint {
    File { file: PathBuf },
    Journal { unit: String },
    Stderr,
}

impl fmt::Display for LogHint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LogHint::File { file } => write!(f, "look for the cause with `tail {}`", quoted(file)),
            LogHint::Journal { unit } => {
                write!(f, "look for the cause with `journalctl -u {}`", quoted(unit))
            }
            LogHint::Stderr => {
                f.write_str("look for the cause in the server's standard error, such as its container's log")
            }
        }
    }
}
