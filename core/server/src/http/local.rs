//! Passes the calls that concern the process itself to its [`Supervisor`].

use http_body_util::{BodyExt, Limited};
use tokio::sync::oneshot;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;

use crate::errors;
use crate::host::rules::LocalAccess;
use crate::net::caller::Peer;
use crate::supervisor::{LocalCall, Supervisor};

pub(super) const PREFIX: &str = "/v3/local/";
const MAX_BODY_BYTES: usize = 64 << 10;

pub(super) async fn call(supervisor: &Supervisor, head: &Parts, body: &mut Body) -> Result<String, Status> {
    let is_owner = |peer: &Peer| peer.is_unix && peer.local == Some(LocalAccess::Owner);
    if !head.extensions.get().is_some_and(is_owner) {
        return Err(Status::permission_denied(
            "only root and the server's user may do this, on the host itself; use sudo",
        ));
    }
    let body = Limited::new(body, MAX_BODY_BYTES).collect().await;
    let (reply, response) = oneshot::channel();
    let call = LocalCall {
        name: head.uri.path()[PREFIX.len()..].to_owned(),
        body: body
            .map_err(|error| Status::invalid_argument(error.to_string()))?
            .to_bytes(),
        reply,
    };
    supervisor
        .calls
        .try_send(call)
        .map_err(|_| errors::too_many_requests())?;
    Ok(response.await.map_err(|_| errors::stopped())??.to_string())
}
