//! Error responses, with the same HTTP status codes as grpc-gateway.

use cfgstore_proto::ErrorCode;
use serde_json::{Value, json};
use tonic::body::Body;
use tonic::codegen::http::{Response, StatusCode};
use tonic::{Code, Status};

use crate::{metadata, response};

/// Returns the response for an error that occurred before any message was sent.
pub fn refusal(status: &Status) -> Response<Body> {
    with_body(status, body(status))
}

/// Like [`refusal`], for a stream.
pub(super) fn stream_refusal(status: &Status) -> Response<Body> {
    with_body(status, stream_error(status))
}

fn with_body(status: &Status, body: String) -> Response<Body> {
    let mut response = response::json(http_status(status.code()), body);
    metadata::copy_own(status.metadata().as_ref(), response.headers_mut());
    response
}

/// Returns the response for an oversized request body.
pub(super) fn too_large(limit: usize) -> Response<Body> {
    let status = Status::resource_exhausted(format!(
        "the request's body is larger than {limit} bytes: see --max-request-bytes"
    ));
    let mut response = refusal(&ErrorCode::RequestTooLarge.attach(status));
    *response.status_mut() = StatusCode::PAYLOAD_TOO_LARGE;
    response
}

/// Returns the error for a request body that has failed. An exhausted budget keeps its code.
pub(super) fn unreadable(error: Status) -> Status {
    match error.code() {
        Code::ResourceExhausted => error,
        _ => Status::invalid_argument(format!("the request's body cannot be read: {error}")),
    }
}

fn body(status: &Status) -> String {
    let error = json!({
        "error": status.message(),
        "code": status.code() as i32,
        "message": status.message(),
    });
    with_error_code(error, status).to_string()
}

/// Copies the code unparsed, because an agent may be older than the member that sent it.
fn with_error_code(mut error: Value, status: &Status) -> Value {
    if let Some(code) = status.metadata().get(ErrorCode::METADATA) {
        error[ErrorCode::JSON_FIELD] = code.to_str().unwrap_or_default().into();
    }
    error
}

/// Returns the last line of a failed stream. It has the fields of both grpc-gateway v1 and v2.
pub(super) fn stream_error(status: &Status) -> String {
    let http = http_status(status.code());
    let error = json!({
        "grpc_code": status.code() as i32,
        "http_code": http.as_u16(),
        "message": status.message(),
        "http_status": http.canonical_reason().unwrap_or_default(),
        "code": status.code() as i32,
    });
    format!("{}\n", json!({ "error": with_error_code(error, status) }))
}

/// The HTTP status that stands for `code`.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
