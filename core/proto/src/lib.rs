//! The wire protocol of cfgstore: messages, clients and servers generated from the `.proto` files in `proto/`.
//!
//! The etcd packages use the names and field numbers of etcd 3.6, plus `RangeStream` from 3.7, so clients and
//! servers of both projects interoperate. The files were written from the published numbers, and
//! `tests/golden.rs` checks them against hand-written encodings. [`cfgstore::v1`] contains cfgstore's
//! extensions.
//!
//! `bytes` fields are [`bytes::Bytes`] that share the buffer of their message. Copy a field before storing it
//! for long, or it keeps the whole buffer alive.
//!
//! Each service `X` generates the module `x_client`. `build.rs` says which also have `x_server`.
//!
//! `rpc.rs` states the permission and the other properties of each call. `error_code.rs` has the codes by which
//! callers tell errors apart. The crate `vocabulary` has the texts that stand in for a code. `frames.rs` has the
//! format in which unary calls cross a host's socket.

// Generated items have documentation only where the .proto files have comments.
#![allow(missing_docs, clippy::doc_lazy_continuation, clippy::large_enum_variant)]

mod error_code;
pub mod frames;
pub mod rpc;

pub use error_code::ErrorCode;

/// The encoded `google.protobuf.FileDescriptorSet` of all `.proto` files, for code that uses reflection, such
/// as the JSON gateway.
pub const FILE_DESCRIPTOR_SET: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// etcd's key-value messages: a key with its revisions, and an event on it.
pub mod mvccpb {
    tonic::include_proto!("mvccpb");
}

/// etcd's users, roles and permissions.
pub mod authpb {
    tonic::include_proto!("authpb");
}

/// etcd's services: KV, Watch, Lease, Cluster, Maintenance and Auth.
pub mod etcdserverpb {
    tonic::include_proto!("etcdserverpb");
}

/// etcd's lock service.
pub mod v3lockpb {
    tonic::include_proto!("v3lockpb");
}

/// etcd's election service.
pub mod v3electionpb {
    tonic::include_proto!("v3electionpb");
}

/// Standard gRPC services that etcd also provides.
pub mod grpc {
    /// Health checks.
    pub mod health {
        /// Version 1.
        pub mod v1 {
            tonic::include_proto!("grpc.health.v1");
        }
    }
}

/// cfgstore's extensions to the etcd API.
pub mod cfgstore {
    /// Version 1: the host agent, access rights, hosts, history, browsing, schemas, notifications and imports.
    pub mod v1 {
        tonic::include_proto!("cfgstore.v1");
    }
    /// The protocol between members.
    pub mod peer {
        /// Version 1.
        pub mod v1 {
            tonic::include_proto!("cfgstore.peer.v1");
        }
    }
}
