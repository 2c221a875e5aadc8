//! The part of `cfgctl doctor` that runs if a program's server is not running. That is fine if the program's first call
//! would start the server, so this looks for whatever would prevent that.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use cfgstore_client::autostart::find_binary;
use cfgstore_client::host::{HostPaths, START_SERVICE_REMEDY};
use cfgstore_client::{Address, Options};
use cfgstore_os::effective_user_id;
use rustix::fs::{Access, access};

use super::report::Report;
use super::service;
use super::wording::service::ENABLE_SERVICE_REMEDY;
use super::wording::start::{PermissionRemedy, StartFinding};
use crate::value::quoted;
use cfgstore_site::access::{Account, can_only_root_redirect};
use cfgstore_site::php::StoreProgram;
use cfgstore_vocabulary::Topic;

/// How much of the end of the log is searched for its last line.
const LOG_TAIL_BYTES: u64 = 4096;

/// Reports whether the program could start the missing server. It must run as the program's user.
pub fn examine_autostart(program: &StoreProgram, options: &Options, paths: &HostPaths, report: &mut Report) {
    let program_name = &program.name;
    let data_dir = paths.data_dir();

    // In these three cases, the program does not try to start a server.
    if paths.belongs_to_service() {
        return StartFinding::ServiceNotRunning { data_dir }.add_to(report);
    }
    if let Address::Unix(socket) = &options.address {
        return StartFinding::NoListener { program_name, socket }.add_to(report);
    }
    if !options.autostart {
        return StartFinding::AutostartDisabled {
            program_name,
            data_dir,
            address: &options.address,
        }
        .add_to(report);
    }

    // The server needs to write to its data directory, or to create it.
    let dir = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let existing_ancestor = dir.ancestors().find(|dir| dir.exists()).unwrap_or(&dir);
    if let Err(error) = access(existing_ancestor, Access::WRITE_OK | Access::EXEC_OK) {
        let remedy = remedy_for_unwritable(program, options, &dir, existing_ancestor);
        return StartFinding::Unwritable {
            program_name,
            data_dir,
            existing_ancestor,
            error,
            remedy,
        }
        .add_to(report);
    }

    // The application would start a store that is private to this host, although a cluster may have been meant.
    if options.address == Address::Embedded
        && !program.is_cfgctl()
        && options.require_endpoints.warns(paths.data_dir())
    {
        StartFinding::WouldStartPrivateStore { dir: &dir }.add_to(report);
    }
    match find_binary(options.cfgstored.as_deref()) {
        Ok(_) => examine_last_start(paths, report),
        Err(error) => report.add(Topic::Server.problem(
            "no_cfgstored",
            format!("{program_name}: {}", error.message),
            "install cfgstored",
        )),
    }
}

/// Says how to let the program start a server in `dir`, if it cannot write to the nearest `existing_ancestor`.
fn remedy_for_unwritable(
    program: &StoreProgram,
    options: &Options,
    dir: &Path,
    existing_ancestor: &Path,
) -> String {
    let user = quoted(Account::with_id(effective_user_id()).name);

    // A php-fpm pool uses `~/.local/share/cfgstore` only while the host has no store in /var/lib/cfgstore. For such a
    // pool, the remedy is to create /var/lib/cfgstore, and not to make the home directory writable.
    let home = program.account.as_ref().and_then(|account| account.home.as_ref());
    let is_fallback = options.data_dir.is_none()
        && home.is_some_and(|home| dir == Path::new(home).join(".local/share/cfgstore"));
    let wanted = if is_fallback {
        Path::new("/var/lib/cfgstore")
    } else {
        dir
    };

    if service::is_configured_but_disabled(&HostPaths::new(wanted)) {
        ENABLE_SERVICE_REMEDY.to_owned()
    } else if HostPaths::new(wanted).is_meant_for_service() {
        START_SERVICE_REMEDY.to_owned()
    } else if !can_only_root_redirect(wanted) {
        // Another user could redirect this path, so root gets no command to run on it.
        PermissionRemedy::AllowWriting { user }.to_string()
    } else if existing_ancestor == dir {
        PermissionRemedy::ChangeOwner { user, dir }.to_string()
    } else {
        PermissionRemedy::CreateDirectory { user, wanted }.to_string()
    }
}

/// Reports whether the next start would work, judging by the log and the lock file of the last one.
///
/// A client can start the store of a single host, but not a member of a cluster. Doctor cannot tell the two apart
/// without reading Raft's state. So it warns of any store whose last server was not started by a client.
fn examine_last_start(paths: &HostPaths, report: &mut Report) {
    let data_dir = paths.data_dir();
    let modified = |file: &Path| file.metadata().and_then(|metadata| metadata.modified()).ok();
    // Every server writes the lock file at its start, but only a server that a client has started writes the log file.
    // So a log that is at least as new as the lock file shows a start by a client.
    let log_modified = modified(&paths.log());
    let is_started_by_client = log_modified.is_some() && log_modified >= modified(&paths.lock());
    if !is_started_by_client && cfgstore_os::data_dir::read_host_role(data_dir).has_store {
        StartFinding::NotStartedByClient { data_dir }.add_to(report);
    } else if let Some(error) = last_logged_error(&paths.log())
        && is_started_by_client
    {
        StartFinding::LastStartFailed { data_dir, error }.add_to(report);
    } else {
        StartFinding::StartsOnFirstCall { data_dir }.add_to(report);
    }
}

/// Returns the message with which the server exited, if the log ends with one.
fn last_logged_error(log: &Path) -> Option<String> {
    let length = log.metadata().ok().filter(|metadata| metadata.is_file())?.len();
    let mut file = File::open(log).ok()?;
    let mut tail = Vec::new();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL_BYTES)))
        .ok()?;
    file.take(LOG_TAIL_BYTES).read_to_end(&mut tail).ok()?;
    let tail = String::from_utf8_lossy(&tail);
    Some(tail.lines().last()?.strip_prefix("cfgstored: ")?.to_owned())
}
