//! Adds one `.env` file to an import.
//!
//! An application may have several such files, of which some override others. Each line therefore gets a precedence
//! from its file's name. A file that `cfgctl env export` wrote also has a comment that says which variables were
//! secrets.

use cfgstore_client::environment::{MAX_ENVIRONMENT_BYTES, MAX_VARIABLES, precedence};
use cfgstore_documents::{Dialect, env_comments, env_entries};

use crate::{Assignment, DOTENV_DUMP, DotenvFiles, DotenvLibrary};

/// A file may be larger than an environment, because it also has comments and overridden lines.
pub const MAX_FILE_BYTES: usize = 4 * MAX_ENVIRONMENT_BYTES;
const MAX_FILE_LINES: usize = 2 * MAX_VARIABLES;
/// Begins a comment with the names of secrets, which commas separate.
const SECRETS_COMMENT_PREFIX: &str = "# cfgstore secrets: ";
const DELETIONS_COMMENT_PREFIX: &str = "# cfgstore deleted: ";

/// Returns the lines with which an export names secrets. An empty line follows the comment, so that it does not
/// become the description of the next variable.
pub fn secrets_comment(names: &[String]) -> String {
    format!("{SECRETS_COMMENT_PREFIX}{}\n\n", names.join(","))
}

/// Like [`secrets_comment`], for the variables that were deleted after a restored backup was taken.
pub fn deletions_comment(names: &[String]) -> String {
    format!("{DELETIONS_COMMENT_PREFIX}{}\n\n", names.join(","))
}

/// Returns the names in the comments that begin with `prefix`.
fn names_in_comments(text: &str, prefix: &str) -> Vec<String> {
    let lists = text.lines().filter_map(|line| line.strip_prefix(prefix));
    let names = lists.flat_map(|list| list.split(','));
    names.map(|name| name.trim().to_owned()).collect()
}

/// Returns the rank of the file with this name. A higher one overrides a lower one.
pub fn precedence(file: &str) -> u32 {
    match file {
        ".env.dist" | ".env.example" => precedence::SAMPLE,
        ".env" => precedence::DOTENV,
        ".env.local" => precedence::LOCAL,
        DOTENV_DUMP => precedence::DUMP,
        _ if file.starts_with(".env.") && !file.ends_with(".local") => precedence::APP_ENV_FILE,
        _ => precedence::OTHER_FILE,
    }
}

impl DotenvFiles<'_> {
    /// Adds the file that is named `source`, in whichever encoding it was saved. An error names neither the file nor
    /// a value.
    pub fn add_file(&mut self, source: &str, bytes: &[u8]) -> Result<(), String> {
        let dialect = DotenvLibrary::dialect(self.reader);
        let entries = env_entries(bytes, dialect).map_err(|error| {
            // If the user has named no library, and one of them accepts the file, the error suggests naming it.
            let accepts = |dialect| env_entries(bytes, dialect).is_ok();
            let needs_reader =
                self.reader.is_none() && (accepts(Dialect::Phpdotenv) || accepts(Dialect::Symfony));
            if needs_reader {
                format!("{error}, or {}", self.choices.tool.reader_hint())
            } else {
                error.to_string()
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
        let text = cfgstore_common::text::decode(bytes).map_err(|error| error.to_string())?;
        self.marked_secrets
            .extend(names_in_comments(&text, SECRETS_COMMENT_PREFIX));
        self.marked_deletions
            .extend(names_in_comments(&text, DELETIONS_COMMENT_PREFIX));

        // With Symfony, `.env` is committed, and has only the defaults for all machines.
        let has_defaults = source == ".env" && dialect == Dialect::Symfony;
        let precedence = if has_defaults {
            precedence::DEFAULTS
        } else {
            precedence(source)
        };
        self.lines.extend(entries.into_iter().map(|entry| Assignment {
            name: entry.name,
            pieces: entry.pieces,
            source: source.to_owned(),
            precedence,
        }));
        Ok(())
    }
}
