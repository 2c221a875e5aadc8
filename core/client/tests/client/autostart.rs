//! Tests autostart with a fake `cfgstored` that records how it was started.

use std::fs::{self, File};
use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cfgstore_client::blocking::{Client, Mode};
use cfgstore_client::host::HostPaths;
use cfgstore_client::{Error, ErrorKind, Options, WatchOptions, autostart};

use crate::support::{TIMEOUT, wait_until, worker};
use tempfile::TempDir;

/// A data directory whose servers are killed on drop.
struct Host {
    dir: TempDir,
}

impl Host {
    fn new() -> Host {
        Host {
            dir: tempfile::tempdir().unwrap(),
        }
    }

    fn path(&self) -> &Path {
        self.dir.path()
    }

    fn with_behaviour(self, behaviour: &str) -> Host {
        fs::write(self.path().join("fake"), behaviour).unwrap();
        self
    }

    fn options(&self) -> Options {
        Options {
            data_dir: Some(self.path().to_owned()),
            cfgstored: Some(fake_cfgstored()),
            start_timeout: TIMEOUT,
            call_timeout: TIMEOUT,
            ..Options::default()
        }
    }

    /// Returns the JSON line that each started server recorded.
    fn starts(&self) -> Vec<String> {
        let text = fs::read_to_string(self.path().join("starts")).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    /// Waits until a `silent` server has locked the directory.
    fn wait_until_locked(&self) {
        wait_until("a server locks the directory", || {
            self.path().join("taken").exists()
        });
    }

    fn is_served(&self) -> bool {
        std::os::unix::net::UnixStream::connect(HostPaths::new(self.path()).socket()).is_ok()
    }

    fn stop_all(&self) {
        for start in self.starts() {
            let pid = start
                .rsplit_once("\"pid\": ")
                .unwrap()
                .1
                .trim_end_matches('}')
                .to_owned();
            let _ = Command::new("kill").args(["-9", &pid]).output();
        }
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        self.stop_all();
    }
}

fn fake_cfgstored() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/client/support/fake_cfgstored.py")
}

fn start(options: &Options) -> Result<(), Error> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(autostart::ensure(options))
}

#[test]
fn a_server_is_started_again_once_a_stopping_one_has_exited() {
    let host = Host::new().with_behaviour("silent");
    let mut stopping = Command::new(fake_cfgstored())
        .arg("--data-dir")
        .arg(host.path())
        .spawn()
        .unwrap();
    host.wait_until_locked();
    let host = host.with_behaviour("serves");
    let options = host.options();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    // Like a watch between two calls, this start waits for the stopping server and is then not polled.
    let mut suspended = Box::pin(autostart::ensure(&options));
    let waited =
        runtime.block_on(async { tokio::time::timeout(Duration::from_millis(300), &mut suspended).await });
    assert!(waited.is_err(), "{waited:?}");
    stopping.kill().unwrap();
    stopping.wait().unwrap();
    start(&options).unwrap();
    host.stop_all();
    wait_until("the server has exited", || !host.is_served());
    runtime.block_on(suspended).unwrap();
    assert!(host.is_served());
}

#[test]
fn only_the_first_use_starts_the_server() {
    let host = Host::new();
    start(&host.options()).unwrap();
    assert!(host.is_served());
    start(&host.options()).unwrap();
    assert_eq!(host.starts().len(), 1);
    // After the server exits, the next use starts a new one.
    host.stop_all();
    wait_until("the server has exited", || !host.is_served());
    start(&host.options()).unwrap();
    assert_eq!(host.starts().len(), 2);
}

#[test]
fn the_server_is_detached_from_the_client() {
    // Like php-fpm, the worker has descriptors that a child would inherit.
    let Some(arguments) = worker::role() else {
        let host = Host::new();
        let mirror = host.path().join("mirror-dir");
        worker::run(
            "autostart::the_server_is_detached_from_the_client",
            &[host.path().to_str().unwrap(), mirror.to_str().unwrap()],
        );
        let start = &host.starts()[0];
        assert!(start.contains("\"descriptors\": [0, 1, 2, 3, "), "{start}");
        assert!(!start.contains(", 77"), "{start}");
        assert!(start.contains("\"cwd\": \"/\""), "{start}");
        assert!(start.contains("\"blocked\": []"), "{start}");
        assert!(start.contains("\"usr1\": true"), "{start}");
        assert!(start.contains("\"cpu_seconds\": -1"), "{start}");
        assert!(start.contains("\"policy\": 0"), "{start}");
        assert!(start.contains("\"threads_are_raised\": true"), "{start}");
        assert!(start.contains("\"umask\": \"0o27\""), "{start}");
        assert!(!start.contains("\"oom_score_adj\": 1000"), "{start}");
        let has_cores = std::thread::available_parallelism().unwrap().get() > 1;
        assert!(!has_cores || !start.contains("\"cores\": 1,"), "{start}");
        // Only a privileged process may raise its priority.
        let may_renice = Command::new("nice")
            .args(["-n", "-1", "true"])
            .output()
            .unwrap()
            .stderr
            .is_empty();
        assert!(!may_renice || start.contains("\"nice\": 0"), "{start}");
        assert!(start.contains("\"CFGSTORE_SECRET_HOOK\""), "{start}");
        assert!(!start.contains("CFGSTORE_TEST_ROLE"), "{start}");
        assert!(
            start.contains(&format!("\"--mirror-dir\": \"{}\"", mirror.display())),
            "{start}"
        );
        // The server outlives the process that started it.
        assert!(host.is_served());
        return;
    };
    // SAFETY: plain calls on numbers and on a valid set.
    unsafe {
        let file = File::open("/dev/null").unwrap();
        assert_eq!(libc::dup2(file.as_raw_fd(), 77), 77);
        libc::signal(libc::SIGUSR1, libc::SIG_IGN);
        let mut set = std::mem::zeroed();
        libc::sigaddset(&mut set, libc::SIGTERM);
        libc::sigprocmask(libc::SIG_BLOCK, &set, std::ptr::null_mut());
        let mut limit = std::mem::zeroed();
        libc::getrlimit(libc::RLIMIT_CPU, &raw mut limit);
        limit.rlim_cur = 1_000;
        libc::setrlimit(libc::RLIMIT_CPU, &limit);
        libc::getrlimit(libc::RLIMIT_NPROC, &raw mut limit);
        limit.rlim_cur = limit.rlim_max.min(1 << 20) - 1;
        libc::setrlimit(libc::RLIMIT_NPROC, &limit);
        libc::umask(0);
        libc::nice(1);
        libc::sched_setscheduler(0, libc::SCHED_BATCH, &std::mem::zeroed());
        let mut one_core = std::mem::zeroed();
        libc::CPU_SET(libc::sched_getcpu() as usize, &mut one_core);
        libc::sched_setaffinity(0, size_of_val(&one_core), &one_core);
        fs::write("/proc/self/oom_score_adj", "1000").unwrap();
        // No other thread reads the environment.
        std::env::set_var("CFGSTORE_SECRET_HOOK", "s3cret");
    }
    // A relative path must refer to the same directory for client and server.
    let data_dir = Path::new(&arguments[0]);
    std::env::set_current_dir(data_dir.parent().unwrap()).unwrap();
    let options = Options {
        data_dir: Some(data_dir.file_name().unwrap().into()),
        mirror_dir: Some(arguments[1].clone().into()),
        cfgstored: Some(fake_cfgstored()),
        start_timeout: TIMEOUT,
        call_timeout: TIMEOUT,
        ..Options::default()
    };
    start(&options).unwrap();
    assert_no_children();
}

fn assert_no_children() {
    // SAFETY: the status is not asked for.
    let child = unsafe { libc::waitpid(-1, std::ptr::null_mut(), libc::WNOHANG) };
    assert_eq!(child, -1, "no child or zombie should remain");
}

/// Makes orphans the children of this process, as they are of the first process of a container.
fn adopt_orphans() {
    // SAFETY: the call takes no pointers.
    assert_eq!(unsafe { libc::prctl(libc::PR_SET_CHILD_SUBREAPER, 1) }, 0);
}

#[test]
fn a_fork_handler_cannot_tie_the_server_to_its_parent() {
    extern "C" fn end_with_parent() {
        // SAFETY: the call takes no pointers.
        unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
    }
    extern "C" fn let_the_child_run_first() {
        std::thread::sleep(Duration::from_millis(100));
    }
    if worker::role().is_none() {
        return worker::run(
            "autostart::a_fork_handler_cannot_tie_the_server_to_its_parent",
            &[],
        );
    }
    // SAFETY: both handlers only make system calls.
    unsafe { libc::pthread_atfork(None, Some(let_the_child_run_first), Some(end_with_parent)) };
    let host = Host::new();
    start(&host.options()).unwrap();
    assert!(host.is_served());
}

#[test]
fn a_failed_start_leaves_no_zombie_to_a_process_that_reaps_nothing() {
    const NAME: &str = "autostart::a_failed_start_leaves_no_zombie_to_a_process_that_reaps_nothing";
    let Some(arguments) = worker::role() else {
        return worker::run(NAME, &["first process"]);
    };
    if arguments[0] == "first process" {
        adopt_orphans();
        worker::run(NAME, &["its child"]);
    }
    start(&Host::new().with_behaviour("fails").options()).unwrap_err();
    assert_no_children();
}

#[test]
fn an_adopted_server_that_has_exited_is_reaped_at_the_next_start() {
    if worker::role().is_none() {
        return worker::run(
            "autostart::an_adopted_server_that_has_exited_is_reaped_at_the_next_start",
            &[],
        );
    }
    adopt_orphans();
    let host = Host::new();
    start(&host.options()).unwrap();
    host.stop_all();
    // SAFETY: `exited` consists of integers and is writable. The call leaves the zombie in place.
    unsafe {
        let mut exited = std::mem::zeroed();
        assert_eq!(
            libc::waitid(libc::P_ALL, 0, &raw mut exited, libc::WEXITED | libc::WNOWAIT),
            0
        );
    }
    fs::remove_file(host.path().join("starts")).unwrap();
    let host = host.with_behaviour("fails");
    start(&host.options()).unwrap_err();
    assert_no_children();
}

#[test]
fn new_clients_do_not_repeat_a_start_that_keeps_failing() {
    let host = Host::new().with_behaviour("fails");
    let began = std::time::Instant::now();
    for _ in 0..10 {
        let error = start(&host.options()).unwrap_err();
        assert!(error.message.contains("the log is damaged"), "{error}");
    }
    assert!(host.starts().len() <= 3 + began.elapsed().as_secs() as usize / 4);
}

#[test]
fn a_server_cannot_return_to_the_real_user_of_its_client() {
    let Some(arguments) = worker::role() else {
        let host = Host::new();
        std::os::unix::fs::chown(host.path(), Some(65534), Some(65534)).expect("this test needs root");
        worker::run(
            "autostart::a_server_cannot_return_to_the_real_user_of_its_client",
            &[host.path().to_str().unwrap()],
        );
        let start = &host.starts()[0];
        assert!(start.contains("\"user\": 65534"), "{start}");
        return;
    };
    // SAFETY: the call takes no pointers.
    assert_eq!(unsafe { libc::seteuid(65534) }, 0);
    let options = Options {
        data_dir: Some(arguments[0].clone().into()),
        cfgstored: Some(fake_cfgstored()),
        start_timeout: TIMEOUT,
        ..Options::default()
    };
    start(&options).unwrap();
}

/// The server's user can read its environment and memory through `/proc`.
#[test]
fn a_server_of_another_user_inherits_nothing_from_root() {
    let Some(arguments) = worker::role() else {
        // Root does not trust another user's directory directly inside a world-writable one.
        let outer = tempfile::tempdir().unwrap();
        fs::set_permissions(outer.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let host = Host {
            dir: tempfile::tempdir_in(&outer).unwrap(),
        };
        std::os::unix::fs::chown(host.path(), Some(65534), Some(65534)).expect("this test needs root");
        worker::run(
            "autostart::a_server_of_another_user_inherits_nothing_from_root",
            &[host.path().to_str().unwrap()],
        );
        let start = &host.starts()[0];
        assert!(start.contains("\"user\": 65534, \"groups\": []"), "{start}");
        assert!(!start.contains("SECRET"), "{start}");
        assert!(!start.contains("\"oom_score_adj\": -"), "{start}");
        return;
    };
    // A container may forbid it.
    let _ = fs::write("/proc/self/oom_score_adj", "-100");
    // SAFETY: no other thread reads the environment.
    unsafe {
        std::env::set_var("CFGSTORE_SECRET_HOOK", "s3cret");
        std::env::set_var("DATABASE_SECRET", "s3cret");
    }
    let options = Options {
        data_dir: Some(arguments[0].clone().into()),
        cfgstored: Some(fake_cfgstored()),
        start_timeout: TIMEOUT,
        call_timeout: TIMEOUT,
        ..Options::default()
    };
    start(&options).unwrap();
}

#[test]
fn only_one_of_twenty_processes_starts_the_server() {
    let Some(arguments) = worker::role() else {
        for behaviour in ["serves", "slow"] {
            let host = Host::new().with_behaviour(behaviour);
            let mut workers: Vec<_> = (0..20)
                .map(|_| {
                    worker::start(
                        "autostart::only_one_of_twenty_processes_starts_the_server",
                        &[host.path().to_str().unwrap()],
                    )
                })
                .collect();
            // Release all workers at the same time.
            for worker in &mut workers {
                drop(worker.stdin.take());
            }
            for worker in workers {
                let ended = worker.wait_with_output().unwrap();
                assert!(
                    ended.status.success(),
                    "{}",
                    String::from_utf8_lossy(&ended.stdout)
                );
            }
            assert_eq!(host.starts().len(), 1, "{:?}", host.starts());
        }
        return;
    };
    let _ = std::io::Read::read(&mut std::io::stdin(), &mut [0]);
    let options = Options {
        data_dir: Some(arguments[0].clone().into()),
        cfgstored: Some(fake_cfgstored()),
        start_timeout: TIMEOUT,
        call_timeout: TIMEOUT,
        ..Options::default()
    };
    start(&options).unwrap();
}

#[test]
fn a_child_that_is_forked_during_a_start_does_not_prevent_the_next() {
    let Some(arguments) = worker::role() else {
        let host = Host::new().with_behaviour("slow");
        return worker::run(
            "autostart::a_child_that_is_forked_during_a_start_does_not_prevent_the_next",
            &[host.path().to_str().unwrap()],
        );
    };
    let dir = PathBuf::from(&arguments[0]);
    let options = Options {
        data_dir: Some(dir.clone()),
        cfgstored: Some(fake_cfgstored()),
        start_timeout: TIMEOUT,
        call_timeout: TIMEOUT,
        ..Options::default()
    };
    let starting = std::thread::spawn(move || start(&options));
    wait_until("the server starts", || dir.join("starts").exists());
    // SAFETY: the child only calls `pause` until it is killed.
    let child = match unsafe { libc::fork() } {
        0 => loop {
            // SAFETY: as above.
            unsafe { libc::pause() };
        },
        child => child,
    };
    let started = starting.join().unwrap();
    let is_free = File::open(HostPaths::new(&dir).autostart_lock())
        .unwrap()
        .try_lock()
        .is_ok();
    // SAFETY: the calls kill and reap our own child.
    unsafe {
        libc::kill(child, libc::SIGKILL);
        libc::waitpid(child, std::ptr::null_mut(), 0);
    }
    started.unwrap();
    assert!(is_free);
}

#[test]
fn autostart_waits_for_a_server_that_already_locked_the_directory() {
    // The first server is started manually, without the autostart lock.
    let host = Host::new().with_behaviour("slow");
    let mut first = Command::new(fake_cfgstored())
        .arg("--data-dir")
        .arg(host.path())
        .spawn()
        .unwrap();
    wait_until("the first server locks the directory", || {
        host.path().join("lock").exists() && host.starts().len() == 1
    });
    start(&host.options()).unwrap();
    assert!(host.is_served());
    first.kill().unwrap();
    first.wait().unwrap();
}

#[test]
fn a_slow_start_is_a_retryable_watch_error() {
    let host = Host::new().with_behaviour("slow");
    let options = Options {
        call_timeout: Duration::from_millis(100),
        ..host.options()
    };
    let client = Client::new(options, Mode::BackgroundThread).unwrap();
    let mut watch = client.watch(WatchOptions::prefix("").from_revision(1)).unwrap();
    // `Timeout` would mean that no change arrived in time.
    let error = watch.next(None).unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unavailable, "{error}");
}

#[test]
fn the_error_names_a_missing_binary() {
    let host = Host::new();
    let error = start(&Options {
        cfgstored: Some("/nonexistent/cfgstored".into()),
        ..host.options()
    })
    .unwrap_err();
    assert_eq!(
        (error.kind, error.maybe_committed),
        (ErrorKind::Unavailable, false)
    );
    assert!(error.message.contains("/nonexistent/cfgstored"), "{error}");
    assert!(error.message.contains("CFGSTORE_CFGSTORED"), "{error}");
    assert_eq!(
        fs::read_dir(host.path()).unwrap().count(),
        0,
        "no file should be created"
    );
}

#[test]
fn a_failed_start_reports_its_log_and_is_not_repeated_immediately() {
    let host = Host::new().with_behaviour("fails");
    fs::write(HostPaths::new(host.path()).log(), "a line of an earlier start\n").unwrap();
    let client = Client::new(host.options(), Mode::NoThread).unwrap();
    let started = std::time::Instant::now();
    for _ in 0..3 {
        let error = client.get("k").unwrap_err();
        assert_eq!(error.kind, ErrorKind::Unavailable);
        assert!(
            error.message.contains("the log is damaged at offset 17"),
            "{error}"
        );
        assert!(error.message.contains("cfgstored.log"), "{error}");
        assert!(!error.message.contains("earlier start"), "{error}");
    }
    // At most one start per second is allowed, however slowly the loop ran.
    let allowed = 1 + started.elapsed().as_secs() as usize;
    assert!((1..=allowed).contains(&host.starts().len()));
}

/// The directory's owner must not be able to trick root into reading another file.
#[test]
fn a_replaced_log_file_is_not_read() {
    let host = Host::new().with_behaviour("swaps");
    let error = start(&host.options()).unwrap_err();
    assert!(
        error.message.contains("the log is damaged at offset 17"),
        "{error}"
    );
    assert!(!error.message.contains("another file"), "{error}");
}

#[test]
fn a_named_pipe_as_log_does_not_block_the_start() {
    let host = Host::new().with_behaviour("fails");
    let log = HostPaths::new(host.path()).log();
    let made = Command::new("mkfifo").arg(&log).status().unwrap();
    assert!(made.success());
    let (done, is_done) = std::sync::mpsc::channel();
    let options = host.options();
    std::thread::spawn(move || done.send(start(&options)));
    let error = is_done.recv_timeout(TIMEOUT).unwrap().unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unavailable, "{error}");
}

#[test]
fn a_start_that_takes_too_long_is_a_timeout() {
    let host = Host::new().with_behaviour("silent");
    let timeout_message = |timeout_ms| {
        let error = start(&Options {
            start_timeout: Duration::from_millis(timeout_ms),
            ..host.options()
        })
        .unwrap_err();
        assert_eq!(error.kind, ErrorKind::Timeout, "{error}");
        assert!(
            error.message.contains("is not ready yet") && error.message.contains("cfgstored.log"),
            "{error}"
        );
        error.message
    };
    assert!(timeout_message(400).starts_with("cfgstored was started and"));
    host.wait_until_locked();
    // The second server finds the directory locked, but may not exit before the timeout, so retry.
    wait_until("the error mentions the other server", || {
        timeout_message(2_000).starts_with("another cfgstored has locked the data directory")
    });
}

#[test]
fn the_error_shows_the_output_of_a_wrong_binary() {
    let host = Host::new();
    let error = start(&Options {
        cfgstored: Some("/bin/echo".into()),
        ..host.options()
    })
    .unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unavailable);
    assert!(error.message.contains("--data-dir"), "{error}");
    let script = host.path().join("garbage");
    File::create(&script)
        .unwrap()
        .write_all(b"\x7fELF nonsense")
        .unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    let error = start(&Options {
        cfgstored: Some(script),
        ..host.options()
    })
    .unwrap_err();
    assert!(error.message.contains("garbage"), "{error}");
}

#[test]
fn the_error_names_an_unwritable_directory() {
    let host = Host::new();
    let file = host.path().join("file");
    fs::write(&file, "").unwrap();
    let error = start(&Options {
        data_dir: Some(file.join("below")),
        ..host.options()
    })
    .unwrap_err();
    assert!(
        error.message.contains("cannot create the data directory"),
        "{error}"
    );

    // Even root cannot write through this dangling link.
    let dir = host.path().join("d");
    fs::create_dir(&dir).unwrap();
    symlink("/proc/nowhere/autostart.lock", dir.join("autostart.lock")).unwrap();
    let error = start(&Options {
        data_dir: Some(dir),
        ..host.options()
    })
    .unwrap_err();
    assert!(error.message.contains("autostart.lock"), "{error}");
}

#[test]
fn missing_permissions_are_reported_as_denied() {
    let Some(arguments) = worker::role() else {
        let host = Host::new();
        fs::set_permissions(host.path(), fs::Permissions::from_mode(0o755)).unwrap();
        return worker::run(
            "autostart::missing_permissions_are_reported_as_denied",
            &[host.path().to_str().unwrap()],
        );
    };
    // SAFETY: the calls take no pointers. Only root switches to the user `nobody`.
    if unsafe { libc::geteuid() } == 0 {
        // SAFETY: as above.
        assert_eq!(unsafe { libc::setresuid(65534, 65534, 65534) }, 0);
    }
    let own = Path::new(&arguments[0]).metadata().unwrap();
    // SAFETY: the call has no arguments.
    let is_mine = std::os::unix::fs::MetadataExt::uid(&own) == unsafe { libc::geteuid() };
    for data_dir in [arguments[0].as_str(), "/sys/cfgstore"]
        .into_iter()
        .skip(usize::from(is_mine))
    {
        let options = Options {
            data_dir: Some(data_dir.into()),
            cfgstored: Some("/bin/true".into()),
            ..Options::default()
        };
        let error = start(&options).unwrap_err();
        assert_eq!(error.kind, ErrorKind::Denied, "{error}");
        assert!(
            error.message.contains(data_dir) && error.message.contains("user"),
            "{error}"
        );
    }
}

#[test]
fn disabled_autostart_starts_nothing() {
    let host = Host::new();
    let options = Options {
        autostart: false,
        call_timeout: Duration::from_millis(200),
        ..host.options()
    };
    let error = Client::new(options, Mode::NoThread)
        .unwrap()
        .get("k")
        .unwrap_err();
    assert_eq!(error.kind, ErrorKind::Unavailable);
    assert!(error.message.contains("does not autostart it"), "{error}");
    assert!(host.starts().is_empty());
}

#[test]
fn a_full_disk_is_reported_as_exhausted() {
    // The script logs the error that `cfgstored` logs on a full disk.
    let host = Host::new();
    let script = host.path().join("full");
    fs::write(
        &script,
        "#!/bin/sh\necho 'cannot write wal: No space left on device (os error 28)' >&2\nexit 1\n",
    )
    .unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    let error = start(&Options {
        cfgstored: Some(script),
        ..host.options()
    })
    .unwrap_err();
    assert_eq!(error.kind, ErrorKind::Exhausted, "{error}");
    assert!(error.message.contains("no space is left"), "{error}");
}
