//! The reasons why Laravel's configuration is not cached in memory, each with its advice.
//!
//! A failed build keeps its reason in shared memory, from where PHP's log and `cfgctl` show it.
//!
//! A *build* runs `php artisan config:cache` in the background. Its result shares `/dev/shm` with the *mirror*, the
//! host's copy of the store.

use std::io;

use serde::{Deserialize, Serialize};

/// Why a configuration is not cached. No text contains the value of a variable, so PHP may log it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, thiserror::Error)]
#[expect(missing_docs, reason = "each variant has its text")]
pub enum Error {
    #[error("this user lacks the environment's encryption key")]
    NoKey,
    #[error("artisan lies outside of open_basedir")]
    OutsideBasedir,
    #[error("{0} does not exist")]
    NoPhp(String),
    #[error("the build was killed, or {0} cannot load the web server's cfgstore extension")]
    Interrupted(String),
    #[error("`php artisan config:cache` failed in the background ({0})")]
    Failed(String),
    #[error("`php artisan config:cache` took more than {0} seconds")]
    TimedOut(u64),
    #[error("`php artisan config:cache` wrote no configuration")]
    NoResult,
    #[error("the configuration has more than {0} MiB")]
    TooLarge(u64),
    #[error("the web server cannot restore the configuration's objects")]
    NotRestored,
    #[error("its file in /dev/shm is damaged")]
    Damaged,
    #[error("more than half of /dev/shm is in use, and the rest is kept for the mirror")]
    NoRoom,
    #[error("this user's caches have reached their share of /dev/shm")]
    OverShare,
    #[error("{0} is not a private folder of its user")]
    NotPrivate(String),
    #[error("Laravel cannot read or parse that file")]
    BrokenDotenv,
    #[error("{0}")]
    System(String),
}

pub(crate) type Result<T = ()> = std::result::Result<T, Error>;

impl Error {
    /// Returns the advice that follows the message.
    pub fn hint(&self) -> &'static str {
        match self {
            Error::NoKey => "give it to this host with `cfgctl env grant`",
            Error::OutsideBasedir => {
                "add the application's directory to that setting, and then run `php artisan config:cache`"
            }
            Error::NoPhp(_) => "install the command line of the web server's PHP version",
            Error::Interrupted(_) => {
                "if this lasts, give both the same PHP version, and restart the web server"
            }
            Error::Failed(_) | Error::TimedOut(_) | Error::NoResult => {
                "make it work with the web server's user and settings, and then run `php artisan config:cache`"
            }
            Error::TooLarge(_) => "move large data out of config/",
            Error::NotRestored => {
                "let Composer load their classes, reload the web server, and run `php artisan config:cache`"
            }
            Error::Damaged => "a later request builds it again",
            Error::NoRoom | Error::OverShare => "give /dev/shm more space",
            Error::NotPrivate(_) => "delete it",
            Error::BrokenDotenv => {
                "correct it before the next change of a variable; any artisan command names a malformed line"
            }
            Error::System(_) => {
                "let the web server start programs and write to /dev/shm, also under SELinux or AppArmor"
            }
        }
    }
}

/// Returns a function for `map_err`. `action` continues "PHP cannot".
pub(crate) fn to_system_error<E: Into<io::Error>>(action: &str) -> impl Fn(E) -> Error {
    move |error| Error::System(format!("PHP cannot {action}: {}", error.into()))
}
