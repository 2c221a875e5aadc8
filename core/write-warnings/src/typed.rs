//! Finds the mistakes that people make when they type or paste the value of a variable.
//!
//! These checks need the plaintext, and the other variables of the environment. So they are not part of
//! [`crate::check`], but are called wherever a value has not been encrypted yet.

use cfgstore_client::environment::{Stored, Text};
use cfgstore_client::environments::Variables;
use cfgstore_client::{Message, cause};
use cfgstore_common::closest_spelling;

/// A value that somebody has typed or pasted. No message quotes it.
pub struct EnteredVariable<'a> {
    /// The name of the variable.
    pub name: &'a str,
    /// Its new value.
    pub text: &'a str,
    /// The present variables of its environment.
    pub stored: &'a Variables,
}

impl EnteredVariable<'_> {
    /// Returns whether the text is meant to refer to other variables, as in `${DB_HOST}`. A generated password may
    /// contain `${` by chance, so a reference counts only if its target exists or is spelled like a variable.
    pub fn has_references(&self) -> bool {
        let is_meant = |target: &str| {
            self.stored.contains_key(target) || (target.len() > 3 && !target.contains(char::is_lowercase))
        };
        Text::parse(self.text).is_ok_and(|template| template.uses().any(is_meant))
    }

    /// Returns every mistake that the value shows, for its author and for its reviewer.
    pub fn warnings(&self) -> Vec<String> {
        let advice = [
            self.check_misspelt_name(),
            self.check_surrounding_space(),
            self.check_surrounding_quotes(),
            self.check_repeated_name(),
            self.check_invisible_characters(),
        ];
        let mut warnings = self.refusals();
        warnings.extend(advice.iter().flatten().map(ToString::to_string));
        warnings
    }

    /// Returns those warnings whose verdict is [`crate::Verdict::Refuse`].
    pub fn refusals(&self) -> Vec<String> {
        let url = self
            .check_broken_url()
            .map(|cause| cause.hint("choose another value, or percent-encode it"));
        let refusals = [self.check_emptied_secret(), url];
        refusals.iter().flatten().map(ToString::to_string).collect()
    }

    /// Reports that a secret loses its value.
    pub fn check_emptied_secret(&self) -> Option<Message> {
        let old = self.stored.get(self.name)?;
        if !self.text.is_empty() || !old.is_secret() || old.is_empty() {
            return None;
        }
        Some(cause!("this would empty the secret {}", self.name))
    }

    /// Reports a password that would break a URL which refers to it, as `a#b` breaks `mysql://app:${DB_PASSWORD}@db`.
    pub fn check_broken_url(&self) -> Option<Message> {
        if !self.text.contains(['#', '/', '?']) {
            return None;
        }

        let name = self.name;
        let has_as_password = |variable: &Stored| {
            let Stored::Plain(text) = variable else {
                return false;
            };
            let template = text.template();
            // This looks for `:${NAME}@`, as in `mysql://app:${NAME}@db`.
            template.contains("://") && template.contains(&format!(":${{{name}}}@"))
        };
        let (url, _) = self
            .stored
            .iter()
            .find(|(_, variable)| has_as_password(variable))?;
        Some(cause!("{url} has {name} in a URL, which a #, / or ? would break"))
    }

    /// Reports a new name that resembles an existing one.
    pub fn check_misspelt_name(&self) -> Option<Message> {
        let meant = closest_spelling(self.name, self.stored.keys().map(String::as_str))?;
        if meant == self.name {
            return None;
        }
        Some(cause!("this adds the variable {}", self.name).hint(format!("did you mean {meant}?")))
    }

    /// Reports quotes around the value. A `.env` file would drop them, but here they become a part of it.
    fn check_surrounding_quotes(&self) -> Option<Message> {
        let text = self.text.trim();
        let is_enclosed =
            |(open, close): (char, char)| text.strip_prefix(open).is_some_and(|rest| rest.ends_with(close));
        let is_quoted = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')]
            .into_iter()
            .any(is_enclosed);
        if !is_quoted {
            return None;
        }
        let cause = cause!("the quotes around the value of {} become a part of it", self.name);
        Some(cause.hint("if that is not meant, remove them"))
    }

    /// Reports a whole line of a `.env` file, a Compose file or a Dockerfile in place of its value.
    fn check_repeated_name(&self) -> Option<Message> {
        // The last word before the first `=` is the variable's own name, as in `export NAME=…` or `ENV NAME=…`.
        let (before, _) = self.text.split_once('=')?;
        let mut words = before.split(|letter: char| letter.is_whitespace() || "#\"'".contains(letter));
        if words.rfind(|word| !word.is_empty()) != Some(self.name) {
            return None;
        }
        let cause = cause!("the value of {0} begins with \"{0}=\"", self.name);
        Some(cause.hint("if that is not meant, remove it"))
    }

    /// Reports the characters without a width that chats and web pages add to copied text.
    fn check_invisible_characters(&self) -> Option<Message> {
        let has_invisible = self.text.contains([
            '\u{ad}', '\u{200b}', '\u{200e}', '\u{200f}', '\u{2060}', '\u{feff}',
        ]);
        if !has_invisible {
            return None;
        }
        let cause = cause!("the value of {} has an invisible character", self.name);
        Some(cause.hint("if that is not meant, type it again"))
    }

    /// Reports white space around one line, which pasting adds and a form does not show.
    fn check_surrounding_space(&self) -> Option<Message> {
        let trimmed = self.text.trim();
        if trimmed == self.text || trimmed.contains('\n') {
            return None;
        }
        let cause = cause!(
            "the value of {} begins or ends with a space or a line break",
            self.name
        );
        Some(cause.hint("if that is not meant, remove it"))
    }
}
