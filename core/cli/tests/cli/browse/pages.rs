//! The pages of the calls behind `ls` and `search`.

use cfgstore_client::browse::{ListKeysRequest, Listing, Next, Search, SearchKeysRequest, Span};
use cfgstore_client::{Address, Client, DeleteOptions, ErrorKind, Options, PutOptions, Txn};

use crate::support::*;

fn with_client(server: &Server, work: impl AsyncFnOnce(&Client)) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(async {
        let options = Options {
            address: Address::parse(&server.endpoint).unwrap(),
            call_timeout: std::time::Duration::from_secs(60),
            ..Options::default()
        };
        work(&Client::new(options).unwrap()).await;
    });
}

pub fn put_all(server: &Server, pairs: impl IntoIterator<Item = (Vec<u8>, String)>) {
    with_client(server, async |client| {
        for batch in Vec::from_iter(pairs).chunks(128) {
            let mut txn = Txn::default();
            for (key, value) in batch {
                txn = txn.put(key, value.clone());
            }
            client.txn(txn).await.unwrap();
        }
    });
}

#[test]
fn pages_have_every_entry_once_and_a_search_keeps_its_revision() {
    for server in [Server::etcd(), Server::cfgstored()] {
        let in_folders = (0..2_500).map(|n| format!("/p/{}/{n:04}", n / 1_000));
        let keys = Vec::from_iter(in_folders.chain((0..40).map(|n| format!("/p/k{n:02}"))));
        put_all(&server, keys.iter().map(|key| (key.clone().into(), "hit".into())));
        with_client(&server, async |client| {
            let mut request = ListKeysRequest {
                prefix: "/p/".into(),
                limit: 2,
                ..Default::default()
            };
            let mut counts = Vec::new();
            loop {
                let page = client.list_keys(&request, false).await.unwrap();
                assert!(page.entries.len() <= 2);
                counts.extend(page.entries.iter().map(|entry| entry.key_count));
                request.cursor = page.cursor;
                if request.cursor.is_empty() {
                    break;
                }
            }
            assert_eq!(counts, [&[1_000, 1_000, 500][..], &[0; 40]].concat());

            let mut request = SearchKeysRequest {
                text: "hit".into(),
                limit: 1_100,
                ..Default::default()
            };
            let mut found = Vec::new();
            for changed in &keys[2_530..] {
                let page = client.search_keys(&request).await.unwrap();
                found.extend(page.matches.into_iter().map(|found| found.key));
                (request.cursor, request.revision) = (page.cursor, page.revision);
                if request.cursor.is_empty() {
                    break;
                }
                client.delete(changed, &DeleteOptions::default()).await.unwrap();
                let added = format!("{changed}-new");
                client.put(added, "hit", &PutOptions::default()).await.unwrap();
            }
            assert_eq!(found, keys);
        });
        assert_eq!(server.ok(&["search", "hit"]).lines().count(), 1_000);
        assert_eq!(
            server.ok(&["search", "hit", "--limit", "0"]).lines().count(),
            keys.len()
        );
    }
}

/// Returns the number of equal keys that fill one page, and the page.
fn fill(text: &str, key: &[u8], value: &[u8]) -> (usize, Search) {
    let request = SearchKeysRequest {
        text: text.into(),
        limit: u32::MAX,
        ..Default::default()
    };
    let mut search = Search::new(&request).unwrap();
    let visited = (0..)
        .take_while(|_| search.visit(key, value, 1).is_continue())
        .count();
    assert_eq!(search.page.cursor, key);
    (visited, search)
}

#[test]
fn a_page_ends_at_each_of_its_limits() {
    assert_eq!(fill("k", b"k", b"").0, 10_000);
    assert_eq!(fill("k", &[b'k'; 64 << 10], b"").0, 16);
    let large = ["x", &"y".repeat(4 << 20)].concat();
    let (visited, search) = fill("x", b"k", large.as_bytes());
    assert_eq!(visited, 8);
    let excerpt = &search.page.matches[0].in_value.as_ref().unwrap().excerpt;
    assert_eq!(*excerpt, format!("x{}…", "y".repeat(40)));
}

#[test]
fn a_match_in_broken_or_deep_json_has_an_excerpt() {
    let deep = format!("{}\"x\"", "[".repeat(100_000));
    let after_deep = format!("[{}{},\"x\"]", "[".repeat(300), "]".repeat(300));
    for (value, path, excerpt) in [
        (&deep[..], "", "x"),
        (&after_deep, "1", "x"),
        ("{\"a\":\"x\\", "a", "\"x\\"),
        ("[]] x", "", "[]] x"),
        ("[section]\nx = 1\ny = 2", "", "x = 1"),
        ("\"x\"", "", "x"),
    ] {
        let request = SearchKeysRequest {
            text: "x".into(),
            ..Default::default()
        };
        let mut search = Search::new(&request).unwrap();
        assert!(search.visit(b"k", value.as_bytes(), 1).is_continue());
        let found = search.page.matches[0].in_value.as_ref().unwrap();
        assert_eq!((&found.path[..], &found.excerpt[..]), (path, excerpt));
    }
}

#[test]
fn a_listing_ends_at_each_of_its_limits() {
    let all = Span {
        start: "\0".into(),
        end: "\0".into(),
    };
    for (key_bytes, entries) in [(8, 10_000), (64 << 10, 16)] {
        let mut listing = Listing::new(&ListKeysRequest {
            limit: u32::MAX,
            ..Default::default()
        });
        let key = |number: usize| format!("{number:08}{}", "k".repeat(key_bytes - 8));
        let is_full = |number: &usize| matches!(listing.add(&all, key(*number).as_bytes(), 0, 1), Next::Full);
        assert_eq!((0..20_000).find(is_full), Some(entries));
        assert_eq!(listing.page.cursor, key(entries));
    }
}

#[test]
fn a_prefix_or_cursor_longer_than_a_key_is_refused() {
    with_client(&Server::cfgstored(), async |client| {
        let long = "k".repeat(1 << 20);
        let list = ListKeysRequest {
            prefix: long.clone().into(),
            ..Default::default()
        };
        let search = SearchKeysRequest {
            text: "k".into(),
            cursor: long.into(),
            ..Default::default()
        };
        for error in [
            client.list_keys(&list, false).await.unwrap_err(),
            client.search_keys(&search).await.unwrap_err(),
        ] {
            assert_eq!(error.kind, ErrorKind::InvalidArgument);
            assert!(error.message.contains("a prefix or a cursor has at most"));
        }
    });
}
