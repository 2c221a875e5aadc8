//! Posts a message and classifies the response. Its body is not needed and could be unbounded, so it is not read.

use std::time::{Duration, SystemTime};

use bytes::Bytes;
use cfgstore_http::{SystemRoots, Tls};
use http_body_util::Full;
use hyper::header::{CONNECTION, CONTENT_TYPE, HOST, RETRY_AFTER};
use hyper::{HeaderMap, Request, StatusCode};
use url::Url;

use crate::allowed::AllowedTargets;
use crate::failure::Failure;
use crate::step::{STEP_TIMEOUT, within};
use crate::validate::host_and_port;

/// Posts JSON and succeeds on a 2xx status.
pub(crate) async fn post(
    roots: &SystemRoots,
    allowed: &AllowedTargets,
    url: &Url,
    headers: &[(&'static str, String)],
    body: Vec<u8>,
) -> Result<(), Failure> {
    let (host, port) = host_and_port(url);
    let fail = |error: String| Failure::transient(format!("{host}, port {port}: {error}"));
    let addresses = allowed.resolve(&host, port).await?;
    let request =
        request(url, headers, body).map_err(|error| fail(format!("can't build the request: {error}")))?;
    let tls = (url.scheme() == "https").then_some(Tls::System(roots));
    let connecting = cfgstore_http::connect(&addresses, &host, tls, request.version());
    let connected = within(STEP_TIMEOUT, &host, "connection", connecting).await?;
    let connection = connected.map_err(|error| fail(error.to_string()))?;
    let sent = within(STEP_TIMEOUT, &host, "response", connection.send(request)).await?;
    let head = sent.map_err(|error| fail(error.to_string()))?.head;
    check_status(&host, head.status, retry_after(&head.headers))
}

fn request(
    url: &Url,
    headers: &[(&'static str, String)],
    body: Vec<u8>,
) -> Result<Request<Full<Bytes>>, hyper::http::Error> {
    let path = match url.query() {
        Some(query) => format!("{}?{query}", url.path()),
        None => url.path().to_owned(),
    };
    let host = match url.port() {
        Some(port) => format!("{}:{port}", url.host_str().unwrap_or_default()),
        None => url.host_str().unwrap_or_default().to_owned(),
    };
    let mut request = Request::post(path)
        .header(HOST, host)
        .header(CONTENT_TYPE, "application/json")
        .header(CONNECTION, "close");
    for (name, value) in headers {
        request = request.header(*name, value);
    }
    request.body(Full::new(body.into()))
}

fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get(RETRY_AFTER)?.to_str().ok()?.trim();
    if let Ok(secs) = text.parse() {
        return Some(Duration::from_secs(secs));
    }
    let then = httpdate::parse_http_date(text).ok()?;
    then.duration_since(SystemTime::now()).ok()
}

/// Classifies a status as success, transient failure or permanent failure.
fn check_status(host: &str, status: StatusCode, retry_after: Option<Duration>) -> Result<(), Failure> {
    if status.is_success() {
        return Ok(());
    }
    let code = status.as_u16();
    let (permanent, hint) = match code {
        300..=399 => (true, " (redirects are not followed)"),
        408 | 425 | 429 => (false, ""),
        400..=499 => (true, ""),
        _ => (false, ""),
    };
    Err(Failure {
        reason: format!("{host} returned {code}{hint}"),
        permanent,
        retry_after,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statuses() {
        let classify = |code: u16| check_status("h", StatusCode::from_u16(code).unwrap(), None);
        for code in [200, 202, 204] {
            classify(code).unwrap();
        }
        for code in [408, 425, 429, 500, 502, 503] {
            assert!(!classify(code).unwrap_err().permanent, "{code}");
        }
        for code in [301, 400, 401, 404, 410] {
            let failure = classify(code).unwrap_err();
            assert!(failure.permanent, "{code}");
            assert!(failure.reason.contains(&code.to_string()));
        }
    }

    #[test]
    fn retry_after_accepts_seconds_and_dates() {
        let response = |value: &str| HeaderMap::from_iter([(RETRY_AFTER, value.parse().unwrap())]);
        assert_eq!(retry_after(&response("30")), Some(Duration::from_secs(30)));
        assert_eq!(retry_after(&response("soon")), None);
        assert_eq!(retry_after(&response("-1")), None);
        let then = SystemTime::now() + Duration::from_secs(3600);
        let asked = retry_after(&response(&httpdate::fmt_http_date(then))).unwrap();
        assert!(asked <= Duration::from_secs(3600) && asked > Duration::from_secs(60));
        assert_eq!(retry_after(&response("Thu, 01 Jan 1970 00:00:00 GMT")), None);
    }
}
