//! Reads the entries for `cfgctl ls` and `cfgctl tree`, and formats them for `ls`.
//!
//! The store has no directories. A folder is a prefix that ends in a slash, and the server lists it as one entry.

use bytes::Bytes;
use cfgstore_client::browse::{KeyEntry, ListKeysRequest};
use cfgstore_client::{Client, Error, ErrorKind, cause};
use serde_json::{Value, json};

use super::{escape_key, format_key_count, key_to_json};
use crate::failure::Failure;
use crate::output::{Output, human_bytes};
use crate::steps::hints;

/// The content of a folder.
pub struct FolderListing {
    /// The folder's name with its last slash. It is empty for the top level.
    pub folder: Bytes,
    /// The entries, sorted by name. An entry is a subfolder if its `key_count` is above 0, and otherwise a key. The
    /// listing of `/shop` begins with the key `/shop` itself, if that exists besides the folder `/shop/`.
    pub entries: Vec<KeyEntry>,
}

impl FolderListing {
    /// Prints the listing as JSON, or else as the text that `format` makes of it.
    pub fn print(
        &self,
        output: &mut Output,
        format: impl Fn(&FolderListing) -> Vec<String>,
    ) -> Result<(), Failure> {
        if output.is_json() {
            output.json(&json!({ "entries": Value::from_iter(self.entries.iter().map(entry_to_json)) }))?;
        } else if !self.entries.is_empty() {
            output.line(&format(self).join("\n"))?;
        }
        Ok(())
    }
}

/// Reads `depth` levels below a name that the user gave. Fails if the name is neither a key nor a folder.
pub async fn read_folder(
    client: &Client,
    name: &[u8],
    depth: u32,
    with_sizes: bool,
) -> Result<FolderListing, Failure> {
    if name.is_empty() {
        return read_top_level(client, depth, with_sizes).await;
    }

    let mut folder = Bytes::copy_from_slice(name);
    let mut entries = Vec::new();
    // A name without a last slash may be both a key and a folder.
    if !name.ends_with(b"/") {
        let first = read_first_entry(client, name, with_sizes).await?;
        entries.extend(first.filter(|entry| entry.name == name));
        folder = [name, b"/"].concat().into();
    }

    entries.extend(list_all_pages(client, &folder, depth, with_sizes).await?);
    if entries.is_empty() {
        return Err(not_found_with_suggestion(client, name).await);
    }
    Ok(FolderListing { folder, entries })
}

/// Reads the top level, which combines the content of `/` with the keys that do not begin with a slash. The keys
/// `/shop/db` and `motd` are listed as `/shop/` and `motd`. Otherwise most stores would show nothing but `/`.
async fn read_top_level(client: &Client, depth: u32, with_sizes: bool) -> Result<FolderListing, Failure> {
    let mut entries = list_all_pages(client, b"/", depth, with_sizes).await?;
    let others = list_all_pages(client, b"", depth, with_sizes).await?;
    entries.extend(others.into_iter().filter(|entry| !entry.name.starts_with(b"/")));
    entries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(FolderListing {
        folder: Bytes::new(),
        entries,
    })
}

/// Lists `depth` levels below a prefix, following the server's cursor to the last page.
async fn list_all_pages(
    client: &Client,
    prefix: &[u8],
    depth: u32,
    with_sizes: bool,
) -> Result<Vec<KeyEntry>, Failure> {
    let mut request = ListKeysRequest {
        prefix: Bytes::copy_from_slice(prefix),
        depth,
        ..ListKeysRequest::default()
    };
    let mut entries = Vec::new();
    loop {
        let page = client.list_keys(&request, with_sizes).await?;
        entries.extend(page.entries);
        if page.cursor.is_empty() {
            return Ok(entries);
        }

        // `read_top_level` reads the keys that begin with a slash separately, so the listing of the empty prefix jumps
        // over them. `0` is the byte that follows `/`.
        let skips_root = prefix.is_empty() && page.cursor.starts_with(b"/");
        request.cursor = if skips_root {
            Bytes::from_static(b"0")
        } else {
            page.cursor
        };
    }
}

async fn read_first_entry(
    client: &Client,
    prefix: &[u8],
    with_sizes: bool,
) -> Result<Option<KeyEntry>, Failure> {
    let request = ListKeysRequest {
        prefix: Bytes::copy_from_slice(prefix),
        limit: 1,
        ..ListKeysRequest::default()
    };
    Ok(client.list_keys(&request, with_sizes).await?.entries.pop())
}

/// Returns the failure for a name without keys. It suggests a longer or a similar name.
async fn not_found_with_suggestion(client: &Client, name: &[u8]) -> Failure {
    let failure = |message| Failure::from(Error::new(ErrorKind::NotFound, message));
    let message = cause!(
        "\"{}\" is not a key or a folder that you may read",
        escape_key(name)
    );

    // The user may have typed only the beginning of a name, or have added or omitted its first slash.
    let with_slash_toggled = name
        .strip_prefix(b"/")
        .map_or_else(|| [b"/", name].concat(), <[u8]>::to_vec);
    let with_sizes = false;
    for prefix in [name, &with_slash_toggled] {
        if let Ok(Some(entry)) = read_first_entry(client, prefix, with_sizes).await {
            let similar = if prefix.ends_with(b"/") {
                prefix
            } else {
                &entry.name
            };
            return failure(cause!("{message}").hint(format!("did you mean \"{}\"?", escape_key(similar))));
        }
    }

    match hints::find_similar_name(client, &String::from_utf8_lossy(name)).await {
        Some(suggestion) => failure(message).with_hint(suggestion),
        None => failure(message),
    }
}

/// Formats each entry for `ls`. With `long`, a key also shows its size and revision, and a folder its number of keys.
pub fn format_entries(entries: &[KeyEntry], long: bool) -> Vec<String> {
    let line = |entry: &KeyEntry| {
        let name = escape_key(&entry.name);
        if !long {
            return name;
        }
        let (size, revision) = match entry.key_count {
            0 => (
                human_bytes(entry.size_bytes),
                format!("rev {}", entry.mod_revision),
            ),
            count => (format_key_count(count), String::new()),
        };
        format!("{size:>12}  {revision:<12}  {name}")
    };
    entries.iter().map(line).collect()
}

fn entry_to_json(entry: &KeyEntry) -> Value {
    let mut json = key_to_json(&entry.name);
    json["folder"] = (entry.key_count > 0).into();
    if entry.key_count > 0 {
        json["count"] = entry.key_count.into();
    } else {
        json["size_bytes"] = entry.size_bytes.into();
        json["revision"] = entry.mod_revision.into();
    }
    json
}
