//! The part of `cfgctl doctor` that finds boolean flags with the state `DISABLED`.
//!
//! Such a flag looks off, but gives each caller its own default, which may be true. An upgrade leaves it alone, because
//! a live site may depend on that.

use cfgstore_client::{Client, Range, Result, shell_word};
use cfgstore_flags::{flag_name_in_key, is_disabled_boolean_flag};
use cfgstore_vocabulary::Topic;

use super::report::Report;

const KEYS_PER_PAGE: u32 = 10_000;
/// The search ends after this many pages of keys, or this many flags, so that doctor finishes in time.
const MAX_PAGES: usize = 20;
const MAX_FLAGS: usize = 2_000;

/// What a search has found.
#[derive(Default)]
struct Search {
    disabled_keys: Vec<String>,
    is_complete: bool,
}

/// Reports the disabled boolean flags of a store.
pub async fn examine_flags(client: &Client, report: &mut Report) {
    // Other checks report a store that does not answer. A user who may not list the store is no fault of the host.
    let Ok(search) = find_disabled_flags(client).await else {
        return;
    };

    if !search.disabled_keys.is_empty() {
        let message =
            "some boolean flags are stored as DISABLED, so they are on for code whose default is true";
        let remedy = "to make them false for every caller, turn them off again";
        let kill = |key| format!("cfgctl flag kill {}", shell_word(key));
        let finding = Topic::Store.warning("disabled_flags", message, remedy);
        report.add(finding.with_commands(search.disabled_keys.iter().map(kill).collect()));
    }
    if !search.is_complete {
        report.add(Topic::Store.unexamined(
            "flags_unexamined",
            "the store is too large to examine all its flags",
            "`cfgctl flag list PREFIX` says which flags give callers their default",
        ));
    }
}

async fn find_disabled_flags(client: &Client) -> Result<Search> {
    let mut search = Search::default();
    let mut examined_flags = 0;
    let mut range = Range::prefix("").keys_only().limit(KEYS_PER_PAGE);
    for _ in 0..MAX_PAGES {
        let page = client.range(&range).await?;
        let keys = page.kvs.iter().filter_map(|kv| str::from_utf8(&kv.key).ok());
        for key in keys.filter(|key| flag_name_in_key(key).is_some()) {
            if examined_flags == MAX_FLAGS {
                return Ok(search);
            }
            examined_flags += 1;
            // A flag that cannot be decrypted is skipped.
            if let Ok(Some(flag)) = client.get(key).await
                && is_disabled_boolean_flag(&flag.value)
            {
                search.disabled_keys.push(key.to_owned());
            }
        }
        match page.kvs.last() {
            Some(last) if page.more => range = range.after(&last.key),
            _ => {
                search.is_complete = true;
                break;
            }
        }
    }
    Ok(search)
}
