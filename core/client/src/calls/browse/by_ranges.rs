//! Computes the pages of the `Keys` service from ranges, for servers that lack it.

use bytes::Bytes;
use cfgstore_proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};

use super::{
    ListKeysRequest, ListKeysResponse, Listing, Next, Scope, Search, SearchKeysRequest, SearchKeysResponse,
    Span, Spans,
};
use crate::client::Client;
use crate::error::{ErrorKind, Result};

/// The first range has few keys, because the size of the values is unknown.
const FIRST_RANGE_KEYS: i64 = 16;
const MAX_RANGE_KEYS: i64 = 4_096;

/// The number of keys in a range is adjusted to reach about this size.
const RANGE_BYTES: usize = 4 << 20;

pub(super) async fn list(
    client: &Client,
    request: &ListKeysRequest,
    with_sizes: bool,
) -> Result<ListKeysResponse> {
    let mut listing = Listing::new(request);
    let mut reader = Reader::new(client, 0, with_sizes);
    'page: for span in spans(client, &request.prefix, &request.cursor).await? {
        let mut rest = Some(span);
        while let Some(span) = rest {
            let range = reader.read(&span).await?;
            rest = rest_of(&span, &range);
            let mut kvs = &range.kvs[..];
            while let Some(kv) = kvs.first() {
                let mut used = 1;
                match listing.add(&span, &kv.key, kv.value.len(), kv.mod_revision) {
                    Next::Key => {}
                    Next::Full => break 'page,
                    Next::Folder(inside, after) => {
                        used = kvs.partition_point(|kv| kv.key < inside.end);
                        if used < kvs.len() || !range.more {
                            listing.count(used as u64);
                        } else {
                            listing.count(reader.count(&inside).await?);
                            rest = after;
                            // Most of a large range would be skipped if the next folder is large too.
                            reader.limit = (reader.limit / 4).max(FIRST_RANGE_KEYS);
                        }
                    }
                }
                kvs = &kvs[used..];
            }
        }
    }
    Ok(ListKeysResponse {
        header: reader.header,
        ..listing.page
    })
}

pub(super) async fn search(client: &Client, request: &SearchKeysRequest) -> Result<SearchKeysResponse> {
    let mut search = Search::new(request)?;
    let mut reader = Reader::new(client, request.revision, request.scope() != Scope::Names);
    'page: for span in spans(client, &request.prefix, &request.cursor).await? {
        let mut rest = Some(span);
        while let Some(span) = rest {
            let range = reader.read(&span).await?;
            rest = rest_of(&span, &range);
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

async fn spans(client: &Client, prefix: &Bytes, cursor: &Bytes) -> Result<Spans> {
    let readable = match client.readable().await {
        Ok(ranges) => ranges.into_iter().map(|it| (it.key, it.range_end)).collect(),
        // An agent of etcd does not tell which keys its user may read, but the prefix may be among them.
        Err(error) if error.kind == ErrorKind::Denied => vec![(Bytes::new(), Bytes::from_static(b"\0"))],
        Err(error) => return Err(error),
    };
    Ok(Spans::new(readable, prefix, cursor))
}

fn rest_of(span: &Span, range: &RangeResponse) -> Option<Span> {
    span.after(&range.kvs.last().filter(|_| range.more)?.key)
}

/// Reads ranges at one revision.
struct Reader<'a> {
    client: &'a Client,
    /// 0 until the first response fixes it.
    revision: i64,
    header: Option<ResponseHeader>,
    with_values: bool,
    limit: i64,
}

impl Reader<'_> {
    fn new(client: &Client, revision: i64, with_values: bool) -> Reader<'_> {
        Reader {
            client,
            revision,
            header: None,
            with_values,
            limit: FIRST_RANGE_KEYS,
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
        self.limit = match prost::Message::encoded_len(&range) < RANGE_BYTES {
            true => (self.limit * 2).min(MAX_RANGE_KEYS),
            false => (self.limit / 2).max(1),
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
