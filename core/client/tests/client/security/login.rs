//! Logins, and the replacement of rejected tokens.

use std::time::{Duration, Instant};

use bytes::Bytes;
use cfgstore_client::upstream::Forwarder;
use cfgstore_client::{Client, ClusterPin, ErrorKind, LockOptions, Password, Secret, WatchOptions};
use cfgstore_proto::etcdserverpb::RangeRequest;
use http_body_util::Full;
use prost::Message;
use tonic::codegen::http::HeaderMap;
use tonic::{Code, Status};

use super::{add_users, put, run, with_user};
use crate::support::Etcd;

#[test]
fn a_client_logs_in_again_whenever_its_token_is_rejected() {
    let etcd = Etcd::start();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "hunter2\n").unwrap();
    let mut options = with_user(etcd.options(), "shop", "");
    options.credentials.as_mut().unwrap().password = Password::File(file.path().into());
    run(async {
        let root = add_users(etcd.options()).await;
        let shop = Client::new(options).unwrap();
        let rotate = async |password: &str| {
            std::fs::write(&file, password).unwrap();
            root.change_password("shop", &Secret::new(password))
                .await
                .unwrap();
        };
        put(&shop, "/other").await.unwrap();
        root.enable_auth().await.unwrap();
        put(&shop, "/shop/a").await.unwrap();
        assert_eq!(put(&shop, "/other").await.unwrap_err().kind, ErrorKind::Denied);

        rotate("for a write").await;
        let revision = put(&shop, "/shop/a").await.unwrap();
        assert_eq!(shop.get("/shop/a").await.unwrap().unwrap().version, 2);
        assert_eq!(shop.revision().await.unwrap(), revision);

        rotate("for a watch").await;
        let mut watch = shop.watch(WatchOptions::prefix("/shop/")).unwrap();
        watch.opened().await.unwrap();
        let mut forbidden = shop.watch(WatchOptions::prefix("/")).unwrap();
        assert_eq!(forbidden.next().await.unwrap_err().kind, ErrorKind::Denied);

        rotate("for a lock").await;
        let mut lock = shop.lock("/shop/job", &LockOptions::default()).await.unwrap();
        rotate("for a renewal").await;
        assert!(shop.lease_renew(lock.lease()).await.unwrap().is_some());
        lock.release().await.unwrap();
        let revision = put(&root, "/shop/b").await.unwrap();
        assert_eq!(watch.next().await.unwrap().revision, revision);

        root.disable_auth().await.unwrap();
        put(&shop, "/other").await.unwrap();
        root.enable_auth().await.unwrap();
        root.delete_user("shop").await.unwrap();
        assert_eq!(
            put(&shop, "/shop/a").await.unwrap_err().kind,
            ErrorKind::Unauthenticated
        );

        for options in [etcd.options(), with_user(etcd.options(), "root", "hunter3")] {
            let client = Client::pinned_to(options, ClusterPin::default()).unwrap();
            let error = put(&client, "/a").await.unwrap_err();
            assert_eq!(
                (error.kind, error.maybe_committed),
                (ErrorKind::Unauthenticated, false),
                "{error}"
            );
            assert!(!format!("{error:?} {client:?}").contains("hunter"));
        }
    });
}

#[test]
fn a_failed_login_does_not_end_a_lock_before_its_lease() {
    let etcd = Etcd::start();
    run(async {
        let root = add_users(etcd.options()).await;
        root.enable_auth().await.unwrap();
        let shop = Client::new(with_user(etcd.options(), "shop", "hunter2")).unwrap();
        let (began, ttl) = (Instant::now(), Duration::from_secs(4));
        let options = LockOptions {
            ttl,
            ..LockOptions::default()
        };
        let lock = shop.lock("/shop/job", &options).await.unwrap();
        root.change_password("shop", &Secret::new("another"))
            .await
            .unwrap();
        // etcd renews a lease with any token. This call makes the client discard its token in any case.
        put(&shop, "/shop/a").await.unwrap_err();
        let reason = lock.lease_lost().await;
        assert!(began.elapsed() >= ttl && reason.contains("login"), "{reason}");
    });
}

#[test]
fn a_forwarder_renews_its_own_token_and_never_replaces_that_of_a_caller() {
    let etcd = Etcd::start();
    let request = RangeRequest {
        key: "/shop/a".into(),
        ..Default::default()
    };
    let message = Bytes::from([&[0; 4][..], &request.encode_length_delimited_to_vec()].concat());
    let path = "/etcdserverpb.KV/Range".parse().unwrap();
    let code =
        |headers: &HeaderMap| Status::from_header_map(headers).map_or(Code::Ok, |status| status.code());
    run(async {
        let root = add_users(etcd.options()).await;
        root.enable_auth().await.unwrap();
        let forwarder = Forwarder::new(
            &with_user(etcd.options(), "shop", "hunter2"),
            &ClusterPin::default(),
        );
        let invalidate = async || {
            root.change_password("shop", &Secret::new("hunter2"))
                .await
                .unwrap()
        };
        for (header, expected) in [
            ("token", Code::Unauthenticated),
            ("authorization", Code::Unauthenticated),
            ("other", Code::Ok),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header, "forged".parse().unwrap());
            headers.insert("content-type", "application/grpc".parse().unwrap());
            invalidate().await;
            let response = forwarder.call(&path, &headers, message.clone(), false).await;
            assert_eq!(code(response.headers()), expected, "{header}");
            invalidate().await;
            let response = forwarder
                .stream((&path, &headers), Full::new(message.clone()))
                .await;
            assert_eq!(code(response.headers()), expected, "{header}");
            assert_eq!(
                root.with_metadata(headers).get("a").await.is_ok(),
                expected == Code::Ok
            );
        }
    });
}
