//! Decides whether the agent serves a call itself or forwards it.

use std::sync::Arc;

use cfgstore_server_base::certificates::Certificates;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::codegen::http::{HeaderMap, Response};

use super::holds::{HOLD, Holds, STATUS};
use super::proxy::Proxy;
use crate::grpc::request::{Reader, decode_each};
use crate::grpc::response::{self, ResponseBody, encode, encode_each};
use crate::grpc::{Backend, Responding};
use crate::net::budget::MemoryBudget;
use crate::net::caller::Peer;
use crate::rpc::Rpc;

const MEMBER_STATUS: &str = "/etcdserverpb.Maintenance/Status";

/// Maximum size of a message that the agent does not forward.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

pub(super) struct Services {
    pub holds: Holds,
    pub proxy: Proxy,
    pub certificates: Arc<Certificates>,
}

impl Services {
    /// Forwards the request for a member's status, and adds the warnings of the agent.
    async fn member_status(
        &self,
        head: &mut Parts,
        body: Body,
        peer: &Arc<Peer>,
    ) -> Result<Response<Body>, Status> {
        let mut response = self.proxy.forward(head, body, peer).await?;
        for warning in self.certificates.warnings(false) {
            warning.append_to(response.headers_mut());
        }
        Ok(response)
    }
}

impl Backend for Services {
    fn request_budget(&self, _: &'static Rpc, _: &HeaderMap, _: &Peer) -> &MemoryBudget {
        &self.proxy.request_budget
    }

    fn call<'a>(
        &'a self,
        _: Option<usize>,
        head: &'a mut Parts,
        body: Body,
        peer: &'a Arc<Peer>,
    ) -> Responding<'a> {
        if head.uri.path() == MEMBER_STATUS {
            return Box::pin(self.member_status(head, body, peer));
        }
        if ![STATUS, HOLD].contains(&head.uri.path()) {
            return Box::pin(self.proxy.forward(head, body, peer));
        }
        Box::pin(async move {
            let mut reader = Reader::new(&head.headers, body, MAX_MESSAGE_BYTES)?;
            let body = if head.uri.path() == HOLD {
                let requests = decode_each(reader.into_stream());
                ResponseBody::Stream(encode_each(self.holds.hold(&head.headers, requests, peer)?))
            } else {
                reader.single().await?;
                ResponseBody::Single(Some(encode(&self.holds.status(peer))))
            };
            Ok(response::start(HeaderMap::new(), Body::new(body)))
        })
    }
}
