//! A server on a unix socket that sends scripted responses to watches and locks.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;

use cfgstore_proto::cfgstore::v1 as agent;
use cfgstore_proto::cfgstore::v1::agent_server::{Agent, AgentServer};
use cfgstore_proto::cfgstore::v1::hold_request::Request as HoldRequest;
use cfgstore_proto::cfgstore::v1::hold_response::Response as HoldResponse;
use cfgstore_proto::etcdserverpb as pb;
use cfgstore_proto::etcdserverpb::watch_request::RequestUnion;
use cfgstore_proto::etcdserverpb::watch_server::{Watch, WatchServer};
use tokio::net::UnixListener;
use tokio::sync::{mpsc, oneshot};
use tokio_stream::wrappers::{ReceiverStream, UnboundedReceiverStream, UnixListenerStream};
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
pub type WatchResult = Result<pb::WatchResponse, Status>;

/// An event that the server recorded.
#[derive(Debug, Clone, PartialEq)]
pub enum Seen {
    /// A watch was requested from this revision.
    Watch(i64),
    Acquire(agent::Acquire),
    Release,
    /// The stream of a lock ended.
    Gone,
}

#[derive(Default)]
struct Script {
    /// One list of responses per watch. Each stream closes after its list, except for the last.
    watches: VecDeque<Vec<WatchResult>>,
    /// One response per lock request.
    locks: VecDeque<HoldResponse>,
    seen: Vec<Seen>,
    /// Sends further responses to the latest lock.
    lock: Option<mpsc::Sender<Result<agent::HoldResponse, Status>>>,
    /// Sends further responses to the latest open watch.
    watch: Option<mpsc::UnboundedSender<WatchResult>>,
}

#[derive(Clone, Default)]
struct Service(Arc<Mutex<Script>>);

/// A running server, stopped on drop.
pub struct Scripted {
    path: PathBuf,
    service: Service,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Scripted {
    pub fn start(path: &Path) -> Scripted {
        let service = Service::default();
        let (stop, stopped) = oneshot::channel::<()>();
        let (ready, is_ready) = std::sync::mpsc::channel();
        let (serving, at) = (service.clone(), path.to_owned());
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .unwrap();
            runtime.block_on(async move {
                let _ = std::fs::remove_file(&at);
                let listener = UnixListener::bind(&at).unwrap();
                ready.send(()).unwrap();
                let (watch, agent) = (WatchServer::new(serving.clone()), AgentServer::new(serving));
                let routes =
                    tower::service_fn(move |request: tonic::codegen::http::Request<tonic::body::Body>| {
                        match request.uri().path().starts_with("/etcdserverpb.Watch/") {
                            true => tower::Service::call(&mut watch.clone(), request),
                            false => tower::Service::call(&mut agent.clone(), request),
                        }
                    });
                let server = tonic::transport::Server::builder()
                    .serve_with_incoming(routes, UnixListenerStream::new(listener));
                tokio::select! { _ = server => {}, _ = stopped => {} }
            });
        });
        is_ready.recv().unwrap();
        Scripted {
            path: path.to_owned(),
            service,
            stop: Some(stop),
            thread: Some(thread),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn on_watch(&self, responses: Vec<WatchResult>) {
        self.service.0.lock().unwrap().watches.push_back(responses);
    }

    pub fn on_lock(&self, response: HoldResponse) {
        self.service.0.lock().unwrap().locks.push_back(response);
    }

    pub fn push_to_lock(&self, response: HoldResponse) {
        let sender = self.service.0.lock().unwrap().lock.clone().unwrap();
        sender
            .blocking_send(Ok(agent::HoldResponse {
                response: Some(response),
            }))
            .unwrap();
    }

    pub fn seen(&self) -> Vec<Seen> {
        self.service.0.lock().unwrap().seen.clone()
    }
}

impl Drop for Scripted {
    fn drop(&mut self) {
        drop(self.stop.take());
        let _ = self.thread.take().unwrap().join();
    }
}

#[tonic::async_trait]
impl Watch for Service {
    type WatchStream = ResponseStream<pb::WatchResponse>;

    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let first = request.into_inner().message().await?.unwrap();
        let Some(RequestUnion::CreateRequest(create)) = first.request_union else {
            panic!("{first:?}")
        };
        let mut script = self.0.lock().unwrap();
        script.seen.push(Seen::Watch(create.start_revision));
        let responses = script.watches.pop_front().unwrap_or_default();
        let (pushes, pushed) = mpsc::unbounded_channel();
        let stays_open = script.watches.is_empty();
        script.watch = stays_open.then_some(pushes);
        let responses = tokio_stream::iter(responses);
        if stays_open {
            return Ok(Response::new(Box::pin(
                responses.chain(UnboundedReceiverStream::new(pushed)),
            )));
        }
        Ok(Response::new(Box::pin(responses)))
    }
}

#[tonic::async_trait]
impl Agent for Service {
    type HoldStream = ResponseStream<agent::HoldResponse>;

    async fn status(
        &self,
        _: Request<agent::StatusRequest>,
    ) -> Result<Response<agent::StatusResponse>, Status> {
        Err(Status::unimplemented("not scripted"))
    }

    async fn hold(
        &self,
        request: Request<Streaming<agent::HoldRequest>>,
    ) -> Result<Response<Self::HoldStream>, Status> {
        let mut requests = request.into_inner();
        let first = requests.message().await?.unwrap();
        let Some(HoldRequest::Acquire(acquire)) = first.request else {
            panic!("{first:?}")
        };
        let (responses, receiver) = mpsc::channel(4);
        {
            let mut script = self.0.lock().unwrap();
            script.seen.push(Seen::Acquire(acquire));
            let response = script.locks.pop_front().unwrap();
            responses
                .try_send(Ok(agent::HoldResponse {
                    response: Some(response),
                }))
                .unwrap();
            script.lock = Some(responses.clone());
        }
        let script = self.0.clone();
        tokio::spawn(async move {
            while let Ok(Some(request)) = requests.message().await {
                if !matches!(request.request, Some(HoldRequest::Release(_))) {
                    continue;
                }
                script.lock().unwrap().seen.push(Seen::Release);
                let released = HoldResponse::Released(agent::Released {});
                let _ = responses
                    .send(Ok(agent::HoldResponse {
                        response: Some(released),
                    }))
                    .await;
            }
            script.lock().unwrap().seen.push(Seen::Gone);
        });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }
}
