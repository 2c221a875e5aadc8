//! Shell completion of keys. It asks the store for the keys and folders that continue the word at the cursor.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;

use bytes::Bytes;
use cfgstore_client::Client;
use cfgstore_client::browse::ListKeysRequest;
use clap_complete::engine::CompletionCandidate;

use super::store;

/// Returns one level of names, or nothing if the store that `words` select does not respond in time.
pub fn complete(words: &[String], typed: &OsStr) -> Vec<CompletionCandidate> {
    let request = ListKeysRequest {
        prefix: Bytes::copy_from_slice(typed.as_bytes()),
        ..ListKeysRequest::default()
    };
    let with_sizes = false;
    let list = async move |client: &Client| client.list_keys(&request, with_sizes).await;
    let Some(page) = store::call_with_timeout(words, list) else {
        return Vec::new();
    };
    let names = page.entries.iter().map(|entry| OsStr::from_bytes(&entry.name));
    // A shell inserts the common beginning of all candidates, which may be wrong if they are only the first page. So if
    // there are more pages, the typed word is added as a candidate, which keeps the shell from extending it.
    let unchanged = (!page.cursor.is_empty()).then_some(typed);
    names.chain(unchanged).map(CompletionCandidate::new).collect()
}
