//! Decides whether the agent serves a call itself or forwards it.

use std::sync::Arc;

use tonic::body::Body;
use tonic::codegen::http::HeaderMap;
use tonic::codegen::http::request::Parts;

use super::holds::{HOLD, Holds, STATUS};
use super::proxy::Proxy;
use crate::grpc::request::{Reader, decode_each};
use crate::grpc::response::{self, ResponseBody, encode, encode_each};
use crate::grpc::{Backend, Responding};
use crate::net::caller::Peer;

/// Maximum size of a message that the agent does not forward.
const MAX_MESSAGE_BYTES: usize = 4 << 20;

pub(super) struct Services {
    pub holds: Holds,
    pub proxy: Proxy,
}

impl Backend for Services {
    fn call<'a>(
        &'a self,
        _: Option<usize>,
        head: &'a mut Parts,
        body: Body,
        peer: &'a Arc<Peer>,
    ) -> Responding<'a> {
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
