//! The `cfgstore_php_*` metrics.

use std::os::unix::process::CommandExt;
use std::time::{Duration, Instant};

use cfgstore_tests::{
    Fpm, FpmOptions, Host, PausedRequests, Process, Remote, TIMEOUT, is_root, succeed, wait_until,
};

use crate::fpm::access::WWW_DATA;

/// Returns the samples of a pool, without the common prefix and the pool's label: `reads_total{result="hit"} 1`.
pub fn samples(host: &Host, pool: &str) -> Vec<String> {
    let label = format!("pool=\"{pool}\"");
    let page = host.cfgctl(&["metrics"]);
    page.lines()
        .filter(|line| line.contains(&label))
        .filter_map(|line| line.strip_prefix("cfgstore_php_"))
        .map(|line| line.replace(&label, "").replace(',', "").replace("{}", ""))
        .collect()
}

/// Waits for samples, because a worker counts a request after it has responded.
#[track_caller]
pub fn await_samples(host: &Host, pool: &str, expected: &[&str]) {
    let began = Instant::now();
    loop {
        let found = samples(host, pool);
        let Some(missing) = expected
            .iter()
            .find(|&line| !found.iter().any(|found| found == line))
        else {
            return;
        };
        assert!(began.elapsed() < TIMEOUT, "{missing} is not in {found:#?}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Starts a pool, and lets it start the embedded store in a directory with the given mode.
fn start(workers: usize, max_requests: usize, mode: u32) -> (Host, Fpm) {
    let host = Host::new();
    host.create_dir("store", mode);
    let settings = vec!["cfgstore.timeout=60".to_owned()];
    let fpm = Fpm::start(
        &host,
        &FpmOptions {
            workers,
            max_requests,
            settings,
            ..FpmOptions::default()
        },
    );
    let code = "<?php $c = new Cfgstore\\Client(); $c->put('pair/a', 1); echo $c->put('pair/b', 1);";
    std::fs::write(host.path("fpm/scripts/fill.php"), code).unwrap();
    assert_eq!(fpm.get("/fill.php").body, "3");
    (host, fpm)
}

#[test]
fn counts_are_exact_although_workers_are_replaced() {
    let (host, fpm) = start(2, 7, 0o750);
    for end in ["404", "503", "throw", "limit", "large"]
        .into_iter()
        .chain([""; 95])
    {
        fpm.get(&format!("/counted.php?end={end}"));
    }
    let expected = [
        "requests_total 100",
        "request_errors_total 3",
        "request_duration_seconds_count 100",
        r#"request_memory_peak_bytes_bucket{le="8388608"} 99"#,
        r#"request_memory_peak_bytes_bucket{le="16777216"} 100"#,
        r#"reads_total{result="hit"} 600"#,
        r#"reads_total{result="miss"} 400"#,
        r#"exceptions_total{kind="KeyNotFound"} 100"#,
        r#"exceptions_total{kind="Encoding"} 100"#,
        r#"exceptions_total{kind="Timeout"} 0"#,
    ];
    await_samples(&host, "app", &expected);
}

#[test]
fn busy_workers_show_their_revision_and_killed_workers_keep_their_counts() {
    let (host, fpm) = start(2, 0, 0o700);
    let paused = PausedRequests::start(&host, fpm.port(), 2);
    let busy = ["processes 2", "revision 3", "requests_total 0", "decodes_total 2"];
    await_samples(&host, "app", &busy);
    await_samples(&host, "app", &["view_age_seconds 0"]);
    host.cfgctl(&["put", "other", "1"]);
    wait_until("the view to age", || {
        !samples(&host, "app").contains(&"view_age_seconds 0".to_owned())
    });
    await_samples(&host, "app", &busy);
    wait_until("the pool to be listed with its host", || {
        host.cfgctl(&["hosts", "--json"])
            .contains(r#""pools":[{"name":"app","revision":3}]"#)
    });

    paused.resume();
    host.cfgctl(&["put", "other", "2"]);
    await_samples(
        &host,
        "app",
        &["requests_total 2", "revision 6", "view_age_seconds 0"],
    );

    for _ in 0..10 {
        fpm.get("/pair.php");
    }
    await_samples(&host, "app", &["requests_total 12"]);
    for worker in fpm.workers() {
        // SAFETY: `kill` has no preconditions.
        unsafe { libc::kill(worker, libc::SIGKILL) };
    }
    await_samples(&host, "app", &["processes 0", "requests_total 12"]);
    fpm.get("/pair.php");
    await_samples(&host, "app", &["processes 1", "requests_total 13", "revision 7"]);
}

#[test]
fn the_workers_of_a_group_show_running_requests_and_move_to_their_own_file() {
    let (host, fpm) = start(1, 0, 0o750);
    let paused = PausedRequests::start(&host, fpm.port(), 1);
    await_samples(&host, "app", &["view_age_seconds 0"]);
    host.cfgctl(&["put", "other", "1"]);
    wait_until("the view to age", || {
        !samples(&host, "app").contains(&"view_age_seconds 0".to_owned())
    });
    paused.resume();
    fpm.get("/pair.php");
    await_samples(&host, "app", &["processes 1", "requests_total 2"]);
    let code = "<?php readfile('/proc/self/maps');";
    std::fs::write(host.path("fpm/scripts/maps.php"), code).unwrap();
    assert!(
        fpm.get("/maps.php")
            .body
            .contains(&format!("workers.1.{WWW_DATA}"))
    );
}

#[test]
fn a_restarted_agent_counts_nothing_twice() {
    let (remote, host) = (Remote::start(), Host::new());
    let fpm = Fpm::start(
        &host,
        &FpmOptions {
            workers: 1,
            settings: vec![
                "cfgstore.autostart=0".to_owned(),
                "cfgstore.timeout=60".to_owned(),
            ],
            ..FpmOptions::default()
        },
    );
    let start_agent = || {
        let mut command = host.cfgstored_command();
        if is_root() {
            command.uid(WWW_DATA).gid(WWW_DATA);
        }
        command.args(["--endpoints", &remote.url()]);
        host.start_cfgstored(&mut command)
    };
    let agent = start_agent();
    host.php_code(
        "ini_set('cfgstore.timeout', 60); $c = new Cfgstore\\Client(); $c['pair/a'] = 1; $c['pair/a'];",
    );
    for _ in 0..3 {
        fpm.get("/counted.php");
    }
    await_samples(&host, "app", &["requests_total 3"]);

    agent.kill();
    let agent = start_agent();
    await_samples(&host, "app", &["processes 1", "requests_total 0"]);
    fpm.get("/counted.php");
    // A worker that has a slot also counts requests that do not use the store.
    fpm.get("/ping.php");
    await_samples(&host, "app", &["processes 1", "requests_total 2"]);

    agent.kill();
    host.remove_mirrors();
    let _agent = start_agent();
    wait_until("the worker to move to the new page", || {
        fpm.get("/counted.php");
        samples(&host, "app").contains(&"processes 1".to_owned())
    });
}

#[test]
fn scripts_are_counted_unless_that_is_switched_off() {
    let host = Host::new();
    let _server = host.cfgstored(&[]);
    let php = |setting: &str, code: &str| {
        let mut command = host.php();
        command.args([
            "-d",
            setting,
            "-r",
            &format!("$c = new Cfgstore\\Client(); $c->has('a'); {code}"),
        ]);
        command
    };
    succeed(&mut php("cfgstore.stats=off", ""));
    assert!(samples(&host, "cli").is_empty());

    // The first child leaves its parent's slot alone. The second one takes its own with its first new view.
    let forks = "if (!pcntl_fork()) exit; pcntl_wait($s);
        if (!pcntl_fork()) { $c['a'] = 1; $c['a']; exit; } pcntl_wait($s);";
    succeed(&mut php("cfgstore.stats=on", forks));
    let reads = [
        r#"reads_total{result="hit"} 1"#,
        r#"reads_total{result="miss"} 1"#,
    ];
    await_samples(
        &host,
        "cli",
        &["processes 0", "requests_total 2", reads[0], reads[1]],
    );

    let poll = "while ($c->revision()) usleep(10000);";
    let _daemon = Process::spawn(&mut php("cfgstore.client_name=mail/queue", poll));
    await_samples(
        &host,
        "mail_queue",
        &["processes 1", "requests_total 0", reads[0]],
    );
}

#[test]
fn a_pool_that_has_never_read_reports_its_failures() {
    let host = Host::new();
    let _agent = host.cfgstored(&["--endpoints", "http://127.0.0.1:1"]);
    let read = ["-d", "cfgstore.timeout=0.1", "-r", "cfgstore_get('a');"];
    assert!(!host.php().args(read).output().unwrap().status.success());
    await_samples(
        &host,
        "cli",
        &[
            "request_errors_total 1",
            r#"exceptions_total{kind="NotSynced"} 1"#,
        ],
    );
}

#[test]
fn many_pools_fit_into_a_page_with_all_their_counts() {
    let host = Host::new();
    let _server = host.cfgstored(&[]);
    for pools in 1..=70 {
        let name = format!("cfgstore.client_name=pool{pools}");
        succeed(host.php().args([
            "-d",
            &name,
            "-r",
            "try { cfgstore_get('a'); } catch (Exception) {}",
        ]));
        if ![2, 8, 16, 70].contains(&pools) {
            continue;
        }
        let page = host.cfgctl(&["metrics"]);
        assert!(page.lines().filter(|line| !line.starts_with('#')).count() <= 1_000);
        for name in [
            "requests_total",
            "reads_total",
            "exceptions_total",
            "request_duration_seconds_count",
        ] {
            let lines = page
                .lines()
                .filter(|line| line.starts_with(&format!("cfgstore_php_{name}")));
            let values = lines.map(|line| line.rsplit(' ').next().unwrap().parse::<u32>().unwrap());
            assert_eq!(values.sum::<u32>(), pools, "{name}");
        }
        assert!(page.contains(r#"cfgstore_php_requests_total{pool="pool1"} 1"#));
        assert_eq!(page.contains("all:pools"), pools > 2);
    }
}
