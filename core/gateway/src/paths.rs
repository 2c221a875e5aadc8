//! Maps the paths of the JSON gateway to gRPC methods.

use std::collections::HashMap;
use std::sync::LazyLock;

use cfgstore_proto::rpc;
use prost_reflect::{DescriptorPool, MethodDescriptor};

use crate::Call;

/// Returns the descriptors of all `.proto` files.
pub(super) fn descriptors() -> DescriptorPool {
    // A server asks several times as it starts. The clones share one pool.
    static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
        DescriptorPool::decode(cfgstore_proto::FILE_DESCRIPTOR_SET).expect("the build wrote the descriptors")
    });
    POOL.clone()
}

/// Returns the gRPC path and the descriptor of every method, except those that members call on each other.
pub fn client_methods() -> Vec<(String, MethodDescriptor)> {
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

/// Returns the call for each path. The paths include the `/v3/` prefix.
pub(super) fn calls() -> HashMap<String, Call> {
    let mut calls = HashMap::new();
    for (path, method) in client_methods() {
        let rpc = rpc::properties(&path);
        for json_path in rpc.json_paths() {
            let method = method.clone();
            calls.insert(json_path, Call { method, rpc });
        }
    }
    calls
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_method_has_one_row_and_streams_are_long_running() {
        let methods = client_methods();
        for (path, method) in &methods {
            assert_eq!(rpc::properties(path).path, path, "the method needs a row in RPCS");
            if method.is_client_streaming() || method.is_server_streaming() {
                assert!(rpc::properties(path).long_running, "{path}");
            }
        }
        assert_eq!(rpc::RPCS.len(), methods.len());
    }

    #[test]
    fn only_calls_that_have_no_path_in_etcd_lack_one() {
        let missing = rpc::RPCS.iter().filter(|rpc| rpc.json_paths().is_empty());
        let missing = missing
            .map(|rpc| rpc.path)
            .filter(|path| !path.starts_with("/grpc."));
        assert_eq!(Vec::from_iter(missing), ["/etcdserverpb.KV/RangeStream"]);
        let calls = calls();
        assert_eq!(
            calls["/v3/history/listretention"].rpc.path,
            "/cfgstore.v1.History/ListRetention"
        );
        assert_eq!(
            calls["/v3/zookeeper/list"].rpc.path,
            "/cfgstore.v1.ZooKeeper/List"
        );
    }

    /// etcd may add calls to its services, so not even the first segment is shared.
    #[test]
    fn no_path_collides_with_another_or_with_a_service_of_etcd() {
        let calls = calls();
        assert_eq!(
            calls.len(),
            rpc::RPCS.iter().flat_map(|rpc| rpc.json_paths()).count()
        );
        let (own, etcd): (Vec<_>, Vec<_>) = calls
            .iter()
            .partition(|(_, call)| call.rpc.path.starts_with("/cfgstore."));
        for (path, _) in own {
            let service = path.split('/').nth(2);
            assert!(
                etcd.iter().all(|(other, _)| other.split('/').nth(2) != service),
                "{path}"
            );
        }
    }
}
