//! Files that are removed, moved or replaced while the server runs.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::process::Command;

use cfgstore_client::{LockOptions, PutOptions};
use cfgstore_tests::{Host, all_threads_in_state, succeed, wait_until};

use super::{READ, agent, pid_in, put, wait_for_exit};

fn shell(host: &Host, script: &str) -> String {
    succeed(
        Command::new("sh")
            .args(["-ec", script])
            .current_dir(host.path("")),
    )
}

#[test]
fn a_server_that_loses_its_log_acknowledges_nothing_and_exits() {
    for change in [
        "rm -r store",
        "mv store moved",
        "mv store moved; cp -a moved store",
        "rm -r store/wal",
        "for log in store/wal/*.wal; do cp $log copy; mv copy $log; done",
    ] {
        let host = Host::new();
        let server = host.cfgstored(&[]);
        let options = cfgstore_client::Options {
            call_timeout: std::time::Duration::from_secs(1),
            ..host.client().options().clone()
        };
        let client = cfgstore_client::blocking::Client::new(options, host.client().mode()).unwrap();
        wait_until("a write succeeds", || {
            client.put("k", "1", &PutOptions::default()).is_ok()
        });
        shell(&host, change);
        assert!(client.put("k", "2", &PutOptions::default()).is_err(), "{change}");
        assert_eq!(server.wait().code(), Some(1), "{change}");
        let log = fs::read_to_string(host.path("cfgstored.err")).unwrap();
        assert!(
            log.contains("was removed, moved or replaced while"),
            "{change}: {log}"
        );
    }
}

#[test]
fn a_server_that_loses_its_lock_file_exits_and_keeps_its_data() {
    let host = Host::new();
    put(&host, "k", "1");
    let first = pid_in(&host.data_dir());
    shell(&host, "rm store/lock");
    wait_for_exit(&host, first);
    assert_eq!(host.php_code(READ), "1");
}

#[test]
fn a_paused_server_without_its_lock_file_gets_no_successor_in_its_log() {
    let host = Host::new();
    let first = host.cfgstored(&[]);
    put(&host, "k", "1");
    first.signal(libc::SIGSTOP);
    wait_until("the server is paused", || all_threads_in_state(first.pid(), 'T'));
    shell(&host, "rm store/lock store/cfgstore.sock");
    let second = cfgstore_tests::Process::spawn(&mut host.cfgstored_command());
    assert!(!second.wait().success());
    first.signal(libc::SIGCONT);
    assert_eq!(first.wait().code(), Some(1));
    let log = fs::read_to_string(host.path("cfgstored.err")).unwrap();
    assert!(log.contains("whose lock file was removed"), "{log}");
    assert_eq!(host.php_code(READ), "1");
}

#[test]
fn a_displaced_server_ends_its_locks_and_leaves_its_successor_alone() {
    let host = Host::new();
    let first = host.cfgstored(&[]);
    put(&host, "k", "1");
    let options = LockOptions {
        ttl: std::time::Duration::from_secs(3600),
        ..LockOptions::default()
    };
    let mut lock = host.client().lock("job", &options).unwrap();
    let first_mirror = fs::read_link(host.data_dir().join("mirror")).unwrap();

    // The first server notices nothing until the second one has come and been paused.
    first.signal(libc::SIGSTOP);
    wait_until("the server is paused", || all_threads_in_state(first.pid(), 'T'));
    shell(&host, "rm -r store");
    let second = host.cfgstored(&[]);
    put(&host, "k", "2");
    second.signal(libc::SIGSTOP);
    wait_until("the server is paused", || all_threads_in_state(second.pid(), 'T'));
    let files = || shell(&host, "find store -printf '%p %i %s %T@\\n' | sort");
    let before = files();
    first.signal(libc::SIGCONT);

    wait_until("the lock is lost", || !lock.is_held());
    let lost = lock.check().unwrap_err();
    assert!(lost.message.contains("was removed, moved or replaced"), "{lost}");
    assert_eq!(first.wait().code(), Some(1));
    assert_eq!(files(), before);
    assert!(!first_mirror.exists());
    second.signal(libc::SIGCONT);
    assert_eq!(host.php_code(READ), "2");
}

#[test]
fn an_agent_exits_when_its_directory_is_removed() {
    let host = Host::new();
    let upstream = Host::new();
    let agent = agent(&host, &upstream);
    shell(&host, "mv store moved; mkdir store");
    assert_eq!(agent.wait().code(), Some(1));
    assert_eq!(shell(&host, "ls -A store"), "");
}

#[test]
fn removed_sockets_are_bound_again_with_their_permissions() {
    let host = Host::new();
    let metrics = host.path("metrics.sock");
    let flag = format!("--listen-metrics-urls=unix://{}", metrics.display());
    let server = host.cfgstored(&[&flag, "--local-access=user:bin=bin"]);
    shell(&host, "rm store/cfgstore.sock; mv metrics.sock moved.sock");
    put(&host, "k", "1");
    assert_eq!(host.servers(), [server.pid()]);
    wait_until("the socket for metrics is back", || {
        UnixStream::connect(&metrics).is_ok()
    });
    assert_eq!(metrics.metadata().unwrap().permissions().mode() & 0o777, 0o666);
    shell(
        &host,
        "setpriv --reuid bin --regid bin --clear-groups test -w store/cfgstore.sock",
    );

    // The socket of another program stays, also at the shutdown.
    let _other = UnixListener::bind(host.path("other.sock")).unwrap();
    let inode = host.path("other.sock").metadata().unwrap().ino();
    shell(&host, "mv other.sock metrics.sock");
    let log = || fs::read_to_string(host.path("cfgstored.err")).unwrap();
    wait_until("the server has tried", || log().contains("cannot be bound"));
    server.signal(libc::SIGTERM);
    assert!(server.wait().success());
    assert_eq!(metrics.metadata().unwrap().ino(), inode);
    assert!(!host.socket().exists());
}

#[test]
fn the_log_file_is_reopened() {
    let host = Host::new();
    put(&host, "k", "1");
    let log = || fs::read_to_string(host.data_dir().join("cfgstored.log")).unwrap_or_default();
    for change in [
        "rm cfgstored.log",
        "mv cfgstored.log rotated; touch cfgstored.log",
    ] {
        shell(&host, &format!("cd store; {change}"));
        wait_until("the log continues", || log().contains("continues here"));
    }
}

#[test]
fn a_mirror_that_loses_files_is_replaced() {
    let host = Host::new();
    put(&host, "k", "1");
    let link = host.data_dir().join("mirror");
    let inode = || link.join("control").metadata().map(|page| page.ino()).ok();
    for change in ["rm store/mirror/*.snap", "rm store/mirror"] {
        assert_eq!(host.php_code(READ), "1");
        let before = inode();
        shell(&host, change);
        wait_until("there is a new mirror", || inode().is_some() && inode() != before);
    }
    assert_eq!(host.php_code(READ), "1");
}

#[test]
fn php_waits_for_the_successor_of_a_removed_mirror() {
    let host = Host::new();
    put(&host, "k", "1");
    let remove = format!("exec('rm -r $(readlink {}/mirror)');", host.data_dir().display());
    assert_eq!(host.php_code(&format!("{remove} {READ}")), "1");
}

#[test]
fn php_names_the_remedy_for_a_mirror_in_another_container() {
    let host = Host::new();
    put(&host, "k", "1");
    let message = succeed(
        Command::new("unshare")
            .args([
                "--mount",
                "sh",
                "-c",
                "mount -t tmpfs shm /dev/shm && exec \"$@\"",
                "-",
                "php",
            ])
            .args(host.php_settings())
            .args(["-r", READ]),
    );
    assert!(
        message.contains("is running") && message.contains("cfgstore.mirror_dir"),
        "{message}"
    );
}

#[test]
fn no_empty_member_starts_above_a_restored_one() {
    let host = Host::new();
    let source = Host::new();
    put(&source, "k", "1");
    let backup = host.path("backup.db");
    let below = host.create_dir("store", 0o700).join("m1");
    let backup = backup.to_str().unwrap();
    let below = below.to_str().unwrap();
    source.cfgctl(&["--timeout=60", "snapshot", "save", backup]);
    source.cfgctl(&["snapshot", "restore", backup, "--data-dir", below]);

    let refused = cfgstore_tests::Process::spawn(&mut host.cfgstored_command());
    assert_eq!(refused.line(), None);
    assert_eq!(refused.wait().code(), Some(1));
    let log = fs::read_to_string(host.path("cfgstored.err")).unwrap();
    assert!(log.contains(below), "{log}");
    assert_eq!(shell(&host, "ls -A store"), "m1\n");
    shell(&host, "mv store/m1/* store");
    assert_eq!(host.php_code(READ), "1");
}
