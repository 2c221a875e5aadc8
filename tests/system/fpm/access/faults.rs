//! Restarts, rejected tokens and wrong servers neither widen the access on a host nor interrupt it.

use cfgstore_tests::{Cluster, Kind, etcdctl_command, wait_until};

use super::*;

const RULE: &str = "--local-access=user:bin=bin";
const LOGIN: [(&str, &str); 2] = [("CFGSTORE_USER", "web"), ("CFGSTORE_PASSWORD", "password of web")];

fn populated_cluster(flags: &[&str]) -> Cluster {
    let cluster = Cluster::with_flags(1, Kind::Cfgstored, &[flags, &["--bcrypt-cost=4"]].concat());
    populate(|| cluster.etcdctl_command());
    cluster
}

fn jwt_flag(host: &Host, ttl: &str) -> String {
    std::fs::write(host.path("key"), [b'k'; 64]).unwrap();
    format!(
        "--auth-token=jwt,sign-method=HS256,ttl={ttl},priv-key={}",
        host.path("key").display()
    )
}

/// Runs PHP code with a client `$c` that logs in and has a private agent.
fn with_private_agent(host: &Host, cluster: &Cluster, code: &str) -> Process {
    let code = format!(
        "$c = new Cfgstore\\Client(endpoints: '{}'); {code}",
        cluster.endpoints()[0]
    );
    Process::spawn(php(host, WWW_DATA, &code).envs(LOGIN))
}

/// Returns PHP code that prints `waiting`, and continues when the file `continue` exists.
fn pause(host: &Host) -> String {
    format!(
        "echo \"waiting\\n\"; while (!file_exists('{}')) usleep(1000)",
        host.path("continue").display()
    )
}

#[test]
fn removing_the_last_rule_is_explicit_and_admits_nobody() {
    let host = host_with(0o700);
    stop(start(&host, RULE));
    let write = "$c->put('other', 2)";
    let autostart = php(&host, WWW_DATA, write).output().unwrap();
    let error = String::from_utf8_lossy(&autostart.stderr);
    assert!(error.contains("had rules at its last start"), "{error}");

    std::fs::write(host.data_dir().join("local-access"), "").unwrap();
    let _server = start(&host, "");
    assert_eq!(succeed(&mut php(&host, BIN, write)), DENIED);
}

#[test]
fn a_reader_finds_its_rule_if_the_socket_is_outside_the_data_directory() {
    let host = host_with(0o700);
    let run = host.create_dir("run", 0o750);
    std::os::unix::fs::chown(&run, Some(WWW_DATA), Some(WWW_DATA)).unwrap();
    let socket = run.join("agent.sock").display().to_string();
    let server = start(&host, &format!("--bcrypt-cost=4 --socket={socket} {RULE}"));
    populate(|| etcdctl_command(&format!("unix://{socket}")));
    let read_at = |mirror: &std::path::Path| {
        succeed(
            php(&host, BIN, "echo $c->get('bin/secret')")
                .arg(format!("-dcfgstore.endpoints=unix://{socket}"))
                .arg(format!("-dcfgstore.mirror_dir={}", mirror.display())),
        )
    };
    let link = host.data_dir().join("mirror");
    wait_until("the agent to name the mirror", || {
        read_at(&link.canonicalize().unwrap()) == "secret of bin"
    });
    stop(server);
    assert_eq!(read_at(&link), "secret of bin");
}

#[test]
fn the_mirror_of_a_rule_does_not_go_back_after_a_crash() {
    let mut cluster = populated_cluster(&[]);
    let host = host_with(0o700);
    let flags = format!("--endpoints={} {RULE}", cluster.endpoints()[0]);
    let shell = |script| {
        succeed(
            Command::new("sh")
                .args(["-ec", script])
                .current_dir(host.path("")),
        )
    };
    // This leaves the main mirror one revision behind, as a crash between the two publishes does.
    for (value, script) in [
        ("1", "cp -a store/mirror/. old"),
        ("2", "rm store/mirror/*; cp -a old/* store/mirror/"),
    ] {
        cluster.etcdctl(&["put", "bin/n", value]);
        let agent = start(&host, &flags);
        wait_until("the copy", || read(&host, BIN, "bin/n") == value);
        stop(agent);
        shell(script);
    }
    cluster.kill(0);
    let _agent = start(&host, &flags);
    assert_eq!([0, BIN].map(|uid| read(&host, uid, "bin/n")), ["1", "2"]);
}

#[test]
fn the_refusal_of_another_cluster_leaves_the_mirror_alone() {
    let (own, host) = (populated_cluster(&[]), host_with(0o700));
    let agent = start(&host, &format!("--endpoints={}", own.endpoints()[0]));
    assert_eq!(read(&host, 0, "other"), "1");
    stop(agent);
    for kind in [Kind::Cfgstored, Kind::Etcd] {
        let other = Cluster::with_flags(1, kind, &["--bcrypt-cost=4"]);
        administer(|| other.etcdctl_command(), "user add root:root, auth enable");
        let flags = format!(
            "--endpoints={} --user=web --password-file=password",
            other.endpoints()[0]
        );
        let agent = start(&host, &flags);
        wait_until("the refusal", || {
            succeed(&mut php(&host, 0, "echo $c->status()->lastError")).contains("refuses this agent")
        });
        assert_eq!(read(&host, 0, "other"), "1");
        stop(agent);
    }
}

#[test]
fn rejected_tokens_leave_the_mirror_alone() {
    let host = host_with(0o700);
    // Each login succeeds, but its token has already expired.
    let cluster = Cluster::with_flags(1, Kind::Etcd, &["--bcrypt-cost=4", &jwt_flag(&host, "-1h")]);
    populate(|| cluster.etcdctl_command());
    let flags = format!(
        "--endpoints={} --user=web --password-file=password",
        cluster.endpoints()[0]
    );
    let _agent = start(&host, &flags);
    assert_eq!(read(&host, 0, "bin/secret"), "secret of bin");
    cluster.etcdctl(&["auth", "enable"]);
    wait_until("the rejection", || {
        succeed(&mut php(&host, 0, "echo $c->status()->lastError")).contains("invalid auth token")
    });
    assert_eq!(read(&host, 0, "bin/secret"), "secret of bin");
}

#[test]
fn a_lock_outlives_the_token_of_its_holder() {
    let host = host_with(0o700);
    let cluster = populated_cluster(&[&jwt_flag(&host, "1s")]);
    cluster.etcdctl(&["auth", "enable"]);
    // The token expires during the sleep. A release with it would leave the lock to its lease.
    let code =
        "$lock = $c->lock('bin/lock', 600); sleep(2); $lock->release(); $c->lock('bin/lock'); echo 'free'";
    assert_eq!(with_private_agent(&host, &cluster, code).line().unwrap(), "free");
}

#[test]
fn the_socket_of_another_user_receives_no_password() {
    let (cluster, host) = (populated_cluster(&[]), host_with(0o770));
    let code = format!(
        "$c->put('bin/n', 1); {}; try {{ $c->lock('bin/lock'); }} catch (Exception $e) {{ echo $e->getMessage(); }}",
        pause(&host)
    );
    let victim = with_private_agent(&host, &cluster, &code);
    victim.line_with("waiting");
    let agents = host.data_dir().join(format!("agents-{WWW_DATA}"));
    let dir = agents.read_dir().unwrap().next().unwrap().unwrap().path();
    let (agents, dir) = (agents.display(), dir.display());
    let replace = format!(
        "umask(2); rename('{agents}', '{agents}.old'); mkdir('{dir}', 0770, true);
         $socket = stream_socket_server('unix://{dir}/cfgstore.sock'); echo \"listening\\n\"; sleep(600)"
    );
    let attacker = Process::spawn(&mut php(&host, BIN, &replace));
    attacker.line_with("listening");
    std::fs::write(host.path("continue"), "").unwrap();
    victim.line_with("receives no credentials");
}
