//! Keeps other web pages from calling, embedding or scripting the console.
//!
//! The content security policy allows only the console's own files, and enforces Trusted Types.

use std::net::IpAddr;

use cfgstore_gateway::response::text;
use hyper::header::{HOST, HeaderMap, HeaderValue, ORIGIN};
use hyper::http::request::Parts;
use hyper::http::uri::Authority;
use hyper::{Method, Response, StatusCode};
use tonic::body::Body;

const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
     trusted-types 'none'";

const SECURITY_HEADERS: [(&str, &str); 8] = [
    ("content-security-policy", CONTENT_SECURITY_POLICY),
    ("cache-control", "no-store"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    // With `no-referrer`, some browsers would send `Origin: null` for the page's own calls.
    ("referrer-policy", "same-origin"),
    // nginx would otherwise hold back the events of a watch.
    ("x-accel-buffering", "no"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// How browsers reach a console. It decides which host names they may use.
#[derive(Clone, Debug)]
pub enum Transport {
    /// Plain text on a loopback port. Unknown names are refused, because the owner of any domain can point it at
    /// this port (DNS rebinding).
    Loopback {
        /// The names that are accepted besides `localhost` and loopback addresses, such as that of a proxy.
        other_hosts: Vec<String>,
        /// The console's address in a browser, if it is known. A proxy then need not keep the `Host` header.
        public_origin: Option<String>,
    },
    /// TLS, with any name, because the browser compares the name with the certificate.
    Tls,
}

impl Transport {
    /// Checks the name in the header `Host`. Its port does not matter, because a tunnel may have another one.
    fn accepts_host(&self, name: &str) -> bool {
        let Transport::Loopback { other_hosts, .. } = self else {
            return true;
        };
        let address = name.trim_matches(['[', ']']).parse::<IpAddr>();
        address.is_ok_and(|address| address.is_loopback())
            || name.eq_ignore_ascii_case("localhost")
            || other_hosts.iter().any(|host| host.eq_ignore_ascii_case(name))
    }

    /// Returns whether the header `Origin` names the console itself.
    fn is_own_origin(&self, origin: &HeaderValue, host: &Authority) -> bool {
        if let Transport::Loopback {
            public_origin: Some(public_origin),
            ..
        } = self
            && origin == public_origin
        {
            return true;
        }

        // The origin must have the request's own host. `https` fits either transport, because a proxy may add TLS. No
        // proxy removes TLS, so `http` fits only a port with plain text.
        let is_plain_text = matches!(self, Transport::Loopback { .. });
        match origin.to_str().unwrap_or_default().split_once("://") {
            Some(("https", authority)) => *host == *authority,
            Some(("http", authority)) => is_plain_text && *host == *authority,
            _ => false,
        }
    }
}

/// Returns the response that refuses a request, or `None` if the request may pass. It refuses one that names another
/// host, or that another page has caused.
pub(crate) fn reject_foreign_request(head: &Parts, transport: &Transport) -> Option<Response<Body>> {
    let host = head
        .headers
        .get(HOST)
        .and_then(|host| Authority::try_from(host.as_bytes()).ok());
    let Some(host) = host.filter(|host| transport.accepts_host(host.host())) else {
        let refusal = "the console is not served under this host name: use localhost or 127.0.0.1\n";
        return Some(text(StatusCode::MISDIRECTED_REQUEST, refusal));
    };

    let has_header = |name, value| head.headers.get::<&str>(name).is_some_and(|found| found == value);
    // Another page may link to the console, but must not load anything from it.
    let follows_link = head.method == Method::GET && has_header("sec-fetch-dest", "document");
    // Browsers send `same-site` for a page on another port of this host. That page is foreign too.
    let is_from_other_page =
        has_header("sec-fetch-site", "cross-site") || has_header("sec-fetch-site", "same-site");
    let mut origins = head.headers.get_all(ORIGIN).iter();
    let has_foreign_origin = origins.any(|origin| !transport.is_own_origin(origin, &host));

    if has_foreign_origin || (is_from_other_page && !follows_link) {
        let refusal = "the console accepts requests only from its own page\n";
        return Some(text(StatusCode::FORBIDDEN, refusal));
    }
    None
}

/// Adds the headers that every response has.
pub(crate) fn add_security_headers(headers: &mut HeaderMap) {
    for (name, value) in SECURITY_HEADERS {
        headers.insert(name, HeaderValue::from_static(value));
    }
}
