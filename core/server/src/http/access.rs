//! Checks the host name and the origin of HTTP requests.

use tonic::body::Body;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{HeaderMap, HeaderName, HeaderValue, Response, StatusCode, Uri, header, request};

use super::response;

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

/// Returns an error response if the request's host name is not in `hosts`. This prevents DNS rebinding
/// attacks.
pub(super) fn refuse_host(head: &request::Parts, hosts: &[String]) -> Option<Response<Body>> {
    if hosts.is_empty() || hosts.iter().any(|host| host == ANY) {
        return None;
    }
    let asked = head
        .uri
        .authority()
        .map(|authority| authority.as_str())
        .or_else(|| head.headers.get(header::HOST)?.to_str().ok())
        .unwrap_or_default();
    let name = without_port(asked);
    if hosts.iter().any(|host| host == name) {
        return None;
    }
    let refusal = format!(
        "the host name {name:?} is not allowed: add it to --host-whitelist, or use one that is on it\n"
    );
    Some(response::text(StatusCode::MISDIRECTED_REQUEST, refusal))
}

fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        // The colon could also be part of an IPv6 address.
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    }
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
        let hosts = ["etcd.example".to_owned(), "[::1]".to_owned()];
        for host in ["etcd.example", "etcd.example:2379", "[::1]:2379", "[::1]"] {
            assert!(refuse_host(&head(host, None), &hosts).is_none(), "{host}");
        }
        let refusal = refuse_host(&head("evil.example:2379", None), &hosts).unwrap();
        assert_eq!(refusal.status(), 421);
        assert!(refuse_host(&head("evil.example", None), &["*".to_owned()]).is_none());
        assert!(refuse_host(&head("evil.example", None), &[]).is_none());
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
