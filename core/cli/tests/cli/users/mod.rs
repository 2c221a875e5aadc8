//! `cfgctl auth`, `user` and `role`, and the options for a login.

use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::support::*;

pub fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Enables authentication with the users `root:r` and `shop:s`. The latter has rights below `/shop/`.
pub fn with_users(server: Server) -> Server {
    assert!(server.fails(&["auth", "enable"]).1.contains("user add root"));
    assert!(
        server
            .with_input(&words("user add root"), b"r\n")
            .status
            .success()
    );
    for line in [
        "user add shop:s",
        "role add shop",
        "role grant-permission shop readwrite --prefix /shop/",
        "user grant-role shop shop",
        "auth enable",
    ] {
        server.ok(&words(line));
    }
    server
}

pub fn cfgstored() -> Server {
    with_users(Server::cfgstored_with(&["--bcrypt-cost", "4"]))
}

#[test]
fn users_and_roles_are_administered() {
    for server in [with_users(Server::etcd()), cfgstored()] {
        let root = |line: &str| server.ok(&words(&format!("--user root:r {line}")));
        let code = |line: &str| server.fails(&words(line)).0;
        assert_eq!(root("user list"), "root\nshop\n");
        assert_eq!(root("user get shop"), "User: shop\nRoles: shop\n");
        for keys in ["read a", "write b d", "read x --from-key", "read gone --prefix"] {
            root(&format!("role grant-permission shop {keys}"));
        }
        root("role revoke-permission shop gone --prefix");
        assert_eq!(
            root("role get shop"),
            "Role shop\nreadwrite: prefix /shop/\nread: key a\nwrite: range [b, d)\nread: all keys from x\n"
        );
        assert_eq!(
            json(&root("role get shop --json"))["permissions"][0]["range_end"],
            "/shop0"
        );
        assert_eq!(code("--user root:r role add shop"), 4);
        assert_eq!(code("--user root:r user get nobody"), 1);
        assert_eq!(code("--user root:r user add without-input"), 2);
        assert_eq!(code("--user shop:s user list"), 5);
        assert_eq!(code("get /shop/a"), 5);

        assert!(
            server
                .with_input(&words("--user root:r user passwd shop"), b"a:b\n")
                .status
                .success()
        );
        assert_eq!(code("--user shop:s put /shop/a 1"), 5);
        server.ok(&words("--user shop:a:b put /shop/a 1"));
        root("user revoke-role shop shop");
        assert_eq!(code("--user shop:a:b put /shop/a 1"), 5);
        root("role delete shop");
        root("user delete shop");
        root("auth disable");
        assert_eq!(server.ok(&words("role list")), "root\n");
    }
}

#[test]
fn a_password_comes_from_an_option_a_file_the_environment_or_the_terminal() {
    const TYPE_PASSWORD: &str = "
import os, pty, sys
pid, terminal = pty.fork()
if pid == 0:
    os.execv(sys.argv[1], sys.argv[1:])
output = os.fdopen(terminal, 'rb')
assert output.read(10) == b'Password: '
os.write(terminal, b's\\n')
assert output.read(3) == b'\\r\\n1'
";
    let server = cfgstored();
    server.ok(&words("put /shop/a 1 --user shop --password s"));
    let piped = server.with_input(
        &words("endpoint health --cluster --user shop --password-file /dev/stdin"),
        b"s\n",
    );
    assert!(piped.status.success(), "{piped:?}");
    let environment = [("CFGSTORE_USER", "shop"), ("CFGSTORE_PASSWORD", "s")];
    assert!(
        server
            .command(&words("get /shop/a"))
            .envs(environment)
            .output()
            .unwrap()
            .status
            .success()
    );
    let as_shop = |line: &str| {
        let mut command = server.command(&words(line));
        command.env("CFGSTORE_USER", "shop:s");
        command
    };
    assert!(as_shop("get /shop/a").output().unwrap().status.success());
    let other = as_shop("get /shop/a --user root").output().unwrap();
    assert!(String::from_utf8_lossy(&other.stderr).contains("without a password"));
    // The kernel treats a program whose real and effective groups differ as setgid.
    let mut setgid = as_shop("get /shop/a");
    // SAFETY: the child only makes a system call.
    unsafe {
        setgid.pre_exec(|| match libc::setegid(1) {
            0 => Ok(()),
            _ => Err(std::io::Error::last_os_error()),
        });
    }
    assert!(!setgid.output().unwrap().status.success());
    let get = words("get /shop/a --user shop");
    assert!(server.fails(&get).1.contains("without a password"));
    let typed = Command::new("python3")
        .args([
            "-c",
            TYPE_PASSWORD,
            env!("CARGO_BIN_EXE_cfgctl"),
            "--endpoints",
            &server.endpoint,
        ])
        .args(get)
        .output()
        .unwrap();
    assert!(typed.status.success(), "{typed:?}");
}

#[test]
fn commands_work_with_rights_on_one_prefix() {
    let (source, server) = (with_users(Server::etcd()), cfgstored());
    source.ok(&words("--user shop:s put /shop/a 1"));
    let migrate = format!("--user shop:s migrate --prefix /shop/ --from {}", source.endpoint);
    assert_eq!(
        server.fails(&words(&migrate)).0,
        5,
        "the source must not get the target's password"
    );
    server.ok(&words(&format!("{migrate} --from-user shop:s")));

    let dir = server.dir.path().display();
    for line in [
        "status",
        "auth status",
        "put /shop/a 2",
        "history /shop/a",
        "blame /shop/a",
        "log --prefix /shop/",
        "rollback --prefix /shop/ --to 2",
        "diff --prefix /shop/ 2",
        "watch --prefix /shop/ --from-revision 2 --max-changes 1",
        "lock /shop/job -- true",
        "schema list",
        &format!("--keyring {dir}/ring keys new --pattern /shop/secret"),
        &format!("--keyring {dir}/ring put /shop/secret 1"),
        &format!("--keyring {dir}/ring keys rotate --reseal --prefix /shop/"),
        &format!("--keyring {dir}/ring keys list --prefix /shop/"),
    ] {
        server.ok(&words(&format!("--user shop:s {line}")));
    }
}

#[test]
fn the_password_of_a_login_is_not_mistaken_for_a_new_one() {
    let server = Server::cfgstored_with(&["--bcrypt-cost", "4"]);
    for line in [
        "add root --password r",
        "add root --password-file f",
        "passwd root --password r",
    ] {
        let (code, message) = server.fails(&words(&format!("user {line}")));
        assert!(
            code == 2 && message.contains("give the new password on standard input"),
            "{message}"
        );
    }
    server.ok(&words("user add root --new-user-password r"));
    server.ok(&words("auth enable"));
    server.ok(&words("user add shop:s --user root --password r"));
    server.ok(&words("--user shop:s user get shop"));
}
