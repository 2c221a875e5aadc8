//! Serves Consul's HTTP API on one connection: checks each request, identifies its caller, receives its body within the
//! limits on size and time, and hands it to the router.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_common::IgnorePoison;
use cfgstore_discovery::PortAuthenticator;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{
    CONNECTION, CONTENT_SECURITY_POLICY, EXPECT, HeaderValue, LOCATION, X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::Consul;
use crate::blocking::BlockingLimits;
use crate::head::{self, Target};
use crate::request::{Query, Request};
use crate::response::{ApiError, Response};
use crate::stream::{Stream, WriteTimeoutStream};

const MAX_HEAD_BYTES: usize = 16 << 10;
/// A transaction with a value of 512 KiB in base64 fits.
const MAX_BODY_BYTES: usize = 1 << 20;
/// The most bytes of a refused body that are read and dropped. They are read because closing a socket with unread data
/// may discard the refusal.
const MAX_DISCARDED_BYTES: usize = 8 << 20;
/// The time for a body to arrive, and for a response to be read.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

struct Connection<'a> {
    consul: &'a Consul,
    /// Authenticates the requests of this connection by their tokens.
    authenticator: &'a dyn PortAuthenticator,
    blocking_limits: BlockingLimits,
    /// The write in progress. It may have several steps, so it must go on if its client disconnects.
    write: Mutex<Option<SharedWrite<'a>>>,
}

/// A write that both the request's handler and [`serve`] can poll.
type SharedWrite<'a> = Shared<BoxFuture<'a, Result<Response, ApiError>>>;

/// Serves requests until the client disconnects, or until `stopped` has ended and the current request is answered.
pub(crate) async fn serve(
    consul: &Consul,
    stream: Box<dyn Stream>,
    authenticator: &dyn PortAuthenticator,
    stopped: BoxFuture<'static, ()>,
) {
    let (stop, is_stopping) = watch::channel(false);
    let permits = consul.blocking_permits.clone();
    let connection = Connection {
        consul,
        authenticator,
        blocking_limits: BlockingLimits { permits, is_stopping },
        write: Mutex::default(),
    };

    // When the client disconnects, hyper drops the future of its request, and with it a blocking query.
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(consul.settings.head_timeout)
        .max_buf_size(MAX_HEAD_BYTES)
        .title_case_headers(true)
        .serve_connection(
            TokioIo::new(WriteTimeoutStream::new(stream, TRANSFER_TIMEOUT)),
            service_fn(|request| connection.respond(request)),
        );
    let mut serving = pin!(serving);

    // Clients close connections at any time, so an error is not worth a report.
    tokio::select! {
        _ = &mut serving => {}
        () = stopped => {
            serving.as_mut().graceful_shutdown();
            stop.send_replace(true);
            let _ = serving.as_mut().await;
        }
    }

    // Finish a write whose client has left. The stream is still open, so the limit on connections also covers such
    // writes.
    let abandoned = connection.write.lock().ignore_poison().take();
    if let Some(write) = abandoned {
        let _ = write.await;
    }
}

impl Connection<'_> {
    async fn respond(
        &self,
        request: hyper::Request<Incoming>,
    ) -> Result<hyper::Response<Full<Bytes>>, Infallible> {
        let (head, mut body) = request.into_parts();
        let expects_continue = head.headers.contains_key(EXPECT);
        let response = self.handle(head, &mut body).await.unwrap_or_else(Response::from);
        // Drain the unread body of a refused request, so that the client receives the refusal. That is pointless if the
        // client waits for `100 Continue` before it sends the body, or has already been too slow.
        if !body.is_end_stream() && !expects_continue && response.status != StatusCode::REQUEST_TIMEOUT {
            let _ = timeout(TRANSFER_TIMEOUT, discard_body(&mut body)).await;
        }

        let mut sent = hyper::Response::new(Full::new(response.body));
        *sent.status_mut() = response.status;
        *sent.headers_mut() = response.headers;
        let headers = sent.headers_mut();
        if response.status == StatusCode::TOO_MANY_REQUESTS {
            // The server is overloaded, so close this connection and free it for another client.
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }

        // A stored value must not run as a page, if a user opens its address.
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
        Ok(sent)
    }

    async fn handle(&self, head: Parts, body: &mut Incoming) -> Result<Response, ApiError> {
        head::refuse_browsers(&head.headers, &self.consul.settings)?;
        head::refuse_tenancy(&head.headers)?;
        let path = match head::parse_target(head.uri.path())? {
            Target::Call(path) => path,
            Target::Moved(path) => return redirect_to(path, head.uri.query()),
        };
        let query = Query::parse(head.uri.query().unwrap_or_default())?;
        let caller = self
            .authenticator
            .admit(head::find_token(&head.headers, &query)?)
            .await?;
        let method = head.method.clone();
        // `head` points into hyper's read buffer. Dropping it lets hyper reuse that buffer while a query blocks.
        drop(head);

        let body = if body.is_end_stream() {
            Bytes::new()
        } else {
            timeout(TRANSFER_TIMEOUT, self.receive_body(body))
                .await
                .map_err(|_| body_timeout_error())??
        };
        let request = Request {
            // No read has a body, and a blocking one would keep it for minutes.
            body: if method == Method::GET { Bytes::new() } else { body },
            method,
            path,
            query,
            caller,
            applied_revision: self.authenticator.applied_revision(),
            blocking_limits: self.blocking_limits.clone(),
        };

        let is_read = request.method == Method::GET;
        let response = if is_read {
            self.consul.route(&request).await?
        } else {
            self.run_write(request).await?
        };
        self.reserve_response(response, is_read)
    }

    /// Counts a response against the limit on buffered bytes, unless it counts already.
    fn reserve_response(&self, mut response: Response, is_read: bool) -> Result<Response, ApiError> {
        if response.is_tracked {
            return Ok(response);
        }
        match self.consul.response_budget.track_body(response.body.clone()) {
            Ok(body) => response.body = body,
            Err(error) if is_read => return Err(error),
            // The write has happened. Status 429 would suggest that it has not, so the client gets 500 with an
            // explanation.
            Err(error) => {
                let text = format!(
                    "the request was carried out, but its response was dropped: {}",
                    error.text
                );
                return Err(ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text));
            }
        }
        Ok(response)
    }

    /// Runs a write in such a way that [`serve`] can finish it if hyper drops this future.
    async fn run_write(&self, request: Request) -> Result<Response, ApiError> {
        let consul = self.consul;
        let write = async move { consul.route(&request).await }.boxed().shared();
        *self.write.lock().ignore_poison() = Some(write.clone());
        let outcome = write.await;
        self.write.lock().ignore_poison().take();
        outcome
    }

    /// Reads the whole body, and counts it against the budget for requests.
    async fn receive_body(&self, body: &mut Incoming) -> Result<Bytes, ApiError> {
        let announced = body.size_hint().exact();
        let max_bytes = announced.map_or(MAX_BODY_BYTES, |size| usize::try_from(size).unwrap_or(usize::MAX));
        if max_bytes > MAX_BODY_BYTES {
            return Err(body_too_large());
        }

        // While the body arrives, its largest possible size is reserved. Afterwards only its real size counts.
        let reservation = self.consul.request_budget.reserve(max_bytes)?;
        let mut bytes = Vec::with_capacity(announced.map_or(0, |_| max_bytes));
        while let Some(frame) = body.frame().await {
            let frame =
                frame.map_err(|error| ApiError::bad_request(format!("the body is not complete: {error}")))?;
            let data = frame.into_data().unwrap_or_default();
            if bytes.len() + data.len() > max_bytes {
                return Err(body_too_large());
            }
            bytes.extend_from_slice(&data);
        }
        drop(reservation);
        self.consul.request_budget.track_body(bytes.into())
    }
}

/// Reads and drops the rest of a body, up to [`MAX_DISCARDED_BYTES`].
async fn discard_body(body: &mut Incoming) {
    let mut size_bytes = 0;
    while size_bytes <= MAX_DISCARDED_BYTES
        && let Some(Ok(frame)) = body.frame().await
    {
        size_bytes += frame.data_ref().map_or(0, Bytes::len);
    }
}

/// Returns a redirect to `path` that keeps the query.
fn redirect_to(path: String, query: Option<&str>) -> Result<Response, ApiError> {
    let location = match query {
        Some(query) => format!("{path}?{query}"),
        None => path,
    };
    let location =
        HeaderValue::try_from(location).map_err(|_| ApiError::bad_request("the path is not valid"))?;
    Ok(Response::empty()
        .with_status(StatusCode::MOVED_PERMANENTLY)
        .with_header(LOCATION, location))
}

fn body_too_large() -> ApiError {
    ApiError::new(
        StatusCode::PAYLOAD_TOO_LARGE,
        format!("Request body too large, max size: {MAX_BODY_BYTES} bytes"),
    )
}

fn body_timeout_error() -> ApiError {
    ApiError::new(
        StatusCode::REQUEST_TIMEOUT,
        format!("the body did not arrive within {TRANSFER_TIMEOUT:?}"),
    )
}
