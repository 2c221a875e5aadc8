//! Reads the lines of one file, and ranks it among the others.

use cfgstore_client::environment::{MAX_ENVIRONMENT_BYTES, MAX_VARIABLES, precedence};
use cfgstore_documents::{Dialect, env_comments, env_entries};

use crate::{DUMP, Line, Reader, Reading};

/// Leaves room for comments and overridden lines.
pub const MAX_FILE_BYTES: usize = 4 * MAX_ENVIRONMENT_BYTES;
const MAX_FILE_LINES: usize = 2 * MAX_VARIABLES;
/// Begins a comment with the names of secrets, which commas separate.
const SECRETS_MARK: &str = "# cfgstore secrets: ";

/// Returns the lines with which an export names secrets. The empty one keeps them from describing a variable.
pub fn mark_secrets(names: &[String]) -> String {
    format!("{SECRETS_MARK}{}\n\n", names.join(","))
}

fn marked_secrets(bytes: &[u8]) -> Vec<String> {
    let decoded = cfgstore_common::text::decode_or_keep(bytes);
    let text = String::from_utf8_lossy(&decoded);
    let lists = text.lines().filter_map(|line| line.strip_prefix(SECRETS_MARK));
    let names = lists.flat_map(|list| list.split(','));
    names.map(|name| name.trim().to_owned()).collect()
}

/// Returns the rank of the file with this name. A higher one overrides a lower one.
pub fn precedence(file: &str) -> u32 {
    match file {
        ".env.dist" | ".env.example" => precedence::SAMPLE,
        ".env" => precedence::DOTENV,
        ".env.local" => precedence::LOCAL,
        DUMP => precedence::DUMP,
        _ if file.starts_with(".env.") && !file.ends_with(".local") => precedence::APP_ENV_FILE,
        _ => precedence::OTHER_FILE,
    }
}

impl Reading<'_> {
    /// Adds a file with the name `source`, however it was saved. The error does not name it, and quotes no value.
    pub fn add_file(&mut self, source: &str, bytes: &[u8]) -> Result<(), String> {
        let dialect = Reader::dialect(self.reader);
        let entries = env_entries(bytes, dialect).map_err(|error| {
            let accepts = |dialect| env_entries(bytes, dialect).is_ok();
            match self.reader.is_none() && (accepts(Dialect::Phpdotenv) || accepts(Dialect::Symfony)) {
                true => format!("{error}, or {}", self.choices.tool.reader_hint()),
                false => error.to_string(),
            }
        })?;
        if bytes.len() > MAX_FILE_BYTES || entries.len() > MAX_FILE_LINES {
            return Err(format!(
                "an environment has at most {MAX_VARIABLES} variables and {MAX_ENVIRONMENT_BYTES} bytes"
            ));
        }
        if self.choices.descriptions {
            let comments = env_comments(bytes, dialect).map_err(|error| error.to_string())?;
            self.comments.extend(comments);
        }
        self.marked_secrets.extend(marked_secrets(bytes));

        let has_defaults = source == ".env" && dialect == Dialect::Symfony;
        let precedence = if has_defaults {
            precedence::DEFAULTS
        } else {
            precedence(source)
        };
        self.lines.extend(entries.into_iter().map(|it| Line {
            name: it.name,
            pieces: it.pieces,
            source: source.to_owned(),
            precedence,
        }));
        Ok(())
    }
}
