//! Reads the head of an HTTP request to Consul's API: refuses requests from web pages, cleans the path, and finds the
//! token.

use std::net::IpAddr;

use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, HOST, HeaderMap, ORIGIN};
use hyper::http::uri::Authority;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use crate::Settings;
use crate::request::Query;
use crate::response::ApiError;
use crate::router::NO_TENANCY;

/// The characters that are percent-encoded in the path of a redirect.
const PATH_ESCAPES: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b':');

/// Refuses a request that a web page has made a browser send. The port may need no token, so any page could otherwise
/// use it.
pub(crate) fn refuse_browsers(headers: &HeaderMap, settings: &Settings) -> Result<(), ApiError> {
    // In this header, `none` means that the user has typed the address.
    let is_from_web_page = headers.get("sec-fetch-site").is_some_and(|site| site != "none");
    if is_from_web_page || headers.contains_key(ORIGIN) {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            "this port accepts no requests from web pages",
        ));
    }

    // The owner of any domain can point it at a loopback port (DNS rebinding), so such a port accepts only addresses
    // and known names. A request without `Host` passes, because browsers always send that header.
    let is_accepted_host = |host: Authority| {
        let name = host.host();
        name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok()
            || name.eq_ignore_ascii_case("localhost")
            || settings
                .other_hosts
                .iter()
                .any(|own| own.eq_ignore_ascii_case(name))
    };
    if settings.is_loopback
        && let Some(host) = headers.get(HOST)
        && !Authority::try_from(host.as_bytes()).is_ok_and(is_accepted_host)
    {
        return Err(ApiError::new(
            StatusCode::MISDIRECTED_REQUEST,
            "this port is not served under this host name: use localhost or 127.0.0.1",
        ));
    }
    Ok(())
}

/// Where the path of a request leads.
#[derive(Debug, PartialEq)]
pub(crate) enum Target {
    /// The decoded path below `/v1/`.
    Call(String),
    /// A redirect to the normalized, percent-encoded path. `/v1/kv/a//b` moves to `/v1/kv/a/b`, and `/v1/kv` to
    /// `/v1/kv/`.
    Moved(String),
}

/// Decodes the path of a request, and decides whether it names a call or needs a redirect.
pub(crate) fn parse_target(encoded: &str) -> Result<Target, ApiError> {
    const KV_ROOT: &str = "/v1/kv";
    let path = percent_decode_str(encoded).decode_utf8();
    let path = path.map_err(|_| ApiError::bad_request("the path is not UTF-8"))?;

    if path == KV_ROOT || path.contains("//") || path.split('/').any(|part| matches!(part, "." | "..")) {
        let clean = normalize_path(&path);
        let slash = if clean == KV_ROOT { "/" } else { "" };
        return Ok(Target::Moved(format!(
            "{}{slash}",
            utf8_percent_encode(&clean, PATH_ESCAPES)
        )));
    }

    let call = path
        .strip_prefix("/v1/")
        .map(|call| Target::Call(call.to_owned()));
    call.ok_or_else(|| ApiError::not_found("this port of cfgstore serves Consul's HTTP API below /v1/"))
}

/// Removes empty parts and resolves `.` and `..`. A final slash is kept.
fn normalize_path(path: &str) -> String {
    let mut parts = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    if path.ends_with('/') {
        parts.push("");
    }
    format!("/{}", parts.join("/"))
}

/// Returns the client's access token. As in Consul, `?token=` comes first, then `X-Consul-Token`, then `Authorization:
/// Bearer`. No message may show it.
pub(crate) fn find_token<'a>(headers: &'a HeaderMap, query: &'a Query) -> Result<Option<&'a str>, ApiError> {
    let text = |name: &str| {
        let bytes = headers.get(name).map_or(&b""[..], |value| value.as_bytes());
        std::str::from_utf8(bytes)
            .map_err(|_| ApiError::bad_request(format!("the header {name} is not UTF-8")))
    };
    let bearer = match text(AUTHORIZATION.as_str())?.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim_start(),
        // Other schemes are meant for a proxy.
        _ => "",
    };
    let tokens = [
        query.get("token").unwrap_or_default(),
        text("x-consul-token")?,
        bearer,
    ];
    Ok(tokens.into_iter().find(|token| !token.is_empty()))
}

/// Refuses the headers that choose a namespace or a partition.
pub(crate) fn refuse_tenancy(headers: &HeaderMap) -> Result<(), ApiError> {
    let is_set = |name| {
        headers
            .get(name)
            .is_some_and(|value| !value.is_empty() && value != "default")
    };
    if is_set("x-consul-namespace") || is_set("x-consul-partition") {
        return Err(ApiError::bad_request(NO_TENANCY));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        pairs
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect()
    }

    #[test]
    fn an_unclean_path_moves_within_this_host() {
        assert_eq!(
            parse_target("/v1/kv/a%2Fb+.c/").unwrap(),
            Target::Call("kv/a/b+.c/".to_owned())
        );
        for (path, clean) in [
            ("/v1/kv", "/v1/kv/"),
            ("/v1//kv", "/v1/kv/"),
            ("/v1/kv//a", "/v1/kv/a"),
            ("/v1/kv/%2Fa/", "/v1/kv/a/"),
            ("/v1/kv/a/../q%3F", "/v1/kv/q%3F"),
            ("//other.example/", "/other.example/"),
            ("/./%5Cother.example", "/%5Cother.example"),
            ("/../..", "/"),
        ] {
            assert_eq!(parse_target(path).unwrap(), Target::Moved(clean.to_owned()));
        }
        assert!(parse_target("/v1/%ff").is_err() && parse_target("/ui").is_err());
    }

    #[test]
    fn a_token_has_three_places() {
        let both = headers(&[("x-consul-token", "b"), ("authorization", "bearer  c")]);
        let none = Query::parse("token=").unwrap();
        let given = Query::parse("token=a").unwrap();
        assert_eq!(find_token(&both, &given).unwrap(), Some("a"));
        assert_eq!(find_token(&both, &none).unwrap(), Some("b"));
        assert_eq!(
            find_token(&headers(&[("authorization", "Bearer c")]), &none).unwrap(),
            Some("c")
        );
        assert_eq!(
            find_token(&headers(&[("authorization", "Basic c")]), &none).unwrap(),
            None
        );
    }

    #[test]
    fn pages_and_foreign_names_are_refused() {
        let is_served = |is_loopback, name, value| {
            let settings = Settings {
                prefix: "/".to_owned(),
                is_loopback,
                other_hosts: vec!["proxy".to_owned()],
                head_timeout: Duration::ZERO,
            };
            refuse_browsers(&headers(&[(name, value)]), &settings).is_ok()
        };
        for host in ["localhost:1", "[::1]:1", "127.0.0.1", "Proxy"] {
            assert!(is_served(true, "host", host), "{host}");
        }
        assert!(!is_served(true, "host", "a.example") && is_served(false, "host", "a.example"));
        assert!(!is_served(false, "origin", "null") && !is_served(false, "sec-fetch-site", "cross-site"));
    }
}
