//! Plain HTTP requests, which a server accepts on the same connections as gRPC.

use bytes::Bytes;
use cfgstore_proto::ErrorCode;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use serde_json::Value;
use tonic::body::Body;
use tonic::codegen::http::{StatusCode, request};
use tonic::{Code, Status};
use tower::Service;

use crate::message::Message;
use crate::transport::connection::Connection;
use crate::transport::refusal::TransportError;

/// Maximum size of a response.
pub(crate) const MAX_BODY_BYTES: usize = 64 << 20;

/// The error with which etcd refuses a plain HTTP request. Without TLS, etcd passes all of HTTP/2 to its gRPC server,
/// which resets other requests unread.
const GRPC_ONLY_ERROR: &str = "stream error received: unspecific protocol error detected";

/// Returns the body of a successful response, or `None` if it is too large. A failure has the status of the same
/// failure in gRPC. `not_found_message` is the message for a server without the path.
pub(crate) async fn fetch(
    mut connection: Connection,
    request: request::Builder,
    body: Body,
    not_found_message: &Message,
) -> Result<Option<Bytes>, Status> {
    let request = request
        .body(body)
        .map_err(|error| Status::from_error(error.into()))?;
    let is_grpc_only = |error: &TransportError| error.cause == GRPC_ONLY_ERROR;
    let (head, body) = match connection.call(request).await {
        Ok(response) => response.into_parts(),
        Err(error) if error.downcast_ref().is_some_and(is_grpc_only) => {
            return Err(not_found_message.clone().into_status(Code::Unimplemented));
        }
        Err(error) => return Err(Status::from_error(error)),
    };

    let body = match Limited::new(body, MAX_BODY_BYTES).collect().await {
        Err(error) if error.is::<LengthLimitError>() => return Ok(None),
        body => body.map_err(Status::from_error)?.to_bytes(),
    };
    // A gRPC server reports its errors with the HTTP status 200, and a header of its own.
    if head.status == StatusCode::OK && !head.headers.contains_key(Status::GRPC_STATUS) {
        return Ok(Some(body));
    }

    // The request has failed. The JSON gateway reports a gRPC status, and for any other page the HTTP status must do.
    if let Some(mut status) = json_status(&body) {
        status.metadata_mut().as_mut().extend(head.headers);
        return Err(status);
    }
    let code = match head.status {
        StatusCode::FORBIDDEN | StatusCode::MISDIRECTED_REQUEST => Code::PermissionDenied,
        StatusCode::TOO_MANY_REQUESTS => Code::ResourceExhausted,
        // The text explains why this gateway does not accept a client certificate.
        StatusCode::BAD_REQUEST => Code::Unimplemented,
        status if status.is_server_error() => Code::Unavailable,
        _ => return Err(not_found_message.clone().into_status(Code::Unimplemented)),
    };
    Err(Status::new(code, String::from_utf8_lossy(&body).trim_end()))
}

/// Parses an error of the JSON gateway. That of a stream is nested in the member `error`.
pub(crate) fn json_status(json: &[u8]) -> Option<Status> {
    let outer: Value = serde_json::from_slice(json).ok()?;
    let error = outer
        .get("error")
        .filter(|inner| inner.is_object())
        .unwrap_or(&outer);
    let code = error.get("code").or(error.get("grpc_code"))?.as_i64()?;
    let status = Status::new(Code::from(code as i32), error["message"].as_str()?);
    Some(match error[ErrorCode::JSON_FIELD].as_str() {
        Some(name) => ErrorCode::from_name(name).attach(status),
        None => status,
    })
}
