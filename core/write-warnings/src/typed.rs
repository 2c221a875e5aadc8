//! The mistakes in a variable that show only in its plaintext, or beside the other variables.

use cfgstore_client::environment::{Stored, Text};
use cfgstore_client::environments::Variables;
use cfgstore_client::{Message, cause};
use cfgstore_common::closest;

/// A value that somebody has typed or pasted. No message quotes it.
pub struct Typed<'a> {
    /// The variable.
    pub name: &'a str,
    /// Its new value.
    pub text: &'a str,
    /// What the environment has now.
    pub stored: &'a Variables,
}

impl Typed<'_> {
    /// Returns whether the text is meant as a template. A generated password may contain `${` by chance.
    pub fn has_references(&self) -> bool {
        let is_meant = |target: &str| {
            self.stored.contains_key(target) || target.len() > 3 && !target.contains(char::is_lowercase)
        };
        Text::parse(self.text).is_ok_and(|it| it.uses().any(is_meant))
    }

    /// Returns every mistake that the value shows, for its author and for its reviewer.
    pub fn warnings(&self) -> Vec<String> {
        let url = self
            .broken_url()
            .map(|cause| cause.hint("choose another value, or percent-encode it"));
        let warnings = [
            self.misspelt_name(),
            self.emptied_secret(),
            self.stray_space(),
            self.stray_quotes(),
            self.stray_name(),
            self.invisible_character(),
            url,
        ];
        warnings.iter().flatten().map(ToString::to_string).collect()
    }

    /// Reports that a secret loses its value.
    pub fn emptied_secret(&self) -> Option<Message> {
        let old = self.stored.get(self.name).filter(|_| self.text.is_empty())?;
        (old.is_secret() && !old.is_empty()).then(|| cause!("this would empty the secret {}", self.name))
    }

    /// Reports a password that does not fit into a URL which refers to it.
    pub fn broken_url(&self) -> Option<Message> {
        let name = self.text.contains(['#', '/', '?']).then_some(self.name)?;
        let is_url =
            |template: String| template.contains("://") && template.contains(&format!(":${{{name}}}@"));
        let mut all = self.stored.iter();
        let (url, _) = all.find(|it| matches!(it.1, Stored::Plain(text) if is_url(text.template())))?;
        Some(cause!("{url} has {name} in a URL, which a #, / or ? would break"))
    }

    /// Reports a new name that resembles an existing one.
    pub fn misspelt_name(&self) -> Option<Message> {
        let meant =
            closest(self.name, self.stored.keys().map(String::as_str)).filter(|it| *it != self.name)?;
        Some(cause!("this adds the variable {}", self.name).hint(format!("did you mean {meant}?")))
    }

    /// Reports quotes around the value. A `.env` file would drop them, but here they become a part of it.
    fn stray_quotes(&self) -> Option<Message> {
        let text = self.text.trim();
        let is_enclosed =
            |(open, close): (char, char)| text.strip_prefix(open).is_some_and(|rest| rest.ends_with(close));
        let is_quoted = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')]
            .into_iter()
            .any(is_enclosed);
        is_quoted.then(|| {
            cause!("the quotes around the value of {} become a part of it", self.name)
                .hint("if that is not meant, remove them")
        })
    }

    /// Reports a whole line of a `.env` file, a Compose file or a Dockerfile in place of its value.
    fn stray_name(&self) -> Option<Message> {
        let (before, _) = self.text.split_once('=')?;
        let mut words = before.split(|letter: char| letter.is_whitespace() || "#\"'".contains(letter));
        if words.rfind(|word| !word.is_empty()) != Some(self.name) {
            return None;
        }
        let cause = cause!("the value of {0} begins with \"{0}=\"", self.name);
        Some(cause.hint("if that is not meant, remove it"))
    }

    /// Reports the characters without a width that chats and web pages add to copied text.
    fn invisible_character(&self) -> Option<Message> {
        let has_one = self.text.contains([
            '\u{ad}', '\u{200b}', '\u{200e}', '\u{200f}', '\u{2060}', '\u{feff}',
        ]);
        has_one.then(|| {
            cause!("the value of {} has an invisible character", self.name)
                .hint("if that is not meant, type it again")
        })
    }

    /// Reports white space around one line, which pasting adds and a form does not show.
    fn stray_space(&self) -> Option<Message> {
        let cause = cause!(
            "the value of {} begins or ends with a space or a line break",
            self.name
        );
        let trimmed = self.text.trim();
        (trimmed != self.text && !trimmed.contains('\n'))
            .then(|| cause.hint("if that is not meant, remove it"))
    }
}
