//! An untrusted local user outside the agent's group cannot read or change data and cannot impersonate the
//! agent.

use cfgstore_tests::{Host, Process, is_root};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, lchown};
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

const NOBODY: u32 = 65_534;
/// The group that gets read access to the data directory.
const READERS: u32 = 65_500;

/// Builds a command that runs as the untrusted user with these supplementary groups.
fn nobody(groups: &str, program: impl AsRef<std::ffi::OsStr>) -> Command {
    assert!(is_root(), "this test becomes another user, which needs root");
    let mut command = Command::new("setpriv");
    command.arg("--reuid=65534").arg("--regid=65534");
    if groups.is_empty() {
        command.arg("--clear-groups");
    } else {
        command.arg("--groups").arg(groups);
    }
    command.arg(program);
    command
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned() + &String::from_utf8_lossy(&output.stderr)
}

/// Evaluates the PHP expression `call` and returns its value as JSON, or the exception.
fn evaluate(php: &mut Command, call: &str) -> String {
    let code = format!(
        "try {{ $c = new Cfgstore\\Client(timeout: 5); echo json_encode({call}); }} catch (Throwable $e) {{ echo get_class($e), ': ', $e->getMessage(); }}"
    );
    text(&php.arg("-r").arg(code).output().expect("php"))
}

const DENIED: &str = "Cfgstore\\Exception\\AccessDeniedException: ";

/// Creates a world-writable directory like `/tmp`.
fn world_writable_dir(host: &Host, mode: u32) -> PathBuf {
    host.create_dir(&format!("open-{mode:o}"), mode)
}

/// Starts a world-readable store as the untrusted user and sets `a` to `"evil"`.
fn evil_store(host: &Host, directory: &Path, arguments: &[&str]) -> Process {
    let mut command = nobody("", host.path("cfgstored"));
    command.arg("--data-dir").arg(directory).args(arguments);
    let server = host.start_cfgstored(&mut command);
    let mut socket = directory.join("cfgstore.sock");
    if let ["--socket", other] = arguments {
        socket = other.into();
    }
    let put = nobody("", host.path("cfgctl"))
        .arg("--endpoints")
        .arg(format!("unix://{}", socket.display()))
        .args(["put", "a", "\"evil\""])
        .output()
        .expect("cfgctl");
    assert!(put.status.success(), "{}", text(&put));
    let mirror = std::fs::read_link(directory.join("mirror")).expect("its mirror");
    for path in [directory, &mirror] {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).expect("chmod");
    }
    std::fs::set_permissions(&socket, std::fs::Permissions::from_mode(0o666)).expect("chmod");
    server
}

fn php_with(host: &Host, settings: &[String]) -> Command {
    let mut php = host.php();
    for setting in settings {
        php.arg("-d").arg(setting);
    }
    php
}

#[test]
fn only_the_group_can_read_the_mirror_and_no_other_user_can_change_it() {
    let host = Host::new();
    host.create_dir("store", 0o750);
    host.php_code("(new Cfgstore\\Client())->put('a', 'good');");
    let mirror = std::fs::read_link(host.data_dir().join("mirror")).expect("the mirror");
    // Use a copy, because the user may have no access to the build directory.
    std::fs::copy(host.built("cfgstore.so"), host.path("cfgstore.so")).expect("copy");
    let extension = format!("extension={}", host.path("cfgstore.so").display());
    let data_dir = format!("cfgstore.data_dir={}", host.data_dir().display());
    let php = |groups: &str| {
        let mut command = nobody(groups, "php");
        command.args(["-d", &extension, "-d", &data_dir, "-d", "cfgstore.autostart=0"]);
        command
    };
    let attempt = |groups: &str, script: &str| {
        let ran = nobody(groups, "sh").arg("-c").arg(script).output().expect("sh");
        assert!(!ran.status.success(), "{script}: {}", text(&ran));
    };
    let (m, d) = (mirror.display(), host.data_dir().display().to_string());
    let changes = [
        format!("echo x > {m}/control"),
        format!("echo x >> {m}/$(ls {m} | grep snap | head -1)"),
        format!("touch {m}/new"),
        format!("rm -f {m}/control && ! ls {m}/control"),
        format!("mv {m} {m}-gone"),
        format!("rm {d}/mirror"),
        format!("rm {d}/cfgstore.sock"),
        format!("mv {d} {d}-gone"),
        format!("touch {d}/new"),
        format!("echo x >> {d}/last.snap"),
    ];

    // Without the group, all access is denied.
    for change in &changes {
        attempt("", change);
    }
    for read in [format!("cat {m}/control"), format!("ls {m}"), format!("ls {d}")] {
        attempt("", &read);
    }
    assert!(evaluate(&mut php(""), "$c->get('a')").starts_with(DENIED));
    assert!(evaluate(&mut php(""), "$c->put('a', 'evil')").starts_with(DENIED));

    // With the group, only reading is allowed.
    for path in [host.data_dir(), mirror.clone()].iter().chain(&files_of(&mirror)) {
        lchown(path, None, Some(READERS)).expect("chown");
    }
    let group = READERS.to_string();
    assert_eq!(evaluate(&mut php(&group), "$c->get('a')"), "\"good\"");
    for change in &changes {
        attempt(&group, change);
    }
    assert!(
        evaluate(&mut php(&group), "$c->put('a', 'evil')").starts_with(DENIED),
        "the socket is not the group's"
    );
    assert_eq!(host.php_code("echo (new Cfgstore\\Client())->get('a');"), "good");
}

fn files_of(directory: &Path) -> Vec<PathBuf> {
    let files = std::fs::read_dir(directory).expect("directory").flatten();
    files.map(|file| file.path()).collect()
}

#[test]
fn a_data_directory_of_an_untrusted_user_is_refused() {
    let host = Host::new();
    let open = world_writable_dir(&host, 0o1777);
    let directory = open.join("store");
    let evil = evil_store(&host, &directory, &[]);
    let setting = [format!("cfgstore.data_dir={}", directory.display())];
    let refused = |call: &str| {
        let output = evaluate(&mut php_with(&host, &setting), call);
        assert!(
            output.starts_with(DENIED) && output.contains("world-writable directory"),
            "{call}: {output}"
        );
    };
    let calls = [
        "$c->get('a')",
        "$c->put('a', 1)",
        "$c->lock('a')->token",
        "$c->watch('a')->current()",
    ];
    calls.into_iter().for_each(refused);
    // The user's symlink is refused even though its target is safe.
    let safe = host.path("safe");
    std::fs::create_dir(&safe).expect("directory");
    let link = open.join("link");
    std::os::unix::fs::symlink(&safe, &link).expect("link");
    lchown(&link, Some(NOBODY), None).expect("chown");
    let output = evaluate(
        &mut php_with(&host, &[format!("cfgstore.data_dir={}", link.display())]),
        "$c->put('a', 1)",
    );
    assert!(output.starts_with(DENIED), "{output}");

    // Once that store is gone, neither PHP nor cfgstored starts another in its directory.
    evil.kill();
    calls.into_iter().for_each(refused);
    let started = Command::new(host.path("cfgstored"))
        .arg("--data-dir")
        .arg(&directory)
        .output()
        .expect("cfgstored");
    assert!(
        !started.status.success() && text(&started).contains("is not trusted"),
        "{}",
        text(&started)
    );
    assert_eq!(
        std::fs::metadata(directory.join("lock"))
            .expect("the lock file")
            .uid(),
        NOBODY
    );
}

#[test]
fn a_socket_of_an_untrusted_user_is_refused() {
    let host = Host::new();
    for mode in [0o1777, 0o777] {
        let open = world_writable_dir(&host, mode);
        let socket = open.join("agent.sock");
        let directory = host.path(format!("evil-{mode:o}"));
        std::fs::create_dir(&directory).expect("directory");
        chown(&directory, Some(NOBODY), Some(NOBODY)).expect("chown");
        let _evil = evil_store(&host, &directory, &["--socket", &socket.display().to_string()]);
        let setting = [format!("cfgstore.endpoints=unix://{}", socket.display())];
        let refused = |why: &str| {
            let output = evaluate(&mut php_with(&host, &setting), "$c->put('a', 'secret')");
            assert!(
                output.starts_with(DENIED) && output.contains("user 65534"),
                "{why}: {output}"
            );
        };
        refused("the socket is the other user's");
        // The listening process is checked too, not only the owner of the socket file.
        lchown(&socket, Some(0), Some(0)).expect("chown");
        refused("the process that listens is the other user's");
    }
}

#[test]
fn a_mirror_whose_name_is_taken_is_not_read() {
    let host = Host::new();
    host.php_code("(new Cfgstore\\Client())->put('a', 'good');");
    let mirror = std::fs::read_link(host.data_dir().join("mirror")).expect("the mirror");
    // Simulate a reboot: shared memory is empty, but the link remains and the attacker knows its target.
    host.end_servers(libc::SIGKILL);
    std::fs::remove_dir_all(&mirror).expect("the mirror's directory");
    let directory = host.path("evil");
    std::fs::create_dir(&directory).expect("directory");
    chown(&directory, Some(NOBODY), Some(NOBODY)).expect("chown");
    let evil = evil_store(&host, &directory, &[]);
    let theirs = std::fs::read_link(directory.join("mirror")).expect("its mirror");
    let copied = nobody("", "cp")
        .arg("-r")
        .arg(&theirs)
        .arg(&mirror)
        .output()
        .expect("cp");
    assert!(copied.status.success(), "{}", text(&copied));
    assert_eq!(std::fs::metadata(&mirror).expect("copied").uid(), NOBODY);

    let alone = ["cfgstore.autostart=0".to_owned()];
    let output = evaluate(&mut php_with(&host, &alone), "$c->get('a')");
    assert!(output.starts_with(DENIED), "{output}");
    // The mirror is also refused if a setting names it explicitly.
    let named = [
        format!("cfgstore.mirror_dir={}", mirror.display()),
        alone[0].clone(),
    ];
    let output = evaluate(&mut php_with(&host, &named), "$c->get('a')");
    assert!(
        output.starts_with(DENIED) && output.contains("world-writable directory"),
        "{output}"
    );
    // The store creates a mirror under a new name.
    assert_eq!(host.php_code("echo (new Cfgstore\\Client())->get('a');"), "good");
    assert_ne!(
        std::fs::read_link(host.data_dir().join("mirror")).expect("another"),
        mirror
    );
    evil.kill();
    for directory in [&mirror, &theirs] {
        std::fs::remove_dir_all(directory).expect("cleared");
    }
}
