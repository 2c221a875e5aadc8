//! Who may read and write what on a host: rules, agents with a user, and the withdrawal of permissions.

mod agents;
mod faults;
mod metrics;
mod mistakes;
mod pools;

use std::os::unix::process::CommandExt;
use std::process::Command;

use cfgstore_tests::{Host, Process, succeed};

/// Debian's users. All processes have the group `www-data`, so the group protects nothing.
const DAEMON: u32 = 1;
const BIN: u32 = 2;
const SYS: u32 = 3;
pub const WWW_DATA: u32 = 33;

const DENIED: &str = "AccessDeniedException";

/// Runs `etcdctl` commands, which are separated by commas.
fn administer(etcdctl: impl Fn() -> Command, commands: &str) {
    for command in commands.split(',') {
        succeed(etcdctl().args(command.split_whitespace()));
    }
}

/// Creates the roles `daemon` and `bin`, each with a prefix and a secret, and the user `web` with both roles.
fn populate(etcdctl: impl Fn() -> Command) {
    succeed(etcdctl().args(["user", "add", "web:password of web"]));
    administer(
        &etcdctl,
        "user add root:root, user grant-role root root, put other 1",
    );
    for name in ["daemon", "bin"] {
        let role = format!("role add {name}, role grant-permission {name} --prefix readwrite {name}/");
        administer(&etcdctl, &format!("{role}, user grant-role web {name}"));
        succeed(etcdctl().args(["put", &format!("{name}/secret"), &format!("\"secret of {name}\"")]));
    }
}

/// Builds a command that runs PHP code as `uid` with a client `$c`. It prints the class of an exception.
fn php(host: &Host, uid: u32, code: &str) -> Command {
    let mut command = host.php();
    command.arg("-dcfgstore.timeout=60").arg("-r").arg(format!(
        "posix_initgroups('www-data', {WWW_DATA}); posix_setgid({WWW_DATA}); posix_setuid({uid});
         try {{ $c = new Cfgstore\\Client(); {code}; }}
         catch (Exception $e) {{ echo (new ReflectionClass($e))->getShortName(); error_log($e->getMessage()); }}"
    ));
    command
}

fn read(host: &Host, uid: u32, key: &str) -> String {
    succeed(&mut php(host, uid, &format!("echo $c->get('{key}')")))
}

/// Starts a process that reads a cached value of a pinned view until that fails.
fn pinned_reader(host: &Host, uid: u32, key: &str) -> Process {
    let code =
        format!("$c->pin(); $c->get('{key}'); echo \"reading\\n\"; while ($c->get('{key}')) usleep(1000)");
    let reader = Process::spawn(&mut php(host, uid, &code));
    reader.line_with("reading");
    reader
}

/// Creates a host whose data directory has `mode` and belongs to `www-data`.
fn host_with(mode: u32) -> Host {
    let host = Host::new();
    std::os::unix::fs::chown(host.create_dir("store", mode), Some(WWW_DATA), Some(WWW_DATA)).unwrap();
    std::fs::write(host.path("password"), "password of web").unwrap();
    host
}

fn start(host: &Host, flags: &str) -> Process {
    let mut command = host.cfgstored_command();
    command.uid(WWW_DATA).gid(WWW_DATA).current_dir(host.path(""));
    host.start_cfgstored(command.args(flags.split_whitespace()))
}

fn stop(server: Process) {
    server.signal(libc::SIGTERM);
    assert!(server.wait().success());
}

/// Returns whether a file in or behind the data directory contains `text`.
fn is_on_host(host: &Host, text: &str) -> bool {
    Command::new("grep")
        .args(["-Rqs", "--devices=skip", text])
        .arg(host.data_dir())
        .status()
        .unwrap()
        .success()
}
