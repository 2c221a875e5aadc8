//! A cluster with TLS for clients and peers, and a user whose permissions have to be checked.

use std::time::Duration;

use cfgstore_proto::etcdserverpb::AuthenticateRequest;
use cfgstore_proto::etcdserverpb::auth_client::AuthClient;
use cfgstore_tests::{Authority, Calls, ClientCertificates, Cluster, Kind};
use cfgstore_tls::Connector;

use crate::MEMBERS;
use crate::wire::Endpoint;

const SETUP: [&str; 6] = [
    "role add bench",
    "role grant-permission bench readwrite bench/ --prefix",
    "user add bench:secret",
    "user grant-role bench bench",
    "user add root:secret",
    "auth enable",
];

/// Starts the cluster, and returns it with endpoints that carry the user's token.
pub fn start(kind: Kind, runtime: &tokio::runtime::Runtime) -> (Cluster, Vec<Endpoint>) {
    let cluster = Cluster::with_tls(MEMBERS, kind, Authority::new(), ClientCertificates::Ignored, &[]);
    // This asks for the leader anonymously, so it must precede `auth enable`.
    let mut endpoints = Endpoint::all_of(&cluster);
    for command in SETUP {
        cluster.etcdctl(&Vec::from_iter(command.split(' ')));
    }
    let settings = cluster.tls_settings().expect("a cluster with TLS");
    let token = runtime.block_on(async {
        let channel = Calls::with_tls(&endpoints[0].url, Duration::MAX, &settings).channel();
        let request = AuthenticateRequest {
            name: "bench".into(),
            password: "secret".into(),
        };
        let response = AuthClient::new(channel).authenticate(request).await;
        response.expect("a login").into_inner().token
    });
    for endpoint in &mut endpoints {
        endpoint.tls = Some(Connector::new(&settings).expect("valid TLS settings"));
        endpoint.token = Some(token.clone());
    }
    (cluster, endpoints)
}
