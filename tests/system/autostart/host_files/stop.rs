//! `cfgctl stop`, and the warning of `cfgctl status` about an outdated server.

use std::fs;
use std::process::Command;

use cfgstore_tests::{Host, Process, free_port};

use super::{agent, pid_in, put};

#[test]
fn an_upgrade_is_reported_until_the_server_is_stopped() {
    let host = Host::new();
    assert!(host.cfgctl(&["stop"]).starts_with("no server runs"));
    assert!(!host.data_dir().exists());
    put(&host, "k", "1");
    let is_outdated = || {
        host.cfgctl(&["--timeout=60", "status"])
            .contains("older than its file")
    };
    assert!(!is_outdated());

    let pid = pid_in(&host.data_dir());
    fs::copy(host.built("cfgstored"), host.path("new")).unwrap();
    fs::rename(host.path("cfgstored"), host.path("old")).unwrap();
    fs::rename(host.path("new"), host.path("cfgstored")).unwrap();
    assert!(is_outdated());
    fs::remove_file(host.path("old")).unwrap();
    assert!(is_outdated());

    assert!(
        host.cfgctl(&["stop"])
            .starts_with(&format!("stopped process {pid} "))
    );
    assert!(fs::read_link(format!("/proc/{pid}/exe")).is_err());
    assert_eq!(host.cfgctl(&["--timeout=60", "get", "k"]), "1\n");
    assert!(!is_outdated());
}

#[test]
fn only_the_server_that_holds_the_lock_is_signalled() {
    let host = Host::new();
    let bystander = Process::spawn(Command::new("sleep").arg("600"));
    let lock = host.data_dir().join("lock");
    let server = host.cfgstored(&[]);
    fs::write(&lock, bystander.pid().to_string()).unwrap();
    assert!(host.cfgctl(&["stop"]).starts_with("stopped"));
    assert!(server.wait().success());
    assert!(host.cfgctl(&["stop"]).starts_with("no server runs"));

    let application = Process::spawn(
        Command::new("flock")
            .arg(&lock)
            .args(["-c", "echo locked; sleep 600"]),
    );
    application.line_with("locked");
    let mut stop = Command::new(host.path("cfgctl"));
    let refused = stop
        .args(["stop", "--data-dir"])
        .arg(host.data_dir())
        .output()
        .unwrap();
    assert_eq!(refused.status.code(), Some(2), "{refused:?}");
    assert!(!bystander.has_exited() && !application.has_exited());
}

#[test]
fn endpoints_select_the_agent() {
    let host = Host::new();
    let upstream = Host::new();
    let by_default_socket = agent(&host, &upstream);
    upstream.cfgctl(&["stop", "--endpoints", &host.socket_url()]);
    assert!(by_default_socket.wait().success());
    assert_eq!(upstream.servers().len(), 1);

    let url = format!("http://127.0.0.1:{}", free_port());
    let socket = host.path("custom.sock");
    host.remove_mirrors();
    fs::remove_dir_all(host.data_dir()).unwrap();
    let member = host.cfgstored(&["--listen-client-urls", &url, "--socket", socket.to_str().unwrap()]);
    let start_agent = || {
        upstream.cfgctl(&[
            "--timeout=60",
            "--endpoints",
            &format!("agent:{url}"),
            "put",
            "k",
            "1",
        ])
    };
    start_agent();
    assert_eq!(upstream.servers().len(), 2);
    upstream.cfgctl(&["stop", "--endpoints", &url]);
    assert_eq!(upstream.servers(), [pid_in(&upstream.data_dir())]);
    start_agent();
    upstream.cfgctl(&["stop", "--all"]);
    assert!(upstream.servers().is_empty());

    upstream.cfgctl(&[
        "--timeout=60",
        "stop",
        "--endpoints",
        &format!("unix://{}", socket.display()),
    ]);
    assert!(member.wait().success());
}
