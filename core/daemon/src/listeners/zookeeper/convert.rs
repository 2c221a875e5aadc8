//! Conversions between the types of the wire and those of the store.

use bytes::Bytes;
use cfgstore_store::tree::{self, Acl, AclEntry, Id, NodeKind, Op, TreeError, TreeEvent};
use cfgstore_zookeeper::{self as wire, CreateMode, ErrorCode, EventKind, WatchEvent, Write};

/// A kind that the store refuses with `BadArguments`, in the order of its other checks.
const INVALID_KIND: NodeKind = NodeKind::Ttl { ttl_ms: 0 };

pub(super) fn op(write: &Write<'_>, session_id: i64) -> Op {
    match *write {
        Write::Create(ref request) => Op::Create(create(request, session_id)),
        Write::Delete { path, version } => Op::Delete {
            path: path.to_owned(),
            version,
        },
        Write::SetData { path, data, version } => Op::SetData {
            path: path.to_owned(),
            data: data.map(Bytes::copy_from_slice),
            version,
        },
        Write::SetAcl {
            path,
            ref acl,
            version,
        } => Op::SetAcl {
            path: path.to_owned(),
            acl: store_acl(acl),
            version,
        },
        Write::Check { path, version } => Op::Check {
            path: path.to_owned(),
            version,
        },
    }
}

fn create(request: &wire::Create<'_>, owner: i64) -> tree::Create {
    // A negative TTL means that the node has no TTL.
    let ttl_ms = request.ttl_ms.filter(|ttl_ms| *ttl_ms >= 0);
    let (kind, sequential) = match (CreateMode::from_flags(request.flags), ttl_ms) {
        (Some(CreateMode::Persistent), None) => (NodeKind::Persistent, false),
        (Some(CreateMode::PersistentSequential), None) => (NodeKind::Persistent, true),
        (Some(CreateMode::Ephemeral), None) => (NodeKind::Ephemeral { owner }, false),
        (Some(CreateMode::EphemeralSequential), None) => (NodeKind::Ephemeral { owner }, true),
        (Some(CreateMode::Container), None) => (NodeKind::Container, false),
        (Some(CreateMode::Ttl), Some(ttl_ms)) => (NodeKind::Ttl { ttl_ms }, false),
        (Some(CreateMode::TtlSequential), Some(ttl_ms)) => (NodeKind::Ttl { ttl_ms }, true),
        _ => (INVALID_KIND, false),
    };
    tree::Create {
        path: request.path.to_owned(),
        data: request.data.map(Bytes::copy_from_slice),
        acl: store_acl(&request.acl),
        kind,
        sequential,
    }
}

fn store_acl(acl: &[wire::Acl<'_>]) -> Acl {
    if acl == [wire::Acl::OPEN] {
        return Acl::default();
    }
    let entries = acl.iter().map(|entry| AclEntry {
        perms: entry.permissions,
        id: Id::new(entry.scheme, entry.id),
    });
    entries.collect()
}

pub(super) fn wire_acl(acl: &Acl) -> Vec<wire::Acl<'_>> {
    let entries = acl.entries().iter().map(|entry| wire::Acl {
        permissions: entry.perms,
        scheme: &entry.id.scheme,
        id: &entry.id.id,
    });
    entries.collect()
}

pub(super) fn event(event: &TreeEvent) -> WatchEvent<'_> {
    let kind = match event.kind {
        tree::EventKind::Created => EventKind::Created,
        tree::EventKind::Deleted => EventKind::Deleted,
        tree::EventKind::DataChanged => EventKind::DataChanged,
        tree::EventKind::ChildrenChanged => EventKind::ChildrenChanged,
    };
    WatchEvent {
        kind,
        path: event.path(),
    }
}

pub(super) fn error(error: TreeError) -> ErrorCode {
    match error {
        TreeError::BadArguments | TreeError::SchemaViolation => ErrorCode::BadArguments,
        TreeError::NoNode => ErrorCode::NoNode,
        TreeError::NoAuth => ErrorCode::NoAuth,
        TreeError::BadVersion => ErrorCode::BadVersion,
        TreeError::NoChildrenForEphemerals => ErrorCode::NoChildrenForEphemerals,
        TreeError::NodeExists => ErrorCode::NodeExists,
        TreeError::NotEmpty => ErrorCode::NotEmpty,
        TreeError::InvalidAcl => ErrorCode::InvalidAcl,
        TreeError::SessionExpired => ErrorCode::SessionExpired,
        TreeError::SessionMoved => ErrorCode::SessionMoved,
        TreeError::TooManySessions | TreeError::NotEnabled | TreeError::OtherPrefix => ErrorCode::SystemError,
    }
}
