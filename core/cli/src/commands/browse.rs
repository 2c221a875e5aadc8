//! The commands that find keys: `ls`, `tree`, `search`, and `completion`, which prints a shell's script.
//!
//! The store has no directories. A folder is a prefix that ends in a slash.

mod list;
mod search;
mod tree;

use std::os::unix::ffi::OsStrExt;
use std::process::ExitCode;

use cfgstore_common::printable;
use serde_json::{Value, json};

use crate::arguments::{BrowseCommand, Connection};
use crate::clients::connect;
use crate::failure::Failure;
use crate::output::Output;
use crate::{completion, value};

pub async fn run(
    connection: &Connection,
    command: BrowseCommand,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    match command {
        BrowseCommand::Ls { prefix, long } => {
            let with_sizes = long || output.is_json();
            let depth = 1;
            let listing =
                list::read_folder(&connect(connection)?, prefix.as_bytes(), depth, with_sizes).await?;
            listing.print(output, |listing| list::format_entries(&listing.entries, long))?;
        }
        BrowseCommand::Tree { prefix, depth } => {
            let with_sizes = output.is_json();
            let listing =
                list::read_folder(&connect(connection)?, prefix.as_bytes(), depth, with_sizes).await?;
            listing.print(output, tree::format_tree)?;
        }
        BrowseCommand::Search(search) => return search::run(&connect(connection)?, search, output).await,
        BrowseCommand::Completion { shell } => output.line(completion::script(shell).trim_end())?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Formats a key, or a part of one, for a terminal. Bytes that are not text are escaped one by one, so that the
/// folders of a binary key stay visible.
fn escape_key(name: &[u8]) -> String {
    let mut text = String::new();
    for chunk in name.utf8_chunks() {
        text += &printable(chunk.valid());
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

/// Starts the JSON object for a key or a folder, with the members that `get --json` uses.
fn key_to_json(name: &[u8]) -> Value {
    match value::to_text(name) {
        (key, "text") => json!({ "key": key }),
        (key, encoding) => json!({ "key": key, "key_encoding": encoding }),
    }
}

fn format_key_count(count: u64) -> String {
    format!("{count} {}", if count == 1 { "key" } else { "keys" })
}
