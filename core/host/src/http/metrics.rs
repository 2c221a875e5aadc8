//! The endpoint `/metrics`.

use std::io::Write;

use bytes::Bytes;
use cfgstore_server_base::metrics::Registry;
use flate2::Compression;
use flate2::write::GzEncoder;
use http_body_util::Full;
use tokio::sync::OwnedSemaphorePermit;
use tonic::body::Body;
use tonic::codegen::http::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, VARY};
use tonic::codegen::http::{HeaderMap, HeaderValue, Response, StatusCode, request};

use super::response::text;
use crate::host::rules::LocalAccess;
use crate::net::caller::Peer;

const TEXT_FORMAT: &str = "text/plain; version=0.0.4; charset=utf-8";

const CONFINED: &str = "this host has --local-access rules or links with unix users, so its socket shows metrics only to root and to the \
                        server's user: use an address of --listen-metrics-urls\n";

/// A page that counts as unread until the connection has sent it.
struct Unread {
    page: Vec<u8>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Unread {
    fn as_ref(&self) -> &[u8] {
        &self.page
    }
}

pub(super) async fn respond(registry: &Registry, head: &request::Parts) -> Response<Body> {
    let peer = head.extensions.get::<Peer>();
    // The page shows the activity of all users of the host.
    let access = peer.and_then(|peer| peer.local.as_ref());
    if matches!(access, Some(LocalAccess::Rule(_) | LocalAccess::Refused)) {
        return text(StatusCode::FORBIDDEN, CONFINED);
    }
    let busy = || {
        text(
            StatusCode::SERVICE_UNAVAILABLE,
            "too many scrapes are in progress: try again later\n",
        )
    };
    let permit = peer.map(|peer| peer.pages.0.clone().try_acquire_owned());
    let Ok(_permit) = permit.transpose() else {
        return busy();
    };
    let compress = accepts_gzip(&head.headers);
    let render = move |registry: &Registry| {
        let page = registry.page().into_bytes();
        if compress { gzip(&page) } else { page }
    };
    let Ok(page) = registry.run(render).await else {
        return busy();
    };
    let mut response = Response::new(Body::new(Full::new(Bytes::from_owner(Unread { page, _permit }))));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(TEXT_FORMAT));
    headers.insert(VARY, ACCEPT_ENCODING.into());
    if compress {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    response
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    let lists = headers
        .get_all(ACCEPT_ENCODING)
        .iter()
        .filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|entry| {
        let (coding, weight) = entry.split_once(';').unwrap_or((entry, "q=1"));
        let weight = weight
            .split_once('=')
            .and_then(|(_, weight)| weight.trim().parse::<f32>().ok());
        coding.trim().eq_ignore_ascii_case("gzip") && weight.is_some_and(|weight| weight > 0.0)
    })
}

fn gzip(page: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let compressed = encoder.write_all(page).and_then(|()| encoder.finish());
    compressed.expect("writing to memory does not fail")
}

#[cfg(test)]
mod tests {
    use tonic::codegen::http::Request;

    use super::*;
    use crate::net::caller::MAX_UNREAD_PAGES;

    #[test]
    fn gzip_is_used_only_if_it_is_accepted() {
        let accepts = |list| {
            accepts_gzip(&HeaderMap::from_iter([(
                ACCEPT_ENCODING,
                HeaderValue::from_static(list),
            )]))
        };
        assert!(
            ["gzip", "br, GZIP", "zstd;q=1, gzip ; q=0.5"]
                .into_iter()
                .all(accepts)
        );
        assert!(
            !["", "identity", "gzip;q=0", "gzip;q=0.0, br", "gzipped"]
                .into_iter()
                .any(accepts)
        );
    }

    #[tokio::test]
    async fn unread_pages_are_bounded_and_do_not_block_other_connections() {
        let registry = Registry::new("member");
        let (stranger, scraper) = (Peer::default(), Peer::default());
        let get = async |peer: &Peer| {
            let request = Request::builder().extension(peer.clone()).body(()).unwrap();
            respond(&registry, &request.into_parts().0).await
        };
        let mut unread = Vec::new();
        for _ in 0..MAX_UNREAD_PAGES {
            unread.push(get(&stranger).await);
        }
        assert_eq!(get(&stranger).await.status(), 503);
        assert_eq!(get(&scraper).await.status(), 200);
        unread.pop();
        assert_eq!(get(&stranger).await.status(), 200);
    }
}
