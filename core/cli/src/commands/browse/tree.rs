//! Draws the entries of a folder as a tree, for `cfgctl tree`.
//!
//! The entries are sorted and have their full names. Throughout, `start` is the byte offset in these names at which the
//! level that is being drawn begins. For `/shop/db/host` and a `start` of 6, that level is `db/`.

use cfgstore_client::browse::KeyEntry;

use super::list::FolderListing;
use super::{escape_key, format_key_count};

pub fn format_tree(listing: &FolderListing) -> Vec<String> {
    let FolderListing { folder, entries } = listing;
    // A key may have the folder's name without the slash, and then sorts before the folder's content.
    let (same_name_keys, inside) = entries.split_at(entries.partition_point(|entry| entry.name < folder));
    let mut lines = Vec::from_iter(same_name_keys.iter().map(|key| escape_key(&key.name)));
    if folder.is_empty() {
        // The top level has no line from which branches could start.
        let start = 0;
        let branch = "";
        let indent = "";
        for child in children(inside, start) {
            draw_node(child, start, branch, indent, &mut lines);
        }
    } else if !inside.is_empty() {
        lines.push(escape_key(folder));
        draw_content(inside, folder.len(), "", &mut lines);
    }
    lines
}

/// Returns the name up to the end of the level that begins at `start`. A key's first slash ends no level.
fn name_up_to_level(entry: &KeyEntry, start: usize) -> &[u8] {
    let slash = (start.max(1)..entry.name.len()).find(|&at| entry.name[at] == b'/');
    slash.map_or(&entry.name, |at| &entry.name[..=at])
}

/// Groups sorted entries by their name in the level that begins at `start`.
fn children(entries: &[KeyEntry], start: usize) -> impl Iterator<Item = &[KeyEntry]> {
    entries.chunk_by(move |a, b| name_up_to_level(a, start) == name_up_to_level(b, start))
}

/// Draws the content of a folder, with a branch for each key or subfolder. `indent` precedes every line.
fn draw_content(entries: &[KeyEntry], start: usize, indent: &str, lines: &mut Vec<String>) {
    let mut children = children(entries, start).peekable();
    while let Some(child) = children.next() {
        let (branch, below) = match children.peek() {
            Some(_) => ("├── ", "│   "),
            None => ("└── ", "    "),
        };
        draw_node(
            child,
            start,
            &format!("{indent}{branch}"),
            &format!("{indent}{below}"),
            lines,
        );
    }
}

/// Draws a key, or a folder with its content. `branch` precedes its own line, and `indent` the lines of its content.
fn draw_node(entries: &[KeyEntry], start: usize, branch: &str, indent: &str, lines: &mut Vec<String>) {
    let name = name_up_to_level(&entries[0], start);
    let label = match &name[start..] {
        // The key is the name of its folder, with the slash.
        b"" => ".".to_owned(),
        label => escape_key(label),
    };
    match entries {
        // This folder is below the requested depth, so only the number of its keys is known.
        [only] if only.name == name && only.key_count > 0 => {
            lines.push(format!("{branch}{label} ({})", format_key_count(only.key_count)));
        }
        [only] if only.name == name => lines.push(format!("{branch}{label}")),
        _ => {
            lines.push(format!("{branch}{label}"));
            draw_content(entries, name.len(), indent, lines);
        }
    }
}
