//! The responses of Consul's HTTP API, and its refusals, with the statuses and headers that Consul's clients expect.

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
    pub is_charged: bool,
}

impl Response {
    /// Returns 200 without a body.
    pub fn empty() -> Response {
        Response {
            status: StatusCode::OK,
            headers: HeaderMap::new(),
            body: Bytes::new(),
            is_charged: false,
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
            Err(error) => Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into(),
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
pub(crate) struct Refusal {
    pub status: StatusCode,
    pub text: String,
}

impl Refusal {
    pub fn new(status: StatusCode, text: impl Into<String>) -> Refusal {
        Refusal {
            status,
            text: text.into(),
        }
    }

    /// Status 400.
    pub fn bad(text: impl Into<String>) -> Refusal {
        Refusal::new(StatusCode::BAD_REQUEST, text)
    }

    /// Status 404.
    pub fn not_found(text: impl Into<String>) -> Refusal {
        Refusal::new(StatusCode::NOT_FOUND, text)
    }

    /// Status 404, for a path that names no call.
    pub fn unknown_call(path: &str) -> Refusal {
        Refusal::not_found(format!("cfgstore knows no call {} below /v1/", quoted(path)))
    }

    /// Status 405.
    pub fn method(used: &Method, allowed: &str) -> Refusal {
        let text = format!("method {} not allowed; use {allowed}", shortened(used.as_str()));
        Refusal::new(StatusCode::METHOD_NOT_ALLOWED, text)
    }

    /// Status 429.
    pub fn busy(text: impl Into<String>) -> Refusal {
        Refusal::new(StatusCode::TOO_MANY_REQUESTS, text)
    }
}

impl From<Status> for Refusal {
    fn from(status: Status) -> Refusal {
        let text = status.message();
        match status.code() {
            // Clients recognise both refusals by their first words.
            Code::Unauthenticated => Refusal::new(StatusCode::FORBIDDEN, format!("ACL not found: {text}")),
            Code::PermissionDenied => {
                Refusal::new(StatusCode::FORBIDDEN, format!("Permission denied: {text}"))
            }
            Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange | Code::AlreadyExists => {
                Refusal::bad(text)
            }
            Code::NotFound => Refusal::not_found(text),
            Code::ResourceExhausted => Refusal::busy(text),
            Code::Unimplemented => Refusal::new(StatusCode::NOT_IMPLEMENTED, text),
            // Even an unavailable store gives 500, because the lock of Consul's Go client retries 500, but not 503.
            _ => Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, text),
        }
    }
}

impl From<Refusal> for Response {
    fn from(refusal: Refusal) -> Response {
        Response::bytes("text/plain; charset=utf-8", refusal.text).with_status(refusal.status)
    }
}

/// Makes a client's text fit for a message: cuts it, and escapes what is not printable.
pub(crate) fn shortened(text: &str) -> String {
    printable(&String::from_iter(text.chars().take(MAX_ECHO_CHARS))).to_string()
}

/// Like [`shortened`], in quotation marks.
pub(crate) fn quoted(text: &str) -> String {
    format!("\"{}\"", shortened(text))
}
