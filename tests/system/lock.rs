//! A lock is released however its php-fpm request ends, and fencing tokens always increase.

use cfgstore_client::blocking::Client;
use cfgstore_client::{ErrorKind, LockOptions, Range};
use cfgstore_tests::{Cluster, Fpm, FpmOptions, Host, HttpConnection, Kind, Remote, ci_or_long, wait_until};
use std::time::{Duration, Instant};

/// A lock must be free this soon after its holder is gone.
const FREED_WITHIN: Duration = Duration::from_secs(1);
/// A busy machine can delay any single attempt, so [`FREED_WITHIN`] applies to the fastest of this many.
const ATTEMPTS: usize = 5;

/// Acquires and releases the lock of `lock.php`. Returns the fencing token and the time spent waiting.
///
/// The wait is much shorter than the script's TTL, so success proves a release rather than an expiry.
fn take(client: &Client) -> (i64, Duration) {
    let options = LockOptions {
        ttl: Duration::from_secs(60),
        wait: Duration::from_secs(20),
    };
    let start = Instant::now();
    let mut lock = client.lock("job", &options).expect("the lock is free");
    let result = (lock.token(), start.elapsed());
    lock.release().expect("it is held");
    result
}

#[test]
fn a_requests_lock_ends_with_the_request() {
    let remote = Remote::start();
    let fpm = Fpm::start(
        &remote.host,
        &FpmOptions {
            workers: 2,
            settings: vec![
                remote.setting(),
                "display_errors=1".to_owned(),
                "html_errors=0".to_owned(),
            ],
            ..FpmOptions::default()
        },
    );
    assert_eq!(fpm.get("/lock.php?end=end").status, 200);
    let client = remote.agent_client();
    let mut last = 0;
    let mut attempt = |end: &str| {
        let before = fpm.workers();
        let response = fpm.get(&format!("/lock.php?end={end}"));
        let token: i64 = response
            .body
            .lines()
            .next()
            .and_then(|line| line.parse().ok())
            .unwrap_or_else(|| panic!("{end}: {response:?}"));
        assert!(token > last, "{end}: {token} after {last}");
        // The worker is still running and has not started another request.
        let waited;
        (last, waited) = take(&client);
        assert!(last > token, "{end}: {last} after {token}");
        assert_eq!(fpm.workers(), before, "{end}");
        let expected = match end {
            "release" => "free",
            "exception" => "Uncaught Exception",
            "fatal" => "Allowed memory size",
            other => other,
        };
        assert!(response.body.contains(expected), "{end}: {response:?}");
        waited
    };
    for end in ["end", "release", "exit", "exception", "fatal"] {
        assert!(
            (0..ATTEMPTS).any(|_| attempt(end) <= FREED_WITHIN),
            "{end}: the lock was always released late"
        );
    }
}

#[test]
fn recipes_end_with_their_request_or_their_agent() {
    let remote = Remote::start();
    let options = FpmOptions {
        workers: 1,
        settings: vec![remote.setting()],
        ..FpmOptions::default()
    };
    let fpm = Fpm::start(&remote.host, &options);
    assert_eq!(fpm.get("/recipes.php?end=end").status, 200);
    let (client, workers) = (remote.agent_client(), fpm.workers());
    let leased = || {
        let kvs = client.range(&Range::prefix("/_cfgstore/")).unwrap().kvs;
        kvs.into_iter()
            .filter(|kv| kv.lease != 0)
            .map(|kv| kv.key.escape_ascii().to_string())
    };
    client
        .run(async |client| client.put_job(b"r", "1".into()).await)
        .unwrap();
    for end in ["exit", "fatal", "end"] {
        wait_until("the recipes to end", || leased().count() == 0);
        fpm.get(&format!("/recipes.php?end={end}"));
    }
    assert_eq!(fpm.workers(), workers);

    let options = LockOptions {
        ttl: Duration::from_secs(4),
        wait: Duration::from_secs(60),
    };
    let (mut lock, stale) = client.take_job(b"r", &options).unwrap().unwrap();
    assert_eq!(stale.attempts(), 4);
    let idle = remote.agent_client();
    let idle = std::thread::spawn({
        let options = options.clone();
        move || idle.take_job(b"r", &options).map(drop)
    });
    wait_until("a second worker to wait", || {
        leased().any(|key| key.contains("/waiting/"))
    });
    remote.host.end_servers(libc::SIGKILL);
    wait_until("the lock to be lost", || !lock.is_held());
    // This request starts a new agent.
    assert_eq!(fpm.get("/lock.php?end=end").status, 200);
    // The kill may precede the response to the worker's arrival. It then fails after the restart.
    idle.join().unwrap().unwrap_err();
    let (_lock, job) = client.take_job(b"r", &options).unwrap().unwrap();
    assert_eq!(job.id(), stale.id());
    assert_eq!(
        client
            .run(async |client| client.complete_job(&stale).await)
            .unwrap_err()
            .kind,
        ErrorKind::LockLost
    );
    client
        .run(async |client| client.complete_job(&job).await)
        .unwrap();
}

#[test]
fn a_killed_workers_lock_is_free_within_a_second() {
    let remote = Remote::start();
    let fpm = Fpm::start(
        &remote.host,
        &FpmOptions {
            workers: 2,
            settings: vec![remote.setting()],
            ..FpmOptions::default()
        },
    );
    assert_eq!(fpm.get("/lock.php?end=end").status, 200);
    let client = remote.agent_client();
    let directory = remote.host.create_dir("held", 0o777);
    let mut fastest = Duration::MAX;
    for round in 0..ATTEMPTS {
        let file = directory.join(round.to_string());
        let path = format!("/lock.php?end=wait&file={}", file.display());
        std::thread::scope(|scope| {
            let request = scope.spawn(|| HttpConnection::get_once(fpm.port(), &path));
            let held = || std::fs::read_to_string(&file).unwrap_or_default();
            wait_until("the worker to hold the lock", || held().ends_with('\n'));
            let held = held();
            let (pid, token) = held.trim().split_once(' ').expect("a pid and a token");
            let short = LockOptions {
                ttl: Duration::from_secs(60),
                wait: Duration::ZERO,
            };
            client.lock("job", &short).expect_err("the worker has it");
            // SAFETY: kill has no memory effects; the pid is a worker's of this test's own pool.
            unsafe { libc::kill(pid.parse().expect("a pid"), libc::SIGKILL) };
            wait_until("the process to exit", || {
                !fpm.workers().contains(&pid.parse().expect("a pid"))
            });
            let (next_token, waited) = take(&client);
            assert!(next_token > token.parse().expect("a token"));
            fastest = fastest.min(waited);
            let _ = request.join().expect("the request's thread");
        });
    }
    assert!(fastest <= FREED_WITHIN, "the fastest release took {fastest:?}");
}

#[test]
fn tokens_increase_across_restarts_and_membership_changes() {
    let mut cluster = Cluster::start(3, Kind::under_test());
    let host = Host::new();
    let token = |cluster: &Cluster| -> i64 {
        let mut php = host.php();
        php.args([
            "-d",
            &format!("cfgstore.endpoints={}", cluster.endpoints().join(",")),
        ]);
        let code = "for ($end = hrtime(true) + 30e9;;) { try { \
             $lock = (new Cfgstore\\Client(timeout: 20))->lock('job', ttl: 2.0, wait: 20.0); $lock->release(); exit(\"$lock->token\"); \
             } catch (Cfgstore\\Exception\\ExceptionInterface $e) { if (hrtime(true) > $end) throw $e; usleep(50000); } }";
        let output = php.args(["-r", code]).output().expect("php");
        let printed = String::from_utf8_lossy(&output.stdout).into_owned();
        printed
            .trim()
            .parse()
            .unwrap_or_else(|_| panic!("no token: {printed}"))
    };
    let mut tokens = vec![("at first", token(&cluster))];
    for _ in 0..ci_or_long(3, 20) {
        tokens.push(("again", token(&cluster)));
    }
    host.end_servers(libc::SIGKILL);
    tokens.push(("after the agent's end", token(&cluster)));
    let leader = cluster.leader();
    cluster.kill(leader);
    tokens.push(("without the leader", token(&cluster)));
    cluster.start_member(leader);
    cluster.add();
    tokens.push(("with a fourth member", token(&cluster)));
    let removed = cluster.leader();
    cluster.remove(removed);
    tokens.push(("without a removed one", token(&cluster)));
    for index in cluster.running() {
        cluster.kill(index);
    }
    for index in cluster.present() {
        cluster.start_member(index);
    }
    tokens.push(("after the store's restart", token(&cluster)));
    assert!(
        tokens.is_sorted_by(|earlier, later| earlier.1 < later.1),
        "they grow: {tokens:?}"
    );
}

#[test]
fn a_holder_learns_that_its_lock_is_lost_when_the_agent_crashes_or_hangs() {
    let remote = Remote::start();
    let code = "$lock = (new Cfgstore\\Client(timeout: 20))->lock('job', ttl: 4.0, wait: 20.0); echo \"held\\n\"; \
         while ($lock->isHeld()) { usleep(1000); } echo \"lost\\n\"; \
         try { $lock->release(); echo \"released\\n\"; } catch (Cfgstore\\Exception\\LockLostException) { echo \"an exception\\n\"; }";
    for signal in [libc::SIGKILL, libc::SIGSTOP] {
        let holder = cfgstore_tests::Process::spawn(remote.php().args(["-r", code]));
        assert_eq!(holder.line().as_deref(), Some("held"));
        remote.host.signal_servers(signal);
        assert_eq!(holder.line().as_deref(), Some("lost"), "signal {signal}");
        if signal == libc::SIGSTOP {
            // The paused agent cannot renew the lease, so it expires.
            wait_until("the lock to be free", || remote.member_keys().is_empty());
            remote.host.signal_servers(libc::SIGCONT);
        }
        assert_eq!(holder.line().as_deref(), Some("an exception"), "signal {signal}");
        holder.wait();
        remote.host.end_servers(libc::SIGKILL);
    }
}
