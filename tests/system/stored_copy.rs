//! A host that starts while no member is reachable serves its last copy or a seed, and reports this in its
//! status. It switches to live data when a member responds.

use cfgstore_client::PutOptions;
use cfgstore_tests::{Cluster, Fpm, FpmOptions, Host, Kind, Process, Remote, is_root, succeed, wait_until};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Prints the key `a` and the status as JSON, or the exception.
const READ: &str = "try { $c = new Cfgstore\\Client(timeout: 20); $a = $c->get('a'); $s = $c->status(); \
     echo json_encode([$a, $s->restored, $s->agentAlive]); } catch (Throwable $e) { echo get_class($e), ': ', $e->getMessage(); }";

fn php(remote: &Remote, code: &str, seed: Option<&Path>) -> String {
    let mut php = remote.php();
    if let Some(seed) = seed {
        php.env("CFGSTORE_SEED", seed);
    }
    let output = php.args(["-r", code]).output().expect("php");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

fn read(remote: &Remote, seed: Option<&Path>) -> String {
    php(remote, READ, seed)
}

fn write(remote: &Remote, value: u64) {
    let put = remote
        .client()
        .put("a", value.to_string(), &PutOptions::default());
    put.expect("a put");
}

/// Simulates a reboot by stopping the agent and removing the mirror.
fn reboot(remote: &Remote, signal: i32) {
    remote.host.end_servers(signal);
    if let Ok(mirror) = std::fs::read_link(remote.agent_dir().join("mirror")) {
        std::fs::remove_dir_all(mirror).expect("the mirror's directory");
    }
}

/// Saves a seed of the member's store, as a container build would.
fn save_seed(remote: &Remote, name: &str) -> PathBuf {
    let file = remote.host.path(name);
    let saved = Command::new(remote.host.path("cfgctl"))
        .args(["--endpoints", &remote.url(), "--timeout", "20", "--data-dir"])
        .arg(remote.host.data_dir().join("builder"))
        .args(["mirror", "save"])
        .arg(&file)
        .output()
        .expect("cfgctl");
    assert!(
        saved.status.success(),
        "{}",
        String::from_utf8_lossy(&saved.stderr)
    );
    assert!(String::from_utf8_lossy(&saved.stdout).starts_with("saved revision "));
    // Remove the build machine's agent and mirror.
    remote.host.end_servers(libc::SIGKILL);
    if let Ok(agents) = std::fs::read_dir(remote.host.data_dir().join("builder/agents")) {
        for agent in agents.flatten() {
            let mirror = std::fs::read_link(agent.path().join("mirror")).expect("its mirror");
            std::fs::remove_dir_all(mirror).expect("the mirror's directory");
        }
    }
    file
}

#[test]
fn after_a_reboot_the_last_copy_is_served_until_a_member_answers() {
    let mut remote = Remote::start();
    write(&remote, 1);
    assert_eq!(read(&remote, None), "[1,false,true]");
    remote.kill_member();
    reboot(&remote, libc::SIGTERM);

    assert_eq!(read(&remote, None), "[1,true,true]");
    let code = "$c = new Cfgstore\\Client(timeout: 1); echo json_encode([$c->has('b'), $c->get('b', 7), $c->all(), $c->entry('a')->version, \
         isset($c['a']), $c->status()->synced, is_string($c->status()->lastError)]); \
         for ($i = 0; $i < 5; $i++) try { $c->put('a', 2); break; } \
         catch (Cfgstore\\Exception\\TimeoutException) { /* The deadline fell into the last attempt. */ } \
         catch (Cfgstore\\Exception\\UnavailableException $e) { echo $e->mayHaveHappened() ? '?' : ' not written'; break; }";
    assert_eq!(
        php(&remote, code, None),
        r#"[false,7,{"a":1},1,true,true,true] not written"#
    );

    remote.start_member();
    write(&remote, 2);
    wait_until("the member to take over", || {
        read(&remote, None) == "[2,false,true]"
    });
    // The last copy now holds the member's newer data.
    remote.kill_member();
    reboot(&remote, libc::SIGTERM);
    assert_eq!(read(&remote, None), "[2,true,true]");
}

/// `CFGSTORE_SEED` must work even though php-fpm clears the environment of its workers.
#[test]
fn a_container_reads_its_seed_until_a_member_answers() {
    let mut remote = Remote::start();
    write(&remote, 1);
    let seed = save_seed(&remote, "seed.snap");
    remote.kill_member();
    if is_root() {
        let owned = Command::new("chown").arg("www-data:").arg(&seed).status();
        assert!(owned.expect("chown").success());
    }

    let fpm = Fpm::start(
        &remote.host,
        &FpmOptions {
            workers: 2,
            settings: vec![remote.setting()],
            environment: vec![("CFGSTORE_SEED".to_owned(), seed.display().to_string())],
            ..FpmOptions::default()
        },
    );
    assert_eq!(fpm.get("/stored.php").body, "[1,true,true]");
    remote.start_member();
    write(&remote, 2);
    wait_until("the member to take over", || {
        fpm.get("/stored.php").body == "[2,false,true]"
    });
}

#[test]
fn members_and_the_last_copy_take_precedence_over_a_seed() {
    let mut remote = Remote::start();
    write(&remote, 1);
    let old = save_seed(&remote, "old.snap");
    write(&remote, 2);
    let newer = save_seed(&remote, "newer.snap");
    let other = {
        let other = Remote::start();
        write(&other, 100);
        let seed = save_seed(&other, "other.snap");
        let kept = remote.host.path("other.snap");
        std::fs::copy(seed, &kept).expect("copy");
        kept
    };

    // A seed from another cluster is served, but does not stop the agent from following its own members.
    remote.kill_member();
    assert_eq!(read(&remote, Some(&other)), "[100,true,true]");
    reboot(&remote, libc::SIGTERM);
    assert_eq!(
        read(&remote, Some(&other)),
        "[100,true,true]",
        "it has not become the last copy"
    );
    remote.start_member();
    wait_until("the member to take over", || {
        read(&remote, None) == "[2,false,true]"
    });

    // From now on there is a last copy, at the revision of `newer`.
    remote.kill_member();
    for (seed, expected) in [(&other, "[2,true,true]"), (&old, "[2,true,true]")] {
        reboot(&remote, libc::SIGTERM);
        assert_eq!(read(&remote, Some(seed)), expected, "{}", seed.display());
    }
    // A seed from the same cluster wins if it is newer than the last copy.
    remote.start_member();
    write(&remote, 3);
    let newest = {
        // Restore the last copy afterwards, as if this host's agent had not seen the write.
        let last = remote.agent_dir().join("last.snap");
        let kept = std::fs::read(&newer).expect("a copy");
        let newest = save_seed(&remote, "newest.snap");
        std::fs::write(last, kept).expect("the last copy as it was");
        newest
    };
    remote.kill_member();
    reboot(&remote, libc::SIGKILL);
    assert_eq!(read(&remote, Some(&newest)), "[3,true,true]");
}

#[test]
fn a_damaged_seed_is_reported_and_does_not_block_syncing() {
    let mut remote = Remote::start();
    write(&remote, 1);
    let seed = save_seed(&remote, "seed.snap");
    remote.kill_member();
    let bytes = std::fs::read(&seed).expect("the seed");
    std::fs::write(&seed, &bytes[..bytes.len() / 2]).expect("half of it");
    let output = read(&remote, Some(&seed));
    assert!(
        output.starts_with("Cfgstore\\Exception\\NotSyncedException: ")
            && output.contains("the seed cannot be read"),
        "{output}"
    );
    remote.start_member();
    wait_until("the member to be followed", || {
        read(&remote, Some(&seed)) == "[1,false,true]"
    });

    reboot(&remote, libc::SIGKILL);
    let missing = remote.host.path("missing.snap");
    wait_until("a member to answer", || {
        read(&remote, Some(&missing)) == "[1,false,true]"
    });

    let refused = remote
        .host
        .cfgstored_command()
        .arg("--seed")
        .arg(&seed)
        .output()
        .expect("cfgstored");
    assert!(!refused.status.success(), "a member has its own data");
}

/// Prints the keys `db` and `flag` whenever they change.
const FOLLOW: &str = "$c = new Cfgstore\\Client(timeout: 20); for ($last = ''; ; usleep(2000)) { \
     $now = $c->get('db', '-') . ' ' . $c->get('flag', '-'); if ($now !== $last) echo $last = $now, PHP_EOL; }";

#[test]
fn an_agent_follows_a_restored_etcd_but_not_an_empty_one() {
    let mut etcd = Cluster::start(1, Kind::Etcd);
    let host = Host::new();
    let backup = host.path("backup.db").display().to_string();
    etcd.etcdctl(&["put", "db", "saved"]);
    etcd.etcdctl(&["snapshot", "save", &backup]);
    etcd.etcdctl(&["put", "db", "bad"]);
    etcd.etcdctl(&["put", "flag", "bad"]);
    let agent = host.cfgstored(&[&format!("--endpoints={}", etcd.member(0).client_url())]);
    let php = Process::spawn(host.php().args(["-r", FOLLOW]));
    php.line_with("bad bad");

    // The first restore keeps the cluster id.
    for (token, value) in [(etcd.token().to_owned(), "first"), ("other".to_owned(), "second")] {
        agent.signal(libc::SIGSTOP);
        etcd.kill(0);
        etcd.wipe(0);
        let member = etcd.member(0);
        succeed(
            etcd.etcdctl_command()
                .args(["snapshot", "restore", &backup, "--name", member.name()])
                .args([
                    "--initial-cluster",
                    &etcd.peers(),
                    "--initial-cluster-token",
                    &token,
                ])
                .args(["--initial-advertise-peer-urls", member.peer_url(), "--data-dir"])
                .arg(member.data_dir()),
        );
        etcd.start_member(0);
        etcd.wait_serving(0);
        // The key gets the revision that it has in PHP's cache, and the store passes the agent's revision.
        for key in ["db", "other", "other"] {
            etcd.etcdctl(&["put", key, value]);
        }
        agent.signal(libc::SIGCONT);
        php.line_with(&format!("{value} -"));
    }

    etcd.kill(0);
    etcd.wipe(0);
    etcd.start_member(0);
    wait_until("the agent to refuse the empty store", || {
        let status = host.client().agent_status().expect("the status");
        status.is_some_and(|status| status.last_error.contains("belongs to cluster"))
    });
    assert_eq!(host.php_code("echo cfgstore_get('db');"), "second");
}
