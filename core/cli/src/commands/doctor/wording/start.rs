//! The messages and remedies of `doctor/start.rs`.

use std::fmt;
use std::path::Path;

use cfgstore_client::{Address, RequireEndpoints};
use cfgstore_vocabulary::Topic;
use rustix::io::Errno;

use crate::commands::doctor::report::Report;
use crate::value::quoted;

/// Whether a program could start the server that is missing in `data_dir`.
pub enum StartFinding<'a> {
    /// Clients wait for `cfgstored.service`.
    ServiceNotRunning {
        data_dir: &'a Path,
    },
    NoListener {
        program_name: &'a str,
        socket: &'a Path,
    },
    AutostartDisabled {
        program_name: &'a str,
        data_dir: &'a Path,
        address: &'a Address,
    },
    Unwritable {
        program_name: &'a str,
        data_dir: &'a Path,
        existing_ancestor: &'a Path,
        error: Errno,
        remedy: String,
    },
    WouldStartPrivateStore {
        dir: &'a Path,
    },
    /// The last server may have been a member of a cluster, which no client can start.
    NotStartedByClient {
        data_dir: &'a Path,
    },
    LastStartFailed {
        data_dir: &'a Path,
        error: String,
    },
    StartsOnFirstCall {
        data_dir: &'a Path,
    },
}

impl StartFinding<'_> {
    pub fn add_to(self, report: &mut Report) {
        match self {
            StartFinding::ServiceNotRunning { data_dir } => {
                let absent = no_server(data_dir);
                let remedy = "`journalctl -eu cfgstored` says why it does not start; if it was only stopped, run \
                    `systemctl start cfgstored`";
                report.add(Topic::Server.problem(
                    "service_not_running",
                    format!("{absent}, and clients wait for its service"),
                    remedy,
                ));
            }
            StartFinding::NoListener { program_name, socket } => {
                let remedy =
                    "start the service that provides it, such as cfgstore-agent, or correct the path";
                let message = format!(
                    "no server listens on {}, and {program_name} does not start one",
                    socket.display()
                );
                report.add(Topic::Server.problem("no_listener", message, remedy));
            }
            StartFinding::AutostartDisabled {
                program_name,
                data_dir,
                address,
            } => {
                let absent = no_server(data_dir);
                let remedy = match address {
                    Address::Embedded => format!(
                        "start its service, or run `cfgstored --data-dir {}`",
                        quoted(data_dir)
                    ),
                    _ => "allow it to start an agent, or give it the socket of the service cfgstore-agent"
                        .to_owned(),
                };
                report.add(Topic::Server.problem(
                    "autostart_disabled",
                    format!("{absent}, and {program_name} does not start one"),
                    &remedy,
                ));
            }
            StartFinding::Unwritable {
                program_name,
                data_dir,
                existing_ancestor,
                error,
                remedy,
            } => {
                let absent = no_server(data_dir);
                let message = format!(
                    "{absent}, and {program_name} cannot write to {} to start one: {error}",
                    existing_ancestor.display()
                );
                report.add(Topic::Rights.problem("data_dir_unwritable", message, &remedy));
            }
            StartFinding::WouldStartPrivateStore { dir } => {
                let message = format!(
                    "the first call starts a store in {}: {}",
                    dir.display(),
                    RequireEndpoints::WARNING
                );
                report.add(Topic::Store.warning("private_store", message, RequireEndpoints::REMEDY));
            }
            StartFinding::NotStartedByClient { data_dir } => {
                let absent = no_server(data_dir);
                report.add(Topic::Server.warning(
                    "not_started_by_client",
                    format!("{absent}, and its last one was not started by a client"),
                    "start its service; a client starts only the store of a single host, and no member \
                     of a cluster",
                ));
            }
            StartFinding::LastStartFailed { data_dir, error } => {
                let absent = no_server(data_dir);
                let message = format!("{absent}, and the last one failed");
                let remedy = "remove that cause; the next call then tries again";
                report.add(
                    Topic::Server
                        .problem("last_start_failed", message, remedy)
                        .with_detail(error),
                );
            }
            StartFinding::StartsOnFirstCall { data_dir } => {
                let absent = no_server(data_dir);
                report.add(Topic::Server.ok(
                    "starts_on_first_call",
                    format!("{absent}; the first call starts one"),
                ));
            }
        }
    }
}

fn no_server(data_dir: &Path) -> String {
    format!("no server runs in {}", data_dir.display())
}

/// How to let the unix `user` write to a data directory.
pub enum PermissionRemedy<'a> {
    AllowWriting { user: String },
    ChangeOwner { user: String, dir: &'a Path },
    CreateDirectory { user: String, wanted: &'a Path },
}

impl fmt::Display for PermissionRemedy<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PermissionRemedy::AllowWriting { user } => write!(
                f,
                "start the server as the directory's owner, or let the user {user} write to it"
            ),
            PermissionRemedy::ChangeOwner { user, dir } => write!(
                f,
                "start the server as the directory's owner, or run `chown -R {user}: {}` as root",
                quoted(dir)
            ),
            PermissionRemedy::CreateDirectory { user, wanted } => {
                write!(f, "run `install -d -m 750 -o {user} {}` as root", quoted(wanted))
            }
        }
    }
}
