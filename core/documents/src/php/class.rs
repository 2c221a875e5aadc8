//! Reads a PHP file that is one class whose properties are the settings, such as Joomla's `configuration.php`.
//!
//! For example, `class JConfig { public $host = 'db'; private $x = 1; }` gives `{"host": "db"}`.

use super::datum::{PhpArray, PhpValue};
use super::{Parser, is_one_of, is_whitespace, is_word_char};
use crate::error::{Mistake, MistakeKind, ParseError};

/// The words before a property's name, such as `public static ?int`.
#[derive(Clone, Copy)]
struct Modifiers<'a>(&'a str);

impl Modifiers<'_> {
    /// Returns whether any modifier is in `wanted`, a list with spaces such as `"private protected"`.
    fn has_one_of(self, wanted: &str) -> bool {
        self.0
            .split(|c| !is_word_char(c))
            .any(|word| is_one_of(word, wanted))
    }

    fn is_untyped(self) -> bool {
        self.0
            .split_whitespace()
            .all(|word| is_one_of(word, "public var static"))
    }
}

impl Parser<'_> {
    /// Parses a class into the result of `get_class_vars()`: the public properties that have a value.
    pub(super) fn parse_class(&mut self) -> Result<PhpValue, ParseError> {
        self.eat("final")?;
        self.expect("class")?;
        let name = self.parse_name()?;
        self.parse_class_body()
            .map_err(|error| self.replace_remedy_for_class(error, name))
    }

    /// Replaces the remedy in an error about code that needs execution. The usual remedy is a command that converts the
    /// file's variables to JSON, which would find no settings in a class.
    fn replace_remedy_for_class(&self, error: ParseError, class: &str) -> ParseError {
        if error.kind != MistakeKind::NeedsExecution {
            return error;
        }
        let guard = self.guard_definition();
        let remedy = format!(
            "convert the file with `php -r '{guard}require \"FILE\"; echo json_encode(new {});'`, \
             after requiring the classes that it needs",
            self.names.in_namespace(class)
        );
        ParseError::new(error.line, Mistake::needs_execution(error.cause(), &remedy)).at_column(error.column)
    }

    /// Parses the body of the class, with its braces.
    fn parse_class_body(&mut self) -> Result<PhpValue, ParseError> {
        if !self.eat("{")? {
            return Err(self.needs_execution_error(self.scanner.offset(), "a class with a parent"));
        }

        let mut properties = Box::<PhpArray>::default();
        while !self.eat("}")? {
            self.parse_property_declaration(&mut properties)?;
        }

        if properties.array.items().is_empty() {
            return Err(self
                .scanner
                .error("the file has no value: its class has no public property"));
        }
        Ok(PhpValue::Array(properties))
    }

    /// Parses one statement such as `public $a = 1, $b = 2;`, and adds its properties if they are public.
    fn parse_property_declaration(&mut self, properties: &mut PhpArray) -> Result<(), ParseError> {
        let start = self.scanner.offset();
        let words = self
            .scanner
            .take_while(|c| is_word_char(c) || is_whitespace(c) || "?|".contains(c));
        let modifiers = Modifiers(words);
        if modifiers.has_one_of("function const use") {
            return Err(self.needs_execution_error(start, "a class with more than properties"));
        }

        let is_untyped = modifiers.is_untyped();
        loop {
            self.expect("$")?;
            let name = self.parse_variable_name()?;
            if let Some(value) = self.parse_initial_value(modifiers, is_untyped)?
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
    fn parse_initial_value(
        &mut self,
        modifiers: Modifiers,
        is_untyped: bool,
    ) -> Result<Option<PhpValue>, ParseError> {
        if !self.eat("=")? {
            return Ok(is_untyped.then_some(PhpValue::Null));
        }
        Ok(Some(match self.parse_expression()? {
            // PHP converts the integer in `public float $a = 1;` to 1.0, but not in `public int|float $a = 1;`.
            PhpValue::Int(number) if modifiers.has_one_of("float") && !modifiers.has_one_of("int") => {
                PhpValue::Float(number as f64, None)
            }
            value => value,
        }))
    }
}
