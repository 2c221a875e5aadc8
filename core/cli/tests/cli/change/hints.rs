use std::io::BufReader;
use std::process::Stdio;

use super::*;

#[test]
fn a_near_miss_gets_a_hint() {
    let server = Server::cfgstored();
    prepare(
        &server,
        &[
            r#"put /shop/prod/database {"host":"secret","list":[1]}"#,
            "put /shop/prod/Cache 1",
        ],
    );
    for (line, hint) in [
        ("get /shop/prod/", "`cfgctl get --prefix PREFIX`"),
        ("get /shop", "`cfgctl ls /shop/`"),
        ("del /shop/prod/", "keys below \"/shop/prod/\""),
        ("get shop/prod/database", "did you mean \"/shop/prod/database\"?"),
        (
            "get /shop/prod/database/",
            "did you mean \"/shop/prod/database\"?",
        ),
        ("get /shop/prod/databse", "did you mean \"/shop/prod/database\"?"),
        (
            "get /shop/prod/databse.host",
            "did you mean \"/shop/prod/database.host\"?",
        ),
        ("get /shop/prdo/database", "did you mean \"/shop/prod/database\"?"),
        ("get /shop/prod/cache", "did you mean \"/shop/prod/Cache\"?"),
        (
            "get /shop/prod/database.hots",
            "no field \"hots\"; did you mean \"host\"?",
        ),
        ("get /shop/prod/database.user", "it has \"host\", \"list\""),
        ("get /shop/prod/database.list.1", "a list of 1 items"),
    ] {
        let (code, message) = server.fails(&words(line));
        let (first, second) = message.split_once('\n').unwrap();
        assert_eq!(
            (code, first),
            (1, &*format!("cfgctl: key {:?} does not exist", &line[4..]))
        );
        assert!(
            second.contains(hint) && !second.contains("secret"),
            "{line}: {message}"
        );
    }
    refused(
        &server,
        "unset /shop/prod/database.hots",
        1,
        "did you mean \"host\"?",
    );
    for line in ["get /shop/prod/mail", "del /shop/prod/cache"] {
        assert_eq!(server.fails(&words(line)).1.lines().count(), 1, "{line}");
    }
    assert_eq!(
        json(&server.fails(&words("--json get /shop")).1)["error"],
        "NotFound"
    );

    let put = server.run(&words("put k Cargo.toml"));
    assert!(put.status.success() && String::from_utf8_lossy(&put.stderr).contains("@Cargo.toml"));

    let mut watch = server
        .command(&words("watch /shop/ --timeout 60"))
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let hint = line(&mut BufReader::new(watch.stderr.take().unwrap()));
    watch.kill().unwrap();
    watch.wait().unwrap();
    assert!(hint.contains("add --prefix"), "{hint}");
}

#[test]
fn a_path_or_folder_in_the_wrong_place_is_explained() {
    let server = Server::embedded();
    prepare(&server, &[r#"put /p/app {"server.port":"80"}"#, "put /q/other 1"]);
    prepare(&server, &["set /p/app.server.port 90 --text"]);
    assert_eq!(server.ok(&words("get /p/app.server.port --raw")), "90\n");
    refused(
        &server,
        "cp /q/other /p/app.other",
        2,
        "is a field of the document /p/app",
    );
    refused(
        &server,
        r"mv /p/app.server\.port /p/port",
        2,
        "is a path in the key /p/app",
    );
    let edit = server
        .command(&["edit", "/p/app.other"])
        .env("VISUAL", "true")
        .output();
    assert_eq!(edit.unwrap().status.code(), Some(2));
    assert_eq!(
        server.ok(&words("get /p/app --format properties")),
        "server.port=90\n"
    );
    assert_eq!(server.ok(&words("search SERVER.P")), "/p/app  server\\.port\n");
    for (line, said) in [
        ("cp /p/app /q", "beside the folder \"/q/\""),
        ("schema bind /p/ --sealed", "/p/*"),
    ] {
        let output = server.run(&words(line));
        assert!(
            String::from_utf8_lossy(&output.stderr).contains(said),
            "{line}: {output:?}"
        );
    }
}
