//! The endpoints `/version` and `/debug/vars`.

use cfgstore_replica::Member;
use cfgstore_server_base::config::ETCD_API_VERSION;
use serde_json::json;

/// The body of `/version`.
pub(super) fn version() -> String {
    json!({
        "etcdserver": ETCD_API_VERSION,
        "etcdcluster": ETCD_API_VERSION,
        "storage": ETCD_API_VERSION,
    })
    .to_string()
}

/// The body of `/debug/vars`.
pub(super) fn debug(member: &Member) -> String {
    let status = member.status();
    json!({
        "cfgstore.version": env!("CARGO_PKG_VERSION"),
        "raft.status": {
            "id": format!("{:x}", status.member_id),
            "lead": format!("{:x}", status.leader_id.unwrap_or(0)),
            "term": status.term,
            "commit": status.committed_index,
            "applied": status.applied_index,
        },
    })
    .to_string()
}
