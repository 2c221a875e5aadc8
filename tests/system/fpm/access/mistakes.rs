//! What users see after common mistakes in the security settings.

use std::process::Command;

use cfgstore_tests::{
    Authority, ClientCertificates, Cluster, Host, Kind, Process, etcdctl_command, succeed, wait_until,
};

use super::{BIN, DENIED, WWW_DATA, administer, host_with, php, populate, start};

const LAST_ERROR: &str = "echo $c->status()->lastError";

fn cfgctl(host: &Host, line: &str) -> Command {
    let mut command = Command::new(host.path("cfgctl"));
    command
        .env("CFGSTORE_DATA_DIR", host.data_dir())
        .arg("--timeout=60")
        .args(line.split(' '));
    command
}

fn stderr(command: &mut Command) -> String {
    String::from_utf8(command.output().unwrap().stderr).unwrap()
}

#[track_caller]
fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}

#[test]
fn a_private_agent_follows_its_password_file() {
    let host = host_with(0o700);
    let _server = start(&host, "--bcrypt-cost=4");
    let etcdctl = || etcdctl_command(&host.socket_url());
    populate(etcdctl);
    administer(etcdctl, "auth enable");
    let web = |code| {
        let mut command = php(&host, WWW_DATA, code);
        command
            .env("CFGSTORE_USER", "web")
            .env("CFGSTORE_PASSWORD_FILE", host.path("password"));
        command
    };
    let change_password = |file| {
        std::fs::write(host.path(file), format!("new {file}\n")).unwrap();
        succeed(cfgctl(&host, "user passwd web").stdin(std::fs::File::open(host.path(file)).unwrap()));
    };
    let get = "$c->put('bin/n', 1); $c->get('bin/n'); echo 'agent ', $c->status()->agentPid";
    let agent = succeed(&mut web(get));
    assert_has(&agent, "agent ");
    change_password("password");
    assert_eq!(succeed(&mut web(get)), agent);
    assert_eq!(succeed(&mut web("$c->put('other', 1)")), DENIED);

    administer(etcdctl, "user revoke-role web bin, user revoke-role web daemon");
    wait_until("the reason", || {
        succeed(&mut web(LAST_ERROR)).contains("grant it a role")
    });

    change_password("elsewhere");
    wait_until("the agent to exit", || host.servers().len() == 1);
    let message = stderr(&mut web("$c->get('bin/n')"));
    assert_has(&message, "invalid user ID or password");
    assert_eq!(message.lines().count(), 1, "{message}");
}

#[test]
fn refusals_and_risky_commands_are_explained() {
    let host = host_with(0o700);
    let _server = start(&host, "--bcrypt-cost=4 --local-access=user:bin=bin");
    assert_has(
        &succeed(&mut php(&host, BIN, LAST_ERROR)),
        "\"bin\" is unavailable",
    );
    populate(|| etcdctl_command(&host.socket_url()));
    let run = |line: &str| stderr(&mut cfgctl(&host, line));
    assert_has(&run("auth enable"), "keep all rights");

    let mail = "notify set m --prefix a --smtp smtp://localhost:25 --from a@b.c --to a@b.c";
    assert_has(
        &run(&format!("{mail} --user root:root")),
        "no login for the mail server",
    );
    assert!(!run(mail).contains("warning"));

    run("user add guest:g");
    for line in [
        "get k0",
        "put k1 1",
        "del k2",
        "put k3 1 --if-absent",
        "lock k4 -- true",
    ] {
        run(&format!("--user guest:g {line}"));
    }
    let log = std::fs::read_to_string(host.path("cfgstored.err")).unwrap();
    for index in 0..5 {
        assert_has(&log, &format!("k{index}\" result=\"permission denied"));
    }
}

#[test]
fn only_the_owner_starts_a_store() {
    let host = host_with(0o750);
    assert_has(
        &stderr(&mut php(&host, BIN, "$c->put('a', 1)")),
        "must run as a service",
    );
    succeed(&mut cfgctl(&host, "put a 1"));
    host.end_servers(libc::SIGTERM);
    assert!(!Process::spawn(&mut host.cfgstored_command()).wait().success());
    assert_has(
        &std::fs::read_to_string(host.path("cfgstored.err")).unwrap(),
        "run cfgstored as that user",
    );
}

#[test]
fn a_private_agent_avoids_the_default_directory_of_another_user() {
    let host = Host::new();
    let script = "mount -t tmpfs -o mode=755 none /var/lib; install -d -o www-data /var/lib/cfgstore
                  ./cfgctl --endpoints agent:localhost:1 --user a:b --no-start --timeout 1 get a";
    let mut shell = Command::new("unshare");
    shell.args(["-m", "sh", "-ec", script]).current_dir(host.path(""));
    shell
        .env_remove("CFGSTORE_DATA_DIR")
        .env("XDG_DATA_HOME", host.path("own"));
    assert_has(&stderr(&mut shell), "own/cfgstore/agents-0/");
}

#[test]
fn wrong_tls_settings_cause_tls_errors() {
    let cluster = Cluster::with_tls(
        1,
        Kind::Cfgstored,
        Authority::new(),
        ClientCertificates::Ignored,
        &[],
    );
    let (host, url) = (Host::new(), cluster.member(0).client_url());
    let plain = url.replace("https:", "http:");
    let put = cfgctl(&host, &format!("--endpoints {plain} put a 1"))
        .output()
        .unwrap();
    assert_has(&String::from_utf8_lossy(&put.stderr), "use https://");
    assert_eq!(put.status.code(), Some(5));

    let get = |url: &str, more: &str| {
        let code = format!("(new Cfgstore\\Client(null, '{url}', 1, {more}))->get('a')");
        wait_until(&code, || succeed(&mut php(&host, 0, &code)) == "TlsException");
    };
    get(&plain, "");
    get(url, "");
    get(url, "certFile: '/missing.crt', keyFile: '/missing.key'");
}

#[test]
fn an_unused_agent_that_reaches_no_member_exits() {
    let host = Host::new();
    host.cfgstored(&["--endpoints=127.0.0.1:1", "--give-up-after=100ms"])
        .wait();
    assert_has(
        &std::fs::read_to_string(host.path("cfgstored.err")).unwrap(),
        "no member was ever reached",
    );
}
