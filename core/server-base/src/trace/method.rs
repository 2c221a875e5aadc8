//! What a span needs to know about its method.

use std::collections::HashMap;
use std::sync::Arc;

use cfgstore_proto::etcdserverpb::ResponseHeader;
use prost::Message;

use crate::framing::HEAD_BYTES;

/// The methods that respond when their wait for a lock has ended.
const LOCKS: [&str; 3] = [
    "/cfgstore.v1.Agent/Hold",
    "/v3lockpb.Lock/Lock",
    "/v3electionpb.Election/Campaign",
];

/// The encoded tag of a message in field 1.
const FIRST_FIELD: u8 = 0x0a;

#[derive(Debug)]
pub(super) struct Method {
    /// The path without its leading slash.
    pub name: String,
    pub waits_for_lock: bool,
    /// The span covers only the opening of a stream, which may then last for days.
    pub ends_when_open: bool,
    /// Field 1 of the response is a [`ResponseHeader`].
    has_header: bool,
}

impl Method {
    pub fn by_path() -> HashMap<String, Arc<Method>> {
        let methods = cfgstore_gateway::client_methods()
            .into_iter()
            .map(|(path, descriptor)| {
                let waits_for_lock = LOCKS.contains(&path.as_str());
                let first_field = descriptor.output().get_field(1);
                let method = Method {
                    name: path[1..].to_owned(),
                    waits_for_lock,
                    ends_when_open: descriptor.is_server_streaming() && !waits_for_lock,
                    has_header: first_field.is_some_and(|field| field.name() == "header"),
                };
                (path, Arc::new(method))
            });
        methods.collect()
    }

    /// Returns the revision in the first bytes of a response body, without decoding the rest.
    pub fn revision_in(&self, body: &[u8]) -> Option<i64> {
        let ([0, ..], [FIRST_FIELD, header @ ..]) =
            body.split_at_checked(HEAD_BYTES).filter(|_| self.has_header)?
        else {
            return None;
        };
        let header = ResponseHeader::decode_length_delimited(header).ok()?;
        Some(header.revision).filter(|&revision| revision > 0)
    }
}
