//! An agent's first copy of its members' store.

use std::net::SocketAddr;

use cfgstore_client::{Range, Txn};
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::kv_client::KvClient;
use hyper::body::Incoming;
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpListener;
use tonic::body::Body;
use tonic::codegen::http::Request;
use tonic::transport::{Channel, Endpoint};
use tower::Service;

use crate::common;
use crate::members::{Host, Member, Proxy, mirrored, put, same, value};

/// Starts a proxy that changes a key and compacts all history before it forwards each read.
async fn compacting_proxy(member: SocketAddr) -> SocketAddr {
    let channel = Endpoint::new(format!("http://{member}")).unwrap();
    let channel = channel.connect().await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let forward = move |request: Request<Incoming>| {
        let mut channel = channel.clone();
        async move {
            if request.uri().path() == "/etcdserverpb.KV/Range" {
                write_and_compact(channel.clone()).await;
            }
            std::future::poll_fn(|cx| channel.poll_ready(cx)).await?;
            channel.call(request.map(Body::new)).await
        }
    };
    tokio::spawn(async move {
        // Ends with the test's runtime.
        while let Ok((stream, _)) = listener.accept().await {
            let server = http2::Builder::new(TokioExecutor::new());
            tokio::spawn(server.serve_connection(TokioIo::new(stream), service_fn(forward.clone())));
        }
    });
    address
}

async fn write_and_compact(channel: Channel) {
    let mut kv = KvClient::new(channel);
    let changed = kv.put(common::put("k/0000", "changed")).await.unwrap();
    let request = pb::CompactionRequest {
        revision: changed.into_inner().header.unwrap().revision,
        physical: true,
    };
    kv.compact(request).await.unwrap();
}

#[tokio::test]
async fn completes_despite_continuous_compaction() {
    for member in [Member::cfgstored(), Member::etcd()] {
        let direct = member.client();
        // More than a page.
        for first in (0..600).step_by(100) {
            let keys = (first..first + 100).map(|number| format!("k/{number:04}"));
            let txn = keys.fold(Txn::new(), |txn, key| txn.put(key, "v"));
            direct.txn(txn).await.unwrap();
        }
        let host = Host::start(&[&Proxy::to(compacting_proxy(member.address()).await)]).await;
        let mut reader = host.reader();
        mirrored(&mut reader, "k/0000", Some("changed")).await;
        mirrored(&mut reader, "k/0599", Some("v")).await;
        // Changes after the copy come by the same watch.
        put(&direct, "k/0599", "later").await;
        mirrored(&mut reader, "k/0599", Some("later")).await;
        let snapshot = reader.snapshot().unwrap();
        assert_eq!(value(&snapshot, "k/0300").as_deref(), Some("v"));
        let there = direct.range(&Range::prefix("")).await.unwrap();
        assert!(same(&snapshot, &there.kvs));
    }
}
