//! The properties of every RPC that clients can call.
//!
//! The gate of a member, the proxy of an agent and the JSON gateway all consult [`RPCS`]. A test of the gateway
//! compares the table with the `.proto` files, so a new RPC needs a row. To add a property, add a field to [`Rpc`].
//! If the property has no safe default, make it a parameter of `rpc`, so that every row has to state it.

use Needs::{Keys, KeysPerWatch, Nothing, Root, User, ValidTokenIfAny};

/// The header with which a client of the JSON gateway shows that it is not a browser: CORS never permits it.
pub const NATIVE_HEADER: &str = "cfgstore-native";

/// What an RPC requires of its caller while authentication is enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Credentials are ignored.
    Nothing,
    /// Anonymous callers are admitted, but an invalid token is refused.
    ValidTokenIfAny,
    /// Any user is admitted. The service may require more for some requests.
    User,
    /// Any user is admitted, and the service checks the permissions for the keys in the request.
    Keys,
    /// Like `Keys`, but the stream stays open and reports a refusal for each watch, as in etcd.
    KeysPerWatch,
    /// The root role is required, and the call is audited.
    Root,
}

/// The properties of one RPC.
#[derive(Clone, Copy, Debug)]
pub struct Rpc {
    /// The gRPC path, `/package.Service/Method`.
    pub path: &'static str,
    /// The caller that the gate requires.
    pub needs: Needs,
    /// The call changes nothing, and an agent repeats it at another member if the outcome is unknown.
    pub retryable: bool,
    /// The call writes keys, so an agent delays the response until its mirror shows the write.
    pub waits_for_mirror: bool,
    /// The call streams or may wait indefinitely, so it is exempt from the call timeout.
    pub long_running: bool,
    /// A learner serves the call. For `Range`, the service also requires a serializable request.
    pub on_learners: bool,
    /// A store that serves no data answers the call, which only describes the server.
    pub without_data: bool,
    /// An agent forwards the call to the members instead of serving it.
    forwarded: bool,
    /// Replaces the rule of [`Rpc::json_paths`]. A row with an empty list must state why it has no path.
    json: Option<&'static [&'static str]>,
}

/// One row per RPC. The most frequent calls come first, because the search is linear.
#[rustfmt::skip]
pub static RPCS: &[Rpc] = &[
    rpc("/etcdserverpb.KV/Range", Keys).retryable().on_learners().json(&["kv/range"]),
    rpc("/cfgstore.v1.Names/Write", Keys).waits_for_mirror(),
    rpc("/etcdserverpb.KV/RangeStream", Keys).long_running(),
    rpc("/etcdserverpb.KV/Put", Keys).waits_for_mirror().json(&["kv/put"]),
    rpc("/etcdserverpb.KV/DeleteRange", Keys).waits_for_mirror().json(&["kv/deleterange"]),
    rpc("/etcdserverpb.KV/Txn", Keys).waits_for_mirror().json(&["kv/txn"]),
    rpc("/etcdserverpb.KV/Compact", Root).json(&["kv/compaction"]),
    rpc("/etcdserverpb.Watch/Watch", KeysPerWatch).long_running().json(&["watch"]),
    rpc("/cfgstore.v1.Locks/Take", Keys).long_running(),
    rpc("/cfgstore.v1.ExpiringKeys/Check", Keys).retryable(),
    rpc("/cfgstore.v1.ExpiringKeys/Write", Keys).waits_for_mirror(),
    rpc("/cfgstore.v1.ExpiringKeys/Increment", Keys).waits_for_mirror(),
    rpc("/etcdserverpb.Lease/LeaseGrant", User).json(&["lease/grant"]),
    rpc("/etcdserverpb.Lease/LeaseRevoke", User).json(&["lease/revoke", "kv/lease/revoke"]),
    rpc("/etcdserverpb.Lease/LeaseKeepAlive", User).long_running().json(&["lease/keepalive"]),
    rpc("/etcdserverpb.Lease/LeaseTimeToLive", User).retryable().json(&["lease/timetolive", "kv/lease/timetolive"]),
    rpc("/etcdserverpb.Lease/LeaseLeases", User).retryable().json(&["lease/leases", "kv/lease/leases"]),
    rpc("/etcdserverpb.Cluster/MemberAdd", Root).json(&["cluster/member/add"]),
    rpc("/etcdserverpb.Cluster/MemberRemove", Root).json(&["cluster/member/remove"]),
    rpc("/etcdserverpb.Cluster/MemberUpdate", Root).json(&["cluster/member/update"]),
    rpc("/etcdserverpb.Cluster/MemberList", User).without_data().retryable().json(&["cluster/member/list"]),
    rpc("/etcdserverpb.Cluster/MemberPromote", Root).json(&["cluster/member/promote"]),
    rpc("/etcdserverpb.Maintenance/Alarm", User).json(&["maintenance/alarm"]),
    rpc("/etcdserverpb.Maintenance/Status", User).without_data().retryable().on_learners().json(&["maintenance/status"]),
    rpc("/etcdserverpb.Maintenance/Defragment", Root).json(&["maintenance/defragment"]),
    rpc("/etcdserverpb.Maintenance/Hash", Root).retryable().json(&["maintenance/hash"]),
    rpc("/etcdserverpb.Maintenance/HashKV", Root).retryable().json(&["maintenance/hashkv"]),
    rpc("/etcdserverpb.Maintenance/Snapshot", Root).long_running().on_learners().json(&["maintenance/snapshot"]),
    rpc("/etcdserverpb.Maintenance/MoveLeader", Root).json(&["maintenance/transfer-leadership"]),
    rpc("/etcdserverpb.Maintenance/Downgrade", Root).json(&["maintenance/downgrade"]),
    rpc("/etcdserverpb.Auth/AuthEnable", Root).json(&["auth/enable"]),
    rpc("/etcdserverpb.Auth/AuthDisable", Root).json(&["auth/disable"]),
    rpc("/etcdserverpb.Auth/AuthStatus", ValidTokenIfAny).retryable().json(&["auth/status"]),
    rpc("/etcdserverpb.Auth/Authenticate", Nothing).json(&["auth/authenticate"]),
    rpc("/etcdserverpb.Auth/UserAdd", Root).json(&["auth/user/add"]),
    rpc("/etcdserverpb.Auth/UserGet", User).retryable().json(&["auth/user/get"]),
    rpc("/etcdserverpb.Auth/UserList", Root).retryable().json(&["auth/user/list"]),
    rpc("/etcdserverpb.Auth/UserDelete", Root).json(&["auth/user/delete"]),
    rpc("/etcdserverpb.Auth/UserChangePassword", Root).json(&["auth/user/changepw"]),
    rpc("/etcdserverpb.Auth/UserGrantRole", Root).json(&["auth/user/grant"]),
    rpc("/etcdserverpb.Auth/UserRevokeRole", Root).json(&["auth/user/revoke"]),
    rpc("/etcdserverpb.Auth/RoleAdd", Root).json(&["auth/role/add"]),
    rpc("/etcdserverpb.Auth/RoleGet", User).retryable().json(&["auth/role/get"]),
    rpc("/etcdserverpb.Auth/RoleList", Root).retryable().json(&["auth/role/list"]),
    rpc("/etcdserverpb.Auth/RoleDelete", Root).json(&["auth/role/delete"]),
    rpc("/etcdserverpb.Auth/RoleGrantPermission", Root).json(&["auth/role/grant"]),
    rpc("/etcdserverpb.Auth/RoleRevokePermission", Root).json(&["auth/role/revoke"]),
    rpc("/v3electionpb.Election/Campaign", Keys).long_running().json(&["election/campaign"]),
    rpc("/v3electionpb.Election/Proclaim", Keys).json(&["election/proclaim"]),
    rpc("/v3electionpb.Election/Leader", Keys).retryable().json(&["election/leader"]),
    rpc("/v3electionpb.Election/Observe", Keys).long_running().json(&["election/observe"]),
    rpc("/v3electionpb.Election/Resign", Keys).json(&["election/resign"]),
    rpc("/v3lockpb.Lock/Lock", Keys).long_running().json(&["lock/lock"]),
    rpc("/v3lockpb.Lock/Unlock", Keys).json(&["lock/unlock"]),
    rpc("/grpc.health.v1.Health/Check", Nothing).without_data().retryable().on_learners(),
    rpc("/grpc.health.v1.Health/List", Nothing).without_data().on_learners(),
    rpc("/grpc.health.v1.Health/Watch", Nothing).without_data().long_running().on_learners(),
    rpc("/cfgstore.v1.Access/Watch", User).long_running(),
    rpc("/cfgstore.v1.Access/Identity", User).retryable(),
    rpc("/cfgstore.v1.Access/ChangePassword", User),
    rpc("/cfgstore.v1.Agent/Status", Nothing).without_data().retryable().long_running().on_learners().not_forwarded(),
    rpc("/cfgstore.v1.Agent/Hold", Keys).long_running().on_learners().not_forwarded(),
    rpc("/cfgstore.v1.ChangeSets/Propose", Keys),
    rpc("/cfgstore.v1.ChangeSets/Get", Keys).retryable(),
    rpc("/cfgstore.v1.ChangeSets/List", Keys).retryable(),
    rpc("/cfgstore.v1.ChangeSets/Review", Keys),
    rpc("/cfgstore.v1.ChangeSets/Publish", Keys).waits_for_mirror(),
    rpc("/cfgstore.v1.ChangeSets/Schedule", Keys),
    rpc("/cfgstore.v1.ChangeSets/SetPeriod", Keys),
    rpc("/cfgstore.v1.ChangeSets/Unschedule", Keys),
    rpc("/cfgstore.v1.ChangeSets/Revert", Keys).waits_for_mirror(),
    rpc("/cfgstore.v1.ChangeSets/Amend", Keys).waits_for_mirror(),
    rpc("/cfgstore.v1.ChangeSets/KillFlag", Keys).waits_for_mirror(),
    rpc("/cfgstore.v1.ChangeSets/Timelines", Keys).retryable(),
    rpc("/cfgstore.v1.ChangeSets/Discard", Keys),
    rpc("/cfgstore.v1.ChangeSets/Erase", Root),
    rpc("/cfgstore.v1.Enrollment/Discover", Nothing).retryable().not_forwarded(),
    rpc("/cfgstore.v1.Enrollment/Join", Nothing).not_forwarded(),
    rpc("/cfgstore.v1.Enrollment/Rejoin", Nothing).not_forwarded(),
    rpc("/cfgstore.v1.Enrollment/Leave", Nothing).not_forwarded(),
    rpc("/cfgstore.v1.Enrollment/Renew", Nothing).not_forwarded(),
    rpc("/cfgstore.v1.Enrollment/AuthorityKey", User).retryable().not_forwarded(),
    rpc("/cfgstore.v1.Enrollment/MasterKeys", User).retryable().not_forwarded(),
    rpc("/cfgstore.v1.Enrollment/OwnToken", Keys).not_forwarded(),
    rpc("/cfgstore.v1.Environments/Declare", Root).waits_for_mirror(),
    rpc("/cfgstore.v1.Environments/Delete", Root).waits_for_mirror(),
    rpc("/cfgstore.v1.Environments/List", User).retryable(),
    rpc("/cfgstore.v1.Environments/Write", Keys).waits_for_mirror(),
    rpc("/cfgstore.v1.Environments/Reveal", Keys).retryable(),
    rpc("/cfgstore.v1.Environments/Examine", Keys).retryable(),
    rpc("/cfgstore.v1.History/Changes", Keys).retryable().long_running(),
    rpc("/cfgstore.v1.History/At", Keys).retryable(),
    rpc("/cfgstore.v1.History/Apply", Keys).waits_for_mirror(),
    rpc("/cfgstore.v1.History/Rollback", Keys).waits_for_mirror(),
    rpc("/cfgstore.v1.History/Redact", Root),
    rpc("/cfgstore.v1.History/SetRetention", Root),
    rpc("/cfgstore.v1.History/ListRetention", User).retryable(),
    rpc("/cfgstore.v1.Hosts/Report", User).long_running(),
    rpc("/cfgstore.v1.Hosts/List", Root).retryable().on_learners(),
    rpc("/cfgstore.v1.Hosts/Check", Keys).retryable().on_learners(),
    rpc("/cfgstore.v1.Hosts/Environment", Keys).retryable(),
    rpc("/cfgstore.v1.Hosts/Forget", Keys),
    rpc("/cfgstore.v1.Invitations/Create", Root),
    rpc("/cfgstore.v1.Invitations/List", Root).retryable(),
    rpc("/cfgstore.v1.Invitations/Revoke", Root),
    rpc("/cfgstore.v1.Invitations/Accept", Nothing),
    rpc("/cfgstore.v1.Keys/List", User).retryable(),
    rpc("/cfgstore.v1.Keys/Search", User).retryable(),
    rpc("/cfgstore.v1.Keys/Describe", Keys),
    rpc("/cfgstore.v1.Keys/Descriptions", User).retryable(),
    rpc("/cfgstore.v1.Keys/AppliedFiles", User).retryable(),
    rpc("/cfgstore.v1.Nodes/Remove", Root),
    rpc("/cfgstore.v1.Nodes/RotateCa", Root),
    rpc("/cfgstore.v1.Nodes/OwnStatus", User).retryable().on_learners(),
    rpc("/cfgstore.v1.Nodes/Status", Root).without_data().retryable().on_learners(),
    rpc("/cfgstore.v1.Notifications/Set", Root),
    rpc("/cfgstore.v1.Notifications/Remove", Root),
    rpc("/cfgstore.v1.Notifications/List", Root).retryable(),
    rpc("/cfgstore.v1.Notifications/DeadLetters", Root).retryable(),
    rpc("/cfgstore.v1.Notifications/RetryDeadLetters", Root),
    rpc("/cfgstore.v1.Protection/Set", Root),
    rpc("/cfgstore.v1.Protection/Remove", Root),
    rpc("/cfgstore.v1.Protection/List", User).retryable(),
    rpc("/cfgstore.v1.Readers/List", Root).retryable(),
    rpc("/cfgstore.v1.Readers/Reveals", Root).retryable(),
    rpc("/cfgstore.v1.Readers/EnableSites", User),
    rpc("/cfgstore.v1.Releases/Start", Keys).waits_for_mirror(),
    rpc("/cfgstore.v1.Releases/Status", Keys).retryable(),
    rpc("/cfgstore.v1.Releases/Advance", Keys).waits_for_mirror(),
    rpc("/cfgstore.v1.Releases/Pause", Keys),
    rpc("/cfgstore.v1.Releases/Withdraw", Keys).waits_for_mirror(),
    rpc("/cfgstore.v1.Schemas/Bind", Root),
    rpc("/cfgstore.v1.Schemas/Unbind", Root),
    rpc("/cfgstore.v1.Schemas/List", User).retryable(),
    rpc("/cfgstore.v1.Schemas/Check", Keys).retryable(),
    rpc("/cfgstore.v1.Secrets/Grant", Root).waits_for_mirror(),
    rpc("/cfgstore.v1.Secrets/Rotate", Root).waits_for_mirror(),
    rpc("/cfgstore.v1.Secrets/ProposeMasterKey", Root),
    rpc("/cfgstore.v1.Secrets/RotateMasterKey", Root).waits_for_mirror(),
    rpc("/cfgstore.v1.Secrets/GetRecoveryKey", Root),
    rpc("/cfgstore.v1.Secrets/Unlock", Root).waits_for_mirror(),
    rpc("/cfgstore.v1.Services/Register", Keys).on_learners().not_forwarded(),
    rpc("/cfgstore.v1.Services/Deregister", Keys).on_learners().not_forwarded(),
    rpc("/cfgstore.v1.Services/Heartbeat", Keys).on_learners().not_forwarded(),
    rpc("/cfgstore.v1.Services/Maintain", Keys).on_learners().not_forwarded(),
    rpc("/cfgstore.v1.Services/Local", Keys).retryable().on_learners().not_forwarded(),
    rpc("/cfgstore.v1.Services/Find", Keys).retryable().on_learners().not_forwarded(),
    rpc("/cfgstore.v1.Tokens/Create", Root),
    rpc("/cfgstore.v1.Tokens/List", Root).retryable(),
    rpc("/cfgstore.v1.Tokens/Extend", Root),
    rpc("/cfgstore.v1.Tokens/Revoke", Root),
    rpc("/cfgstore.v1.ZooKeeper/Import", Root),
    rpc("/cfgstore.v1.ZooKeeper/List", Root).retryable(),
];

/// Applies to the paths without a row that an agent forwards. A member responds to them with `Unimplemented`.
static UNKNOWN: Rpc = rpc("", Root);

/// Returns the index in [`RPCS`] of the RPC with the given gRPC path.
pub fn row_of(path: &str) -> Option<usize> {
    RPCS.iter().position(|rpc| rpc.path == path)
}

/// Returns the properties of the RPC with the given gRPC path.
pub fn properties(path: &str) -> &'static Rpc {
    row_of(path).map_or(&UNKNOWN, |row| &RPCS[row])
}

/// Returns whether an agent forwards calls of `path`. The members may be newer than the agent, so this
/// includes unknown methods of forwarded services and everything in etcd's main package.
pub fn is_forwarded(path: &str) -> bool {
    let same_service = |rpc: &Rpc| rpc.path.split('/').nth(1) == path.split('/').nth(1);
    path.starts_with("/etcdserverpb.") || RPCS.iter().any(|rpc| rpc.forwarded && same_service(rpc))
}

/// Starts a row with the default properties.
const fn rpc(path: &'static str, needs: Needs) -> Rpc {
    Rpc {
        path,
        needs,
        retryable: false,
        waits_for_mirror: false,
        long_running: false,
        on_learners: false,
        without_data: false,
        forwarded: true,
        json: None,
    }
}

impl Rpc {
    /// Returns the paths of the call in the JSON gateway. etcd's calls have the paths that etcd gives them, and those
    /// of `cfgstore.v1` have `/v3/<service>/<method>` in lower case.
    pub fn json_paths(&self) -> Vec<String> {
        let own = self.path.strip_prefix("/cfgstore.v1.");
        let paths = self.json.unwrap_or(own.as_slice()).iter();
        paths.map(|path| format!("/v3/{}", path.to_lowercase())).collect()
    }

    /// Returns whether etcd reports the errors of this RPC without their code.
    pub fn hides_codes(&self) -> bool {
        self.path.starts_with("/v3lockpb.") || self.path.starts_with("/v3electionpb.")
    }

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

    const fn without_data(mut self) -> Rpc {
        self.without_data = true;
        self
    }

    const fn not_forwarded(mut self) -> Rpc {
        self.forwarded = false;
        self
    }

    const fn json(mut self, paths: &'static [&'static str]) -> Rpc {
        self.json = Some(paths);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
