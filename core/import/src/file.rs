//! Reads the lines of one file, and ranks it among the others.

use cfgstore_client::environment::{MAX_ENVIRONMENT_BYTES, MAX_VARIABLES};
use cfgstore_documents::{Dialect, env_entries};

use crate::{Line, Reader, Reading};

/// What `composer dump-env` writes.
pub const DUMP: &str = ".env.local.php";
/// The precedence of what outranks all files. The store keeps these numbers from one import to the next.
pub const ABOVE_FILES: u32 = 60;
/// Symfony's `.env` is committed, with values for development.
const DEFAULTS: u32 = 5;
/// Leaves room for comments and overridden lines.
pub const MAX_FILE_BYTES: usize = 4 * MAX_ENVIRONMENT_BYTES;
const MAX_FILE_LINES: usize = 2 * MAX_VARIABLES;

/// Returns the rank of the file with this name. A higher one overrides a lower one.
pub fn precedence(file: &str) -> u32 {
    match file {
        ".env.dist" | ".env.example" => 0,
        ".env" => 10,
        ".env.local" => 20,
        DUMP => 50,
        _ if file.starts_with(".env.") && !file.ends_with(".local") => 30,
        _ => 40,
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
        let has_defaults = source == ".env" && dialect == Dialect::Symfony;
        let precedence = if has_defaults {
            DEFAULTS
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
