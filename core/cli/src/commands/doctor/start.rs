//! The part of `cfgctl doctor` that runs if a program's server is not running. That is fine if the program's first call
//! would start the server, so this looks for whatever would prevent that.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::Path;

use cfgstore_client::autostart::find_binary;
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Address, Options, RequireEndpoints};
use cfgstore_os::effective_user_id;
use rustix::fs::{Access, access};

use super::finding::{Check, Report};
use super::service;
use crate::value::quoted;
use cfgstore_site::access::{Account, is_fixed_by_root};
use cfgstore_site::php::StoreProgram;

/// How much of the end of the log is searched for its last line.
const LOG_END_BYTES: u64 = 4096;

/// Reports whether the program could start the missing server. It must run as the program's user.
pub fn examine(program: &StoreProgram, options: &Options, paths: &HostPaths, report: &mut Report) {
    let name = &program.name;
    let dir = paths.data_dir();
    let absent = format!("no server runs in {}", dir.display());

    // In these three cases, the program does not try to start a server.
    if paths.belongs_to_service() {
        let remedy = "`journalctl -eu cfgstored` says why it does not start; if it was only stopped, run `systemctl start cfgstored`";
        return report.problem(
            Check::Server,
            format!("{absent}, and clients wait for its service"),
            remedy,
        );
    }
    if let Address::Unix(socket) = &options.address {
        let remedy = "start the service that provides it, such as cfgstore-agent, or correct the path";
        let message = format!(
            "no server listens on {}, and {name} does not start one",
            socket.display()
        );
        return report.problem(Check::Server, message, remedy);
    }
    if !options.autostart {
        let remedy = match options.address {
            Address::Embedded => format!("start its service, or run `cfgstored --data-dir {}`", quoted(dir)),
            _ => "allow it to start an agent, or give it the socket of the service cfgstore-agent".to_owned(),
        };
        return report.problem(
            Check::Server,
            format!("{absent}, and {name} does not start one"),
            &remedy,
        );
    }

    // The server needs to write to its data directory, or to create it.
    let dir = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let existing = dir.ancestors().find(|dir| dir.exists()).unwrap_or(&dir);
    if let Err(error) = access(existing, Access::WRITE_OK | Access::EXEC_OK) {
        let remedy = remedy_for_unwritable(program, options, &dir, existing);
        let message = format!(
            "{absent}, and {name} cannot write to {} to start one: {error}",
            existing.display()
        );
        return report.problem(Check::Permissions, message, &remedy);
    }

    // The application would start a store that is private to this host, although a cluster may have been meant.
    if options.address == Address::Embedded
        && !program.is_cfgctl()
        && options.require_endpoints.warns(paths.data_dir())
    {
        let message = format!(
            "the first call starts a store in {}: {}",
            dir.display(),
            RequireEndpoints::WARNING
        );
        report.warning(Check::Store, message, RequireEndpoints::REMEDY);
    }
    match find_binary(options.cfgstored.as_deref()) {
        Ok(_) => examine_last_start(&absent, paths, report),
        Err(error) => report.problem(
            Check::Server,
            format!("{name}: {}", error.message),
            "install cfgstored",
        ),
    }
}

/// Says how to let the program start a server in `dir`, whose nearest `existing` ancestor it cannot write to.
fn remedy_for_unwritable(program: &StoreProgram, options: &Options, dir: &Path, existing: &Path) -> String {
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

    if service::is_left_disabled(&HostPaths::new(wanted)) {
        service::ENABLE.to_owned()
    } else if !is_fixed_by_root(wanted) {
        // Another user could redirect this path, so root gets no command to run on it.
        format!("start the server as the directory's owner, or let the user {user} write to it")
    } else if existing == dir {
        format!(
            "start the server as the directory's owner, or run `chown -R {user}: {}` as root",
            quoted(dir)
        )
    } else {
        format!("run `install -d -m 750 -o {user} {}` as root", quoted(wanted))
    }
}

/// Reports whether the next start would work, judging by the log and the lock file of the last one. `absent` begins
/// each message.
///
/// A client can start the store of a single host, but not a member of a cluster. Doctor cannot tell the two apart
/// without reading Raft's state. So it warns of any store whose last server was not started by a client.
fn examine_last_start(absent: &str, paths: &HostPaths, report: &mut Report) {
    let modified = |file: &Path| file.metadata().and_then(|found| found.modified()).ok();
    // Every server writes the lock file at its start, but only a server that a client has started writes the log file.
    // So a log that is at least as new as the lock file shows a start by a client.
    let logged = modified(&paths.log());
    let is_started_by_client = logged.is_some() && logged >= modified(&paths.lock());
    if !is_started_by_client && cfgstore_os::data_dir::role(paths.data_dir()).has_store {
        report.warning(
            Check::Server,
            format!("{absent}, and its last one was not started by a client"),
            "start its service; a client starts only the store of a single host, and no member of a cluster",
        );
    } else if let Some(error) = final_error(&paths.log())
        && is_started_by_client
    {
        report.problem(
            Check::Server,
            format!("{absent}, and the last one failed ({error})"),
            "remove that cause; the next call then tries again",
        );
    } else {
        report.ok(Check::Server, format!("{absent}; the first call starts one"));
    }
}

/// Returns the message with which the server exited, if the log ends with one.
fn final_error(log: &Path) -> Option<String> {
    let length = log.metadata().ok().filter(|found| found.is_file())?.len();
    let mut file = File::open(log).ok()?;
    let mut end = Vec::new();
    file.seek(SeekFrom::Start(length.saturating_sub(LOG_END_BYTES)))
        .ok()?;
    file.take(LOG_END_BYTES).read_to_end(&mut end).ok()?;
    let end = String::from_utf8_lossy(&end);
    Some(end.lines().last()?.strip_prefix("cfgstored: ")?.to_owned())
}
