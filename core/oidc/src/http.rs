//! The HTTP client through which the library `openidconnect` reaches the provider.
//!
//! It limits the time and the size of a response, and refuses URLs without TLS unless they stay on this machine.

use std::pin::Pin;
use std::time::Duration;

use cfgstore_http::Tls;
use cfgstore_tls::Connector;
use http_body_util::{BodyExt, Full, LengthLimitError, Limited};
use openidconnect::http::header::HOST;
use openidconnect::url::{Host, Position, Url};
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// Parses a URL, and fails unless it uses TLS or a loopback address. Nobody on the network can then read or change its
/// traffic.
pub fn parse_secure_url(text: &str) -> Result<Url, String> {
    let url = Url::parse(text)
        .map_err(|error| format!("{text:?} is not a URL that begins with https://: {error}"))?;
    let is_loopback = match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        host => host == Some(Host::Domain("localhost")),
    };
    if url.scheme() == "https" || (url.scheme() == "http" && is_loopback) {
        return Ok(url);
    }
    Err(format!(
        "{text} must begin with https://, or with http:// and a loopback address"
    ))
}

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct HttpError(String);

/// Makes one connection for each request, with these settings for TLS.
pub(crate) struct HttpClient(pub Connector);

impl<'a> AsyncHttpClient<'a> for HttpClient {
    type Error = HttpError;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'a>>;

    fn call(&'a self, request: HttpRequest) -> Self::Future {
        Box::pin(async move {
            let url = parse_secure_url(&request.uri().to_string()).map_err(HttpError)?;
            let cause = match tokio::time::timeout(TIMEOUT, self.send(&url, request)).await {
                Ok(Ok(response)) => return Ok(response),
                Ok(Err(error)) if error.is::<LengthLimitError>() => {
                    format!("the response is larger than {MAX_RESPONSE_BYTES} bytes")
                }
                Ok(Err(error)) => error.to_string(),
                Err(_) => format!("no response within {TIMEOUT:?}"),
            };
            Err(HttpError(format!("{url}: {cause}")))
        })
    }
}

/// The HTTP client for the token endpoint. It reduces a successful response to the two tokens that a login uses. The
/// library would otherwise refuse the whole response if an unused field has the wrong type, such as `"expires_in":
/// "3600"` instead of a number.
pub(crate) struct TokenEndpointClient<'h>(pub &'h HttpClient);

impl<'a> AsyncHttpClient<'a> for TokenEndpointClient<'_> {
    type Error = HttpError;
    type Future = Pin<Box<dyn Future<Output = Result<HttpResponse, HttpError>> + Send + 'a>>;

    fn call(&'a self, request: HttpRequest) -> Self::Future {
        let response = self.0.call(request);
        Box::pin(async move {
            let mut response = response.await?;
            if response.status().is_success()
                && let Ok(fields) = serde_json::from_slice::<Value>(response.body())
            {
                let used = json!({
                    "token_type": "Bearer",
                    "access_token": fields["access_token"],
                    "id_token": fields["id_token"],
                });
                *response.body_mut() = used.to_string().into();
            }
            Ok(response)
        })
    }
}

impl HttpClient {
    /// Sends one request over a new connection, and reads at most [`MAX_RESPONSE_BYTES`] of the response's body.
    async fn send(
        &self,
        url: &Url,
        mut request: HttpRequest,
    ) -> Result<HttpResponse, Box<dyn std::error::Error + Send + Sync>> {
        // The library gives a whole URL, but HTTP/1 wants its path in the first line and its host in a header.
        *request.uri_mut() = url[Position::BeforePath..Position::AfterQuery].parse()?;
        let authority = &url[Position::BeforeHost..Position::AfterPort];
        request.headers_mut().insert(HOST, authority.parse()?);

        // A URL has an IPv6 address in brackets, as in `[::1]`, but the connection needs the bare address.
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let port = url.port_or_known_default().unwrap_or_default();
        let tls = (url.scheme() == "https").then_some(Tls::Settings(&self.0));
        let mut response = cfgstore_http::send((host, port), host, tls, request.map(Full::from)).await?;
        let body = Limited::new(&mut response.body, MAX_RESPONSE_BYTES)
            .collect()
            .await?;
        Ok(HttpResponse::from_parts(response.head, body.to_bytes().into()))
    }
}
