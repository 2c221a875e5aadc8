//! Chooses the part of Consul's API that handles a request, by its path. A call that cfgstore does not offer is refused
//! with a reason.

use futures_util::future::BoxFuture;
use hyper::StatusCode;

use crate::Consul;
use crate::request::Request;
use crate::response::{ApiError, Response, quoted};

/// The beginning of a path, and why its calls are not served.
const UNSUPPORTED: &[(&str, &str)] = &[
    (
        "acl",
        "use cfgstore's users and roles, with USER:PASSWORD as the token",
    ),
    ("agent/connect", NO_MESH),
    ("agent/health", "use agent/checks"),
    ("catalog/connect", NO_MESH),
    ("catalog/deregister", ONLY_AGENTS),
    ("catalog/register", ONLY_AGENTS),
    ("config", NO_MESH),
    ("connect", NO_MESH),
    (
        "coordinate",
        "cfgstore does not measure the distances between hosts",
    ),
    ("discovery-chain", NO_MESH),
    ("event", "cfgstore has no events; write a key, and watch it"),
    ("health/connect", NO_MESH),
    ("health/ingress", NO_MESH),
    ("namespace", NO_TENANCY),
    ("namespaces", NO_TENANCY),
    ("partition", NO_TENANCY),
    ("partitions", NO_TENANCY),
    ("peering", NO_PEERING),
    ("peerings", NO_PEERING),
    ("operator", "use cfgctl to manage the members"),
    (
        "query",
        "cfgstore has no prepared queries; use health/service with tag and dc",
    ),
    ("snapshot", "use cfgctl for backups"),
    (
        "agent/maintenance",
        "a host has no checks of its own; use agent/service/maintenance for each instance",
    ),
];
pub(crate) const NO_MESH: &str = "cfgstore has no service mesh";
pub(crate) const NO_TENANCY: &str = "cfgstore has no namespaces and no partitions";
pub(crate) const NO_PEERING: &str = "cfgstore has no peering; use dc";
const ONLY_AGENTS: &str =
    "an instance lives with the lease of its host; use agent/service/register, which takes any address";

impl Consul {
    pub(crate) async fn route(&self, request: &Request) -> Result<Response, ApiError> {
        let is_below = |start| {
            request
                .path
                .strip_prefix(start)
                .is_some_and(|rest: &str| rest.is_empty() || rest.starts_with('/'))
        };
        if let Some((start, reason)) = UNSUPPORTED.iter().find(|(start, _)| is_below(*start)) {
            return Err(ApiError::new(
                StatusCode::NOT_IMPLEMENTED,
                format!("{start} is not supported: {reason}"),
            ));
        }

        let (part, _) = request.path.split_once('/').unwrap_or((&request.path, ""));
        let may_read_other_datacenter = matches!(part, "health" | "catalog");
        self.check_datacenter(request, may_read_other_datacenter)?;

        // Each future is boxed. Otherwise every request, including each long poll that waits, would take as much memory
        // as the largest of them.
        let responding: BoxFuture<'_, Result<Response, ApiError>> = match part {
            "agent" | "catalog" | "health" | "status" => self.services.respond(request),
            "kv" | "txn" => self.kv.respond(request),
            "session" => Box::pin(self.kv.sessions.respond(request)),
            _ => return Err(ApiError::unknown_call(&request.path)),
        };
        responding.await
    }

    /// Checks the parameter `dc`. It may name another known data centre only if `may_be_other` is set.
    fn check_datacenter(&self, request: &Request, may_be_other: bool) -> Result<(), ApiError> {
        let name = request.query.get("dc").unwrap_or_default();
        if name.is_empty() || name.eq_ignore_ascii_case(&self.discovery.settings().datacenter) {
            return Ok(());
        }
        match self.discovery.catalogue(name) {
            Err(status) => Err(ApiError::new(
                StatusCode::INTERNAL_SERVER_ERROR,
                format!("No path to datacenter: {}", status.message()),
            )),
            Ok(_) if may_be_other => Ok(()),
            Ok(_) => Err(ApiError::bad_request(format!(
                "only health and catalog can be read from another data centre; send this call to an agent of {}",
                quoted(name)
            ))),
        }
    }
}
