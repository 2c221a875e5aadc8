//! Fetches the metrics page of a server, which shares its connections with gRPC.

use http_body_util::{BodyExt, Limited};
use tonic::body::Body;
use tonic::codegen::http::{Request, StatusCode};
use tonic::{Response, Status};
use tower::Service;

use crate::call::Call;
use crate::client::Client;
use crate::connection::Connection;
use crate::error::Result;

const MAX_PAGE_BYTES: usize = 64 << 20;

impl Client {
    /// Returns the metrics of the connected `cfgstored` in Prometheus' text format. An agent returns its own,
    /// also while it reaches no member.
    pub async fn metrics(&self) -> Result<String> {
        self.without_login()?.call(Call::read("metrics", b""), page).await
    }
}

async fn page(mut connection: Connection) -> std::result::Result<Response<String>, Status> {
    let request = Request::get(format!("{}metrics", connection.origin())).body(Body::empty());
    let request = request.map_err(|error| Status::from_error(error.into()))?;
    let response = connection
        .call(request)
        .await
        .map_err(|error| Status::from_error(error.into()))?;
    let (head, body) = response.into_parts();
    let body = Limited::new(body, MAX_PAGE_BYTES)
        .collect()
        .await
        .map_err(Status::from_error)?;
    let text = String::from_utf8_lossy(&body.to_bytes()).into_owned();
    match head.status {
        StatusCode::OK if !head.headers.contains_key(Status::GRPC_STATUS) => Ok(Response::new(text)),
        StatusCode::FORBIDDEN | StatusCode::MISDIRECTED_REQUEST => {
            Err(Status::permission_denied(text.trim_end()))
        }
        StatusCode::SERVICE_UNAVAILABLE => Err(Status::unavailable(text.trim_end())),
        _ => Err(Status::unimplemented(
            "the server has no metrics page on its gRPC connections",
        )),
    }
}
