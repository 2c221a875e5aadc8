//! Reads a value by the type of its place, or by the one that --type names.

use cfgstore_client::cause;
use cfgstore_write_warnings::{ArgumentError, ExpectedType, ValueType, read_argument, read_as, read_json};

use crate::arguments::TypeChoice;
use crate::failure::Failure;

/// Converts an argument to JSON.
pub fn read_typed(
    text: &str,
    choice: Option<TypeChoice>,
    expected: &ExpectedType,
) -> Result<String, ArgumentError> {
    match choice {
        None => read_argument(text, expected),
        Some(TypeChoice::String) => read_as(text, ValueType::String),
        Some(TypeChoice::Integer) => read_as(text, ValueType::Integer),
        Some(TypeChoice::Float) => read_as(text, ValueType::Float),
        Some(TypeChoice::Boolean) => read_as(text, ValueType::Boolean),
        Some(TypeChoice::Json) => read_json(text),
    }
}

/// Explains why an argument for the key, field or variant `name` cannot be read.
pub fn unreadable_argument(
    name: &str,
    text: &str,
    error: &ArgumentError,
    choice: Option<TypeChoice>,
) -> Failure {
    let message = cause!("cannot write {name:?}, because {error}");
    Failure::invalid(match error {
        _ if choice.is_some() => message,
        ArgumentError::BrokenJson(_) => message.hint("if it is text, add --type string"),
        ArgumentError::LostDigits => message.hint("add --type string, or --type float if it is a number"),
        ArgumentError::WrongType(_) => {
            let spelled = match text.trim_ascii() {
                "true" | "false" => "boolean",
                _ if read_as(text, ValueType::Integer).is_ok() => "integer",
                _ if text.contains('.') && read_as(text, ValueType::Float).is_ok() => "float",
                _ => "string",
            };
            message.hint(format!(
                "to change the type, name the new one, as in --type {spelled}"
            ))
        }
    })
}
