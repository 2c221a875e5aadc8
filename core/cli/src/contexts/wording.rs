//! The errors in the choice of a login.

use cfgstore_client::cause;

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
        let message = match error {
            ContextError::NoHomeDirectory => {
                cause!("contexts need $HOME").hint("set CFGSTORE_TOKEN instead in CI")
            }
            ContextError::UnknownContext { name } => {
                cause!("no login is saved as {name:?}").hint("see `cfgctl context list` and `context use`")
            }
            ContextError::ContextOptionForLogin => cause!("name a new context with --name"),
            ContextError::CommandIsLocal => cause!("this command works only on this host")
                .hint("remove --context, $CFGSTORE_CONTEXT and $CFGSTORE_TOKEN"),
            ContextError::LoginAndStoreNamed => cause!("two stores are named").hint(
                "use either a context or $CFGSTORE_TOKEN, or else --endpoints, --data-dir, \
                 $CFGSTORE_ENDPOINTS and $CFGSTORE_DATA_DIR",
            ),
            ContextError::ContextAndTokenSet => {
                cause!("both $CFGSTORE_CONTEXT and $CFGSTORE_TOKEN are set").hint("unset one")
            }
        };
        Failure::invalid(message)
    }
}
