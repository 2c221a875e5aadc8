//! Converts between HTTP headers and gRPC metadata.

use tonic::codegen::http::{HeaderMap, HeaderName};

/// Headers with this prefix become metadata, with the prefix removed.
const PREFIX: &str = "grpc-metadata-";
/// The prefix of cfgstore's own metadata, which keeps its name in both directions.
const OWN_PREFIX: &str = "cfgstore-";
/// The other headers that are metadata under their own name.
const PASSED: [&str; 6] = [
    "authorization",
    "token",
    "hasleader",
    "grpc-timeout",
    "traceparent",
    "tracestate",
];

/// Returns the metadata for a request with these headers.
pub fn metadata_of(headers: &HeaderMap) -> HeaderMap {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        if let Some(Ok(name)) = name.as_str().strip_prefix(PREFIX).map(HeaderName::try_from) {
            metadata.append(name, value.clone());
        } else if PASSED.contains(&name.as_str()) {
            metadata.append(name, value.clone());
        }
    }
    copy_own(headers, &mut metadata);
    metadata
}

pub(super) fn copy_own(from: &HeaderMap, to: &mut HeaderMap) {
    for (name, value) in from
        .iter()
        .filter(|(name, _)| name.as_str().starts_with(OWN_PREFIX))
    {
        to.append(name, value.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_and_named_metadata_pass() {
        let mut headers = HeaderMap::new();
        headers.insert("authorization", "Bearer abc.7".parse().unwrap());
        headers.insert("grpc-metadata-hasleader", "true".parse().unwrap());
        headers.insert("cookie", "x".parse().unwrap());
        headers.insert("cfgstore-comment", "why".parse().unwrap());
        let metadata = metadata_of(&headers);
        assert_eq!(metadata.get("authorization").unwrap(), "Bearer abc.7");
        assert_eq!(metadata.get("hasleader").unwrap(), "true");
        assert_eq!(metadata.get("cfgstore-comment").unwrap(), "why");
        assert_eq!(metadata.len(), 3);
    }
}
