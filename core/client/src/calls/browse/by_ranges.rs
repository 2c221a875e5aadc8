//! Lists and searches keys at a server that lacks cfgstore's `Keys` service, such as etcd.
//!
//! The client reads the keys with ordinary range requests, and builds the same pages as that service would.

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};

use super::{
    ListKeysRequest, ListKeysResponse, Listing, Next, Scope, Search, SearchKeysRequest, SearchKeysResponse,
    Span, Spans,
};
use crate::client::Client;
use crate::error::{ErrorKind, Result};

/// The first range has few keys, because the size of the values is unknown.
const INITIAL_RANGE_KEYS: i64 = 16;
const MAX_RANGE_KEYS: i64 = 4_096;

/// The number of keys in a range is adjusted to reach about this size.
const TARGET_RANGE_BYTES: usize = 4 << 20;

/// Builds one page of a listing. It visits each span, which is a range of keys that the caller may read, in as many
/// range requests as it takes.
pub(super) async fn list(
    client: &Client,
    request: &ListKeysRequest,
    with_sizes: bool,
) -> Result<ListKeysResponse> {
    let mut listing = Listing::new(request);
    let newest_revision = 0;
    let mut reader = RangeReader::new(client, newest_revision, with_sizes);
    'page: for span in readable_spans(client, &request.prefix, &request.cursor).await? {
        let mut unread = Some(span);
        while let Some(span) = unread {
            let range = reader.read(&span).await?;
            unread = unread_part(&span, &range);

            // Each round adds one key, or one folder with all its keys. Below the prefix `a/`, the keys `a/b/1` and
            // `a/b/2` become the one entry `a/b/`. `inside` is the span of that folder, and `after` the rest behind it.
            let mut unlisted = &range.kvs[..];
            while let Some(kv) = unlisted.first() {
                let listed_keys = match listing.add(&span, &kv.key, kv.value.len(), kv.mod_revision) {
                    Next::Key => 1,
                    Next::Full => break 'page,
                    Next::Folder(inside, after) => {
                        let keys_in_folder = unlisted.partition_point(|kv| kv.key < inside.end);
                        let has_whole_folder = keys_in_folder < unlisted.len() || !range.more;
                        if has_whole_folder {
                            listing.count(keys_in_folder as u64);
                        } else {
                            // The server counts the keys of a large folder, and the next range begins after it.
                            listing.count(reader.count(&inside).await?);
                            unread = after;
                            // The next folder may be large too. Most keys of a long range would then be read in vain,
                            // so ask for fewer.
                            reader.limit = (reader.limit / 4).max(INITIAL_RANGE_KEYS);
                        }
                        keys_in_folder
                    }
                };
                unlisted = &unlisted[listed_keys..];
            }
        }
    }

    Ok(ListKeysResponse {
        header: reader.header,
        ..listing.page
    })
}

/// Builds one page of a search. Values are read only if they are searched.
pub(super) async fn search(client: &Client, request: &SearchKeysRequest) -> Result<SearchKeysResponse> {
    let mut search = Search::new(request)?;
    let mut reader = RangeReader::new(client, request.revision, request.scope() != Scope::Names);
    'page: for span in readable_spans(client, &request.prefix, &request.cursor).await? {
        let mut unread = Some(span);
        while let Some(span) = unread {
            let range = reader.read(&span).await?;
            unread = unread_part(&span, &range);
            for kv in range.kvs {
                if search.visit(&kv.key, &kv.value, kv.mod_revision).is_break() {
                    break 'page;
                }
            }
        }
    }
    Ok(SearchKeysResponse {
        header: reader.header,
        revision: reader.revision,
        ..search.page
    })
}

/// Returns the parts of a prefix, from `cursor` on, that the client may read.
async fn readable_spans(client: &Client, prefix: &Bytes, cursor: &Bytes) -> Result<Spans> {
    let readable = match client.readable().await {
        Ok(ranges) => ranges
            .into_iter()
            .map(|range| (range.key, range.range_end))
            .collect(),
        // An agent (the host's local proxy) in front of etcd does not tell which keys its user may read. So this
        // assumes the whole key space, which etcd writes as the range from the empty key to `\0`, and leaves any
        // refusal to the range requests.
        Err(error) if error.kind == ErrorKind::Denied => vec![(Bytes::new(), Bytes::from_static(b"\0"))],
        Err(error) => return Err(error),
    };
    Ok(Spans::new(readable, prefix, cursor))
}

/// Returns the part of a span that a range has not reached because of its limit.
fn unread_part(span: &Span, range: &RangeResponse) -> Option<Span> {
    if !range.more {
        return None;
    }
    span.after(&range.kvs.last()?.key)
}

/// Reads ranges at one revision, and adapts their length to the size of the values.
struct RangeReader<'a> {
    client: &'a Client,
    /// The revision of all reads. If it is 0, the first read gets the newest one, and fixes it for the others.
    revision: i64,
    header: Option<ResponseHeader>,
    with_values: bool,
    /// The number of keys for which the next range asks.
    limit: i64,
}

impl RangeReader<'_> {
    fn new(client: &Client, revision: i64, with_values: bool) -> RangeReader<'_> {
        RangeReader {
            client,
            revision,
            header: None,
            with_values,
            limit: INITIAL_RANGE_KEYS,
        }
    }

    fn request(&self, span: &Span) -> RangeRequest {
        RangeRequest {
            key: span.start.clone(),
            range_end: span.end.clone(),
            revision: self.revision,
            ..RangeRequest::default()
        }
    }

    /// Reads the first keys of a span.
    async fn read(&mut self, span: &Span) -> Result<RangeResponse> {
        // If the response would be too large, the request is repeated for fewer keys.
        let range = loop {
            let request = RangeRequest {
                limit: self.limit,
                keys_only: !self.with_values,
                ..self.request(span)
            };
            match self.client.range_as_is(request).await {
                Err(error)
                    if self.limit > 1 && matches!(error.kind, ErrorKind::TooLarge | ErrorKind::Exhausted) =>
                {
                    self.limit = (self.limit / 16).max(1);
                }
                range => break range?,
            }
        };

        self.header = range.header;
        if self.revision <= 0 {
            self.revision = crate::data::kv::revision(range.header);
        }
        self.limit = if prost::Message::encoded_len(&range) < TARGET_RANGE_BYTES {
            (self.limit * 2).min(MAX_RANGE_KEYS)
        } else {
            (self.limit / 2).max(1)
        };
        Ok(range)
    }

    async fn count(&self, span: &Span) -> Result<u64> {
        let request = RangeRequest {
            count_only: true,
            ..self.request(span)
        };
        Ok(self.client.range_as_is(request).await?.count as u64)
    }
}
