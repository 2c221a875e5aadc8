//! The reads below `agent/` in Consul's API. They describe this host, and its own instances with the last results of
//! their checks.

use std::collections::BTreeMap;

use cfgstore_client::services::Instance;
use cfgstore_common::fnv1a;
use cfgstore_discovery::Discovery;
use hyper::Method;
use serde_json::{Value, json};

use super::lists::CatalogView;
use super::shapes::{Check, Indexes, Service};
use crate::request::Request;
use crate::response::{ApiError, Response, quoted};

/// The release of Consul whose API is served. Clients choose their calls by it.
const API_VERSION: &str = "1.7.3";
/// The shortest TTL of a session. Patroni, a manager of PostgreSQL clusters, reads it from `agent/self` after its own
/// TTL was refused.
const MIN_SESSION_TTL_NANOS: u64 = 10_000_000_000;
/// Consul's code for a member that is alive.
const ALIVE: u8 = 1;

/// Answers a read. `call` is the path below `agent/`.
pub(super) async fn respond(
    discovery: &Discovery,
    request: &Request,
    call: &str,
) -> Result<Response, ApiError> {
    match (call, call.strip_prefix("service/")) {
        ("self", _) => {
            request.check_method_and_parameters(Method::GET, &[])?;
            Ok(Response::json(&describe_agent(discovery)))
        }
        ("members", _) => list_members(discovery, request).await,
        ("services", _) => {
            let instances = readable_local_instances(discovery, request).await?;
            let by_id = instances
                .iter()
                .map(|instance| (&instance.id, Service::new(instance, None)));
            Ok(Response::json(&BTreeMap::from_iter(by_id)))
        }
        ("checks", _) => {
            let instances = readable_local_instances(discovery, request).await?;
            let checks = instances
                .iter()
                .flat_map(|instance| Check::of_instance(instance, Indexes::default()));
            Ok(Response::json(&BTreeMap::from_iter(
                checks.map(|check| (check.id, check)),
            )))
        }
        (_, Some(id)) => {
            let instances = readable_local_instances(discovery, request).await?;
            let instance = instances.iter().find(|instance| instance.id == id);
            let instance =
                instance.ok_or_else(|| ApiError::not_found(format!("unknown service ID: {}", quoted(id))))?;
            let mut service = json!(Service::new(instance, None));
            service["ContentHash"] = format!("{:x}", fnv1a(service.to_string().as_bytes())).into();
            // Go's client demands the index headers here too, although this call never blocks.
            Ok(Response::json(&service).with_index(1))
        }
        _ => Err(ApiError::unknown_call(&request.path)),
    }
}

/// Returns the instances of this host that the caller may read.
async fn readable_local_instances(
    discovery: &Discovery,
    request: &Request,
) -> Result<Vec<Instance>, ApiError> {
    request.check_method_and_parameters(Method::GET, &[])?;
    let readable = request.caller.readable().await?;
    let mut instances = discovery.local();
    // `None` means that the caller may read all keys.
    if let Some(readable) = readable {
        instances.retain(|instance| readable.contains(instance.key().as_bytes()));
    }
    Ok(instances)
}

/// Returns the body of `agent/self`.
fn describe_agent(discovery: &Discovery) -> Value {
    let settings = discovery.settings();
    json!({
        "Config": {
            "Datacenter": settings.datacenter,
            "NodeName": settings.host,
            "NodeID": "",
            "Revision": format!("cfgstore {}", cfgstore_client::VERSION),
            "Server": false,
            "Version": API_VERSION,
            "SessionTTLMin": MIN_SESSION_TTL_NANOS,
        },
        "DebugConfig": {},
        "Member": member_json(&settings.host, &settings.address, &settings.datacenter),
        "Stats": {},
        "Meta": {},
    })
}

/// Answers `agent/members`. A *member* in Consul's sense is a host: this one, or one with a readable instance.
async fn list_members(discovery: &Discovery, request: &Request) -> Result<Response, ApiError> {
    request.check_method_and_parameters(Method::GET, &["segment", "wan"])?;
    let wants_wan = request.query.flag("wan")? == Some(true);
    let wants_segment = request
        .query
        .all("segment")
        .any(|name| !matches!(name, "" | "_all"));
    if wants_wan || wants_segment {
        return Err(ApiError::bad_request(
            "cfgstore has no WAN pool and no segments; use catalog/nodes with dc",
        ));
    }

    let settings = discovery.settings();
    let readable = request.caller.readable().await?;
    // The empty name stands for the local data centre.
    let table = discovery.catalogue("")?.table().await?;
    let view = CatalogView {
        table: &table,
        readable: readable.as_deref(),
        datacenter: &settings.datacenter,
        own_host: Some((&settings.host, &settings.address)),
    };
    let members = view
        .nodes()
        .map(|node| member_json(node.node, node.address, view.datacenter));
    Ok(Response::json(&Vec::from_iter(members)))
}

fn member_json(name: &str, address: &str, datacenter: &str) -> Value {
    json!({
        "Name": name,
        "Addr": address,
        "Port": 0,
        "Tags": { "role": "node", "dc": datacenter, "build": API_VERSION, "vsn": "2", "segment": "" },
        "Status": ALIVE,
        // These are versions of Consul's gossip protocol. cfgstore has none, but Consul's Java client requires the
        // fields.
        "ProtocolMin": 1,
        "ProtocolMax": 5,
        "ProtocolCur": 2,
        "DelegateMin": 2,
        "DelegateMax": 5,
        "DelegateCur": 4,
    })
}
