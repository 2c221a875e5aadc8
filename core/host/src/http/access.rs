//! Checks the host name and the origin of HTTP requests.
//!
//! Any web page can make a browser send requests to a port that only the browser's host can reach. Missing CORS
//! headers merely hide the response, so such requests are refused before they have an effect.

use std::net::IpAddr;

use cfgstore_server_base::config::{HostConfig, host_of, without_port};
use tonic::body::Body;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{
    HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Uri, Version, header, request,
};

use super::response;
use crate::net::caller::Peer;
use crate::rpc::NATIVE_HEADER;

/// The wildcard in a list of hosts or origins.
const ANY: &str = "*";
/// The headers and methods that an allowed origin may use.
const CORS: [(HeaderName, &str); 2] = [
    (
        header::ACCESS_CONTROL_ALLOW_HEADERS,
        "accept, content-type, authorization",
    ),
    (
        header::ACCESS_CONTROL_ALLOW_METHODS,
        "POST, GET, OPTIONS, PUT, DELETE",
    ),
];

/// Returns whether a request comes from a program that could also make gRPC calls on its connection. A web page
/// cannot set the header, because [`CORS`] lacks it. `te: trailers` would prove nothing, because Firefox sends it.
/// HTTP/1 is excluded, because a proxy there would lend its certificate to anybody who sets the header.
pub(super) fn is_native(head: &request::Parts) -> bool {
    let has = |name: &str| head.headers.contains_key(name);
    head.version == Version::HTTP_2 && has(NATIVE_HEADER) && !has("origin")
}

/// Returns an error response if the request's host name is not allowed. This prevents DNS rebinding, in which
/// the owner of a web page points its domain at this server. With TLS, the certificate prevents it.
pub(super) fn refuse_host(head: &request::Parts, config: &HostConfig) -> Option<Response<Body>> {
    let peer = head.extensions.get::<Peer>();
    if peer.is_some_and(|peer| peer.is_tls) || is_native(head) {
        return None;
    }
    let asked = head
        .uri
        .authority()
        .map(|authority| authority.as_str())
        .or_else(|| head.headers.get(header::HOST)?.to_str().ok())
        .unwrap_or_default();
    let name = without_port(asked);
    let is_allowed = match config.host_whitelist.as_slice() {
        [] => !peer.is_some_and(|peer| peer.is_loopback_port) || is_own_name(name, config),
        hosts => hosts
            .iter()
            .any(|host| host == ANY || unbracketed(host).eq_ignore_ascii_case(unbracketed(name))),
    };
    if is_allowed {
        return None;
    }
    let refusal = format!(
        "the host name {name:?} is not allowed: add it to --host-whitelist, or use one that is on it\n"
    );
    Some(response::text(StatusCode::MISDIRECTED_REQUEST, refusal))
}

/// Returns whether a name is advertised, or is one that a stranger cannot register.
fn is_own_name(name: &str, config: &HostConfig) -> bool {
    let mut advertised = config.advertise_client_urls.iter().filter_map(|url| host_of(url));
    !name.contains('.')
        || name.ends_with(".localhost")
        || unbracketed(name).parse::<IpAddr>().is_ok()
        || advertised.any(|host| host.eq_ignore_ascii_case(name))
}

fn unbracketed(host: &str) -> &str {
    host.trim_matches(['[', ']'])
}

/// Returns an error response if a web page outside `origins` caused the request. An origin that equals the
/// request's host is no exception, because DNS rebinding produces exactly that.
pub(crate) fn refuse_origin(headers: &HeaderMap, origins: &[String]) -> Option<Response<Body>> {
    let is = |name: &str, value: &str| headers.get(name).is_some_and(|found| found == value);
    let is_allowed = match headers.get(header::ORIGIN) {
        Some(origin) => origins.iter().any(|allowed| origin == allowed),
        // Browsers name no origin when a page embeds a URL, or when the user follows a link.
        None => {
            !(is("sec-fetch-site", "cross-site") || is("sec-fetch-site", "same-site"))
                || is("sec-fetch-dest", "document")
        }
    };
    if is_allowed || origins.iter().any(|origin| origin == ANY) {
        return None;
    }
    let refusal = "requests from this web page are not allowed: add its origin to --cors\n";
    Some(response::text(StatusCode::FORBIDDEN, refusal))
}

/// Adds the CORS headers if the origin is allowed.
pub(super) fn allow_origin(head: &request::Parts, origins: &[String], response: &mut HeaderMap) {
    let origin = if origins.iter().any(|origin| origin == ANY) {
        HeaderValue::from_static(ANY)
    } else {
        match head.headers.get(header::ORIGIN) {
            Some(origin)
                if origins
                    .iter()
                    .any(|allowed| allowed.as_bytes() == origin.as_bytes()) =>
            {
                origin.clone()
            }
            _ => return,
        }
    };
    response.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    response.append(header::VARY, HeaderValue::from_static("origin"));
    for (name, value) in CORS {
        response.insert(name, HeaderValue::from_static(value));
    }
}

/// Rewrites the legacy prefix `/v3beta/` to `/v3/`.
pub(super) fn rename_old_path(head: &mut request::Parts) {
    let Some(rest) = head.uri.path_and_query().map(PathAndQuery::as_str) else {
        return;
    };
    let Some(rest) = rest.strip_prefix("/v3beta/") else {
        return;
    };
    let mut parts = head.uri.clone().into_parts();
    parts.path_and_query = format!("/v3/{rest}").parse().ok();
    if let Ok(uri) = Uri::from_parts(parts) {
        head.uri = uri;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tonic::codegen::http::Request;

    fn head(host: &str, origin: Option<&str>) -> request::Parts {
        let mut request = Request::get("/v3beta/kv/range?a=b").header("host", host);
        if let Some(origin) = origin {
            request = request.header("origin", origin);
        }
        request.body(()).unwrap().into_parts().0
    }

    #[test]
    fn hosts_are_compared_without_their_port() {
        let mut config = HostConfig::new("/d");
        assert!(refuse_host(&head("evil.example", None), &config).is_none());
        config.host_whitelist = vec!["etcd.example".to_owned(), "[::1]".to_owned()];
        for host in ["etcd.example", "etcd.example:2379", "[::1]:2379", "[::1]"] {
            assert!(refuse_host(&head(host, None), &config).is_none(), "{host}");
        }
        let refusal = refuse_host(&head("evil.example:2379", None), &config).unwrap();
        assert_eq!(refusal.status(), 421);
        let mut native = head("evil.example", None);
        native
            .headers
            .insert(NATIVE_HEADER, HeaderValue::from_static("true"));
        assert!(refuse_host(&native, &config).is_some());
        native.version = Version::HTTP_2;
        assert!(refuse_host(&native, &config).is_none());
        config.host_whitelist = vec!["*".to_owned()];
        assert!(refuse_host(&head("evil.example", None), &config).is_none());
    }

    #[test]
    fn origins_on_the_list_may_read() {
        let allowed = |origins: &[&str], origin: Option<&str>| {
            let origins: Vec<String> = origins.iter().map(ToString::to_string).collect();
            let mut response = HeaderMap::new();
            allow_origin(&head("h", origin), &origins, &mut response);
            let origin = response.get(header::ACCESS_CONTROL_ALLOW_ORIGIN)?;
            Some(origin.to_str().unwrap().to_owned())
        };
        assert_eq!(allowed(&["*"], None).as_deref(), Some("*"));
        assert_eq!(
            allowed(&["http://a"], Some("http://a")).as_deref(),
            Some("http://a")
        );
        assert_eq!(allowed(&["http://a"], Some("http://b")), None);
        assert_eq!(allowed(&["http://a"], None), None);
        assert_eq!(allowed(&[], Some("http://a")), None);
    }

    #[test]
    fn the_legacy_prefix_is_rewritten() {
        let mut head = head("h", None);
        rename_old_path(&mut head);
        assert_eq!(head.uri, "/v3/kv/range?a=b");
    }
}
