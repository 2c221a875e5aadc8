//! Hints for a user who has named a key, a prefix or a field that does not exist, such as "did you mean …?".
//!
//! A hint follows the command's own message on standard error, and never changes its result. The hints use only
//! listings of keys, which omit what the caller may not read and so cause no denials. With `--json` there are no hints,
//! as programs parse that stream.

mod wording;

use std::ffi::OsStr;
use std::path::Path;
use std::process::ExitCode;

use cfgstore_client::browse::{ListKeysRequest, Suggestions};
use cfgstore_client::documents::Value;
use cfgstore_client::paths::path;
use cfgstore_client::{Client, Error, ErrorKind};
use cfgstore_common::closest_spelling;

use self::wording::Hint;
use crate::failure::Failure;
use crate::output::Output;
use crate::stderr;

/// The most names that one listing of a folder fetches.
const MAX_NAMES_PER_LISTING: u32 = 1_024;
/// The most fields of a JSON object that a hint lists.
const MAX_SHOWN_MEMBERS: usize = 10;

/// Reports a failure that is due to a missing key, with hints. `prefix_advice` says what to do if it is a prefix.
pub async fn report_missing_key(
    client: &Client,
    failure: Failure,
    key: &str,
    prefix_advice: &str,
    output: &Output,
) -> ExitCode {
    let code = failure.report(output.is_json());
    if !output.is_json() {
        suggest_for_missing_key(client, key, prefix_advice).await;
    }
    code
}

/// Reports that no key has a prefix, with hints.
pub async fn report_empty_prefix(client: &Client, prefix: &str, output: &Output) -> ExitCode {
    let error = Error::new(ErrorKind::NotFound, format!("no key begins with {prefix:?}"));
    let code = Failure::from(error).report(output.is_json());
    if !output.is_json() {
        suggest_for_empty_prefix(client, prefix).await;
    }
    code
}

/// Prints what a missing key may have been meant to be. `prefix_advice` says what to do if it is a prefix.
pub async fn suggest_for_missing_key(client: &Client, key: &str, prefix_advice: &str) {
    let mut search = similar_name_search(client);
    let folder = as_folder(key);
    within_timeout(client, async {
        if search.has_keys(&folder).await {
            print_hint(Hint::IsFolder {
                folder: &folder,
                advice: prefix_advice,
            });
        } else if let Some(meant) = search.similar(key).await.filter(|meant| meant != key) {
            if meant.ends_with('/') {
                print_hint(Hint::IsFolder {
                    folder: &meant,
                    advice: prefix_advice,
                });
            } else {
                stderr::hint(&format!("did you mean {meant:?}?"));
            }
        } else if key.ends_with('/') {
            print_hint(Hint::EmptyFolder {
                advice: prefix_advice,
            });
        }
    })
    .await;
}

/// Prints what a prefix without keys may have been meant to be.
pub async fn suggest_for_empty_prefix(client: &Client, prefix: &str) {
    if let Some(suggestion) = find_similar_name(client, prefix).await {
        stderr::hint(&suggestion);
    }
}

/// Warns of a valid key or prefix that selects nothing, if a similar one exists.
pub async fn warn_if_unmatched(client: &Client, name: &str, output: &mut Output) {
    if !output.is_json()
        && let Some(suggestion) = find_similar_name(client, name).await
    {
        output.warn(&format!("warning: no key matches {name:?}"));
        stderr::hint(&suggestion);
    }
}

/// Returns a hint that names a similar key or folder.
pub async fn find_similar_name(client: &Client, name: &str) -> Option<String> {
    let meant = within_timeout(client, similar_name_search(client).similar(name)).await??;
    (meant != name).then(|| format!("did you mean {meant:?}?"))
}

/// Prints a hint if the new key of `cp` or `mv` is named like a folder that has keys.
pub async fn point_out_same_named_folder(client: &Client, folder: &str) {
    within_timeout(client, async {
        if similar_name_search(client).has_keys(folder).await {
            print_hint(Hint::KeyBesideFolder { folder });
        }
    })
    .await;
}

/// Prints a hint if a watched name is no key but a prefix. A key that merely does not exist yet gets none, because the
/// user may be waiting for it.
pub async fn suggest_prefix_watch(client: &Client, key: &str) {
    let mut search = similar_name_search(client);
    let folder = as_folder(key);
    within_timeout(client, async {
        // There is nothing to say if the listing fails, or if the key exists.
        let Some(first_name) = search.first(key).await else {
            return;
        };
        if first_name.as_deref() == Some(key) {
            return;
        }

        if search.has_keys(&folder).await {
            print_hint(Hint::IsFolder {
                folder: &folder,
                advice: "add --prefix to watch them",
            });
        } else if key.ends_with('/') {
            print_hint(Hint::WatchLacksPrefix);
        }
    })
    .await;
}

/// Prints the first segment of a path that the document of `key` lacks. The hint names members, but shows no value.
pub fn explain_missing_path(key: &str, document: &[u8], path: &[u8]) {
    let Ok(document) = Value::of_stored(document) else {
        return;
    };
    let mut reached = key.to_owned();
    let mut value = &document;
    for segment in path::segments(path) {
        let name = String::from_utf8_lossy(&segment);
        value = match value {
            Value::Object(members) => match members.iter().find(|(member, _)| *member == name) {
                Some((_, member)) => member,
                None => {
                    return print_hint(Hint::MissingField {
                        parent: &reached,
                        name: &name,
                        suggestion: &suggest_member(&name, members),
                    });
                }
            },
            Value::Array(items) => match path::index(&segment).and_then(|index| items.get(index)) {
                Some(item) => item,
                None => {
                    return print_hint(Hint::IndexOutOfRange {
                        path: &reached,
                        len: items.len(),
                    });
                }
            },
            _ => {
                return print_hint(Hint::IsScalar { path: &reached });
            }
        };
        reached.extend([".", &name]);
    }
}

/// Names the member that is closest to a missing one, or else lists the members.
fn suggest_member(name: &str, members: &[(String, Value)]) -> String {
    let names = || members.iter().map(|(name, _)| name.as_str());
    if let Some(meant) = closest_spelling(name, names()) {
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

/// Prints a hint if a literal value is the name of a file, because the user has probably forgotten the `@`.
pub fn suggest_at_sign_for_file(argument: &OsStr) {
    let text = argument.to_string_lossy();
    let is_literal = text != "-" && !text.starts_with('@');
    if is_literal
        && serde_json::from_str::<serde::de::IgnoredAny>(&text).is_err()
        && Path::new(argument).is_file()
    {
        print_hint(Hint::ValueIsFileName { text: &text });
    }
}

/// Gives up the search for hints after one `--timeout`.
async fn within_timeout<T>(client: &Client, hints: impl Future<Output = T>) -> Option<T> {
    tokio::time::timeout(client.options().call_timeout, hints)
        .await
        .ok()
}

/// Returns a search for similar names, which lists the store one folder at a time.
fn similar_name_search(client: &Client) -> Suggestions<impl AsyncFnMut(&str, u32) -> Option<Vec<String>>> {
    Suggestions::new(MAX_NAMES_PER_LISTING, async move |prefix: &str, limit| {
        let request = ListKeysRequest {
            prefix: prefix.to_owned().into(),
            limit,
            ..ListKeysRequest::default()
        };
        let with_sizes = false;
        let page = client.list_keys(&request, with_sizes).await.ok()?;
        let names = page
            .entries
            .iter()
            .map(|entry| String::from_utf8_lossy(&entry.name));
        Some(names.map(String::from).collect())
    })
}

/// Returns the name with a slash at its end.
pub fn as_folder(name: &str) -> String {
    format!("{}/", name.strip_suffix('/').unwrap_or(name))
}

fn print_hint(hint: Hint<'_>) {
    stderr::hint(&hint.to_string());
}
