//! `cfgctl cp`, `mv`, `exec` and `edit`, change sets, and the hints. tests/features/terminal has the questions of `edit`.

mod copy;
mod edit;
mod exec;
mod hints;
mod releases;
mod sets;

use crate::support::*;

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs commands whose arguments have no spaces.
fn prepare(server: &Server, lines: &[&str]) {
    for line in lines {
        server.ok(&words(line));
    }
}

#[track_caller]
fn refused(server: &Server, line: &str, code: i32, cause: &str) {
    let (actual, message) = server.fails(&words(line));
    assert!(
        actual == code && message.contains(cause),
        "{line}: {actual}: {message}"
    );
}

/// Creates a keyring for the keys below `/secret/`, and returns the option that names it.
fn keyring(server: &Server) -> String {
    let option = format!("--keyring={}", server.dir.path().join("keys.json").display());
    server.ok(&[&option, "keys", "new", "--pattern", "/secret/*"]);
    option
}

fn bind_schema(server: &Server, pattern: &str, schema: &str) {
    let bound = server.with_input(&["schema", "bind", pattern, "-"], schema.as_bytes());
    assert!(bound.status.success());
}

#[test]
fn a_field_of_a_document_that_cannot_be_opened_is_not_reported_as_missing() {
    let server = Server::cfgstored();
    let keyring = keyring(&server);
    server.ok(&[&keyring, "put", "/secret/a", "1"]);
    // A seal does not open under another name.
    server.ok(&["put", "/secret/b", server.ok(&words("get /secret/a")).trim_end()]);
    refused(&server, &format!("{keyring} get /secret/b"), 10, "/secret/b");
    refused(
        &server,
        &format!("{keyring} get /secret/b.bak"),
        10,
        "does not open",
    );
}

#[test]
fn permissions_apply() {
    let server = Server::cfgstored_with(&["--bcrypt-cost", "4"]);
    prepare(
        &server,
        &[
            "put /shop/a 1",
            "put /public/b 2",
            "put /other/app.con 3",
            "put /other/db {\"x\":4}",
            "user add root:r",
            "user add shop:s",
            "role add shop",
            "role grant-permission shop readwrite --prefix /shop/",
            "role grant-permission shop read --prefix /public/",
            "role grant-permission shop read /other/app.conf",
            "role grant-permission shop read /other/db",
            "user grant-role shop shop",
            "auth enable",
        ],
    );

    assert_eq!(server.ok(&words("--user shop:s get /other/db.x")), "4\n");
    assert_eq!(
        server.fails(&words("--user shop:s get /other/app.conf")),
        (1, "cfgctl: key \"/other/app.conf\" does not exist\n".to_owned())
    );
    refused(
        &server,
        "--user shop:s get /shop/A",
        1,
        "did you mean \"/shop/a\"?",
    );

    for line in [
        "get /other/app.con",
        "get /other/db.y",
        "get /other/app.conf.y",
        "cp /shop/a /public/a",
        "cp --dry-run /shop/a /public/a",
        "mv /public/b /shop/b",
        "mv --dry-run --prefix /public /shop/public",
        "exec --prefix /other -- true",
    ] {
        refused(&server, &format!("--user shop:s {line}"), 5, "permission");
    }

    server.ok(&words("--user shop:s cp --dry-run /public/b /shop/"));
    server.ok(&words("--user shop:s cp /public/b /shop/"));
    assert_eq!(
        server.ok(&words("--user shop:s get --prefix /shop/")),
        "/shop/a\t1\n/shop/b\t2\n"
    );
}
