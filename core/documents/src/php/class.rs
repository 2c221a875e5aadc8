//! A file that is one class of settings, such as Joomla's `configuration.php`.

use super::datum::{Datum, Nested};
use super::{NO_CODE_IS_RUN, Parser, is_one_of, is_whitespace, is_word};
use crate::error::ParseError;

impl Parser<'_> {
    /// Parses a class into what `get_class_vars()` returns: the public properties that have a value.
    pub(super) fn class(&mut self) -> Result<Datum, ParseError> {
        self.eat("final")?;
        self.expect("class")?;
        let name = self.name()?;
        self.properties().map_err(|mut error| {
            if let Some((cause, _)) = error.message.split_once(NO_CODE_IS_RUN) {
                let guard = String::from_iter(self.guard.iter().map(|it| format!("define(\"{it}\", 1); ")));
                error.message = format!(
                    "{cause}{NO_CODE_IS_RUN}convert the file with `php -r '{guard}require \"FILE\"; echo json_encode(new {});'`, \
                     after requiring the classes that it needs",
                    self.names.in_namespace(name)
                );
            }
            error
        })
    }

    fn properties(&mut self) -> Result<Datum, ParseError> {
        if !self.eat("{")? {
            return Err(self.needs_execution(self.scanner.offset(), "a class with a parent"));
        }
        let mut all = Box::<Nested>::default();
        while !self.eat("}")? {
            let start = self.scanner.offset();
            let words = self
                .scanner
                .take_while(|c| is_word(c) || is_whitespace(c) || "?|".contains(c));
            let has = |wanted| words.split(|c| !is_word(c)).any(|it| is_one_of(it, wanted));
            if has("function const use") {
                return Err(self.needs_execution(start, "a class with more than properties"));
            }
            let is_untyped = words
                .split_whitespace()
                .all(|it| is_one_of(it, "public var static"));
            loop {
                self.expect("$")?;
                let name = self.variable_name()?;
                let value = match self.eat("=")?.then(|| self.expression()).transpose()? {
                    Some(Datum::Int(number)) if has("float") && !has("int") => {
                        Some(Datum::Float(number as f64, None))
                    }
                    value => value.or(is_untyped.then_some(Datum::Null)),
                };
                if let Some(value) = value.filter(|_| !has("private protected")) {
                    let depth = value.depth();
                    *self.located(start, all.place(Some(name.to_owned()), depth))? = value;
                }
                if !self.eat(",")? {
                    break;
                }
            }
            self.expect(";")?;
        }
        if all.array.items().is_empty() {
            return Err(self
                .scanner
                .error("the file has no value: its class has no public property"));
        }
        Ok(Datum::Array(all))
    }
}
