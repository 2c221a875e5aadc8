//! The schemes and permissions of ACLs.

use cfgstore_tests::Authority;
use cfgstore_zookeeper::ErrorCode::{AuthFailed, ConnectionLoss, InvalidAcl, NoAuth};

use super::*;

/// The digest of `a:pw`.
const DIGEST: &str = "a:TrFYJuj/1igvMZK7MHQbW13B6nQ=";

#[test]
fn each_scheme_admits_only_its_clients() {
    let store = Store::start(&[SUPER_DIGEST]);
    let nodes = [
        ("/world", "world", "anyone"),
        ("/host", "ip", "127.0.0.1"),
        ("/network", "ip", "127.0.0.0/8"),
        ("/digest", "digest", DIGEST),
        ("/auth", "auth", ""),
        ("/elsewhere", "ip", "10.0.0.0/8"),
        ("/user", "digest", "a:*"),
        ("/certificate", "x509", "CN=a"),
    ];
    let mut owner = store.session_as("a:pw");
    expect(
        &mut owner,
        &nodes.map(|(path, scheme, id)| (create_for(path, scheme, id), Ok(()))),
    );
    assert_eq!(
        text(&mut owner, Read::GetAcl { path: "/auth" }.into()),
        format!("digest:{DIGEST}")
    );
    assert_eq!(text(&mut owner, Request::WhoAmI), "digest:a ip:127.0.0.1");
    for (credentials, permitted) in [("a:*", 3), ("super:wrong", 3), ("a:pw", 5), ("super:secret", 8)] {
        let mut client = store.session_as(credentials);
        for (index, (path, ..)) in nodes.into_iter().enumerate() {
            let expected = if index < permitted { Ok(()) } else { Err(NoAuth) };
            expect(
                &mut client,
                &[(get(path), expected), (set(path, credentials), expected)],
            );
        }
    }
    let invalid = [
        ("auth", ""),
        ("world", "me"),
        ("ip", "host"),
        ("digest", "a"),
        ("super", ""),
        ("other", "a"),
    ];
    expect(
        &mut store.session(),
        &invalid.map(|(scheme, id)| (create_for("/n", scheme, id), Err(InvalidAcl))),
    );
}

#[test]
fn each_permission_allows_one_kind_of_request() {
    let store = Store::start(&[]);
    let mut client = store.session();
    for bit in 0..5 {
        let [path, old, new] = &["", "/old", "/new"].map(|child| format!("/{bit}{child}"));
        let acl = vec![Acl {
            permissions: 1 << bit,
            ..Acl::OPEN
        }];
        let restrict = Request::from(Write::SetAcl {
            path,
            acl,
            version: -1,
        });
        expect(
            &mut client,
            &[create(path, ""), create(old, ""), restrict.clone()].map(|step| (step, Ok(()))),
        );
        for (index, request) in [get(path), set(path, ""), create(new, ""), delete(old), restrict]
            .into_iter()
            .enumerate()
        {
            expect(
                &mut client,
                &[(request, if index == bit { Ok(()) } else { Err(NoAuth) })],
            );
        }
    }
}

#[test]
fn unproved_or_excessive_credentials_end_the_connection() {
    let store = Store::start(&[]);
    let claims = ["x509", "super", "other"].map(|scheme| Request::Auth {
        scheme,
        credentials: b"CN=a",
    });
    let long = ["n".repeat(257), format!("a:{}", "p".repeat(4_096))];
    for request in claims.into_iter().chain(long.iter().map(|text| digest(text))) {
        expect(
            &mut store.session(),
            &[(request, Err(AuthFailed)), (get("/"), Err(ConnectionLoss))],
        );
    }
    let mut client = store.session();
    for number in 1..32 {
        run(&mut client, digest(&format!("a:{number}"))).unwrap();
    }
    expect(
        &mut client,
        &[(digest("a:1"), Ok(())), (digest("a:32"), Err(AuthFailed))],
    );
}

#[test]
fn a_certificate_gives_an_id_and_a_user() {
    let (authority, secure) = (Authority::new(), format!("127.0.0.1:{}", free_port()));
    let own = vec![
        format!("--listen-zookeeper-urls=https://ADDRESS,https://{secure}"),
        "--zookeeper-user=root".to_owned(),
    ];
    let flags = [
        authority.server_flags(),
        authority.client_certificate_flags(),
        own,
    ]
    .concat();
    let store = Store::start(&flags.iter().map(String::as_str).collect::<Vec<_>>());
    let settings = |name| authority.settings(Some(&authority.client(name)));
    let mut alice = store.tls_session(&settings("alice")).unwrap();
    let mut bob = store.tls_session(&settings("bob")).unwrap();
    assert_eq!(
        text(&mut alice, Request::WhoAmI),
        "ip:127.0.0.1 x509:CN=alice,O=cfgstore"
    );
    expect(
        &mut alice,
        &[
            (create_for("/alice", "auth", ""), Ok(())),
            (create_for("/bob", "x509", "CN=bob,O=cfgstore"), Ok(())),
            (create("/open", ""), Ok(())),
            (get("/bob"), Err(NoAuth)),
        ],
    );
    expect(&mut bob, &[(get("/bob"), Ok(())), (get("/alice"), Err(NoAuth))]);
    assert_eq!(run(&mut store.session(), get("/alice")), Err(NoAuth));

    let other = Authority::new();
    for identity in [None, Some(&other.client("alice"))] {
        assert!(store.tls_session(&authority.settings(identity)).is_err());
    }
    assert!(connect(&secure).is_err());

    store.cfgctl("user add alice --no-password; role add own; role grant-permission own readwrite /alice");
    store.cfgctl("user grant-role alice own");
    store.cfgctl(users::ENABLE);
    expect(
        &mut alice,
        &[(set("/alice", "1"), Ok(())), (get("/open"), Err(NoAuth))],
    );
    assert_eq!(
        run(&mut bob, get("/bob")),
        Err(NoAuth),
        "a certificate excludes the default user"
    );
}

#[test]
fn guesses_of_the_super_digest_are_limited() {
    let store = Store::start(&[SUPER_DIGEST]);
    let guess = |credentials: &str| run(&mut store.session(), digest(credentials));
    assert!((0..30).any(|n| guess(&format!("super:wrong{n}")) == Err(ConnectionLoss)));
    assert_eq!(guess("super:secret"), Err(ConnectionLoss));
    assert_eq!(guess("sup:wrong"), Ok(()));
}
