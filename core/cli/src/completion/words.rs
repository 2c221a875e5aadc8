//! Splits an unfinished command line as a shell does, and quotes text that continues it. Nothing is executed.

use std::iter::Peekable;
use std::str::Chars;

/// A command line up to the cursor, with the state of its quoting there.
#[derive(Debug, Default)]
pub struct CommandLine {
    /// The words without their quoting. The last one is unfinished, and may be empty.
    pub words: Vec<String>,
    /// Whether the last word has a `$` or a backtick, so that the shell may replace a part of it.
    pub has_expansion: bool,
    /// The quotation mark that is still open at the cursor.
    open_quote: Option<char>,
    ends_with_backslash: bool,
}

impl CommandLine {
    pub fn split(text: &str) -> CommandLine {
        let mut line = CommandLine::default();
        // This is `None` between two words.
        let mut word: Option<String> = None;
        let mut characters = text.chars().peekable();
        while let Some(character) = characters.next() {
            if line.open_quote.is_none() && character.is_ascii_whitespace() {
                line.words.extend(word.take());
                line.has_expansion = false;
                continue;
            }

            let word = word.get_or_insert_default();
            match (character, line.open_quote) {
                (_, Some(quote)) if character == quote => line.open_quote = None,
                (_, Some('\'')) => word.push(character),
                ('\'' | '"', None) => line.open_quote = Some(character),
                // Within double quotes, a backslash escapes only a few characters, and otherwise stands for itself.
                ('\\', quote) => match characters.next() {
                    None => line.ends_with_backslash = true,
                    Some('\n') => {}
                    Some(next) if quote.is_none() || "\"\\$`".contains(next) => word.push(next),
                    Some(next) => word.extend(['\\', next]),
                },
                ('$' | '`', _) => {
                    line.has_expansion = true;
                    word.push_str(&read_variable_value(&mut characters).unwrap_or_else(|| character.into()));
                }
                _ => word.push(character),
            }
        }
        line.words.push(word.unwrap_or_default());
        line
    }

    /// Returns the replacement that bash inserts: `end`, which is the typed end of this line, followed by `text`,
    /// escaped to suit the quoting at the cursor. Returns `None` if an open quotation cannot hold the text.
    pub fn append_escaped(&self, end: &str, text: &str) -> Option<String> {
        let mut result = if self.ends_with_backslash {
            end.strip_suffix('\\')?.to_owned()
        } else {
            end.to_owned()
        };
        for character in text.chars() {
            let is_plain =
                !character.is_ascii() || character.is_alphanumeric() || "/._-+,%@".contains(character);
            match self.open_quote {
                Some('\'') if character == '\'' => return None,
                Some('"') if "\"\\$`!".contains(character) => return None,
                None if !is_plain => result.push('\\'),
                _ => {}
            }
            result.push(character);
        }
        Some(result)
    }
}

/// Reads `NAME` or `{NAME}`, and returns the value of that environment variable, as for `--data-dir $HOME/store`.
fn read_variable_value(characters: &mut Peekable<Chars<'_>>) -> Option<String> {
    let has_braces = characters.next_if_eq(&'{').is_some();
    let is_in_name = |character: &char| character.is_ascii_alphanumeric() || *character == '_';
    let name: String = std::iter::from_fn(|| characters.next_if(is_in_name)).collect();
    if has_braces {
        characters.next_if_eq(&'}')?;
    }
    std::env::var(name).ok()
}
