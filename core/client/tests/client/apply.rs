//! Tests how `apply` builds its request and interprets the response.

use std::pin::Pin;
use std::sync::{Arc, Mutex};

use cfgstore_client::{Address, Applied, Apply, Client, ErrorCode, ErrorKind, KeyDifference, Options};
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::history_server::{History, HistoryServer};
use cfgstore_proto::etcdserverpb::ResponseHeader;

use crate::support::socket_in;
use tokio::net::UnixListener;
use tokio_stream::Stream;
use tokio_stream::wrappers::UnixListenerStream;
use tonic::{Request, Response, Status};

type Seen = Arc<Mutex<Vec<(pb::ApplyRequest, Option<String>)>>>;

/// A server that records requests and returns a fixed response.
struct StubServer {
    response: Result<pb::ApplyResponse, Status>,
    seen: Seen,
}

#[tonic::async_trait]
impl History for StubServer {
    async fn apply(&self, request: Request<pb::ApplyRequest>) -> Result<Response<pb::ApplyResponse>, Status> {
        let comment = request
            .metadata()
            .get("cfgstore-comment")
            .map(|comment| comment.to_str().unwrap().to_owned());
        self.seen.lock().unwrap().push((request.into_inner(), comment));
        self.response.clone().map(Response::new)
    }

    type ChangesStream = Pin<Box<dyn Stream<Item = Result<pb::ChangesResponse, Status>> + Send>>;

    async fn changes(&self, _: Request<pb::ChangesRequest>) -> Result<Response<Self::ChangesStream>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn at(&self, _: Request<pb::AtRequest>) -> Result<Response<pb::AtResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn rollback(&self, _: Request<pb::RollbackRequest>) -> Result<Response<pb::ApplyResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn redact(&self, _: Request<pb::RedactRequest>) -> Result<Response<pb::RedactResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn set_retention(
        &self,
        _: Request<pb::SetRetentionRequest>,
    ) -> Result<Response<pb::SetRetentionResponse>, Status> {
        Err(Status::unimplemented(""))
    }

    async fn list_retention(
        &self,
        _: Request<pb::ListRetentionRequest>,
    ) -> Result<Response<pb::ListRetentionResponse>, Status> {
        Err(Status::unimplemented(""))
    }
}

/// Starts a stub server. Returns a client with the prefix `/shop/` and the recorded requests.
fn client_of(dir: &tempfile::TempDir, response: Result<pb::ApplyResponse, Status>) -> (Client, Seen) {
    let path = socket_in(dir);
    let seen = Seen::default();
    let server = HistoryServer::new(StubServer {
        response,
        seen: seen.clone(),
    });
    let listener = UnixListenerStream::new(UnixListener::bind(&path).unwrap());
    tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(server, listener));
    let client = Client::new(Options {
        address: Address::parse(&format!("unix://{}", path.display())).unwrap(),
        prefix: b"/shop/".to_vec(),
        autostart: false,
        ..Options::default()
    });
    (client.unwrap(), seen)
}

fn full_request() -> Apply {
    Apply {
        entries: vec![(b"app/a".to_vec(), "1".into())],
        prune: Some(b"app/".to_vec()),
        dry_run: false,
        if_unchanged_since: 7,
        comment: "größer".to_owned(),
    }
}

#[tokio::test]
async fn the_prefix_is_added_and_stripped() {
    let dir = tempfile::tempdir().unwrap();
    let change = |kind: pb::change::Kind, key: &'static str, value: &'static str| pb::Change {
        kind: kind.into(),
        key: key.into(),
        value: value.into(),
        ..Default::default()
    };
    let response = pb::ApplyResponse {
        header: Some(ResponseHeader {
            revision: 9,
            ..Default::default()
        }),
        changes: vec![
            change(pb::change::Kind::Put, "/shop/app/a", ""),
            change(pb::change::Kind::Delete, "/shop/app/b", ""),
        ],
        unlisted: 0,
    };
    let (client, seen) = client_of(&dir, Ok(response));
    let applied = client.apply(&full_request()).await.unwrap();
    let expected = [("app/a", Some("")), ("app/b", None)].map(|(key, value)| KeyDifference {
        key: key.into(),
        before: None,
        after: value.map(Into::into),
        unopened: None,
    });
    assert_eq!(
        applied,
        Applied {
            revision: 9,
            changes: expected.to_vec(),
            unlisted: 0,
        }
    );
    client.apply(&Apply::default()).await.unwrap();
    let wire = pb::ApplyRequest {
        entries: vec![pb::Entry {
            key: "/shop/app/a".into(),
            value: "1".into(),
        }],
        key: "/shop/app/".into(),
        range_end: "/shop/app0".into(),
        dry_run: false,
        if_unchanged_since: 7,
        files: Vec::new(),
    };
    let seen = seen.lock().unwrap();
    assert_eq!(seen[0], (wire, Some("gr%C3%B6%C3%9Fer".to_owned())));
    assert_eq!(seen[1], (pb::ApplyRequest::default(), None));
}

#[tokio::test]
async fn each_failure_has_its_kind() {
    let changed = ErrorCode::KeyChanged.attach(Status::failed_precondition("cfgstore: a key has changed"));
    let invalid = Status::failed_precondition("cfgstore: a value violates its schema");
    let of_etcd = Status::unimplemented("unknown service cfgstore.v1.History");
    for (status, kind, maybe_committed) in [
        (changed, ErrorKind::Conflict, false),
        (invalid, ErrorKind::InvalidArgument, false),
        (of_etcd, ErrorKind::Unsupported, false),
        (Status::deadline_exceeded(""), ErrorKind::Timeout, true),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let (client, _) = client_of(&dir, Err(status));
        let error = client.apply(&full_request()).await.unwrap_err();
        assert_eq!(
            (error.kind, error.maybe_committed),
            (kind, maybe_committed),
            "{error}"
        );
    }
}
