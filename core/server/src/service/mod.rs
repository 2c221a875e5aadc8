//! The gRPC services of a member.
//!
//! Every call first passes the [`gate`]. Its service then uses [`convert`] to build a store command, and
//! either reads the member's state or proposes the command through the [`Context`], which runs schema
//! [`validation`]. [`unread`] limits the responses that clients do not read.
//!
//! Each service has one module, and Watch is in [`crate::watch`]. Locks and elections share [`lock_queue`]
//! and [`session`].

mod access;
mod agent;
mod auth;
mod cluster;
pub(crate) mod convert;
mod election;
mod encoding;
mod gate;
pub(crate) mod hash_kv;
mod health;
mod history;
mod hosts;
mod import;
mod jobs;
mod kv;
mod lease;
mod lock;
mod lock_queue;
mod maintenance;
mod notifications;
mod observe;
mod range_stream;
mod schemas;
pub(crate) mod session;
mod snapshot;
mod unread;
pub(crate) mod validation;

use std::sync::Arc;

use cfgstore_proto::cfgstore::v1::access_server::AccessServer;
use cfgstore_proto::cfgstore::v1::agent_server::AgentServer;
use cfgstore_proto::cfgstore::v1::history_server::HistoryServer;
use cfgstore_proto::cfgstore::v1::hosts_server::HostsServer;
use cfgstore_proto::cfgstore::v1::notifications_server::NotificationsServer;
use cfgstore_proto::cfgstore::v1::schemas_server::SchemasServer;
use cfgstore_proto::cfgstore::v1::zoo_keeper_server::ZooKeeperServer;
use cfgstore_proto::etcdserverpb::auth_server::AuthServer;
use cfgstore_proto::etcdserverpb::cluster_server::ClusterServer;
use cfgstore_proto::etcdserverpb::kv_server::KvServer;
use cfgstore_proto::etcdserverpb::lease_server::LeaseServer;
use cfgstore_proto::etcdserverpb::maintenance_server::MaintenanceServer;
use cfgstore_proto::grpc::health::v1::health_server::HealthServer;
use cfgstore_proto::v3electionpb::election_server::ElectionServer;
use cfgstore_proto::v3lockpb::lock_server::LockServer;
use prost::Message;
use tonic::service::Routes;
use tonic::{Response, Status};

pub(crate) use gate::CALL_TIMEOUT;
pub(crate) use hosts::{Hosts, share_roster};
pub(crate) use kv::mismatch;
pub(crate) use maintenance::{ETCD_API_VERSION, ETCD_CLUSTER_VERSION};
use unread::LargeMessage;

use crate::context::Context;
use crate::host::mirror::Mirror;
use crate::net::budget::MemoryBudget;
use crate::watch::WatchService;

/// Maximum size of a single response message.
const MAX_RESPONSE_BYTES: usize = 256 << 20;

/// Calls that visit more keys run on a worker thread, so that they do not delay other calls.
const INLINE_KEYS: usize = 4_096;

/// Builds the response to an applied write, on a worker if it covers many keys. Unlike a read, it waits for the
/// worker without a timeout, because a rejection would imply that nothing was written.
async fn build_write_response<T: Send + 'static>(
    ctx: &Context,
    keys: usize,
    build: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    if keys <= INLINE_KEYS {
        return build();
    }
    ctx.short_work.run_when_free(build).await?
}

/// Wraps a message in a response, or fails if it is too large. The gate may still reject a large read; see
/// [`LargeMessage`].
fn bounded<M: Message>(response: M, is_read: bool) -> Result<Response<M>, Status> {
    let bytes = response.encoded_len();
    if bytes > MAX_RESPONSE_BYTES {
        return Err(Status::resource_exhausted(format!(
            "cfgstore: the response has {bytes} bytes, and at most {MAX_RESPONSE_BYTES} are sent in one message: ask for fewer keys at a time, \
             or use RangeStream; writes of the same request were carried out"
        )));
    }
    let mut response = Response::new(response);
    if let Some(large) = LargeMessage::of(bytes, is_read) {
        response.extensions_mut().insert(large);
    }
    Ok(response)
}

/// Returns the router with all services, for either local or remote clients. Unknown methods return
/// `Unimplemented`.
pub(crate) fn routes(
    ctx: &Arc<Context>,
    request_budget: &MemoryBudget,
    mirror: &Mirror,
    local: bool,
) -> Routes {
    let limit = ctx.config.max_wire_bytes();
    let kv = kv::Kv {
        ctx: ctx.clone(),
        mirror: local.then(|| mirror.clone()),
    };
    let history = history::HistoryService {
        ctx: ctx.clone(),
        mirror: kv.mirror.clone(),
    };
    let agent = agent::AgentService {
        ctx: ctx.clone(),
        mirror: mirror.clone(),
        local,
    };
    let hosts = hosts::HostsService {
        ctx: ctx.clone(),
        mirror: mirror.clone(),
    };
    let mut routes = Routes::builder();
    routes
        .add_service(KvServer::new(kv).max_decoding_message_size(limit))
        .add_service(WatchService(ctx.clone()))
        .add_service(LeaseServer::new(lease::Leases(ctx.clone())).max_decoding_message_size(limit))
        .add_service(LockServer::new(lock::Locks(ctx.clone())).max_decoding_message_size(limit))
        .add_service(
            MaintenanceServer::new(maintenance::Maintenance(ctx.clone())).max_decoding_message_size(limit),
        )
        .add_service(ClusterServer::new(cluster::Cluster(ctx.clone())).max_decoding_message_size(limit))
        .add_service(ElectionServer::new(election::Elections(ctx.clone())).max_decoding_message_size(limit))
        .add_service(HistoryServer::new(history).max_decoding_message_size(limit))
        .add_service(AuthServer::new(auth::Auth(ctx.clone())).max_decoding_message_size(limit))
        .add_service(
            NotificationsServer::new(notifications::Notifications(ctx.clone()))
                .max_decoding_message_size(limit),
        )
        .add_service(AccessServer::new(access::AccessService(ctx.clone())).max_decoding_message_size(limit))
        .add_service(HostsServer::new(hosts).max_decoding_message_size(hosts::MAX_MESSAGE_BYTES))
        .add_service(HealthServer::new(health::Health(ctx.clone())))
        .add_service(SchemasServer::new(schemas::SchemaService(ctx.clone())).max_decoding_message_size(limit))
        .add_service(
            ZooKeeperServer::new(import::ImportService(ctx.clone())).max_decoding_message_size(limit),
        )
        .add_service(AgentServer::new(agent).max_decoding_message_size(limit));
    routes
        .routes()
        .into_axum_router()
        .layer(gate::GateLayer {
            ctx: ctx.clone(),
            request_budget: request_budget.clone(),
        })
        .into()
}
