//! Converts HTTP headers to gRPC metadata.

use cfgstore_client::trace::{TRACEPARENT, TRACESTATE};
use tonic::codegen::http::{HeaderMap, HeaderName, header};
use tonic::metadata::MetadataMap;

use crate::auth::{LOCAL_USER, ROLES};
use crate::grpc::GRPC_TIMEOUT;
use crate::net::caller::{CLIENT_NAME, COMMENT};

/// Headers with this prefix become metadata, with the prefix removed.
const PREFIX: &str = "grpc-metadata-";

/// Returns the metadata for a request with these headers.
pub(super) fn of(headers: &HeaderMap) -> MetadataMap {
    let mut metadata = HeaderMap::new();
    for (name, value) in headers {
        if let Some(name) = name.as_str().strip_prefix(PREFIX)
            && let Ok(name) = HeaderName::try_from(name)
        {
            metadata.append(name, value.clone());
        }
    }
    for name in [CLIENT_NAME, COMMENT, GRPC_TIMEOUT.clone()] {
        if let Some(value) = headers.get(&name) {
            metadata.insert(name, value.clone());
        }
    }
    for name in [header::AUTHORIZATION, ROLES, LOCAL_USER, TRACEPARENT, TRACESTATE] {
        for value in headers.get_all(&name) {
            metadata.append(name.clone(), value.clone());
        }
    }
    MetadataMap::from_headers(metadata)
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
        let metadata = of(&headers);
        assert_eq!(metadata.get("authorization").unwrap(), "Bearer abc.7");
        assert_eq!(metadata.get("hasleader").unwrap(), "true");
        assert_eq!(metadata.len(), 2);
    }
}
