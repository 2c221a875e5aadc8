//! The properties of every RPC that clients can call.
//!
//! The gate of a member, the proxy of an agent and the JSON gateway all consult [`RPCS`]. A test compares the
//! table with the `.proto` files, so a new RPC needs a row. To add a property, add a field to [`Rpc`]. If the
//! property has no safe default, make it a parameter of [`rpc`], so that every row has to state it.

use prost_reflect::{DescriptorPool, MethodDescriptor};

/// The properties of one RPC.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rpc {
    /// The gRPC path, `/package.Service/Method`.
    pub path: &'static str,
    /// The call changes nothing, and an agent repeats it at another member if the outcome is unknown.
    pub retryable: bool,
    /// The call writes keys, so an agent delays the response until its mirror shows the write.
    pub waits_for_mirror: bool,
    /// The call streams or may wait indefinitely, so it is exempt from the call timeout.
    pub long_running: bool,
    /// A learner serves the call. For `Range`, the service also requires a serializable request.
    pub on_learners: bool,
    /// An agent forwards the call to the members instead of serving it.
    forwarded: bool,
    /// The paths of the call in the JSON gateway, below `/v3/`.
    pub json_paths: &'static [&'static str],
}

/// One row per RPC. The most frequent calls come first, because the search is linear.
#[rustfmt::skip]
pub(crate) static RPCS: &[Rpc] = &[
    rpc("/etcdserverpb.KV/Range").retryable().on_learners().json(&["kv/range"]),
    rpc("/etcdserverpb.KV/RangeStream").long_running(),
    rpc("/etcdserverpb.KV/Put").waits_for_mirror().json(&["kv/put"]),
    rpc("/etcdserverpb.KV/DeleteRange").waits_for_mirror().json(&["kv/deleterange"]),
    rpc("/etcdserverpb.KV/Txn").waits_for_mirror().json(&["kv/txn"]),
    rpc("/etcdserverpb.KV/Compact").json(&["kv/compaction"]),
    rpc("/etcdserverpb.Watch/Watch").long_running().json(&["watch"]),
    rpc("/etcdserverpb.Lease/LeaseGrant").json(&["lease/grant"]),
    rpc("/etcdserverpb.Lease/LeaseRevoke").json(&["lease/revoke", "kv/lease/revoke"]),
    rpc("/etcdserverpb.Lease/LeaseKeepAlive").long_running().json(&["lease/keepalive"]),
    rpc("/etcdserverpb.Lease/LeaseTimeToLive").retryable().json(&["lease/timetolive", "kv/lease/timetolive"]),
    rpc("/etcdserverpb.Lease/LeaseLeases").retryable().json(&["lease/leases", "kv/lease/leases"]),
    rpc("/etcdserverpb.Cluster/MemberAdd").json(&["cluster/member/add"]),
    rpc("/etcdserverpb.Cluster/MemberRemove").json(&["cluster/member/remove"]),
    rpc("/etcdserverpb.Cluster/MemberUpdate").json(&["cluster/member/update"]),
    rpc("/etcdserverpb.Cluster/MemberList").retryable().json(&["cluster/member/list"]),
    rpc("/etcdserverpb.Cluster/MemberPromote").json(&["cluster/member/promote"]),
    rpc("/etcdserverpb.Maintenance/Alarm").json(&["maintenance/alarm"]),
    rpc("/etcdserverpb.Maintenance/Status").retryable().on_learners().json(&["maintenance/status"]),
    rpc("/etcdserverpb.Maintenance/Defragment").json(&["maintenance/defragment"]),
    rpc("/etcdserverpb.Maintenance/Hash").retryable().json(&["maintenance/hash"]),
    rpc("/etcdserverpb.Maintenance/HashKV").retryable().json(&["maintenance/hashkv"]),
    rpc("/etcdserverpb.Maintenance/Snapshot").long_running().on_learners().json(&["maintenance/snapshot"]),
    rpc("/etcdserverpb.Maintenance/MoveLeader").json(&["maintenance/transfer-leadership"]),
    rpc("/etcdserverpb.Maintenance/Downgrade").json(&["maintenance/downgrade"]),
    rpc("/etcdserverpb.Auth/AuthEnable").json(&["auth/enable"]),
    rpc("/etcdserverpb.Auth/AuthDisable").json(&["auth/disable"]),
    rpc("/etcdserverpb.Auth/AuthStatus").json(&["auth/status"]),
    rpc("/etcdserverpb.Auth/Authenticate").json(&["auth/authenticate"]),
    rpc("/etcdserverpb.Auth/UserAdd").json(&["auth/user/add"]),
    rpc("/etcdserverpb.Auth/UserGet").json(&["auth/user/get"]),
    rpc("/etcdserverpb.Auth/UserList").json(&["auth/user/list"]),
    rpc("/etcdserverpb.Auth/UserDelete").json(&["auth/user/delete"]),
    rpc("/etcdserverpb.Auth/UserChangePassword").json(&["auth/user/changepw"]),
    rpc("/etcdserverpb.Auth/UserGrantRole").json(&["auth/user/grant"]),
    rpc("/etcdserverpb.Auth/UserRevokeRole").json(&["auth/user/revoke"]),
    rpc("/etcdserverpb.Auth/RoleAdd").json(&["auth/role/add"]),
    rpc("/etcdserverpb.Auth/RoleGet").json(&["auth/role/get"]),
    rpc("/etcdserverpb.Auth/RoleList").json(&["auth/role/list"]),
    rpc("/etcdserverpb.Auth/RoleDelete").json(&["auth/role/delete"]),
    rpc("/etcdserverpb.Auth/RoleGrantPermission").json(&["auth/role/grant"]),
    rpc("/etcdserverpb.Auth/RoleRevokePermission").json(&["auth/role/revoke"]),
    rpc("/v3electionpb.Election/Campaign").long_running().json(&["election/campaign"]),
    rpc("/v3electionpb.Election/Proclaim").json(&["election/proclaim"]),
    rpc("/v3electionpb.Election/Leader").retryable().json(&["election/leader"]),
    rpc("/v3electionpb.Election/Observe").long_running().json(&["election/observe"]),
    rpc("/v3electionpb.Election/Resign").json(&["election/resign"]),
    rpc("/v3lockpb.Lock/Lock").long_running().json(&["lock/lock"]),
    rpc("/v3lockpb.Lock/Unlock").json(&["lock/unlock"]),
    rpc("/grpc.health.v1.Health/Check").retryable().on_learners(),
    rpc("/grpc.health.v1.Health/List").on_learners(),
    rpc("/grpc.health.v1.Health/Watch").long_running().on_learners(),
    rpc("/cfgstore.v1.Agent/Status").long_running().on_learners().not_forwarded(),
    rpc("/cfgstore.v1.Agent/Hold").long_running().on_learners().not_forwarded(),
    rpc("/cfgstore.v1.History/Changes").long_running(),
    rpc("/cfgstore.v1.History/At"),
    rpc("/cfgstore.v1.History/Apply").waits_for_mirror(),
    rpc("/cfgstore.v1.History/Rollback").waits_for_mirror(),
    rpc("/cfgstore.v1.History/SetRetention"),
    rpc("/cfgstore.v1.History/ListRetention"),
    rpc("/cfgstore.v1.Notifications/Set"),
    rpc("/cfgstore.v1.Notifications/Remove"),
    rpc("/cfgstore.v1.Notifications/List"),
    rpc("/cfgstore.v1.Notifications/DeadLetters"),
    rpc("/cfgstore.v1.Notifications/RetryDeadLetters"),
    rpc("/cfgstore.v1.Schemas/Bind"),
    rpc("/cfgstore.v1.Schemas/Unbind"),
    rpc("/cfgstore.v1.Schemas/List"),
    rpc("/cfgstore.v1.Schemas/Check"),
];

/// Applies to paths without a row. A member, even a learner, responds to these with `Unimplemented`.
static UNKNOWN: Rpc = rpc("").on_learners();

/// Returns the properties of the RPC with the given gRPC path.
pub(crate) fn properties(path: &str) -> &'static Rpc {
    RPCS.iter().find(|rpc| rpc.path == path).unwrap_or(&UNKNOWN)
}

/// Returns whether an agent forwards calls of `path`. The members may be newer than the agent, so this
/// includes unknown methods of forwarded services and everything in etcd's main package.
pub(crate) fn is_forwarded(path: &str) -> bool {
    let same_service = |rpc: &Rpc| rpc.path.split('/').nth(1) == path.split('/').nth(1);
    path.starts_with("/etcdserverpb.") || RPCS.iter().any(|rpc| rpc.forwarded && same_service(rpc))
}

/// Returns the descriptors of all `.proto` files.
pub(crate) fn descriptors() -> DescriptorPool {
    DescriptorPool::decode(cfgstore_proto::FILE_DESCRIPTOR_SET).expect("the build wrote the descriptors")
}

/// Returns the gRPC path and the descriptor of every method, except those that members call on each other.
pub(crate) fn client_methods() -> Vec<(String, MethodDescriptor)> {
    let mut methods = Vec::new();
    for service in descriptors().services() {
        let name = service.full_name();
        if !name.starts_with("cfgstore.peer.") {
            methods.extend(
                service
                    .methods()
                    .map(|method| (format!("/{name}/{}", method.name()), method)),
            );
        }
    }
    methods
}

/// Starts a row with the default properties.
const fn rpc(path: &'static str) -> Rpc {
    Rpc {
        path,
        retryable: false,
        waits_for_mirror: false,
        long_running: false,
        on_learners: false,
        forwarded: true,
        json_paths: &[],
    }
}

impl Rpc {
    const fn retryable(mut self) -> Rpc {
        self.retryable = true;
        self
    }

    const fn waits_for_mirror(mut self) -> Rpc {
        self.waits_for_mirror = true;
        self
    }

    const fn long_running(mut self) -> Rpc {
        self.long_running = true;
        self
    }

    const fn on_learners(mut self) -> Rpc {
        self.on_learners = true;
        self
    }

    const fn not_forwarded(mut self) -> Rpc {
        self.forwarded = false;
        self
    }

    const fn json(mut self, paths: &'static [&'static str]) -> Rpc {
        self.json_paths = paths;
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_has_one_row_and_streams_are_long_running() {
        let methods = client_methods();
        for (path, method) in &methods {
            assert_eq!(properties(path).path, path, "the method needs a row in RPCS");
            if method.is_client_streaming() || method.is_server_streaming() {
                assert!(properties(path).long_running, "{path}");
            }
        }
        assert_eq!(RPCS.len(), methods.len());
    }

    #[test]
    fn an_agent_forwards_unknown_methods_of_known_services_without_retrying() {
        for path in ["/cfgstore.v1.History/New", "/etcdserverpb.New/New"] {
            assert!(is_forwarded(path) && !properties(path).retryable, "{path}");
        }
        for path in [
            "/cfgstore.v1.Agent/New",
            "/cfgstore.peer.v1.Raft/Vote",
            "/other.Service/Method",
            "/",
        ] {
            assert!(!is_forwarded(path), "{path}");
        }
    }
}
