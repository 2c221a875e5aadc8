//! Maps the paths of the JSON gateway to gRPC methods.

use std::collections::HashMap;

use tonic::codegen::http::uri::PathAndQuery;

use super::Call;
use crate::rpc;

/// Returns the call for each path. The paths include the `/v3/` prefix.
pub(super) fn calls() -> HashMap<String, Call> {
    let mut calls = HashMap::new();
    for (path, method) in rpc::client_methods() {
        let rpc = rpc::properties(&path);
        for json_path in rpc.json_paths {
            let call = Call {
                method: method.clone(),
                path: PathAndQuery::from_static(rpc.path),
            };
            calls.insert(format!("/v3/{json_path}"), call);
        }
    }
    calls
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn every_etcd_method_except_range_stream_has_a_path() {
        let reached: BTreeSet<String> = calls().values().map(|call| call.path.to_string()).collect();
        let missing: Vec<String> = rpc::client_methods()
            .into_iter()
            .map(|(path, _)| path)
            .filter(|path| !path.starts_with("/cfgstore.") && !path.starts_with("/grpc."))
            .filter(|path| !reached.contains(path))
            .collect();
        assert_eq!(missing, ["/etcdserverpb.KV/RangeStream"]);
        assert_eq!(
            calls().len(),
            rpc::RPCS.iter().flat_map(|rpc| rpc.json_paths).count()
        );
    }
}
