//! Lists and searches the keys that the caller may read.
//!
//! A member of a cfgstore cluster does this in its `cfgstore.v1.Keys` service. For etcd, the client computes the same
//! pages from ranges. Both use [`Spans`], [`Listing`] and [`Search`], so they give the same results.
//!
//! These calls take and return whole keys, without regard to [`Options::prefix`](crate::Options::prefix).

mod by_ranges;
mod excerpt;
mod listing;
mod search;
mod spans;
mod suggestions;

use cfgstore_proto::cfgstore::v1::keys_client::KeysClient;

use crate::client::Client;
use crate::error::{ErrorKind, Result};
use crate::transport::call::{Call, send};

pub use cfgstore_proto::cfgstore::v1::search_keys_request::Scope;
pub use cfgstore_proto::cfgstore::v1::{
    KeyEntry, KeyMatch, ListKeysRequest, ListKeysResponse, SearchKeysRequest, SearchKeysResponse, ValueMatch,
};

pub use listing::{Listing, Next};
pub use search::{MAX_TEXT_BYTES, Search};
pub use spans::{Span, Spans};
pub use suggestions::Suggestions;

/// Maximum number of entries or matches in a page.
const MAX_PAGE_ITEMS: usize = 10_000;

/// A page ends when its names and excerpts reach this size.
const MAX_PAGE_BYTES: usize = 1 << 20;

/// Returns how many items a page has for the limit in a request, where 0 asks for as many as possible.
fn page_limit(limit: u32) -> usize {
    match limit as usize {
        0 => MAX_PAGE_ITEMS,
        limit => limit.min(MAX_PAGE_ITEMS),
    }
}

impl Client {
    /// Returns one page of keys and folders. Without `with_sizes`, the sizes may be 0, which spares a server that
    /// lacks the call from sending the values.
    pub async fn list_keys(&self, request: &ListKeysRequest, with_sizes: bool) -> Result<ListKeysResponse> {
        let call = Call::read("listing", &request.prefix);
        match send!(self, call, KeysClient, list, request).await {
            Err(error) if error.kind == ErrorKind::Unsupported => {
                by_ranges::list(self, request, with_sizes).await
            }
            page => page,
        }
    }

    /// Returns one page of matches. The request for the next page takes the cursor and the revision of this one.
    pub async fn search_keys(&self, request: &SearchKeysRequest) -> Result<SearchKeysResponse> {
        let call = Call::read("search", &request.prefix);
        match send!(self, call, KeysClient, search, request).await {
            Err(error) if error.kind == ErrorKind::Unsupported => by_ranges::search(self, request).await,
            page => page,
        }
    }
}
