//! Servers before 0.6.0 get none of cfgstore's own calls, whose fields they might ignore.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use cfgstore_client::upstream::Forwarder;
use cfgstore_client::{Address, Client, ClusterPin, ErrorCode, Options, ProtectionRule, PutOptions};
use cfgstore_proto::cfgstore::v1::StatusResponse;
use http_body_util::{BodyExt, Full};
use prost::Message;
use tokio::net::UnixListener;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{HeaderMap, Request, Response};

use crate::support::socket_in;

const STATUS: &str = "/cfgstore.v1.Agent/Status";
const PROTECT: &str = "/cfgstore.v1.Protection/Set";
const PUT: &str = "/etcdserverpb.KV/Put";

/// A server that states a version, lacks some calls, and gives all others an empty response.
struct Server {
    options: Options,
    paths: Arc<Mutex<Vec<String>>>,
    _dir: tempfile::TempDir,
}

impl Server {
    fn start(version: &'static str, lacks: &'static [&'static str]) -> Server {
        let dir = tempfile::tempdir().unwrap();
        let socket = socket_in(&dir);
        let paths = Arc::<Mutex<Vec<String>>>::default();
        let seen = paths.clone();
        let service = tower::service_fn(move |request: Request<Body>| {
            let path = request.uri().path();
            seen.lock().unwrap().push(path.to_owned());
            let status = StatusResponse {
                version: version.to_owned(),
                ..Default::default()
            };
            std::future::ready(Ok::<_, Infallible>(match path {
                _ if lacks.contains(&path) => Status::unimplemented("").into_http(),
                STATUS => response(&status.encode_to_vec()),
                _ => response(&[]),
            }))
        });
        let listener = UnixListenerStream::new(UnixListener::bind(&socket).unwrap());
        tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(service, listener));
        let options = Options {
            address: Address::Unix(socket),
            autostart: false,
            ..Options::default()
        };
        Server {
            options,
            paths,
            _dir: dir,
        }
    }

    fn client(&self) -> Client {
        Client::new(self.options.clone()).unwrap()
    }

    fn paths(&self) -> Vec<String> {
        self.paths.lock().unwrap().clone()
    }
}

fn response(message: &[u8]) -> Response<Body> {
    let framed = [&[0, 0, 0, 0, message.len() as u8], message].concat();
    let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, 0.into())]);
    let body = Full::new(Bytes::from(framed)).with_trailers(async { Some(Ok(trailers)) });
    Response::new(Body::new(body))
}

#[tokio::test]
async fn an_old_server_is_refused_before_it_gets_the_call() {
    let server = Server::start("0.5.0", &[]);
    let client = server.client();
    let typed = client.protect(&ProtectionRule::default()).await.unwrap_err();
    let generic = client
        .call_json(b"protection/set", Bytes::new())
        .await
        .unwrap_err();
    for error in [typed, generic] {
        assert_eq!(
            (error.code, error.maybe_committed),
            (Some(ErrorCode::VersionTooOld), false)
        );
        assert!(
            error.message.contains("0.5.0") && error.message.contains("through 0.6.0"),
            "{error}"
        );
    }
    assert_eq!(server.paths(), [STATUS, STATUS]);
}

#[tokio::test]
async fn only_the_first_of_our_own_calls_asks_for_the_version() {
    let server = Server::start(env!("CARGO_PKG_VERSION"), &[]);
    let client = server.client();
    client.put("a", "1", &PutOptions::default()).await.unwrap();
    for _ in 0..2 {
        client.protect(&ProtectionRule::default()).await.unwrap();
    }
    assert_eq!(server.paths(), [PUT, STATUS, PROTECT, PROTECT]);
}

#[tokio::test]
async fn the_last_release_and_etcd_get_the_call() {
    for lacks in [&[][..], &[STATUS][..]] {
        let server = Server::start("0.6.0", lacks);
        server.client().protect(&ProtectionRule::default()).await.unwrap();
        assert_eq!(server.paths(), [STATUS, PROTECT]);
    }
}

#[tokio::test]
async fn an_agent_forwards_nothing_to_an_old_member() {
    let server = Server::start("0.5.0", &[]);
    let forwarder = Forwarder::new(&server.options, &ClusterPin::default());
    let (path, is_retryable) = (PathAndQuery::from_static(PUT), false);
    let response = forwarder
        .call(&path, &HeaderMap::new(), Bytes::new(), is_retryable)
        .await;
    let status = Status::from_header_map(response.headers()).unwrap();
    assert_eq!(
        ErrorCode::from_metadata(status.metadata()),
        Some(ErrorCode::NotSent)
    );
    assert!(status.message().contains("through 0.6.0"), "{status}");
    assert!(!server.paths().contains(&PUT.to_owned()));
}
