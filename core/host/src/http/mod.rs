//! The plain HTTP endpoints: [`health`] checks, [`metrics`], the version ([`vars`]), and the JSON [`gateway`].
//!
//! They share the port with gRPC, and every request first passes the checks in [`access`]. Paths, responses
//! and status codes match etcd.

mod access;
pub mod gateway;
pub mod health;
mod local;
mod metrics;
mod vars;

use std::sync::Arc;

use cfgstore_gateway::{Gateway, discard, response};
use tonic::body::Body;
use tonic::codegen::http::header::CONNECTION;
use tonic::codegen::http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version, request};

use crate::grpc;
use crate::net::caller::Peer;
use crate::probe::Probe;
use crate::role::Role;
pub(crate) use access::refuse_origin;
use response::{json, not_get, text};

const METRICS: &str = "/metrics";

/// The response to a client of the gateway that expects its certificate to identify it. The first line is etcd's.
const COMMON_NAME_IGNORED: &str = "CommonName of client sending a request against gateway will be ignored and not used as expected\n\
     Log in at /v3/auth/authenticate, and send the token in the header Authorization\n";

/// Returns whether `path` is for metrics or health checks, which are served even when all client slots are in
/// use.
pub(crate) fn is_monitoring(path: &str) -> bool {
    path == METRICS || Probe::of(path).is_some()
}

/// Returns the response for a request that got no client slot.
pub(crate) fn too_many_connections() -> Response<Body> {
    let refusal = "the connection limit is reached and other clients are already waiting: close connections that are not needed, or \
         raise the limit on open files (ulimit -Hn, or LimitNOFILE= of the unit)\n";
    let mut response = text(StatusCode::SERVICE_UNAVAILABLE, refusal);
    close_after(&mut response);
    response
}

/// Returns the response for a request beyond the stream limit of its address.
pub(crate) fn too_many_streams(headers: &HeaderMap) -> Response<Body> {
    let status = cfgstore_server_base::errors::too_many_requests();
    match grpc::is_grpc(headers) {
        true => status.into_http(),
        false => text(StatusCode::TOO_MANY_REQUESTS, format!("{}\n", status.message())),
    }
}

/// Closes the connection after this response, which frees its slot.
pub(crate) fn close_after(response: &mut Response<Body>) {
    response
        .headers_mut()
        .insert(CONNECTION, HeaderValue::from_static("close"));
}

/// Handles HTTP requests.
#[derive(Clone)]
pub(crate) struct HttpService(Arc<Inner>);

struct Inner {
    role: Role,
    /// `None` on addresses that serve only monitoring.
    gateway: Option<Gateway>,
}

impl HttpService {
    /// Creates a service with all endpoints. The gateway calls `grpc`.
    pub fn new(role: Role, grpc: Arc<grpc::Server>) -> HttpService {
        let gateway = Some(gateway::new(&role, grpc));
        HttpService(Arc::new(Inner { role, gateway }))
    }

    /// Creates a service with only health checks and metrics, for `--listen-metrics-urls`.
    pub fn for_monitoring(role: Role) -> HttpService {
        HttpService(Arc::new(Inner { role, gateway: None }))
    }

    /// Handles one request. Errors are returned as HTTP responses.
    pub async fn respond(&self, request: Request<Body>) -> Response<Body> {
        let (mut head, mut body) = request.into_parts();
        let response = self.0.respond(&mut head, &mut body).await;
        // For HTTP/1, hyper reads the rest of a short body itself.
        if head.version == Version::HTTP_2 {
            discard(&mut body).await;
        }
        response
    }
}

impl Inner {
    async fn respond(&self, head: &mut request::Parts, body: &mut Body) -> Response<Body> {
        let config = self.role.config();
        if let Some(refusal) =
            access::refuse_host(head, config).or_else(|| refuse_origin(&head.headers, &config.cors))
        {
            return refusal;
        }
        let mut response = if head.method == Method::OPTIONS {
            response::empty(StatusCode::OK)
        } else {
            access::rename_old_path(head);
            self.route(head, body).await
        };
        access::allow_origin(head, &config.cors, response.headers_mut());
        response
    }

    async fn route(&self, head: &mut request::Parts, body: &mut Body) -> Response<Body> {
        let path = head.uri.path();
        let is_get = head.method == Method::GET;
        if path == METRICS {
            return metrics::respond(self.role.registry(), head).await;
        }
        if let Some(probe) = Probe::of(path) {
            return match &self.role {
                _ if !is_get => not_get(),
                Role::Member(member) => member.probe(probe, head.uri.query().unwrap_or_default()).await,
                Role::Agent(agent) => health::respond_for_agent(probe, &**agent),
            };
        }
        let not_found = || text(StatusCode::NOT_FOUND, "404 page not found\n");
        let Some(gateway) = &self.gateway else {
            return not_found();
        };
        if let Some(supervisor) = self
            .role
            .config()
            .supervisor
            .as_ref()
            .filter(|_| path.starts_with(local::PREFIX))
        {
            return match Box::pin(local::call(supervisor, head, body)).await {
                Ok(answer) => json(StatusCode::OK, answer),
                Err(status) => cfgstore_gateway::refusal(&status),
            };
        }
        if path.starts_with("/v3/") {
            // A browser presents its certificate for any page, so the certificate must not identify its user.
            let is_native = access::is_native(head);
            let peer = head.extensions.get_mut::<Peer>().filter(|_| !is_native);
            let has_name = peer.is_some_and(|peer| peer.common_name.take().is_some());
            // etcd also refuses a named certificate beside a token, because its gateway calls with the server's
            // own certificate. Ours has no identity to lend.
            let has_users =
                || matches!(&self.role, Role::Member(member) if member.replica().state().auth().is_enabled());
            if has_name && has_users() && !gateway::has_credentials(head) {
                return text(StatusCode::BAD_REQUEST, COMMON_NAME_IGNORED);
            }
            return gateway.respond(head, body).await;
        }
        match (path, &self.role) {
            ("/version", _) if is_get => json(StatusCode::OK, vars::version()),
            ("/version", _) => not_get(),
            ("/debug/vars", Role::Member(member)) => json(StatusCode::OK, vars::debug(member.replica())),
            _ => not_found(),
        }
    }
}
