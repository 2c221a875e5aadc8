//! Tells an edit of a dotenv file by hand from a line that a change of the store has left behind.
//!
//! The link outranks both. But somebody expects the edit to be in use, so `cfgctl env status` must not pass over it.

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use cfgstore_client::Client;
use cfgstore_client::environment::Name;
use cfgstore_links::frameworks::symfony;
use cfgstore_links::{Link, dotenv};

use super::known::StoredValueHistory;
use crate::access::SiteReader;

/// Returns those of the `ignored` names in a dotenv file that somebody has edited: the store has never had the line's
/// value, and the file is younger than the link and the variable. It finds none if the history cannot be read.
pub async fn find_hand_edits(
    client: &Client,
    environment: &Name,
    link: &Link,
    file: &Path,
    ignored: &[String],
) -> Vec<String> {
    // Each deployment brings Symfony's defaults anew, and may compile them.
    let file_name = file.file_name().unwrap_or_default().to_string_lossy();
    let has_symfony = file.with_file_name(symfony::CONSOLE).exists();
    let is_deployed = has_symfony && (symfony::is_committed(&file_name) || file_name == symfony::DOTENV_DUMP);
    let edited_unix_ms = modified_unix_ms(file);
    if is_deployed || edited_unix_ms <= modified_unix_ms(&cfgstore_links::file::path()) {
        return Vec::new();
    }
    let Ok(history) = StoredValueHistory::read(client, environment, &[]).await else {
        return Vec::new();
    };

    let files = [PathBuf::from(file)];
    let lines = dotenv::read_last_assignments(&SiteReader::for_link(link), &files, &history.present);
    let is_edited = |name: &&String| {
        let value = lines.get(*name).and_then(|line| line.value.as_deref());
        let written_unix_ms = history.written_unix_ms.get(*name).copied().unwrap_or(0);
        edited_unix_ms > written_unix_ms && value.is_some_and(|value| !history.has_had(name, value))
    };
    ignored.iter().filter(is_edited).cloned().collect()
}

/// Returns 0 for a file that cannot be examined.
fn modified_unix_ms(file: &Path) -> u64 {
    let modified = file.metadata().and_then(|metadata| metadata.modified());
    let since_epoch = modified
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    since_epoch.map_or(0, |duration| duration.as_millis() as u64)
}
