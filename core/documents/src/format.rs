//! The supported file formats and their extensions.

use std::borrow::Cow;

use cfgstore_common::text;

use crate::budget::Budget;
use crate::error::{ParseError, PrintError};
use crate::php::partial::Omissions;
use crate::value::{MAX_DOCUMENT_BYTES, Value};
use crate::{
    emptied, env, env_print, ini, json, pasted, php, properties, toml, toml_print, yaml, yaml_print,
};

/// A file format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// JSON (RFC 8259).
    Json,
    /// YAML 1.2 with its core schema.
    Yaml,
    /// INI as PHP's `parse_ini_file` reads it with sections and `INI_SCANNER_TYPED`.
    Ini,
    /// `NAME=value` lines as phpdotenv and Symfony Dotenv read them; every value is a string.
    Env,
    /// A PHP file whose value needs no execution.
    Php,
    /// TOML 1.1. Dates and times are strings.
    Toml,
    /// Java's `.properties`, as `Properties.load(Reader)` reads them; every value is a string.
    Properties,
}

impl Format {
    /// Every format.
    pub const ALL: [Format; 7] = [
        Format::Json,
        Format::Yaml,
        Format::Ini,
        Format::Env,
        Format::Php,
        Format::Toml,
        Format::Properties,
    ];

    /// Returns the format of files with this extension (without the dot), in upper or lower case.
    pub fn of_extension(extension: &str) -> Option<Format> {
        match extension.to_ascii_lowercase().as_str() {
            "json" => Some(Format::Json),
            "yaml" | "yml" => Some(Format::Yaml),
            "ini" => Some(Format::Ini),
            "env" => Some(Format::Env),
            "php" => Some(Format::Php),
            "toml" => Some(Format::Toml),
            "properties" => Some(Format::Properties),
            _ => None,
        }
    }

    /// Returns the file extension, which is also the format's name.
    pub fn extension(self) -> &'static str {
        match self {
            Format::Json => "json",
            Format::Yaml => "yaml",
            Format::Ini => "ini",
            Format::Env => "env",
            Format::Php => "php",
            Format::Toml => "toml",
            Format::Properties => "properties",
        }
    }

    /// Parses the content of a file, in an encoding that [`text::decode`] reads.
    pub fn parse(self, bytes: &[u8]) -> Result<Value, ParseError> {
        self.parse_within(bytes, &mut Budget::default())
    }

    /// Like [`Format::parse`], for one of several files.
    pub fn parse_within(self, bytes: &[u8], budget: &mut Budget) -> Result<Value, ParseError> {
        let text = &decoded(bytes)?;
        let parsed = match self {
            Format::Json => json::parse(text),
            Format::Yaml => yaml::parse(text, budget),
            Format::Ini => ini::parse(text),
            Format::Env => env::parse(text, budget),
            Format::Toml => toml::parse(text),
            // A fence is valid here, so it never explains an error.
            Format::Properties => return properties::parse(text),
            Format::Php => {
                ini::strip_php_exit_guard(text).map_or_else(|| php::parse(text, budget), ini::parse)
            }
        };
        let may_be_in_string = matches!(self, Format::Ini | Format::Env | Format::Toml | Format::Php);
        parsed.map_err(|error| {
            pasted::markdown_fence_error(text, may_be_in_string, error.line).unwrap_or(error)
        })
    }

    /// Like [`Format::parse_within`], but takes from a PHP file with code the settings that this code cannot change.
    pub fn parse_skipping_code(
        self,
        bytes: &[u8],
        budget: &mut Budget,
    ) -> Result<(Value, Omissions), ParseError> {
        match self.parse_within(bytes, budget) {
            Err(error) if self == Format::Php && error.line > 0 => {
                let text = text::decode(bytes)
                    .ok()
                    .filter(|it| ini::strip_php_exit_guard(it).is_none())
                    .ok_or(error)?;
                php::partial::parse(&text, budget)
                    .map_err(|error| pasted::markdown_fence_error(&text, true, error.line).unwrap_or(error))
            }
            parsed => Ok((parsed?, Omissions::default())),
        }
    }

    /// Returns a warning if a file that was read as `value` has no settings, a part whose settings are all comments,
    /// a Markdown fence that became a name, or references to variables.
    pub fn warning(self, bytes: &[u8], value: &Value) -> Option<String> {
        if let (Format::Properties, Value::Object(members)) = (self, value)
            && members.iter().any(|(name, _)| pasted::is_markdown_fence(name))
        {
            return Some(
                "a Markdown fence (``` or ~~~) is read as a name, as in Java; remove that line".to_owned(),
            );
        }
        emptied::emptied_value_warning(self, &text::decode(bytes).ok()?, value)
            .or_else(|| (self == Format::Env).then(|| env::lost_references(bytes))?)
    }

    /// Writes a file that [`Format::parse`] reads as the same value.
    pub fn print(self, value: &Value) -> Result<String, PrintError> {
        match self {
            Format::Json => Ok(json::print(value)),
            Format::Yaml => yaml_print::print(value),
            Format::Ini => ini::print(value),
            Format::Env => env_print::print(value),
            Format::Toml => toml_print::print(value),
            Format::Properties => properties::print(value),
            Format::Php => Ok(php::print(value)),
        }
    }
}

pub(crate) fn decoded(bytes: &[u8]) -> Result<Cow<'_, str>, ParseError> {
    if bytes.len() > MAX_DOCUMENT_BYTES {
        return Err(ParseError::new(
            0,
            format!(
                "{} bytes; a document has at most {MAX_DOCUMENT_BYTES}",
                bytes.len()
            ),
        ));
    }
    text::decode(bytes).map_err(|error| ParseError::new(error.line, error.cause.to_string()))
}
