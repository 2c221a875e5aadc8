//! Reads a PHP file that is one class whose properties are the settings, such as Joomla's `configuration.php`.
//!
//! For example, `class JConfig { public $host = 'db'; private $x = 1; }` gives `{"host": "db"}`.

use super::datum::{ArrayDatum, Datum};
use super::{NO_CODE_IS_RUN, Parser, is_one_of, is_whitespace, is_word};
use crate::error::ParseError;

/// The words before a property's name, such as `public static ?int`.
#[derive(Clone, Copy)]
struct Modifiers<'a>(&'a str);

impl Modifiers<'_> {
    /// Returns whether any modifier is in `wanted`, a list with spaces such as `"private protected"`.
    fn has_one_of(self, wanted: &str) -> bool {
        self.0.split(|c| !is_word(c)).any(|word| is_one_of(word, wanted))
    }

    fn is_untyped(self) -> bool {
        self.0
            .split_whitespace()
            .all(|word| is_one_of(word, "public var static"))
    }
}

impl Parser<'_> {
    /// Parses a class into the result of `get_class_vars()`: the public properties that have a value.
    pub(super) fn class(&mut self) -> Result<Datum, ParseError> {
        self.eat("final")?;
        self.expect("class")?;
        let name = self.name()?;
        self.properties()
            .map_err(|error| self.with_remedy_for_class(error, name))
    }

    /// Replaces the remedy in an error about code that needs execution. The usual remedy is a command that converts the
    /// file's variables to JSON, which would find no settings in a class.
    fn with_remedy_for_class(&self, mut error: ParseError, class: &str) -> ParseError {
        if let Some((cause, _)) = error.message.split_once(NO_CODE_IS_RUN) {
            let guard = self.guard_definition();
            error.message = format!(
                "{cause}{NO_CODE_IS_RUN}convert the file with `php -r '{guard}require \"FILE\"; echo json_encode(new {});'`, \
                 after requiring the classes that it needs",
                self.names.in_namespace(class)
            );
        }
        error
    }

    /// Parses the body of the class, with its braces.
    fn properties(&mut self) -> Result<Datum, ParseError> {
        if !self.eat("{")? {
            return Err(self.needs_execution(self.scanner.offset(), "a class with a parent"));
        }

        let mut properties = Box::<ArrayDatum>::default();
        while !self.eat("}")? {
            self.property_declaration(&mut properties)?;
        }

        if properties.array.items().is_empty() {
            return Err(self
                .scanner
                .error("the file has no value: its class has no public property"));
        }
        Ok(Datum::Array(properties))
    }

    /// Parses one statement such as `public $a = 1, $b = 2;`, and adds its properties if they are public.
    fn property_declaration(&mut self, properties: &mut ArrayDatum) -> Result<(), ParseError> {
        let start = self.scanner.offset();
        let words = self
            .scanner
            .take_while(|c| is_word(c) || is_whitespace(c) || "?|".contains(c));
        let modifiers = Modifiers(words);
        if modifiers.has_one_of("function const use") {
            return Err(self.needs_execution(start, "a class with more than properties"));
        }

        let is_untyped = modifiers.is_untyped();
        loop {
            self.expect("$")?;
            let name = self.variable_name()?;
            if let Some(value) = self.initial_value(modifiers, is_untyped)?
                && !modifiers.has_one_of("private protected")
            {
                let depth = value.depth();
                let slot = properties.slot_for(Some(name.to_owned()), depth);
                *self.or_error_at(start, slot)? = value;
            }
            if !self.eat(",")? {
                return self.expect(";");
            }
        }
    }

    /// Parses `= value`, if that follows. Without it, an untyped property is null, and a typed one has no value.
    fn initial_value(&mut self, modifiers: Modifiers, is_untyped: bool) -> Result<Option<Datum>, ParseError> {
        if !self.eat("=")? {
            return Ok(is_untyped.then_some(Datum::Null));
        }
        Ok(Some(match self.expression()? {
            // PHP converts the integer in `public float $a = 1;` to 1.0, but not in `public int|float $a = 1;`.
            Datum::Int(number) if modifiers.has_one_of("float") && !modifiers.has_one_of("int") => {
                Datum::Float(number as f64, None)
            }
            value => value,
        }))
    }
}
