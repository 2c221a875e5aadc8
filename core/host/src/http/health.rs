//! An agent's answers to `/health`, `/livez` and `/readyz`, and the format of `/health`, which is etcd's.

use cfgstore_server_base::metrics::health::HealthEndpoint;
use tonic::body::Body;
use tonic::codegen::http::{Response, StatusCode};

use super::response::{text, with_type};
use crate::probe::Probe;
use crate::role::AgentRole;

/// An agent with an old copy is ready. Otherwise an outage of the members would take the applications, which
/// can still read, out of their load balancers.
pub(super) fn respond_for_agent(probe: Probe, agent: &dyn AgentRole) -> Response<Body> {
    match probe {
        Probe::Health => health_response(agent.fault()),
        Probe::Checks(HealthEndpoint::Readyz, _) if agent.config().require_membership => text(
            StatusCode::SERVICE_UNAVAILABLE,
            "[-]membership failed: this server is an agent; run `cfgctl join` with a member's token\n\n",
        ),
        Probe::Checks(HealthEndpoint::Readyz, _) if !agent.has_copy() => text(
            StatusCode::SERVICE_UNAVAILABLE,
            "[-]mirror failed: it has no data\n\n",
        ),
        Probe::Checks(..) => text(StatusCode::OK, "ok\n"),
    }
}

/// Returns the response of `/health`, which reports a failure if there is a fault.
pub fn health_response(fault: Option<&str>) -> Response<Body> {
    match fault {
        None => {
            let body = r#"{"health":"true","reason":""}"#;
            with_type(StatusCode::OK, "text/plain; charset=utf-8", body)
        }
        Some(reason) => {
            let body = serde_json::json!({"health": "false", "reason": reason});
            text(StatusCode::SERVICE_UNAVAILABLE, format!("{body}\n"))
        }
    }
}
