//! The first client that finds no socket starts exactly one detached store, or reports a clear error.

mod host_files;

use cfgstore_tests::{
    Fpm, FpmOptions, Host, HttpConnection, Process, descriptors, is_root, processes_in_group, wait_until,
};
use std::collections::HashSet;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::process::Command;

const NOBODY: u32 = 65534;

#[test]
fn many_first_processes_start_one_store() {
    let host = Host::new();
    let racers: Vec<Process> = (0..24)
        .map(|n| {
            let code = format!("(new Cfgstore\\Client())->put('racer/{n}', {n}); echo 'done';");
            Process::spawn(host.php().arg("-r").arg(code))
        })
        .collect();
    for racer in racers {
        assert!(racer.wait().success());
    }
    assert_eq!(host.servers().len(), 1);
    let listed = host.php_code("echo count((new Cfgstore\\Client())->all('racer/'));");
    assert_eq!(listed, "24");
}

/// All eight workers use the store for the first time simultaneously. Then the whole pool is killed.
#[test]
fn many_first_requests_start_one_store_that_outlives_their_pool() {
    let host = Host::new();
    let (barrier, starts) = (
        host.create_dir("barrier", 0o777),
        host.create_dir("starts", 0o777),
    );
    // A wrapper script records every start.
    let program = host.path("counted-cfgstored");
    let script = format!(
        "#!/bin/sh\ntouch {}/$$\nexec {} \"$@\"\n",
        starts.display(),
        host.path("cfgstored").display()
    );
    std::fs::write(&program, script).expect("script");
    std::fs::set_permissions(&program, std::fs::Permissions::from_mode(0o755)).expect("chmod");
    let fpm = Fpm::start(
        &host,
        &FpmOptions {
            settings: vec![format!("cfgstore.cfgstored={}", program.display())],
            ..FpmOptions::default()
        },
    );
    let workers: HashSet<i32> = fpm.workers().into_iter().collect();
    assert!(host.servers().is_empty(), "nothing has used the store yet");
    let path = format!(
        "/first-use.php?workers={}&directory={}",
        workers.len(),
        barrier.display()
    );
    let answered: HashSet<i32> = std::thread::scope(|scope| {
        let request = || {
            let response = HttpConnection::get_once(fpm.port(), &path);
            let response = response.expect("a request");
            assert_eq!(response.status, 200, "{}", response.body);
            response.body.parse().expect(&response.body)
        };
        let requests: Vec<_> = workers.iter().map(|_| scope.spawn(request)).collect();
        requests
            .into_iter()
            .map(|request| request.join().expect("a successful request"))
            .collect()
    });
    assert_eq!(
        (answered.len(), &answered),
        (8, &workers),
        "each worker answered one"
    );
    let servers = host.servers();
    assert_eq!(servers.len(), 1, "one store: {servers:?}");
    assert_eq!(
        std::fs::read_dir(&starts).expect("directory").count(),
        1,
        "one was ever started"
    );

    let pool = fpm.master().pid();
    assert!(
        processes_in_group(pool).len() > workers.len() && !processes_in_group(pool).contains(&servers[0]),
        "the workers are in the pool's process group, and the store is not"
    );
    fpm.kill();
    wait_until("the pool to be gone", || processes_in_group(pool).is_empty());
    assert_eq!(host.servers(), servers, "the same store serves");
    let client = host.client();
    for worker in workers {
        let value = client.get(format!("first/{worker}")).expect("a response");
        assert_eq!(value.expect("a key").value.as_ref(), b"true");
    }
}

#[test]
fn the_store_outlives_its_starter_and_inherits_nothing() {
    let host = Host::new();
    // Descriptor 200 represents php-fpm's listening socket, which the store must not inherit.
    let script = format!("exec 200<>{}; exec \"$@\"", host.path("inherited").display());
    let status = Command::new("bash")
        .args(["-c", &script, "bash", "php"])
        .args(host.php_settings())
        .args(["-r", "(new Cfgstore\\Client())->put('a', 1);"])
        .status();
    assert!(status.expect("php").success());
    let server = host.servers()[0];
    let inherited = host.path("inherited");
    let open = std::fs::read_dir(format!("/proc/{server}/fd"))
        .expect("fd")
        .flatten();
    for descriptor in open {
        assert_ne!(
            std::fs::read_link(descriptor.path()).unwrap_or_default(),
            inherited,
            "an inherited descriptor"
        );
    }
    assert!(descriptors(server) > 0);
    let stat = std::fs::read_to_string(format!("/proc/{server}/stat")).expect("stat");
    let session: i32 = stat
        .rsplit(')')
        .next()
        .and_then(|rest| rest.split_whitespace().nth(3)?.parse().ok())
        .expect("session");
    assert_eq!(session, session_leader(server), "a session of its own");
    assert_eq!(host.php_code("echo (new Cfgstore\\Client())->get('a');"), "1");
}

fn session_leader(pid: i32) -> i32 {
    // SAFETY: getsid has no memory effects.
    let session = unsafe { libc::getsid(pid) };
    // SAFETY: as above.
    assert_ne!(session, unsafe { libc::getsid(0) }, "the test's own session");
    session
}

/// Tries a write from PHP and returns the class and message of the exception.
fn message(host: &Host, settings: &[&str]) -> String {
    let code = "try { (new Cfgstore\\Client())->put('a', 1); echo 'written'; } \
                catch (Cfgstore\\Exception\\ExceptionInterface $e) { echo get_class($e), ': ', $e->getMessage(); }";
    let mut command = host.php();
    for setting in settings {
        command.args(["-d", setting]);
    }
    let output = command.args(["-r", code]).output().expect("php");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn a_missing_program_is_named() {
    let host = Host::new();
    let missing = host.path("nowhere/cfgstored");
    let text = message(&host, &[&format!("cfgstore.cfgstored={}", missing.display())]);
    assert!(
        text.starts_with("Cfgstore\\Exception\\UnavailableException"),
        "{text}"
    );
    assert!(text.contains(&missing.display().to_string()), "{text}");
}

#[test]
fn a_directory_that_cannot_be_written_is_named() {
    let host = Host::new();
    std::fs::write(host.path("store"), "a file where the directory should be").expect("file");
    let text = message(&host, &[]);
    assert!(text.contains(&host.data_dir().display().to_string()), "{text}");
    assert!(text.starts_with("Cfgstore\\Exception\\"), "{text}");
}

#[test]
fn autostart_off_starts_nothing() {
    let host = Host::new();
    let text = message(&host, &["cfgstore.autostart=0"]);
    assert!(
        text.starts_with("Cfgstore\\Exception\\UnavailableException"),
        "{text}"
    );
    assert!(host.servers().is_empty());
}

#[test]
fn missing_socket_permission_is_reported() {
    assert!(is_root(), "this test drops rights and needs root to begin with");
    let host = Host::new();
    let server = host.cfgstored(&[]);
    std::fs::set_permissions(host.socket(), std::fs::Permissions::from_mode(0o600)).expect("chmod");
    let code = "try { (new Cfgstore\\Client())->put('a', 1); echo 'written'; } \
                catch (Cfgstore\\Exception\\ExceptionInterface $e) { echo get_class($e), ': ', $e->getMessage(); }";
    let output = Command::new("setpriv")
        .args(["--reuid=65534", "--regid=65534", "--clear-groups", "php"])
        .args(host.php_settings())
        .args(["-r", code])
        .output()
        .expect("setpriv");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(
        text.starts_with("Cfgstore\\Exception\\AccessDeniedException"),
        "{text}{}",
        String::from_utf8_lossy(&output.stderr)
    );
    server.signal(libc::SIGTERM);
    assert!(server.wait().success());
}

/// A job that runs as root may be the first client, for example after a reboot.
#[test]
fn root_starts_the_store_as_the_owner_of_its_directory() {
    assert!(is_root(), "this test needs root");
    let host = Host::new();
    std::fs::create_dir(host.data_dir()).expect("directory");
    std::os::unix::fs::chown(host.data_dir(), Some(NOBODY), Some(NOBODY)).expect("chown");
    host.php_code("(new Cfgstore\\Client())->put('a', 1);");
    let server = host.servers()[0];
    let owner = |path: std::path::PathBuf| std::fs::symlink_metadata(path).expect("file").uid();
    assert_eq!(owner(format!("/proc/{server}").into()), NOBODY);
    let mirror = std::fs::read_link(host.data_dir().join("mirror")).expect("link");
    for directory in [&host.data_dir(), &mirror] {
        for file in std::fs::read_dir(directory).expect("directory").flatten() {
            assert_eq!(owner(file.path()), NOBODY, "{}", file.path().display());
        }
    }
    host.end_servers(libc::SIGTERM);
    // The application can restart the store, because root left no files of its own.
    let output = Command::new("setpriv")
        .args(["--reuid=65534", "--regid=65534", "--clear-groups", "php"])
        .args(host.php_settings())
        .args([
            "-r",
            "$c = new Cfgstore\\Client(); echo $c->get('a'), $c->put('a', 2) > 0 ? ' and writes' : '';",
        ])
        .output()
        .expect("setpriv");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout),
        "1 and writes",
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

#[test]
fn a_full_disk_is_reported() {
    assert!(is_root(), "this test mounts a small file system and needs root");
    let host = Host::new();
    let small = host.path("small");
    std::fs::create_dir(&small).expect("directory");
    let mounted = Command::new("mount")
        .args(["-t", "tmpfs", "-o", "size=64k", "tmpfs"])
        .arg(&small)
        .status();
    assert!(mounted.expect("mount").success());
    let store = small.join("store");
    let text = message(&host, &[&format!("cfgstore.data_dir={}", store.display())]);
    let unmounted = Command::new("umount").arg("-l").arg(&small).status();
    assert!(unmounted.expect("umount").success());
    assert!(
        text.starts_with("Cfgstore\\Exception\\ExhaustedException: "),
        "{text}"
    );
    let advice = format!(
        "no space is left on the disk of {}: free space, or choose another data directory",
        store.display()
    );
    assert!(text.contains(&advice), "{text}");
    wait_until("no store to be left", || host.servers().is_empty());
}

#[test]
fn the_store_of_a_single_host_does_not_pass_for_a_member() {
    let host = Host::new();
    host.cfgctl(&["put", "k", "1"]);
    host.cfgctl(&["stop"]);
    let [own, other] = [(); 2].map(|()| format!("http://127.0.0.1:{}", cfgstore_tests::free_port()));
    for state in ["new", "existing"] {
        let mut member = host.cfgstored_command();
        member.args([
            "--name=a",
            "--listen-client-urls=http://127.0.0.1:0",
            "--listen-peer-urls",
            &own,
        ]);
        member.args([
            format!("--initial-cluster=a={own},b={other}"),
            format!("--initial-cluster-state={state}"),
        ]);
        assert!(!Process::spawn(&mut member).wait().success());
    }
    let log = std::fs::read_to_string(host.path("cfgstored.err")).expect("log");
    assert_eq!(
        log.matches("holds the store of a single host").count(),
        2,
        "{log}"
    );
    assert_eq!(host.cfgctl(&["get", "k"]).trim(), "1");
}

#[test]
fn a_client_does_not_start_the_stopped_member_of_a_cluster() {
    let host = Host::new();
    let peer_url = format!("http://127.0.0.1:{}", cfgstore_tests::free_port());
    let settings = [
        "--listen-peer-urls",
        &peer_url,
        "--listen-client-urls",
        "http://127.0.0.1:0",
    ];
    let member = host.cfgstored(&settings);
    host.cfgctl(&["put", "k", "1"]);
    member.kill();

    let refusal = host.php_code(
        "try { (new Cfgstore\\Client())->put('k', 2); } catch (Throwable $e) { echo $e->getMessage(); }",
    );
    assert!(refusal.contains("belongs to a member of a cluster"), "{refusal}");
    assert!(host.servers().is_empty());
    let _member = host.cfgstored(&settings);
    assert_eq!(host.php_code("echo (new Cfgstore\\Client())->get('k');"), "1");
}
