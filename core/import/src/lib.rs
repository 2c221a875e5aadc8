//! Turns `.env` files into a write of variables, for `cfgctl env import` and the console. It reads no file and no store.
//!
//! [`DotenvFiles`] collects the files' lines and resolves them as the application does. An [`ImportPlan`] says what to
//! store. The server merges that with the edits in the store.

#![warn(clippy::disallowed_names, clippy::match_bool, clippy::too_many_lines)]
#![forbid(unsafe_code)]

mod choices;
mod comments;
mod file;
mod plan;
mod surprises;
mod values;
mod wording;

pub use cfgstore_client::environment::precedence::ABOVE_FILES;
pub use cfgstore_links::app_env::APP_ENV;
pub use cfgstore_links::frameworks::symfony::DOTENV_DUMP;
pub use choices::{DotenvLibrary, ImportOptions, Tool};
pub use comments::Comments;
pub use file::{MAX_FILE_BYTES, deletions_comment, precedence, secrets_comment};
pub use plan::ImportPlan;
pub use values::{Assignment, DotenvFiles, ResolvedVariable, Values};

use cfgstore_client::{Error, ErrorKind, Message};

fn invalid_argument(message: Message) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}
