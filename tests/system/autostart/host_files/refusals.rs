//! Each cause of a refusal names its own remedy, and that remedy works.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown};
use std::process::Command;

use cfgstore_tests::{Host, succeed, wait_until};

use super::{READ, put};

/// Debian's ids.
const BIN: u32 = 2;
const WWW_DATA: u32 = 33;

fn php_as(host: &Host, uid: u32, gid: u32, code: &str) -> String {
    host.php_code(&format!(
        "posix_initgroups('bin', {gid}); posix_setgid({gid}); posix_setuid({uid}); {code}"
    ))
}

#[track_caller]
fn assert_advises(host: &Host, uid: u32, gid: u32, remedy: &str) {
    for code in [READ, &READ.replace("get('k')", "put('k', 1)")] {
        let message = php_as(host, uid, gid, code);
        assert!(message.contains(remedy), "{message}");
    }
}

fn store_of_www_data() -> Host {
    let host = Host::new();
    chown(host.create_dir("store", 0o700), Some(WWW_DATA), Some(WWW_DATA)).unwrap();
    host
}

#[test]
fn a_changed_mode_admits_and_excludes_the_group() {
    let host = store_of_www_data();
    put(&host, "k", "1");
    let chmod = |mode| fs::set_permissions(host.data_dir(), PermissionsExt::from_mode(mode)).unwrap();
    assert_advises(&host, BIN, WWW_DATA, "run `chmod 750");
    chmod(0o750);
    wait_until("the group reads", || php_as(&host, BIN, WWW_DATA, READ) == "1");
    assert_advises(&host, BIN, BIN, "add --unix-user bin");

    chmod(0o700);
    let mirror = host.data_dir().join("mirror");
    wait_until("the mirror is private", || {
        mirror.metadata().unwrap().permissions().mode() & 0o077 == 0
    });
}

#[test]
fn a_store_that_root_used_first_can_be_handed_over() {
    let host = Host::new();
    put(&host, "k", "1");
    assert_advises(&host, WWW_DATA, WWW_DATA, "chown -R www-data: ");
    host.cfgctl(&["stop"]);
    let mirror_of_root = fs::read_link(host.data_dir().join("mirror")).unwrap();
    succeed(
        Command::new("chown")
            .args(["-R", "www-data:"])
            .arg(host.data_dir()),
    );
    let read = php_as(&host, WWW_DATA, WWW_DATA, READ);
    // The server of another test may have swept it already.
    let _ = fs::remove_dir_all(mirror_of_root);
    assert_eq!(read, "1");
}

#[test]
fn a_host_with_rules_asks_for_a_rule() {
    let host = store_of_www_data();
    fs::write(host.data_dir().join("local-access"), "user:daemon=app").unwrap();
    put(&host, "k", "1");
    assert_advises(&host, BIN, BIN, "none grants access to user bin");
}
