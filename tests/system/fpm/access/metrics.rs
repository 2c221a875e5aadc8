//! The processes of one rule cannot affect the metrics of another.

use cfgstore_tests::{Fpm, FpmOptions, etcdctl_command, wait_until};

use super::*;
use crate::fpm::metrics::{await_samples, samples};

#[test]
fn a_hostile_worker_affects_only_its_own_rule() {
    let host = host_with(0o750);
    let _server = start(
        &host,
        "--bcrypt-cost=4 --local-access=user:daemon=daemon --local-access=user:bin=bin",
    );
    populate(|| etcdctl_command(&host.socket_url()));
    let options = FpmOptions {
        workers: 1,
        other_pools: vec!["daemon".into(), "bin".into()],
        ..FpmOptions::default()
    };
    let fpm = Fpm::start(&host, &options);
    let code =
        "<?php $c = new Cfgstore\\Client(); $c->revision(); echo $c->status()->mirrorDir, '/workers.1';";
    std::fs::write(host.path("fpm/scripts/page.php"), code).unwrap();
    let request = |pool: &str| fpm.get(&format!("/page.php?pool={pool}")).body;
    let [own, other, main] = ["daemon", "bin", ""].map(request);
    for pool in ["daemon/daemon", "bin/bin", "app"] {
        await_samples(&host, pool, &["processes 1", "requests_total 1"]);
    }
    let victims = || ["bin/bin", "app"].map(|pool| samples(&host, pool));
    let before = victims();

    let attack = |code: &str| succeed(&mut php(&host, DAEMON, code));
    for (page, expected) in [(&own, "1"), (&other, ""), (&main, "")] {
        assert_eq!(
            attack(&format!("echo @fopen('{page}', 'r') || @fopen('{page}', 'c')")),
            expected
        );
    }
    let forge = r#"for ($n = 0; $n < 1024; $n++) {
        $pool = ['bin', 'bin/bin', 'app', '"} 1'][$n] ?? "pool$n";
        fwrite($f, random_bytes(8) . str_pad($pool, 32, "\0") . str_repeat("\xff", 472));
    }"#;
    let damages = [
        "ftruncate($f, 0)",
        "ftruncate($f, 1 << 40)",
        "fwrite($f, random_bytes(1 << 20))",
        forge,
        forge,
    ];
    for damage in damages {
        attack(&format!("$f = fopen('{own}', 'r+'); {damage}"));
        assert_eq!(victims(), before, "{damage}");
    }
    let page = host.cfgctl(&["metrics"]);
    assert_eq!(
        page.matches("cfgstore_php_requests_total{pool=\"daemon/").count(),
        16 + 1
    );
    assert!(page.contains("daemon/other"));

    request("bin");
    await_samples(&host, "bin/bin", &["requests_total 2"]);
    wait_until("the damaged pool to count again", || {
        request("daemon");
        samples(&host, "daemon/daemon").contains(&"processes 1".to_owned())
    });
}
