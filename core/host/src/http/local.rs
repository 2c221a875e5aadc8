//! Serves `/v3/local/NAME`: the calls that concern the process itself, such as a change of its role.
//!
//! Only root and the server's user may make them, on the host's socket. They are passed to the [`Supervisor`], the
//! program that runs this server.

use cfgstore_client::cause;
use cfgstore_server_base::audit::Event;
use cfgstore_server_base::errors;
use cfgstore_server_base::supervisor::{LocalCall, Supervisor};
use http_body_util::{BodyExt, Limited};
use tokio::sync::oneshot;
use tonic::body::Body;
use tonic::codegen::http::request::Parts;
use tonic::{Code, Status};

use crate::host::rules::LocalAccess;
use crate::net::caller::{self, Peer};

pub(super) const PREFIX: &str = "/v3/local/";
const MAX_BODY_BYTES: usize = 64 << 10;
/// These calls are not audited, because they change nothing, and `cfgctl` polls them.
const UNAUDITED_CALLS: [&str; 2] = ["role", "backups"];

/// Checks the caller, passes the call to the supervisor, and returns its response as JSON.
pub(super) async fn call(supervisor: &Supervisor, head: &Parts, body: &mut Body) -> Result<String, Status> {
    let peer = head.extensions.get::<Peer>().cloned().unwrap_or_default();
    let caller = caller::anonymous(&head.headers, &peer);
    let path = head.uri.path().to_owned();
    let audit = supervisor.audit.clone();
    // An owner is a process of root or of the server's user.
    if !peer.is_unix || peer.local != Some(LocalAccess::Owner) {
        let status = cause!("only root and the server's user may do this, on the host itself")
            .hint("use sudo")
            .into_status(Code::PermissionDenied);
        audit.record(Event::Refusal, &caller, &path, "", Some(&status));
        return Err(status);
    }

    let body = Limited::new(body, MAX_BODY_BYTES).collect().await;
    let (reply, response) = oneshot::channel();
    let call = LocalCall {
        name: path[PREFIX.len()..].to_owned(),
        body: body
            .map_err(|error| Status::invalid_argument(error.to_string()))?
            .to_bytes(),
        reply,
    };
    let is_audited = !UNAUDITED_CALLS.contains(&&*call.name);
    supervisor
        .calls
        .try_send(call)
        .map_err(|_| errors::too_many_requests())?;

    // The supervisor carries the call out even if the client disconnects, so a task of its own writes the audit record.
    let result = tokio::spawn(async move {
        let result = response.await.unwrap_or_else(|_| Err(errors::stopped()));
        if is_audited {
            audit.record(Event::Admin, &caller, &path, "", result.as_ref().err());
        }
        result
    });
    let json = result.await.map_err(|_| errors::stopped())??;
    Ok(json.to_string())
}
