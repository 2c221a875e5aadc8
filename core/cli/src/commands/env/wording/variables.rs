//! The messages of `env/variables.rs`.

use cfgstore_client::cause;

use crate::failure::Failure;

/// Why a command for variables is refused.
pub enum VariableError<'a> {
    NameWithoutValue,
    EmptyInput { name: &'a str },
}

impl From<VariableError<'_>> for Failure {
    fn from(error: VariableError<'_>) -> Failure {
        match error {
            VariableError::NameWithoutValue => Failure::invalid(
                cause!(
                    "only the last NAME can lack a value, which then comes from the prompt or standard \
                     input"
                )
                .hint("write NAME=VALUE, without spaces"),
            ),
            VariableError::EmptyInput { name } => Failure::invalid(
                cause!("standard input has no value for {name}")
                    .hint(format!("for an empty one, write {name}=")),
            ),
        }
    }
}
