//! The `cfgstore.v1.Services` service, with which local processes register their services and find others.
//!
//! The service wraps the gRPC server of the host's unix socket, and passes all other gRPC calls on to that server. It
//! runs on the host itself and needs no member of the cluster, so a host keeps its health checks going during an
//! outage.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_client::cause;
use cfgstore_client::services::{Health, Instance, Query, Registration};
use cfgstore_discovery::{Caller, Discovery};
use cfgstore_proto::cfgstore::v1 as pb;
use tonic::body::Body;
use tonic::codegen::http::HeaderMap;
use tonic::codegen::http::request::Parts;
use tonic::{Code, Status};

use super::HostServices;
use super::caller::LocalCaller;
use crate::grpc::request::{Reader, decode};
use crate::grpc::response::{self, ResponseBody, encode};
use crate::grpc::{Backend, Responding};
use crate::host::rules::{LocalAccess, NO_RULE};
use crate::net::budget::MemoryBudget;
use crate::net::caller::Peer;
use crate::rpc::{RPCS, Rpc};

/// The start of the path of each method of service discovery.
pub const PREFIX: &str = "/cfgstore.v1.Services/";
const MAX_MESSAGE_BYTES: usize = 64 << 10;

/// Returns the error for a call that did not arrive at the host's socket.
pub fn not_local_error() -> Status {
    cause!("cfgstore: services belong to a host, so this call needs the unix socket of that host's cfgstored")
        .hint("run an agent there")
        .into_status(Code::FailedPrecondition)
}

impl Backend for Arc<HostServices> {
    fn request_budget(&self, rpc: &'static Rpc, headers: &HeaderMap, peer: &Peer) -> &MemoryBudget {
        self.inner_server.backend.request_budget(rpc, headers, peer)
    }

    fn call<'a>(
        &'a self,
        rpc_index: Option<usize>,
        head: &'a mut Parts,
        body: Body,
        peer: &'a Arc<Peer>,
    ) -> Responding<'a> {
        // `rpc_index` is the method's index in the table `RPCS`, or `None` for an unknown method.
        let Some(method) = rpc_index.and_then(|rpc_index| RPCS[rpc_index].path.strip_prefix(PREFIX)) else {
            return self.inner_server.backend.call(rpc_index, head, body, peer);
        };
        Box::pin(async move {
            let caller = LocalCaller::new(self.clone(), peer.clone(), &head.headers);
            // `peer.local` has the rights of a process on the unix socket, and is `None` for any other client.
            let access = peer.local.as_ref().ok_or_else(not_local_error)?;
            // If the host has access rules, but none for this process, the process needs a token.
            if matches!(access, LocalAccess::Refused) && !caller.is_logged_in() {
                return Err(Status::permission_denied(NO_RULE));
            }

            let request = Reader::new(&head.headers, body, MAX_MESSAGE_BYTES)?
                .single()
                .await?;
            let message = dispatch(&self.discovery, &caller, method, request).await?;
            let body = Body::new(ResponseBody::Single(Some(message)));
            Ok(response::start(HeaderMap::new(), body))
        })
    }
}

/// Decodes the request of one method, calls it, and encodes its response.
async fn dispatch(
    discovery: &Discovery,
    caller: &dyn Caller,
    method: &str,
    request: Bytes,
) -> Result<Bytes, Status> {
    Ok(match method {
        "Register" => {
            let pb::RegisterServiceRequest { registration } = decode(request)?;
            let registration = Registration::parse(registration.as_bytes());
            let registration =
                registration.map_err(|error| error.exact().into_status(Code::InvalidArgument))?;
            encode(&discovery.register(caller, registration).await?)
        }

        "Deregister" => {
            let pb::DeregisterServiceRequest { id } = decode(request)?;
            encode(&discovery.deregister(caller, &id).await?)
        }

        "Heartbeat" => {
            let heartbeat: pb::ServiceHeartbeatRequest = decode(request)?;
            let status = match heartbeat.status.as_str() {
                "" => Health::Passing,
                name => Health::parse(name).ok_or_else(|| {
                    Status::invalid_argument("the status must be passing, warning or critical")
                })?,
            };
            encode(
                &discovery
                    .heartbeat(caller, &heartbeat.id, &heartbeat.check, status, &heartbeat.note)
                    .await?,
            )
        }

        "Maintain" => {
            let pb::MaintainServiceRequest { id, enable, reason } = decode(request)?;
            // A reason starts the maintenance of a service, and `None` ends it.
            let maintenance_reason = enable.then_some(&*reason);
            encode(&discovery.maintain(caller, &id, maintenance_reason).await?)
        }

        "Local" => {
            // The other methods use the store, which checks permissions. This host's instances come from memory, so
            // they are filtered here. `None` allows all keys.
            let readable = caller.readable().await?;
            let mut instances = discovery.local();
            if let Some(keys) = readable {
                instances.retain(|instance| keys.contains(instance.key().as_bytes()));
            }
            encode(&pb::LocalServicesResponse {
                instances: instances.iter().map(Instance::to_json).collect(),
                datacenters: discovery.datacenters(),
            })
        }

        "Find" => {
            let args: pb::FindServiceRequest = decode(request)?;
            let query = Query {
                name: args.name,
                tags: args.tags,
                datacenter: args.datacenter,
                fallback: args.fallback,
                all: args.all,
            };
            let found = discovery.find(caller, &query).await?;
            encode(&pb::FindServiceResponse {
                instances: found.iter().map(Instance::to_json).collect(),
            })
        }
        _ => return Err(Status::unimplemented("")),
    })
}
