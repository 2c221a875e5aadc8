//! Maps each RPC to the function that serves it.

use std::sync::Arc;

use bytes::Bytes;
use cfgstore_host::discovery;
use cfgstore_host::grpc::request::{decode, decode_each};
use cfgstore_host::grpc::response::{ResponseBody, encode, encode_each};
use cfgstore_host::grpc::unread::LargeMessage;
use cfgstore_host::grpc::{Call, Request, Streaming};
use cfgstore_host::host::mirror::Mirror;
use cfgstore_host::net::caller::Peer;
use futures_util::Stream;
use futures_util::future::BoxFuture;
use prost::Message;
use tonic::{Response, Status};

use super::{access, agent, auth, cluster, election, health, kv, lease, lock, maintenance};
use crate::config::Config;
use crate::context::Context;
use crate::features::{Features, hosts, invitations};
use crate::rpc::Rpc;
use crate::watch::WatchService;
use crate::zookeeper::import;

/// The services for either local or remote clients.
pub(super) struct Services {
    access: access::AccessService,
    agent: agent::AgentService,
    auth: auth::Auth,
    cluster: cluster::Cluster,
    elections: election::Elections,
    features: Arc<Features>,
    health: health::Health,
    import: import::ImportService,
    kv: kv::Kv,
    leases: lease::Leases,
    locks: lock::Locks,
    maintenance: maintenance::Maintenance,
    watch: WatchService,
}

impl Services {
    pub fn new(ctx: &Arc<Context>, features: &Arc<Features>, mirror: &Mirror, local: bool) -> Services {
        Services {
            access: access::AccessService(ctx.clone()),
            agent: agent::AgentService {
                ctx: ctx.clone(),
                mirror: mirror.clone(),
                local,
                abandoned: Default::default(),
            },
            auth: auth::Auth(
                ctx.clone(),
                features.join.clone(),
                mirror.clone(),
                features.invitations.clone(),
            ),
            cluster: cluster::Cluster(ctx.clone()),
            elections: election::Elections(ctx.clone()),
            features: features.clone(),
            health: health::Health(ctx.clone()),
            import: import::ImportService(ctx.clone()),
            kv: kv::Kv {
                ctx: ctx.clone(),
                mirror: local.then(|| mirror.clone()),
                turns: Default::default(),
            },
            leases: lease::Leases(ctx.clone()),
            locks: lock::Locks(ctx.clone()),
            maintenance: maintenance::Maintenance(ctx.clone()),
            watch: WatchService(ctx.clone()),
        }
    }
}

/// A function that decodes a request, calls its service and encodes the response.
#[derive(Clone, Copy)]
pub(super) enum Method {
    OneRequest(Serve<Bytes>),
    RequestStream(Serve<Streaming<Bytes>>),
}

type Serve<T> = fn(&Services, T, Arc<Call>, Arc<Peer>) -> BoxFuture<'_, Result<Response<Content>, Status>>;

/// The messages of a response.
pub(super) enum Content {
    Encoded(ResponseBody),
    /// A message that is encoded once its memory is reserved.
    Large(LargeMessage, Box<dyn FnOnce() -> Bytes + Send>),
}

fn single(response: Response<impl Message + 'static>) -> Response<Content> {
    let large = response.extensions().get().copied();
    response.map(|message| match large {
        Some(large) => Content::Large(large, Box::new(move || encode(&message))),
        None => Content::Encoded(ResponseBody::Single(Some(encode(&message)))),
    })
}

fn stream(
    response: Response<impl Stream<Item = Result<impl Message + 'static, Status>> + Send + 'static>,
) -> Response<Content> {
    encoded_stream(response.map(encode_each))
}

fn encoded_stream(response: Response<Streaming<Bytes>>) -> Response<Content> {
    response.map(|messages| Content::Encoded(ResponseBody::Stream(messages)))
}

/// Builds a [`Method`] from a function of one of the [`Services`], the kind of its request, and the function above
/// that converts its response.
macro_rules! method {
    ($($function:ident).+, single => $convert:ident) => {
        Method::OneRequest(method!($($function).+, input, decode(input)?, $convert))
    };
    ($($function:ident).+, stream => $convert:ident) => {
        Method::RequestStream(method!($($function).+, input, decode_each(input), $convert))
    };
    ($($function:ident).+, $input:ident, $message:expr, $convert:ident) => {
        |services, $input, call, peer| {
            Box::pin(async move {
                let request = Request {
                    message: $message,
                    call,
                    peer,
                };
                services$(.$function)+(request).await.map($convert)
            })
        }
    };
}

/// Returns the method for a row of [`RPCS`](crate::rpc::RPCS).
pub(super) fn of(rpc: &Rpc) -> Method {
    match rpc.path {
        "/etcdserverpb.KV/Range" => method!(kv.range, single => single),
        "/etcdserverpb.KV/RangeStream" => method!(kv.range_stream, single => stream),
        "/etcdserverpb.KV/Put" => method!(kv.put, single => single),
        "/etcdserverpb.KV/DeleteRange" => method!(kv.delete_range, single => single),
        "/etcdserverpb.KV/Txn" => method!(kv.txn, single => single),
        "/etcdserverpb.KV/Compact" => method!(kv.compact, single => single),
        "/etcdserverpb.Watch/Watch" => method!(watch.watch, stream => encoded_stream),
        "/etcdserverpb.Lease/LeaseGrant" => method!(leases.lease_grant, single => single),
        "/etcdserverpb.Lease/LeaseRevoke" => method!(leases.lease_revoke, single => single),
        "/etcdserverpb.Lease/LeaseKeepAlive" => method!(leases.lease_keep_alive, stream => stream),
        "/etcdserverpb.Lease/LeaseTimeToLive" => method!(leases.lease_time_to_live, single => single),
        "/etcdserverpb.Lease/LeaseLeases" => method!(leases.lease_leases, single => single),
        "/etcdserverpb.Cluster/MemberAdd" => method!(cluster.member_add, single => single),
        "/etcdserverpb.Cluster/MemberRemove" => method!(cluster.member_remove, single => single),
        "/etcdserverpb.Cluster/MemberUpdate" => method!(cluster.member_update, single => single),
        "/etcdserverpb.Cluster/MemberList" => method!(cluster.member_list, single => single),
        "/etcdserverpb.Cluster/MemberPromote" => method!(cluster.member_promote, single => single),
        "/etcdserverpb.Maintenance/Alarm" => method!(maintenance.alarm, single => single),
        "/etcdserverpb.Maintenance/Status" => method!(maintenance.status, single => single),
        "/etcdserverpb.Maintenance/Defragment" => method!(maintenance.defragment, single => single),
        "/etcdserverpb.Maintenance/Hash" => method!(maintenance.hash, single => single),
        "/etcdserverpb.Maintenance/HashKV" => method!(maintenance.hash_kv, single => single),
        "/etcdserverpb.Maintenance/Snapshot" => method!(maintenance.snapshot, single => stream),
        "/etcdserverpb.Maintenance/MoveLeader" => method!(maintenance.move_leader, single => single),
        "/etcdserverpb.Maintenance/Downgrade" => method!(maintenance.downgrade, single => single),
        "/etcdserverpb.Auth/AuthEnable" => method!(auth.auth_enable, single => single),
        "/etcdserverpb.Auth/AuthDisable" => method!(auth.auth_disable, single => single),
        "/etcdserverpb.Auth/AuthStatus" => method!(auth.auth_status, single => single),
        "/etcdserverpb.Auth/Authenticate" => method!(auth.authenticate, single => single),
        "/etcdserverpb.Auth/UserAdd" => method!(auth.user_add, single => single),
        "/etcdserverpb.Auth/UserGet" => method!(auth.user_get, single => single),
        "/etcdserverpb.Auth/UserList" => method!(auth.user_list, single => single),
        "/etcdserverpb.Auth/UserDelete" => method!(auth.user_delete, single => single),
        "/etcdserverpb.Auth/UserChangePassword" => method!(auth.user_change_password, single => single),
        "/etcdserverpb.Auth/UserGrantRole" => method!(auth.user_grant_role, single => single),
        "/etcdserverpb.Auth/UserRevokeRole" => method!(auth.user_revoke_role, single => single),
        "/etcdserverpb.Auth/RoleAdd" => method!(auth.role_add, single => single),
        "/etcdserverpb.Auth/RoleGet" => method!(auth.role_get, single => single),
        "/etcdserverpb.Auth/RoleList" => method!(auth.role_list, single => single),
        "/etcdserverpb.Auth/RoleDelete" => method!(auth.role_delete, single => single),
        "/etcdserverpb.Auth/RoleGrantPermission" => method!(auth.role_grant_permission, single => single),
        "/etcdserverpb.Auth/RoleRevokePermission" => method!(auth.role_revoke_permission, single => single),
        "/v3electionpb.Election/Campaign" => method!(elections.campaign, single => single),
        "/v3electionpb.Election/Proclaim" => method!(elections.proclaim, single => single),
        "/v3electionpb.Election/Leader" => method!(elections.leader, single => single),
        "/v3electionpb.Election/Observe" => method!(elections.observe, single => stream),
        "/v3electionpb.Election/Resign" => method!(elections.resign, single => single),
        "/v3lockpb.Lock/Lock" => method!(locks.lock, single => single),
        "/v3lockpb.Lock/Unlock" => method!(locks.unlock, single => single),
        "/grpc.health.v1.Health/Check" => method!(health.check, single => single),
        "/grpc.health.v1.Health/List" => method!(health.list, single => single),
        "/grpc.health.v1.Health/Watch" => method!(health.watch, single => stream),
        "/cfgstore.v1.Access/Watch" => method!(access.watch, single => stream),
        "/cfgstore.v1.Access/ChangePassword" => method!(access.change_password, single => single),
        "/cfgstore.v1.Access/Identity" => method!(access.identity, single => single),
        "/cfgstore.v1.Agent/Status" => method!(agent.status, single => single),
        "/cfgstore.v1.Agent/Hold" => method!(agent.hold, stream => stream),
        "/cfgstore.v1.ChangeSets/Propose" => method!(features.change_sets.propose, single => single),
        "/cfgstore.v1.ChangeSets/Get" => method!(features.change_sets.get, single => single),
        "/cfgstore.v1.ChangeSets/List" => method!(features.change_sets.list, single => single),
        "/cfgstore.v1.ChangeSets/Review" => method!(features.releases.review, single => single),
        "/cfgstore.v1.ChangeSets/Publish" => method!(features.change_sets.publish, single => single),
        "/cfgstore.v1.ChangeSets/Schedule" => method!(features.schedules.schedule, single => single),
        "/cfgstore.v1.ChangeSets/Unschedule" => method!(features.schedules.unschedule, single => single),
        "/cfgstore.v1.ChangeSets/SetPeriod" => method!(features.schedules.set_period, single => single),
        "/cfgstore.v1.ChangeSets/Revert" => method!(features.change_sets.revert, single => single),
        "/cfgstore.v1.ChangeSets/Amend" => method!(features.change_sets.amend, single => single),
        "/cfgstore.v1.ChangeSets/KillFlag" => method!(features.kill_switch.kill_flag, single => single),
        "/cfgstore.v1.ChangeSets/Timelines" => method!(features.change_sets.timelines, single => single),
        "/cfgstore.v1.ChangeSets/Discard" => method!(features.change_sets.discard, single => single),
        "/cfgstore.v1.ChangeSets/Erase" => method!(features.change_sets.erase, single => single),
        "/cfgstore.v1.Enrollment/Discover" => method!(features.join.discover, single => single),
        "/cfgstore.v1.Enrollment/Join" => method!(features.join.join, single => single),
        "/cfgstore.v1.Enrollment/Rejoin" => method!(features.join.rejoin, single => single),
        "/cfgstore.v1.Enrollment/Leave" => method!(features.join.leave, single => single),
        "/cfgstore.v1.Enrollment/Renew" => method!(features.join.renew, single => single),
        "/cfgstore.v1.Enrollment/AuthorityKey" => method!(features.join.authority_key, single => single),
        "/cfgstore.v1.Enrollment/MasterKeys" => method!(features.join.master_keys, single => single),
        "/cfgstore.v1.Enrollment/OwnToken" => method!(features.join.create_personal_token, single => single),
        "/cfgstore.v1.Environments/Declare" => method!(features.environments.declare, single => single),
        "/cfgstore.v1.Environments/Delete" => method!(features.environments.delete, single => single),
        "/cfgstore.v1.Environments/List" => method!(features.environments.list, single => single),
        "/cfgstore.v1.Environments/Write" => method!(features.environments.write, single => single),
        "/cfgstore.v1.Environments/Reveal" => method!(features.environments.reveal, single => single),
        "/cfgstore.v1.Environments/Examine" => method!(features.environments.examine, single => single),
        "/cfgstore.v1.Names/Write" => method!(kv.write_names, single => single),
        "/cfgstore.v1.ExpiringKeys/Check" => method!(kv.check_expiring, single => single),
        "/cfgstore.v1.ExpiringKeys/Write" => method!(kv.write_expiring, single => single),
        "/cfgstore.v1.ExpiringKeys/Increment" => method!(kv.increment, single => single),
        "/cfgstore.v1.History/Changes" => method!(features.history.changes, single => stream),
        "/cfgstore.v1.History/At" => method!(features.history.at, single => single),
        "/cfgstore.v1.History/Apply" => method!(features.history.apply, single => single),
        "/cfgstore.v1.History/Rollback" => method!(features.history.rollback, single => single),
        "/cfgstore.v1.History/Redact" => method!(features.redaction.redact, single => single),
        "/cfgstore.v1.History/SetRetention" => method!(features.history.set_retention, single => single),
        "/cfgstore.v1.History/ListRetention" => method!(features.history.list_retention, single => single),
        "/cfgstore.v1.Hosts/Report" => method!(features.hosts.report, stream => stream),
        "/cfgstore.v1.Hosts/List" => method!(features.hosts.list, single => single),
        "/cfgstore.v1.Hosts/Check" => method!(features.hosts.check, single => single),
        "/cfgstore.v1.Hosts/Environment" => method!(features.status.environment, single => single),
        "/cfgstore.v1.Hosts/Forget" => method!(features.status.forget, single => single),
        "/cfgstore.v1.Invitations/Create" => method!(features.invitations.create, single => single),
        "/cfgstore.v1.Invitations/List" => method!(features.invitations.list, single => single),
        "/cfgstore.v1.Invitations/Revoke" => method!(features.invitations.revoke, single => single),
        "/cfgstore.v1.Invitations/Accept" => method!(features.invitations.accept, single => single),
        "/cfgstore.v1.Keys/List" => method!(features.keys.list, single => single),
        "/cfgstore.v1.Keys/Search" => method!(features.keys.search, single => single),
        "/cfgstore.v1.Keys/Describe" => method!(features.descriptions.describe, single => single),
        "/cfgstore.v1.Keys/Descriptions" => method!(features.descriptions.list, single => single),
        "/cfgstore.v1.Keys/AppliedFiles" => method!(features.applied_files.list, single => single),
        "/cfgstore.v1.Locks/Take" => method!(locks.take, single => stream),
        "/cfgstore.v1.Nodes/Remove" => method!(features.join.remove, single => single),
        "/cfgstore.v1.Nodes/RotateCa" => method!(features.join.rotate_ca, single => single),
        "/cfgstore.v1.Nodes/OwnStatus" => method!(features.status.own_status, single => single),
        "/cfgstore.v1.Nodes/Status" => method!(features.status.status, single => single),
        "/cfgstore.v1.Notifications/Set" => method!(features.notifications.set, single => single),
        "/cfgstore.v1.Notifications/Remove" => method!(features.notifications.remove, single => single),
        "/cfgstore.v1.Notifications/List" => method!(features.notifications.list, single => single),
        "/cfgstore.v1.Notifications/DeadLetters" => {
            method!(features.notifications.dead_letters, single => single)
        }
        "/cfgstore.v1.Notifications/RetryDeadLetters" => {
            method!(features.notifications.retry_dead_letters, single => single)
        }
        "/cfgstore.v1.Protection/Set" => method!(features.protection.set, single => single),
        "/cfgstore.v1.Protection/Remove" => method!(features.protection.remove, single => single),
        "/cfgstore.v1.Protection/List" => method!(features.protection.list, single => single),
        "/cfgstore.v1.Readers/List" => method!(features.secrets.readers, single => single),
        "/cfgstore.v1.Readers/Reveals" => method!(features.reveals.list, single => single),
        "/cfgstore.v1.Readers/EnableSites" => method!(features.reveals.enable_sites, single => single),
        "/cfgstore.v1.Releases/Start" => method!(features.releases.start, single => single),
        "/cfgstore.v1.Releases/Status" => method!(features.releases.status, single => single),
        "/cfgstore.v1.Releases/Advance" => method!(features.releases.advance, single => single),
        "/cfgstore.v1.Releases/Pause" => method!(features.releases.pause, single => single),
        "/cfgstore.v1.Releases/Withdraw" => method!(features.releases.withdraw, single => single),
        "/cfgstore.v1.Schemas/Bind" => method!(features.schemas.bind, single => single),
        "/cfgstore.v1.Schemas/Unbind" => method!(features.schemas.unbind, single => single),
        "/cfgstore.v1.Schemas/List" => method!(features.schemas.list, single => single),
        "/cfgstore.v1.Schemas/Check" => method!(features.schemas.check, single => single),
        "/cfgstore.v1.Secrets/Grant" => method!(features.secrets.grant, single => single),
        "/cfgstore.v1.Secrets/Rotate" => method!(features.secrets.rotate, single => single),
        "/cfgstore.v1.Secrets/ProposeMasterKey" => {
            method!(features.secrets.propose_master_key, single => single)
        }
        "/cfgstore.v1.Secrets/RotateMasterKey" => {
            method!(features.secrets.rotate_master_key, single => single)
        }
        "/cfgstore.v1.Secrets/GetRecoveryKey" => method!(features.secrets.get_recovery_key, single => single),
        "/cfgstore.v1.Secrets/Unlock" => method!(features.secrets.unlock, single => single),
        "/cfgstore.v1.Tokens/Create" => method!(features.join.create_token, single => single),
        "/cfgstore.v1.Tokens/List" => method!(features.join.list_tokens, single => single),
        "/cfgstore.v1.Tokens/Extend" => method!(features.join.extend_token, single => single),
        "/cfgstore.v1.Tokens/Revoke" => method!(features.join.revoke_token, single => single),
        "/cfgstore.v1.ZooKeeper/Import" => method!(import.import, single => single),
        "/cfgstore.v1.ZooKeeper/List" => method!(import.list, single => single),
        // The host's socket has served these before they reach the gate.
        path if path.starts_with(discovery::CALLS) => {
            Method::OneRequest(|_, _, _, _| Box::pin(async { Err(discovery::not_local_error()) }))
        }
        path => unreachable!("{path} has a row but no method"),
    }
}

/// Returns the maximum size of each message in a request.
pub(super) fn max_message_bytes(rpc: &Rpc, config: &Config) -> usize {
    match rpc.path.starts_with("/cfgstore.v1.Hosts/") {
        true => hosts::MAX_MESSAGE_BYTES,
        false if rpc.path.starts_with("/cfgstore.v1.Enrollment/") => cfgstore_join::Token::MAX_BYTES,
        false if rpc.path.starts_with("/cfgstore.v1.Invitations/") => invitations::MAX_MESSAGE_BYTES,
        false => config.max_wire_bytes(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc;

    #[test]
    fn every_rpc_has_a_method_that_reads_its_kind_of_request() {
        for (path, descriptor) in cfgstore_gateway::client_methods() {
            let reads_stream = matches!(of(rpc::properties(&path)), Method::RequestStream(_));
            assert_eq!(reads_stream, descriptor.is_client_streaming(), "{path}");
        }
    }
}
