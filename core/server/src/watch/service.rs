//! etcd's Watch service.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_host::grpc::{Reply, Request, Streaming};
use cfgstore_proto::etcdserverpb::WatchRequest;
use tonic::Response;

use super::stream::WatchStream;
use crate::context::Context;

pub(crate) struct WatchService(pub Arc<Context>);

impl WatchService {
    /// Opens a stream, whose responses are already encoded.
    pub async fn watch(&self, request: Request<Streaming<WatchRequest>>) -> Reply<Streaming<Bytes>> {
        let Request { message, call, peer } = request;
        let stream = WatchStream::new(self.0.clone(), call, peer.waiting.clone(), message);
        Ok(Response::new(Box::pin(stream)))
    }
}
