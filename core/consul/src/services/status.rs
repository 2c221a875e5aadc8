//! Answers Consul's `status/leader`, `status/peers` and `catalog/datacenters`, from the members of cfgstore's cluster.

use std::time::Duration;

use cfgstore_client::{Error, Member};
use cfgstore_discovery::Discovery;
use hyper::{Method, StatusCode};
use tokio::time::timeout;

use crate::request::Request;
use crate::response::{ApiError, Response};

/// The longest wait for the members. Health probes make these calls, and must not wait for the end of an outage.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) async fn respond(discovery: &Discovery, request: &Request) -> Result<Response, ApiError> {
    let wants_leader = match &*request.path {
        "status/leader" => true,
        "status/peers" => false,
        "catalog/datacenters" => {
            request.check_method_and_parameters(Method::GET, &[])?;
            return Ok(Response::json(&discovery.datacenters()));
        }
        path => return Err(ApiError::unknown_call(path)),
    };
    request.check_method_and_parameters(Method::GET, &[])?;
    let failed = |reason: &str| {
        ApiError::new(
            StatusCode::INTERNAL_SERVER_ERROR,
            format!("No cluster leader: {reason}"),
        )
    };
    let answer = timeout(STATUS_TIMEOUT, fetch_addresses(discovery, wants_leader)).await;
    answer
        .map_err(|_| failed("the members do not respond"))?
        .map_err(|error| failed(&error.message))
}

/// Returns the leader's address if `wants_leader`, and otherwise the addresses of all voting members.
async fn fetch_addresses(discovery: &Discovery, wants_leader: bool) -> Result<Response, Error> {
    let client = discovery.client();
    let address = |member: &Member| match member.peer_urls.first().and_then(|url| url.split_once("://")) {
        Some((_, address)) => address.to_owned(),
        // The embedded store has no port for peers.
        None => "127.0.0.1:0".to_owned(),
    };
    if !wants_leader {
        let members = client.members().await?.members;
        let voters = members.iter().filter(|member| !member.is_learner);
        return Ok(Response::json(&Vec::from_iter(voters.map(address))));
    }

    // As in Consul, the address is empty while there is no leader.
    let leader_id = client.member_status().await?.leader_id;
    let members = match leader_id {
        0 => Vec::new(),
        _ => client.members().await?.members,
    };
    let leader = members.iter().find(|member| member.id == leader_id);
    Ok(Response::json(&leader.map(address).unwrap_or_default()))
}
