//! Tests paths, layers and keys that expire through `cfgctl`.

use crate::support::*;

#[test]
fn set_and_unset_change_one_path() {
    for server in [Server::etcd(), Server::cfgstored()] {
        server.ok(&[
            "put",
            "/a.b/db",
            r#"{"port": 1, "big": 12345678901234567890, "old": {}}"#,
        ]);
        server.ok(&["set", "/a.b/db.port", "-2"]);
        server.ok(&["set", "/a.b/db.host", "db \"2\""]);
        server.ok(&["unset", "/a.b/db.old"]);
        let expected = "{\"port\": -2, \"big\": 12345678901234567890, \"host\": \"db \\\"2\\\"\"}\n";
        assert_eq!(server.ok(&["get", "/a.b/db"]), expected);
        for wrong in [
            &["set", "/a.b/db.port", "{broken"][..],
            &["set", "/a.b/db.port.x", "1"],
            &["unset", "/a.b/db.old"],
        ] {
            assert!(
                !server.command(wrong).output().unwrap().status.success(),
                "{wrong:?}"
            );
        }
        assert_eq!(server.ok(&["get", "/a.b/db"]), expected);
    }
}

#[test]
fn put_and_del_take_a_field() {
    for server in [Server::etcd(), Server::cfgstored()] {
        server.ok(&["put", "db", r#"{"port":1,"host":"a","old":0}"#]);
        server.ok(&["put", "db.port", "2"]);
        server.ok(&["put", "db.host", "b"]);
        server.ok(&["del", "db.old"]);
        assert_eq!(server.fails(&["del", "db.old"]).0, 1);
        let (code, said) = server.fails(&["put", "db.json", "2"]);
        assert!(
            code == 2 && said.contains("`cfgctl set`") && said.contains("db/json"),
            "{said}"
        );
        assert_eq!(server.ok(&["get", "db"]), "{\"port\":2,\"host\":\"b\"}\n");
        assert_eq!(server.ok(&["get", "--prefix", "db", "--keys-only"]), "db\n");
    }
}

#[test]
fn an_exact_get_takes_no_path() {
    let server = Server::cfgstored();
    server.ok(&["put", "db.json", "2"]);
    server.ok(&["put", "db", r#"{"port":1}"#]);
    assert_eq!(server.ok(&["get", "db.port"]), "1\n");
    assert_eq!(server.fails(&["get", "db.port", "--exact"]).0, 1);
    assert_eq!(server.ok(&["get", "db.json", "--exact"]), "2\n");
}

#[test]
fn layers_are_merged_and_explained() {
    let server = Server::cfgstored();
    server.ok(&["put", "/base/db", r#"{"host":"a","pool":{"size":1,"x":2}}"#]);
    server.ok(&["put", "/prod/db", r#"{"host":"b","pool":{"x":null}}"#]);
    let get = |more: &[&str]| server.ok(&[&["get", "db", "--layers", "/none/,/prod/,/base/"], more].concat());
    assert_eq!(get(&[]), "{\"host\":\"b\",\"pool\":{\"x\":null}}\n");
    assert_eq!(get(&["--merge"]), "{\"host\":\"b\",\"pool\":{\"size\":1}}\n");
    assert_eq!(
        get(&["--merge", "--explain"]),
        "db.host\t/prod/\t\"b\"\ndb.pool.size\t/base/\t1\n"
    );
    server.ok(&["put", "/base/db", r#"{"":1}"#]);
    assert!(get(&["--merge", "--explain"]).contains("db\t/base/\t1\n"));
}

#[test]
fn a_key_with_a_ttl_has_a_lease_of_its_own() {
    for server in [Server::etcd(), Server::cfgstored()] {
        server.ok(&["put", "k", "1", "--ttl", "600"]);
        let lease = json(&server.ok(&["--json", "get", "k"]))["lease"]
            .as_i64()
            .unwrap();
        let refused = server
            .command(&["put", "k", "2", "--ttl", "600", "--if-absent"])
            .output();
        assert!(!refused.unwrap().status.success());
        assert_eq!(
            server.ok(&["lease", "list"]).lines().last(),
            Some(&*format!("{lease:016x}"))
        );
        assert_eq!(server.ok(&["lease", "list"]).matches("7ec000").count(), 1);
    }
}

#[test]
fn get_takes_paths() {
    for server in [Server::etcd(), Server::cfgstored()] {
        let document = r#"{"html":{"title":"a","x":1},"n":1.10,"list":[{"h":"b"}],"a.b":null}"#;
        let first = json(&server.ok(&["--json", "put", "page", document]))["revision"].to_string();
        server.etcdctl(&["put", "page.html", r#"{"title":"c"}"#]);
        for (name, value) in [
            ("page.n", "1.10"),
            ("page.list.0.h", "\"b\""),
            ("page.a\\.b", "null"),
            ("page.html.title", "\"c\""),
        ] {
            assert_eq!(server.ok(&["get", name]), format!("{value}\n"));
        }
        for missing in ["page.html.x", "page.list.00", "page.n.x", "page."] {
            assert_eq!(server.fails(&["get", missing]).0, 1, "{missing}");
        }
        assert_eq!(
            server.ok(&["get", "page.html.title", "--raw", "--rev", &first]),
            "a\n"
        );
        let found = json(&server.ok(&["--json", "get", "page.list.0"]));
        assert_eq!(
            (&found["key"], &found["value"]),
            (&"page".into(), &json(r#"{"h":"b"}"#))
        );

        server.ok(&["put", "/base/db", r#"{"pool":{"size":1,"x":2}}"#]);
        server.ok(&["put", "/prod/db", r#"{"pool":{"x":3}}"#]);
        assert_eq!(
            server
                .fails(&["get", "db.pool.size", "--layers", "/prod/,/base/"])
                .0,
            1
        );
        assert_eq!(
            server.ok(&[
                "get",
                "db.pool",
                "--layers",
                "/prod/,/base/",
                "--merge",
                "--explain"
            ]),
            "db.pool.size\t/base/\t1\ndb.pool.x\t/prod/\t3\n"
        );
    }
}
