//! The errors in the choice of a login.

use crate::failure::Failure;

/// Why no login can be chosen for a command.
pub enum ContextError<'a> {
    NoHomeDirectory,
    UnknownContext { name: &'a str },
    ContextOptionForLogin,
    CommandIsLocal,
    LoginAndStoreNamed,
    ContextAndTokenSet,
}

impl From<ContextError<'_>> for Failure {
    fn from(error: ContextError<'_>) -> Failure {
        let message: &str = match error {
            ContextError::NoHomeDirectory => "contexts need $HOME; set CFGSTORE_TOKEN instead in CI",
            ContextError::UnknownContext { name } => {
                &format!("no login is saved as {name:?}; see `cfgctl context list` and `context use`")
            }
            ContextError::ContextOptionForLogin => "name a new context with --name",
            ContextError::CommandIsLocal => {
                "this command works only on this host; remove --context, $CFGSTORE_CONTEXT and $CFGSTORE_TOKEN"
            }
            ContextError::LoginAndStoreNamed => {
                "two stores are named; use either a context or $CFGSTORE_TOKEN, or else --endpoints, --data-dir, \
                 $CFGSTORE_ENDPOINTS and $CFGSTORE_DATA_DIR"
            }
            ContextError::ContextAndTokenSet => {
                "both $CFGSTORE_CONTEXT and $CFGSTORE_TOKEN are set; unset one"
            }
        };
        Failure::invalid(message.to_owned())
    }
}
