//! Builds responses in the format of Go's net/http, which etcd clients expect.

use tonic::body::Body;
use tonic::codegen::http::{HeaderValue, Response, StatusCode, header};

const NOSNIFF: &str = "x-content-type-options";

/// Returns a response without a body.
pub fn empty(status: StatusCode) -> Response<Body> {
    let mut response = Response::new(Body::empty());
    *response.status_mut() = status;
    response
}

/// Returns a response with the content type `kind`.
pub fn with_type(status: StatusCode, kind: &'static str, body: impl Into<String>) -> Response<Body> {
    let mut response = Response::new(Body::new(body.into()));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

/// Returns a JSON response.
pub fn json(status: StatusCode, body: impl Into<String>) -> Response<Body> {
    with_type(status, "application/json", body)
}

/// Returns a plain text response with content sniffing disabled.
pub fn text(status: StatusCode, body: impl Into<String>) -> Response<Body> {
    let mut response = with_type(status, "text/plain; charset=utf-8", body);
    response
        .headers_mut()
        .insert(NOSNIFF, HeaderValue::from_static("nosniff"));
    response
}

/// Returns the error response of an endpoint that accepts only GET.
pub fn not_get() -> Response<Body> {
    let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
    response
        .headers_mut()
        .insert(header::ALLOW, HeaderValue::from_static("GET"));
    response
}
