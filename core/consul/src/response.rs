//! The responses of Consul's HTTP API, and its errors, with the statuses and headers that Consul's clients expect.

use bytes::Bytes;
use cfgstore_common::printable;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use hyper::{Method, StatusCode};
use serde::Serialize;
use tonic::{Code, Status};

pub(crate) const JSON: &str = "application/json";
const MAX_ECHO_CHARS: usize = 256;

#[derive(Clone, Debug)]
pub(crate) struct Response {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Bytes,
    /// Whether the body already counts against the limit on buffered bytes.
    pub is_tracked: bool,
}

impl Response {
    /// Returns 200 without a body.
    pub fn empty() -> Response {
        Response {
            status: StatusCode::OK,
            headers: HeaderMap::new(),
            body: Bytes::new(),
            is_tracked: false,
        }
    }

    pub fn bytes(content_type: &'static str, body: impl Into<Bytes>) -> Response {
        let response = Response {
            body: body.into(),
            ..Response::empty()
        };
        response.with_header(CONTENT_TYPE, HeaderValue::from_static(content_type))
    }

    pub fn json(value: &impl Serialize) -> Response {
        match serde_json::to_vec(value) {
            // The limit on buffered bytes counts a body's length, so the spare capacity is freed.
            Ok(body) => Response::bytes(JSON, body.into_boxed_slice()),
            Err(error) => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into(),
        }
    }

    pub fn with_status(self, status: StatusCode) -> Response {
        Response { status, ..self }
    }

    pub fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Response {
        self.headers.insert(name, value);
        self
    }

    /// Adds the three headers that clients demand of every read, also with status 404. `index` is the revision of the
    /// result, which a client sends back to wait for a change. It is raised to 1, because `?index=0` never waits, and
    /// the client would spin.
    pub fn with_index(self, index: i64) -> Response {
        const INDEX: HeaderName = HeaderName::from_static("x-consul-index");
        const KNOWN_LEADER: HeaderName = HeaderName::from_static("x-consul-knownleader");
        const LAST_CONTACT: HeaderName = HeaderName::from_static("x-consul-lastcontact");
        self.with_header(INDEX, index.max(1).into())
            .with_header(KNOWN_LEADER, HeaderValue::from_static("true"))
            .with_header(LAST_CONTACT, HeaderValue::from_static("0"))
    }
}

/// An error, which Consul's clients expect as plain text.
#[derive(Clone, Debug)]
pub(crate) struct ApiError {
    pub status: StatusCode,
    pub text: String,
}

impl ApiError {
    pub fn new(status: StatusCode, text: impl Into<String>) -> ApiError {
        ApiError {
            status,
            text: text.into(),
        }
    }

    pub fn bad_request(text: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, text)
    }

    pub fn not_found(text: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, text)
    }

    /// Status 404, for a path that names no call.
    pub fn unknown_call(path: &str) -> ApiError {
        ApiError::not_found(format!("cfgstore knows no call {} below /v1/", quoted(path)))
    }

    pub fn method_not_allowed(used: &Method, allowed: &str) -> ApiError {
        let text = format!("method {} not allowed; use {allowed}", sanitize(used.as_str()));
        ApiError::new(StatusCode::METHOD_NOT_ALLOWED, text)
    }

    pub fn too_many_requests(text: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::TOO_MANY_REQUESTS, text)
    }
}

impl From<Status> for ApiError {
    fn from(status: Status) -> ApiError {
        let text = status.message();
        match status.code() {
            // Clients recognise both refusals by their first words.
            Code::Unauthenticated => ApiError::new(StatusCode::FORBIDDEN, format!("ACL not found: {text}")),
            Code::PermissionDenied => {
                ApiError::new(StatusCode::FORBIDDEN, format!("Permission denied: {text}"))
            }
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange | Code::AlreadyExists => {
                ApiError::bad_request(text)
            }
            Code::NotFound => ApiError::not_found(text),
            Code::ResourceExhausted => ApiError::too_many_requests(text),
            Code::Unimplemented => ApiError::new(StatusCode::NOT_IMPLEMENTED, text),
            // Even an unavailable store gives 500, because the lock of Consul's Go client retries 500, but not 503.
            _ => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text),
        }
    }
}

impl From<ApiError> for Response {
    fn from(error: ApiError) -> Response {
        Response::bytes("text/plain; charset=utf-8", error.text).with_status(error.status)
    }
}

/// Makes a client's text fit for a message: cuts it, and escapes what is not printable.
pub(crate) fn sanitize(text: &str) -> String {
    printable(&String::from_iter(text.chars().take(MAX_ECHO_CHARS))).to_string()
}

/// Like [`sanitize`], in quotation marks.
pub(crate) fn quoted(text: &str) -> String {
    format!("\"{}\"", sanitize(text))
}
