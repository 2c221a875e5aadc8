//! etcd's Watch service. It does not use the generated server, because its responses are already encoded.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use cfgstore_proto::etcdserverpb::{WatchRequest, watch_server};
use futures_util::StreamExt;
use http_body::Frame;
use http_body_util::StreamBody;
use tonic::body::Body;
use tonic::codegen::http::header::CONTENT_TYPE;
use tonic::codegen::http::{Request, Response};
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::server::NamedService;
use tonic::{Status, Streaming};
use tonic_prost::ProstDecoder;

use super::stream::WatchStream;
use crate::auth::Call;
use crate::context::Context;
use crate::net::{caller, framing};

#[derive(Clone)]
pub(crate) struct WatchService(pub Arc<Context>);

impl NamedService for WatchService {
    const NAME: &str = watch_server::SERVICE_NAME;
}

impl tower::Service<Request<Body>> for WatchService {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Response<Body>, Infallible>>;

    fn poll_ready(&mut self, _: &mut TaskContext<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if request.uri().path() != "/etcdserverpb.Watch/Watch" {
            return ready(Ok(Status::unimplemented("").into_http()));
        }
        let request = tonic::Request::from_http(request);
        let (call, waiting) = (Call::of(&request), caller::peer_of(&request).waiting);
        let decoder = ProstDecoder::<WatchRequest>::default();
        let limit = Some(self.0.config.max_wire_bytes());
        let requests = Streaming::new_request(decoder, request.into_inner(), None, limit);
        let frames =
            WatchStream::new(self.0.clone(), call, waiting, requests.boxed()).map(|item| match item {
                Ok(messages) => Ok(Frame::data(messages)),
                Err(status) => framing::trailers(&status).ok_or(status),
            });
        let mut response = Response::new(Body::new(StreamBody::new(frames)));
        response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
        ready(Ok(response))
    }
}
