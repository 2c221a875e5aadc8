use super::*;

fn environment(server: &Server, options: &str) -> String {
    let mut command = server.command(&words(&format!(
        "exec {options} -- /usr/bin/env -u CFGSTORE_ENDPOINTS"
    )));
    let output = command
        .env_clear()
        .env("CFGSTORE_ENDPOINTS", &server.endpoint)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().replace('\n', " ")
}

#[test]
fn keys_become_variables() {
    let server = Server::cfgstored();
    prepare(
        &server,
        &[
            r#"put /prod/db {"host":"a","x-y":[1.10,true,null,{}]}"#,
            r#"put /prod/env {"APP_ENV":"prod","no_proxy":"b"} --yes"#,
            "put /prod/mail/smtp.host $(text)",
            "put /production/other 1",
            r#"put /base/db {"host":"z","port":1}"#,
            r#"put /base/env {"APP_ENV":"dev","DB_HOST":"y","TZ":"UTC"}"#,
        ],
    );
    let db = "DB_X_Y_0=1.10 DB_X_Y_1=true DB_X_Y_2= DB_X_Y_3={} MAIL_SMTP_HOST=$(text)";
    assert_eq!(
        environment(&server, "--prefix /prod"),
        format!("APP_ENV=prod DB_HOST=a {db} no_proxy=b ")
    );
    assert_eq!(
        environment(&server, "--prefix /prod --prefix /base"),
        format!("APP_ENV=prod DB_HOST=a {db} TZ=UTC no_proxy=b ")
    );
    prepare(&server, &["del /base/env"]);
    assert!(environment(&server, "--prefix /prod --prefix /base --merge").contains("DB_HOST=a DB_PORT=1 "));
    assert_eq!(
        server.ok(&words("exec --prefix /base --dry-run")),
        "DB_HOST\nDB_PORT\n"
    );
    assert_eq!(
        server
            .fails(&["exec", "--prefix", "/base", "--", "sh", "-c", "exit 42"])
            .0,
        42
    );
    refused(
        &server,
        "exec --prefix /base -- no-such-program",
        127,
        "no-such-program",
    );
    refused(&server, "exec --prefix /base -- /etc/passwd", 126, "/etc/passwd");
    refused(
        &server,
        "exec --prefix /bsae -- true",
        1,
        "did you mean \"/base/\"?",
    );

    let keyring = keyring(&server);
    server.ok(&[&keyring, "put", "/secret/db", r#"{"password":"hunter2"}"#]);
    refused(
        &server,
        "exec --prefix /secret -- true",
        10,
        "/secret/db is sealed",
    );
    assert_eq!(
        environment(&server, &format!("--prefix /secret {keyring}")),
        "DB_PASSWORD=hunter2 "
    );
    assert_eq!(
        server.ok(&[&keyring, "get", "/secret/db.password"]),
        "\"hunter2\"\n"
    );
}

#[test]
fn what_is_no_safe_environment_is_refused() {
    let server = Server::cfgstored();
    prepare(
        &server,
        &[
            r#"put /a/x {"y":1}"#,
            "put /a/x-y 2",
            r#"put /b/zero "\u0000""#,
            "put /c/node/options x",
        ],
    );
    refused(
        &server,
        "exec --prefix /a -- true",
        2,
        "/a/x.y and /a/x-y both give X_Y",
    );
    refused(
        &server,
        "exec --prefix /b -- true",
        2,
        "/b/zero contains a zero byte",
    );
    refused(&server, "exec --prefix /c -- true", 2, "--allow NODE_OPTIONS");
    assert_eq!(
        environment(&server, "--prefix /c --allow NODE_OPTIONS"),
        "NODE_OPTIONS=x "
    );

    let put = |value: &[u8]| {
        assert!(
            server
                .with_input(&words("put /d/v - --yes"), value)
                .status
                .success()
        )
    };
    put(&vec![b'x'; (128 << 10) - 3]);
    server.ok(&words("exec --prefix /d -- true"));
    put(&vec![b'x'; (128 << 10) - 2]);
    refused(&server, "exec --prefix /d -- true", 2, "/d/v has 131070 bytes");
    put(format!("{{\"{}\":[{}0]}}", "n".repeat(100_000), "0,".repeat(10_000)).as_bytes());
    refused(
        &server,
        "exec --prefix /d -- true",
        2,
        "exceed the kernel's limit",
    );
}

#[test]
fn a_member_of_env_wins_over_a_derived_name() {
    let server = Server::embedded();
    prepare(
        &server,
        &[r#"put /p/app {"name":"a"}"#, r#"put /p/env {"APP_NAME":"b"}"#],
    );
    assert_eq!(environment(&server, "--prefix /p/"), "APP_NAME=b ");
}
