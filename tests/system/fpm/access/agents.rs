//! An agent mirrors exactly what its user may read.

use cfgstore_tests::{Authority, ClientCertificates, Cluster, Kind, etcdctl_command, wait_until};

use super::*;

pub fn as_root(cluster: &Cluster) -> Command {
    let mut command = cluster.etcdctl_command();
    command.arg("--user=root:root");
    command
}

#[test]
fn an_agent_follows_its_ranges_and_forgets_withdrawn_ones() {
    for kind in [Kind::Cfgstored, Kind::Etcd] {
        let cluster = Cluster::with_flags(1, kind, &["--bcrypt-cost=4"]);
        populate(|| cluster.etcdctl_command());
        administer(
            || cluster.etcdctl_command(),
            "role grant-permission bin write inbox, auth enable",
        );
        let host = host_with(0o700);
        let flags = format!(
            "--endpoints={} --user=web --password-file=password --local-access=user:bin=bin",
            cluster.endpoints()[0]
        );
        let agent = start(&host, &flags);
        assert_eq!(read(&host, 0, "other"), DENIED);

        // A read also waits for the revision of a write that the agent cannot watch.
        let writes = "for ($i = 0; $i < 20; $i++) {
            $c->transaction()->put('bin/n', $i)->put('daemon/n', $i)->commit();
            $c->put('inbox', $i);
            if ([$c->get('bin/n'), $c->get('daemon/n')] !== [$i, $i]) echo 'torn';
        }";
        let output = succeed(&mut php(&host, 0, writes));
        // etcd 3.4 may report progress too early, which the agent corrects afterwards.
        assert!(
            output.is_empty() || (kind == Kind::Etcd && !output.contains("Exception")),
            "{output}"
        );
        wait_until("the last write", || read(&host, 0, "daemon/n") == "19");
        if kind == Kind::Etcd {
            assert_eq!(read(&host, BIN, "bin/secret"), DENIED, "etcd cannot narrow calls");
            assert_eq!(succeed(&mut php(&host, BIN, "$c->put('bin/n', 1)")), DENIED);
        }

        // Stopping saves the last copy.
        stop(agent);
        let _agent = start(&host, &flags);
        for (name, withdrawal) in [
            ("daemon", "user revoke-role web daemon"),
            ("bin", "user delete web"),
        ] {
            let reader = pinned_reader(&host, 0, &format!("{name}/secret"));
            let secret = format!("secret of {name}");
            wait_until("the search to find the secret", || is_on_host(&host, &secret));
            administer(|| as_root(&cluster), withdrawal);
            reader.line_with(DENIED);
            wait_until("all copies to be gone", || !is_on_host(&host, &secret));
        }
    }
}

#[test]
fn an_agent_without_a_user_loses_everything_when_authentication_is_enabled() {
    for kind in [Kind::Cfgstored, Kind::Etcd] {
        let cluster = Cluster::with_flags(1, kind, &["--bcrypt-cost=4"]);
        populate(|| cluster.etcdctl_command());
        let host = host_with(0o700);
        let _agent = start(&host, &format!("--endpoints={}", cluster.endpoints()[0]));
        let reader = pinned_reader(&host, 0, "other");
        cluster.etcdctl(&["auth", "enable"]);
        reader.line_with(DENIED);
        administer(|| as_root(&cluster), "auth disable");
        wait_until("a new copy", || read(&host, 0, "other") == "1");
    }
}

#[test]
fn an_agent_finds_the_roles_of_its_certificate_in_etcd() {
    let cluster = Cluster::with_tls(
        1,
        Kind::Etcd,
        Authority::new(),
        ClientCertificates::Required,
        &["--bcrypt-cost=4"],
    );
    populate(|| cluster.etcdctl_command());
    cluster.etcdctl(&["auth", "enable"]);
    let (host, authority) = (Host::new(), cluster.authority());
    let mut command = host.cfgstored_command();
    command.arg("--endpoints").args(cluster.endpoints());
    let _agent = host.start_cfgstored(command.args(authority.arguments(Some(&authority.client("web")))));
    assert_eq!(read(&host, 0, "bin/secret"), "secret of bin");
    assert_eq!(read(&host, 0, "other"), DENIED);
}

#[test]
fn a_client_with_a_password_reads_through_an_agent_of_its_own() {
    let host = host_with(0o700);
    let _server = start(&host, "--bcrypt-cost=4");
    let etcdctl = || etcdctl_command(&host.socket_url());
    populate(etcdctl);
    administer(etcdctl, "auth enable");
    let run = |uid, password: &str, code: &str| {
        succeed(php(&host, uid, code).envs([("CFGSTORE_USER", "web"), ("CFGSTORE_PASSWORD", password)]))
    };
    let (password, get) = ("password of web", "echo $c->get('bin/secret')");
    // The second attempt finds a running agent.
    for _ in 0..2 {
        assert_eq!(run(WWW_DATA, "wrong", get), "AuthenticationException");
        assert_eq!(run(WWW_DATA, password, get), "secret of bin");
    }
    assert_eq!(
        run(WWW_DATA, password, "$c->put('bin/n', 7); echo $c->get('bin/n')"),
        "7"
    );
    assert_eq!(run(WWW_DATA, password, "$c->get('other')"), DENIED);
    assert_eq!(
        run(0, password, get),
        DENIED,
        "root starts no such agent in another user's directory"
    );
    assert!(!is_on_host(&host, password));
    for pid in host.servers() {
        for name in ["cmdline", "environ"] {
            assert!(
                !std::fs::read_to_string(format!("/proc/{pid}/{name}"))
                    .unwrap()
                    .contains(password)
            );
        }
    }

    std::fs::write(host.path("password"), "new\n").unwrap();
    let new = std::fs::File::open(host.path("password")).unwrap();
    succeed(
        etcdctl()
            .args(["user", "passwd", "web", "--interactive=false"])
            .stdin(new),
    );
    wait_until("the agent with the old password to exit", || {
        host.servers().len() == 1
    });
    assert_eq!(run(WWW_DATA, "new", get), "secret of bin");
}
