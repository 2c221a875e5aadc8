//! Rules separate the users of one host.

use cfgstore_tests::{Cluster, Fpm, FpmOptions, Kind, etcdctl_command, wait_until};

use super::*;

const RULES: &str = "--local-access=user:daemon=daemon --local-access=pool:bin@bin=bin";

fn start_pools(host: &Host) -> Fpm {
    let settings = [
        "cfgstore.timeout=60",
        "display_errors=1",
        "opcache.enable=1",
        "opcache.preload_user=root",
        &format!(
            "opcache.preload={}",
            host.path("fpm/scripts/preload.php").display()
        ),
    ];
    let options = FpmOptions {
        workers: 1,
        other_pools: vec!["daemon".into(), "bin".into()],
        settings: settings.map(str::to_owned).into(),
        ..FpmOptions::default()
    };
    let fpm = Fpm::start(host, &options);
    let preloaded = std::fs::read_to_string(host.path("preload.output")).unwrap();
    assert!(
        preloaded.contains("all pools inherit what it reads"),
        "{preloaded}"
    );
    fpm
}

/// Reads `bin/secret` with a hand-made gRPC call, and returns the response's headers and body.
fn forged_read(host: &Host, uid: u32, header: &str) -> String {
    std::fs::write(host.path("request"), b"\0\0\0\0\x0c\x0a\x0abin/secret").unwrap();
    let mut curl = Command::new("curl");
    curl.uid(uid).gid(WWW_DATA).current_dir(host.path(""));
    curl.args([
        "-qsi",
        "--http2-prior-knowledge",
        "--unix-socket",
        "store/cfgstore.sock",
        "--data-binary",
        "@request",
    ]);
    curl.args([
        "-H",
        "content-type: application/grpc",
        "-H",
        header,
        "http://localhost/etcdserverpb.KV/Range",
    ]);
    String::from_utf8_lossy(&curl.output().unwrap().stdout).into_owned()
}

fn assert_recipes_are_separated(host: &Host) {
    let all =
        "$c->putJob('daemon/r', 1); $c->takeJob('daemon/r')->complete(); $c->takeJob('daemon/r', wait: 0.1);
        $c->readLock('daemon/r')->release(); $c->semaphore('daemon/s', 1)->release();
        $c->doubleBarrier('daemon/r', 1)->leave();
        echo $c->leaderLatch('daemon/r')->awaitLeadership(60)->isHeld()";
    assert_eq!(succeed(&mut php(host, DAEMON, all)), "1");
    for call in ["$c->putJob('daemon/r', 1)", "$c->takeJob('daemon/r', wait: 1)"] {
        assert_eq!(succeed(&mut php(host, BIN, call)), DENIED);
    }
}

fn assert_separated(host: &Host, fpm: &Fpm) {
    assert_recipes_are_separated(host);
    for layers in ["'daemon/', 'bin/'", "'bin/', 'daemon/'"] {
        for read in ["get('secret')", "get('missing.path', 1)", "all()"] {
            let code = format!("(new Cfgstore\\Client(layers: [{layers}]))->{read}");
            assert_eq!(succeed(&mut php(host, DAEMON, &code)), DENIED, "{code}");
        }
    }
    for (own, other) in [("daemon", "bin"), ("bin", "daemon")] {
        let mut find = Command::new("find");
        find.arg("-L").arg(host.data_dir());
        for pid in [fpm.workers(), host.servers(), vec![fpm.master().pid()]].concat() {
            find.args(["cmdline", "environ", "fd", "map_files"].map(|name| format!("/proc/{pid}/{name}")));
        }
        let files = find
            .args([
                "-maxdepth",
                "3",
                "-type",
                "f",
                "(",
                "!",
                "-path",
                "*/map_files/*",
                "-o",
                "-size",
                "-300k",
                ")",
            ])
            .output()
            .unwrap();
        std::fs::write(host.path("fpm/scripts/files"), files.stdout).unwrap();
        assert_eq!(
            fpm.get(&format!("/snoop.php?pool={own}&other={other}")).body,
            "done"
        );
    }
    for uid in [BIN, SYS] {
        assert_eq!(read(host, uid, "bin/secret"), DENIED, "no rule applies");
        assert_eq!(succeed(&mut php(host, uid, "$c->put('bin/new', 1)")), DENIED);
    }
    assert!(forged_read(host, 0, "unused: 1").contains("secret of bin"));
    for header in [
        "cfgstore-roles: bin",
        "token: none",
        "token;",
        "authorization: none",
    ] {
        for uid in [DAEMON, SYS] {
            let response = forged_read(host, uid, header);
            assert!(!response.contains("secret of"), "{uid}, {header}: {response}");
        }
    }
}

/// Revokes a permission of the role `daemon` and grants it again.
fn assert_withdrawal(host: &Host, etcdctl: impl Fn() -> Command) {
    let reader = pinned_reader(host, DAEMON, "daemon/secret");
    let watch = "foreach ($c->watch('daemon/', null, 1) as $change) echo \"watching\\n\"";
    let watcher = Process::spawn(&mut php(host, DAEMON, watch));
    watcher.line_with("watching");
    let view = "$v = $c->view(); echo \"viewing\\n\"; while ($v->get('daemon/secret')) usleep(1000)";
    let viewer = Process::spawn(&mut php(host, DAEMON, view));
    viewer.line_with("viewing");
    administer(&etcdctl, "role revoke-permission daemon --prefix daemon/");
    reader.line_with(DENIED);
    watcher.line_with(DENIED);
    viewer.line_with(DENIED);
    administer(&etcdctl, "role grant-permission daemon read daemon/secret");
    wait_until("the new permission", || {
        read(host, DAEMON, "daemon/secret") == "secret of daemon"
    });
}

#[test]
fn an_embedded_store_separates_two_pools() {
    let host = host_with(0o750);
    let server = start(&host, &format!("--bcrypt-cost=4 {RULES}"));
    assert_eq!(
        read(&host, DAEMON, "daemon/secret"),
        DENIED,
        "the role does not exist yet"
    );
    let etcdctl = || etcdctl_command(&host.socket_url());
    populate(etcdctl);
    let fpm = start_pools(&host);
    assert_separated(&host, &fpm);
    administer(etcdctl, "auth enable");
    assert_separated(&host, &fpm);
    assert_withdrawal(&host, etcdctl);

    let reader = pinned_reader(&host, DAEMON, "daemon/secret");
    stop(server);
    assert_eq!(read(&host, DAEMON, "daemon/secret"), "secret of daemon");
    let _server = start(&host, "--local-access=group:www-data=bin");
    reader.line_with("Exception");
    assert_eq!(read(&host, DAEMON, "daemon/secret"), DENIED);
    assert_eq!(
        succeed(&mut php(
            &host,
            SYS,
            "$c->put('bin/new', 7); echo $c->get('bin/new')"
        )),
        "7"
    );
}

#[test]
fn an_agent_separates_two_pools() {
    let mut cluster = Cluster::with_flags(1, Kind::Cfgstored, &["--bcrypt-cost=4"]);
    populate(|| cluster.etcdctl_command());
    let host = host_with(0o700);
    let flags = format!(
        "--endpoints={} --user=web --password-file=password {RULES}",
        cluster.endpoints()[0]
    );
    let agent = start(&host, &flags);
    wait_until("the first copy", || {
        read(&host, DAEMON, "daemon/secret") == "secret of daemon"
    });
    let fpm = start_pools(&host);
    assert_separated(&host, &fpm);
    cluster.etcdctl(&["auth", "enable"]);
    wait_until("the agent's own permissions", || {
        read(&host, 0, "other") == DENIED
    });
    assert_separated(&host, &fpm);
    assert_withdrawal(&host, || agents::as_root(&cluster));

    // After a reboot without members, the last copy is divided by the last known rights.
    stop(agent);
    cluster.kill(0);
    host.remove_mirrors();
    let _agent = start(&host, &flags);
    assert_eq!(read(&host, DAEMON, "daemon/secret"), "secret of daemon");
    assert_eq!(read(&host, DAEMON, "daemon/new"), DENIED);
    assert_eq!(read(&host, DAEMON, "bin/secret"), DENIED);
}

#[test]
fn enabling_authentication_excludes_the_group_of_a_member() {
    let host = host_with(0o750);
    let _server = start(&host, "--bcrypt-cost=4");
    let etcdctl = || etcdctl_command(&host.socket_url());
    populate(etcdctl);
    let reader = pinned_reader(&host, SYS, "other");
    administer(etcdctl, "auth enable");
    reader.line_with(DENIED);
    assert!(!forged_read(&host, SYS, "unused: 1").contains("secret of"));
    assert_eq!(read(&host, WWW_DATA, "other"), "1");
    administer(etcdctl, "auth disable");
    wait_until("the group to read again", || read(&host, SYS, "other") == "1");
}
