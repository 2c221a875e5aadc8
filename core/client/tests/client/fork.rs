//! Tests that parent and child both work after a fork, and that the child neither uses nor keeps the parent's
//! resources.

use std::io::Read;
use std::os::unix::net::UnixListener;
use std::sync::atomic::{AtomicI32, Ordering::Relaxed};
use std::time::Duration;

use cfgstore_client::blocking::{self, Mode, Watch};
use cfgstore_client::{Address, ErrorKind, LockOptions, Options, PutOptions, WatchOptions};
use cfgstore_proto::cfgstore::v1::Acquired;
use cfgstore_proto::cfgstore::v1::hold_response::Response;
use cfgstore_proto::etcdserverpb::{ResponseHeader, WatchResponse};

use crate::support::scripted::{Scripted, Seen};
use crate::support::{Etcd, TIMEOUT, options_for, socket_in, wait_until, worker};

const PLAIN: PutOptions = PutOptions {
    if_revision: None,
    lease: 0,
    ttl: None,
    comment: String::new(),
};

fn mode_of(name: &str) -> Mode {
    if name == "thread" {
        Mode::BackgroundThread
    } else {
        Mode::NoThread
    }
}

/// Runs `child` in a forked child and returns whether it succeeded.
fn in_child(child: impl FnOnce()) -> bool {
    // SAFETY: the child only runs `child` and leaves without unwinding or running exit handlers.
    match unsafe { libc::fork() } {
        0 => {
            let succeeded = std::panic::catch_unwind(std::panic::AssertUnwindSafe(child)).is_ok();
            // SAFETY: `_exit` is always safe to call.
            unsafe { libc::_exit(i32::from(!succeeded)) }
        }
        process => {
            let mut status = 0;
            // SAFETY: waits for the child just made; `status` is writable.
            assert_eq!(unsafe { libc::waitpid(process, &mut status, 0) }, process);
            status == 0
        }
    }
}

#[test]
fn parent_and_children_each_have_their_own_connections() {
    let Some(arguments) = worker::role() else {
        let etcd = Etcd::start();
        for mode in ["none", "thread"] {
            worker::run(
                "fork::parent_and_children_each_have_their_own_connections",
                &[&etcd.port().to_string(), mode],
            );
        }
        return;
    };
    let client = blocking::Client::new(
        options_for(&[arguments[0].parse().unwrap()]),
        mode_of(&arguments[1]),
    )
    .unwrap();
    let mut client = Some(client);
    let key = &arguments[1];
    let first = client.as_ref().unwrap().put(key, "parent", &PLAIN).unwrap();
    let options = WatchOptions::key(key).from_revision(first);
    let mut watch = Some(client.as_ref().unwrap().watch(options).unwrap());
    let next = |watch: &mut Option<Watch>| watch.as_mut().unwrap().next(Some(TIMEOUT)).unwrap().unwrap();
    assert_eq!(next(&mut watch).revision, first);

    for round in 0..3 {
        let succeeded = in_child(|| {
            // The child uses the inherited handles.
            let value = format!("child {round}");
            let written = client.as_ref().unwrap().put(key, value.clone(), &PLAIN).unwrap();
            let seen = next(&mut watch);
            assert_eq!(
                (seen.revision, &seen.changes[0].value[..]),
                (written, value.as_bytes())
            );
            // They also work in a grandchild.
            assert!(in_child(|| {
                assert_eq!(client.as_ref().unwrap().get(key).unwrap().unwrap().value, value);
            }));
            // Dropping inherited handles must not affect the parent.
            drop((watch.take(), client.take()));
        });
        assert!(succeeded);
        let seen = next(&mut watch);
        assert_eq!(seen.changes[0].value, format!("child {round}"));
        assert_eq!(
            client.as_ref().unwrap().get(key).unwrap().unwrap().mod_revision,
            seen.revision
        );
    }

    // A child that never touches the client, and one that drops it unused.
    assert!(in_child(|| {}));
    assert!(in_child(|| drop((watch.take(), client.take()))));
    let written = client.as_ref().unwrap().put(key, "end", &PLAIN).unwrap();
    assert_eq!(next(&mut watch).revision, written);
}

/// Sets the limit on open descriptors and returns the previous limit.
fn limit_descriptors(count: libc::rlim_t) -> libc::rlim_t {
    let mut limit = libc::rlimit {
        rlim_cur: 0,
        rlim_max: 0,
    };
    // SAFETY: `limit` is readable and writable.
    unsafe {
        assert_eq!(libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit), 0);
        let before = std::mem::replace(&mut limit.rlim_cur, count);
        assert_eq!(libc::setrlimit(libc::RLIMIT_NOFILE, &limit), 0);
        before
    }
}

#[test]
fn a_child_that_fails_to_restart_a_watch_misses_no_change() {
    let name = "fork::a_child_that_fails_to_restart_a_watch_misses_no_change";
    let Some(arguments) = worker::role() else {
        let etcd = Etcd::start();
        for mode in ["none", "thread"] {
            worker::run(name, &[&etcd.port().to_string(), mode]);
        }
        return;
    };
    let port = arguments[0].parse().unwrap();
    let client = blocking::Client::new(options_for(&[port]), mode_of(&arguments[1])).unwrap();
    let first = client.put("k", "1", &PLAIN).unwrap();
    let mut watch = client.watch(WatchOptions::key("k").from_revision(first)).unwrap();
    assert_eq!(watch.next(Some(TIMEOUT)).unwrap().unwrap().revision, first);
    let second = client.put("k", "2", &PLAIN).unwrap();
    assert!(in_child(|| {
        let before = limit_descriptors(0);
        for _ in 0..2 {
            assert_eq!(watch.next(Some(TIMEOUT)).unwrap_err().kind, ErrorKind::Exhausted);
        }
        limit_descriptors(before);
        assert_eq!(watch.next(Some(TIMEOUT)).unwrap().unwrap().revision, second);
    }));
}

#[test]
fn a_child_notices_that_the_watched_store_was_replaced() {
    let Some(arguments) = worker::role() else {
        for mode in ["none", "thread"] {
            let dir = tempfile::tempdir().unwrap();
            let server = Scripted::start(&socket_in(&dir));
            let created = |cluster_id, revision| {
                let header = ResponseHeader {
                    cluster_id,
                    revision,
                    ..Default::default()
                };
                Ok(WatchResponse {
                    header: Some(header),
                    created: true,
                    ..Default::default()
                })
            };
            server.on_watch(vec![created(7, 20)]);
            let path = server.path().to_str().unwrap();
            let mut parent = worker::start(
                "fork::a_child_notices_that_the_watched_store_was_replaced",
                &[path, mode],
            );
            read_until(parent.stdout.as_mut().unwrap(), "watching");
            server.on_watch(vec![created(8, 2)]);
            drop(parent.stdin.take());
            assert!(parent.wait().unwrap().success());
        }
        return;
    };
    let options = Options {
        address: Address::Unix(arguments[0].clone().into()),
        ..Options::default()
    };
    let client = blocking::Client::new(options, mode_of(&arguments[1])).unwrap();
    let mut watch = client.watch(WatchOptions::prefix("")).unwrap();
    wait_until("the watch is open", || {
        watch.next(Some(Duration::from_millis(20))).unwrap();
        watch.position() == 21
    });
    println!("watching");
    let _ = std::io::stdin().read(&mut [0]);
    assert!(in_child(|| {
        let error = watch.next(Some(TIMEOUT)).unwrap_err();
        assert_eq!(error.kind, ErrorKind::Compacted, "{error}");
    }));
}

#[test]
fn a_child_neither_frees_nor_keeps_its_parents_lock() {
    let Some(arguments) = worker::role() else {
        for mode in ["none", "thread"] {
            let dir = tempfile::tempdir().unwrap();
            let agent = Scripted::start(&socket_in(&dir));
            agent.on_lock(Response::Acquired(Acquired {
                key: "k".into(),
                token: 1,
                lease: 1,
                valid_ms: 3_600_000,
                cluster_id: 1,
                ..Default::default()
            }));
            let path = agent.path().to_str().unwrap();
            let mut holder = worker::start(
                "fork::a_child_neither_frees_nor_keeps_its_parents_lock",
                &[path, mode],
            );
            let output = read_until(holder.stdout.as_mut().unwrap(), "child ready");
            assert!(output.contains("child ready"), "{output}");
            assert_eq!(agent.seen().len(), 1, "the child must not release the lock");
            // The parent is killed while the child keeps running.
            holder.kill().unwrap();
            wait_until("the agent sees the connection close", || {
                agent.seen().last() == Some(&Seen::Gone)
            });
            // Closing stdin makes the child exit.
            drop(holder.stdin.take());
            holder.wait().unwrap();
        }
        return;
    };
    let options = Options {
        address: Address::Unix(arguments[0].clone().into()),
        ..Options::default()
    };
    let client = blocking::Client::new(options, mode_of(&arguments[1])).unwrap();
    let mut lock = Some(client.lock("l", &LockOptions::default()).unwrap());
    in_child(|| {
        let mut inherited = lock.take().unwrap();
        assert!(!inherited.is_held());
        assert_eq!(inherited.release().unwrap_err().kind, ErrorKind::LockLost);
        drop(inherited);
        println!("child ready");
        let _ = std::io::stdin().read(&mut [0]);
    });
}

#[test]
fn a_signal_handler_may_fork_and_may_cancel_the_interrupted_call() {
    static CHILD: AtomicI32 = AtomicI32::new(-1);
    /// Forks on the first invocation, and cancels the parent's call on the second.
    fn should_continue() -> bool {
        if CHILD.load(Relaxed) != -1 {
            return false;
        }
        // SAFETY: the child only returns from the call and exits.
        CHILD.store(unsafe { libc::fork() }, Relaxed);
        true
    }
    let name = "fork::a_signal_handler_may_fork_and_may_cancel_the_interrupted_call";
    let Some(arguments) = worker::role() else {
        worker::run(name, &["none"]);
        return worker::run(name, &["thread"]);
    };
    let dir = tempfile::tempdir().unwrap();
    let path = socket_in(&dir);
    let _unresponsive = UnixListener::bind(&path).unwrap();
    let options = Options {
        address: Address::Unix(path),
        call_timeout: TIMEOUT * 10,
        ..Options::default()
    };
    let client = blocking::Client::new(options, mode_of(&arguments[0])).unwrap();
    let error = blocking::interruptible(should_continue, || client.get("k")).unwrap_err();
    let was_forked = error.message.contains("forked");
    match CHILD.load(Relaxed) {
        // SAFETY: `_exit` is always safe to call.
        0 => unsafe { libc::_exit(i32::from(!was_forked)) },
        child => {
            assert!(error.kind == ErrorKind::Canceled && !was_forked, "{error}");
            let mut status = 0;
            // SAFETY: `status` is writable.
            assert_eq!(unsafe { libc::waitpid(child, &mut status, 0) }, child);
            assert_eq!(status, 0);
        }
    }
}

fn read_until(from: &mut impl Read, end: &str) -> String {
    let mut output = String::new();
    let mut byte = [0];
    while !output.contains(end) && from.read(&mut byte).unwrap() == 1 {
        output.push(byte[0].into());
    }
    output
}
