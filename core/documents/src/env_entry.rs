//! The types for the assignments of a `.env` file, before their references to other variables are resolved.

use std::ops::RangeInclusive;

/// The program that reads a `.env` file. The format has no specification, so this decides what a disputed form means.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dialect {
    /// The reader is not known. A form on which phpdotenv and Symfony disagree is refused.
    Common,
    /// vlucas/phpdotenv 5, which Laravel uses.
    Phpdotenv,
    /// Symfony Dotenv.
    Symfony,
    /// CodeIgniter 4. Of several entries with one name, it uses the first that is neither empty nor `0`.
    Codeigniter,
    /// josegonzalez/dotenv, which CakePHP uses.
    Cakephp,
    /// The `env_file` of Docker Compose.
    Compose,
}

/// One assignment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnvAssignment {
    /// The name as written.
    pub name: String,
    /// The value. It is `None` for a name without `=`, which makes phpdotenv remove the variable.
    pub pieces: Option<Vec<ValuePiece>>,
}

/// An assignment, and the numbers of its lines.
pub(crate) struct AssignmentWithLines {
    pub entry: EnvAssignment,
    pub lines: RangeInclusive<usize>,
}

/// A part of a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ValuePiece {
    /// Text without its quotes and escapes. It is not empty, and follows no other text.
    Text(String),
    /// The name of a variable, and what happens if that is empty or undefined.
    Reference(String, IfEmpty),
    /// The start of a `$(command)`, which Symfony would run.
    Command,
}

/// The behaviour of a reference whose variable is empty or undefined.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IfEmpty {
    /// `${NAME}` gives the empty text.
    Nothing,
    /// `${NAME:-text}` gives the text.
    Use(String),
    /// `${NAME:=text}` gives the text, and also assigns it to the variable.
    Assign(String),
    /// `${NAME:?message}` is an error, as in sh and Docker Compose.
    Fail,
}

impl IfEmpty {
    /// Returns the text that replaces an empty value.
    pub fn text(&self) -> &str {
        match self {
            IfEmpty::Use(text) | IfEmpty::Assign(text) => text,
            IfEmpty::Nothing | IfEmpty::Fail => "",
        }
    }
}
