//! Builds one page of a listing, which shows keys like a directory: all keys below a certain slash become one folder.
//!
//! The caller reads the keys in their order and adds them. Servers and clients share this code, so their pages agree.
//!
//! For example, with the prefix `/shop/` and the depth 1, the keys `/shop/db/host`, `/shop/db/port` and `/shop/name`
//! give the folder `/shop/db/` with two keys, and the key `/shop/name`. A [`Span`] is a range of keys that the caller
//! may read.

use bytes::Bytes;

use super::{KeyEntry, ListKeysRequest, ListKeysResponse, MAX_PAGE_BYTES, Span, page_limit};

/// A page that is being filled with keys in their order.
#[derive(Debug)]
pub struct Listing {
    prefix_bytes: usize,
    /// The slash after the prefix at which a name is cut to a folder, counted from 1.
    depth: usize,
    max_entries: usize,
    /// The size of all names so far.
    name_bytes: usize,
    /// The result so far, without a header.
    pub page: ListKeysResponse,
}

/// The caller's next action after [`Listing::add`].
#[derive(Debug)]
pub enum Next {
    /// Add the next key.
    Key,
    /// The key is in a folder. Pass the number of keys in the first span, which is that folder, to [`Listing::count`].
    /// Continue with the second span, which is `None` if the folder reaches to the end of the current span.
    Folder(Span, Option<Span>),
    /// Stop, because the page is full.
    Full,
}

impl Listing {
    /// Starts an empty page.
    pub fn new(request: &ListKeysRequest) -> Listing {
        Listing {
            prefix_bytes: request.prefix.len(),
            depth: request.depth.max(1) as usize,
            max_entries: page_limit(request.limit),
            name_bytes: 0,
            page: ListKeysResponse::default(),
        }
    }

    /// Adds a key of `span`, or the folder that contains it.
    pub fn add(&mut self, span: &Span, key: &[u8], size_bytes: usize, mod_revision: i64) -> Next {
        let mut slashes = (self.prefix_bytes..key.len()).filter(|&at| key[at] == b'/');
        let slash = slashes.nth(self.depth - 1);
        let name = Bytes::copy_from_slice(slash.map_or(key, |at| &key[..=at]));

        // A folder may be on the page already, because it continues in the next span if the caller may read only parts
        // of it.
        let entries = &mut self.page.entries;
        if entries.last().is_none_or(|last| last.name != name) {
            if entries.len() >= self.max_entries || self.name_bytes >= MAX_PAGE_BYTES {
                self.page.cursor = name;
                return Next::Full;
            }
            self.name_bytes += name.len();
            let mut entry = KeyEntry {
                name: name.clone(),
                ..KeyEntry::default()
            };
            if slash.is_none() {
                entry.size_bytes = size_bytes as u64;
                entry.mod_revision = mod_revision;
            }
            entries.push(entry);
        }

        if slash.is_none() {
            return Next::Key;
        }
        let (inside, rest) = span.split_at_folder(&name);
        Next::Folder(inside, rest)
    }

    /// Adds a number of keys to the folder that was added last.
    pub fn count(&mut self, keys: u64) {
        if let Some(folder) = self.page.entries.last_mut() {
            folder.key_count += keys;
        }
    }
}
