//! Hints after a near miss.
//!
//! A hint follows the command's own message on standard error, and never changes its result. It rests on listings,
//! which omit what the caller may not read and so cause no denials. With `--json` there are none, as programs parse
//! that stream.

use std::ffi::OsStr;
use std::path::Path;
use std::process::ExitCode;

use cfgstore_client::browse::ListKeysRequest;
use cfgstore_client::documents::Value;
use cfgstore_client::paths::path;
use cfgstore_client::{Client, Error, ErrorKind};

use crate::failure::Failure;
use crate::output::Output;
use crate::stderr::hint;
use crate::value::quoted;

/// The hints of one command take at most this many reads of this many names, within one `--timeout`.
pub const MAX_READS: usize = 16;
const PAGE_NAMES: u32 = 1_024;
/// Comparing two names takes quadratic time.
const MAX_NAME_BYTES: usize = 128;
const MAX_SHOWN_MEMBERS: usize = 10;

/// Reports a failure that is due to a missing key, with hints. `for_prefix` says what to do if it is a prefix.
pub async fn report(
    client: &Client,
    failure: Failure,
    key: &str,
    for_prefix: &str,
    output: &Output,
) -> ExitCode {
    let code = failure.report(output.is_json());
    if !output.is_json() {
        about_key(client, key, for_prefix).await;
    }
    code
}

/// Reports that no key has a prefix, with hints.
pub async fn report_empty(client: &Client, prefix: &str, output: &Output) -> ExitCode {
    let error = Error::new(ErrorKind::NotFound, format!("no key begins with {prefix:?}"));
    let code = Failure::from(error).report(output.is_json());
    if !output.is_json() {
        about_prefix(client, prefix).await;
    }
    code
}

/// Prints what a missing key may have been meant to be.
pub async fn about_key(client: &Client, key: &str, for_prefix: &str) {
    let mut search = Search::new(client);
    bounded(client, async {
        if search.is_prefix(key, for_prefix).await {
            return;
        }
        if let Some(meant) = search.similar(key, false).await {
            hint(&format!("did you mean {meant:?}?"));
        } else if key.ends_with('/') {
            hint(&format!(
                "a name that ends in a slash is usually a prefix, but no key was found below it; {for_prefix}"
            ));
        }
    })
    .await;
}

/// Prints what a prefix without keys may have been meant to be.
pub async fn about_prefix(client: &Client, prefix: &str) {
    bounded(client, async {
        if let Some(meant) = Search::new(client).similar(prefix, true).await {
            hint(&format!("did you mean {meant:?}?"));
        }
    })
    .await;
}

/// Prints a hint if the new key of `cp` or `mv` is named like a folder that has keys.
pub async fn about_folder(client: &Client, folder: &str) {
    bounded(client, async {
        if Search::new(client).exists(folder, true).await {
            hint(&format!(
                "the new key stands beside the folder {folder:?}; a target that ends in / goes into it"
            ));
        }
    })
    .await;
}

/// Prints a hint if a watched name is no key but a prefix. A key that is still to come is no mistake.
pub async fn about_watched(client: &Client, key: &str) {
    let mut search = Search::new(client);
    bounded(client, async {
        if search.names(key, 1).await.is_some_and(|found| found != [key])
            && !search.is_prefix(key, "add --prefix to watch them").await
            && key.ends_with('/')
        {
            hint("this watches one key; add --prefix to watch the keys below it");
        }
    })
    .await;
}

/// Prints where a path leaves the document of `key`. It names members, but shows no value.
pub fn about_path(key: &str, document: &[u8], path: &[u8]) {
    let Ok(document) = Value::of_stored(document) else {
        return;
    };
    let (mut place, mut value) = (key.to_owned(), &document);
    for segment in path::segments(path) {
        let name = String::from_utf8_lossy(&segment);
        value = match value {
            Value::Object(members) => match members.iter().find(|(member, _)| *member == name) {
                Some((_, member)) => member,
                None => {
                    return hint(&format!(
                        "{place:?} has no member {name:?}; {}",
                        instead(&name, members)
                    ));
                }
            },
            Value::Array(items) => match path::index(&segment).and_then(|index| items.get(index)) {
                Some(item) => item,
                None => {
                    return hint(&format!(
                        "{place:?} is a list of {} items, numbered from 0",
                        items.len()
                    ));
                }
            },
            _ => return hint(&format!("{place:?} exists, but is neither an object nor a list")),
        };
        place.extend([".", &name]);
    }
}

fn instead(name: &str, members: &[(String, Value)]) -> String {
    let names = || members.iter().map(|(name, _)| name.as_str());
    if let Some(meant) = closest(name, names()) {
        return format!("did you mean {meant:?}?");
    }
    let shown: Vec<String> = names()
        .take(MAX_SHOWN_MEMBERS)
        .map(|name| format!("\"{name:.60}\""))
        .collect();
    match members.len() - shown.len() {
        _ if members.is_empty() => "it is empty".to_owned(),
        0 => format!("it has {}", shown.join(", ")),
        more => format!("it has {} and {more} more", shown.join(", ")),
    }
}

/// Prints a hint if a value that was stored as it is names a file.
pub fn about_value(argument: &OsStr) {
    let text = argument.to_string_lossy();
    let is_literal = text != "-" && !text.starts_with('@');
    if is_literal
        && serde_json::from_str::<serde::de::IgnoredAny>(&text).is_err()
        && Path::new(argument).is_file()
    {
        hint(&format!(
            "the value is the name of a file; to store the file's content, write @{text}"
        ));
    }
}

async fn bounded(client: &Client, hints: impl Future<Output = ()>) {
    let _ = tokio::time::timeout(client.options().call_timeout, hints).await;
}

/// Returns the most similar name that differs only by case or by a slip of the hand.
fn closest<'a>(name: &str, others: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let lower = name.to_lowercase();
    let tolerance = match lower.chars().count() {
        0..3 => 0,
        3..8 => 1,
        _ => 2,
    };
    others
        .filter(|other| *other != name && other.len().max(name.len()) <= MAX_NAME_BYTES)
        .map(|other| (strsim::osa_distance(&lower, &other.to_lowercase()), other))
        .filter(|(distance, _)| *distance <= tolerance)
        .min()
        .map(|(_, other)| other)
}

struct Search<'a> {
    client: &'a Client,
    reads_left: usize,
}

impl Search<'_> {
    fn new(client: &Client) -> Search<'_> {
        Search {
            client,
            reads_left: MAX_READS,
        }
    }

    /// Returns the first keys and folders with a prefix, or `None` if the read fails or no reads are left.
    async fn names(&mut self, prefix: &str, limit: u32) -> Option<Vec<String>> {
        self.reads_left = self.reads_left.checked_sub(1)?;
        let request = ListKeysRequest {
            prefix: prefix.to_owned().into(),
            limit,
            ..ListKeysRequest::default()
        };
        let Ok(page) = self.client.list_keys(&request, false).await else {
            self.reads_left = 0;
            return None;
        };
        let names = page
            .entries
            .iter()
            .map(|entry| String::from_utf8_lossy(&entry.name));
        Some(names.map(String::from).collect())
    }

    /// Prints a hint if there are keys below a name.
    async fn is_prefix(&mut self, key: &str, advice: &str) -> bool {
        let prefix = format!("{}/", key.strip_suffix('/').unwrap_or(key));
        let has_keys = self.exists(&prefix, true).await;
        if has_keys {
            hint(&format!(
                "there are keys below {prefix:?}, which `cfgctl ls {}` lists; {advice}",
                quoted(&prefix)
            ));
        }
        has_keys
    }

    /// Returns whether a name is a key or a prefix of the kind that the user has asked for.
    async fn exists(&mut self, name: &str, is_prefix: bool) -> bool {
        let first = self.names(name, 1).await.and_then(|mut names| names.pop());
        first.is_some_and(|first| is_prefix || first == name)
    }

    /// Returns an existing name that differs in a slash at either end, in case, or in one of its parts.
    async fn similar(&mut self, name: &str, is_prefix: bool) -> Option<String> {
        let other_start = name
            .strip_prefix('/')
            .map_or_else(|| format!("/{name}"), str::to_owned);
        let other_end = name.strip_suffix('/').filter(|_| !is_prefix).unwrap_or(name);
        for guess in [
            other_start,
            other_end.to_owned(),
            name.replace("//", "/"),
            name.to_lowercase(),
        ] {
            if guess != name && !guess.is_empty() && self.exists(&guess, is_prefix).await {
                return Some(guess);
            }
        }
        // The wrong part is the one after the longest start that has keys.
        let starts = name.rmatch_indices('/').map(|(at, _)| at + 1).chain([0]);
        for (parent, rest) in starts
            .map(|at| name.split_at(at))
            .filter(|(_, rest)| !rest.is_empty())
        {
            let (part, tail) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            let children = self.children(parent, part).await?;
            if children.is_empty() {
                continue;
            }
            let children = || children.iter().map(String::as_str);
            if let Some(meant) = closest(part, children()) {
                let guess = format!("{parent}{meant}{tail}");
                return self.exists(&guess, is_prefix).await.then_some(guess);
            }
            // The name may be a path into a misspelt key.
            let (document, _) = part.split_once('.').filter(|_| tail.is_empty())?;
            let guess = format!("{parent}{}", closest(document, children())?);
            let path = &part[document.len()..];
            return self.exists(&guess, false).await.then(|| guess + path);
        }
        None
    }

    /// Returns the parts that follow `parent` in keys. Of very many, it returns the first, and those around `near`.
    async fn children(&mut self, parent: &str, near: &str) -> Option<Vec<String>> {
        let mut names = self.names(parent, PAGE_NAMES).await?;
        if names.len() == PAGE_NAMES as usize {
            let start: String = near
                .chars()
                .take(near.chars().count().saturating_sub(2))
                .collect();
            names.extend(self.names(&format!("{parent}{start}"), PAGE_NAMES).await?);
        }
        let rests = names.iter().filter_map(|name| name.strip_prefix(parent));
        Some(rests.map(|rest| rest.trim_end_matches('/').to_owned()).collect())
    }
}
