//! Words the state of a Laravel application's cached configuration, for `doctor` and `env explain`.

use cfgstore_common::printable;
use cfgstore_os::User;

use crate::error::Error;
use crate::report::{CacheFinding, CacheReport, CacheState};

/// Returns the words that say whose cache a report is about.
pub(crate) fn user_phrase(user: u32) -> String {
    let name = User::with_id(user).map_or_else(|| user.to_string(), |found| found.name);
    format!(" for user {name}")
}

/// Extends the result of [`user_phrase`] if the cache is for a *canary*, the requests that get the new values of a
/// gradual release.
pub(crate) fn with_canary_phrase(user_phrase: &str, is_canary: bool) -> String {
    format!("{user_phrase}{}", if is_canary { " in the canary" } else { "" })
}

impl CacheFinding<'_> {
    /// Words the finding. `owner_phrase` says whose cache it is about, and is empty if it concerns no single user.
    pub(crate) fn report(self, owner_phrase: &str) -> CacheReport {
        match self {
            CacheFinding::Cached => new_report(
                CacheState::Cached,
                &format!("cached in memory{owner_phrase}"),
                None,
            ),
            CacheFinding::Building => {
                new_report(CacheState::Pending, &format!("being cached{owner_phrase}"), None)
            }
            CacheFinding::Failed { error, output } => failure_report(owner_phrase, error, output),
            CacheFinding::NotRequested { application } => {
                let hint = format!(
                    "run `php artisan config:cache` in {}, and in each deployment, as the site's user",
                    application.display()
                );
                new_report(
                    CacheState::Off,
                    "not cached, because no `config:cache` has asked for that",
                    Some(&hint),
                )
            }
            CacheFinding::OlderThanDotenv => new_report(
                CacheState::Pending,
                "not known to be cached since the last edit of the dotenv file",
                Some("request a page; if this answer stays, see PHP's log"),
            ),
            CacheFinding::MaybeInOtherUsersFolder => new_report(
                CacheState::Unknown,
                "perhaps cached for another user",
                Some("ask again with sudo"),
            ),
            CacheFinding::NoBuild { is_requested } => {
                let when = if is_requested {
                    ""
                } else {
                    " after `php artisan config:cache`"
                };
                let hint = format!("request a page{when}; if this answer stays, see PHP's log");
                new_report(
                    CacheState::Pending,
                    "not known to be cached, because no build is recorded",
                    Some(&hint),
                )
            }
        }
    }
}

fn failure_report(owner_phrase: &str, error: &Error, output: &str) -> CacheReport {
    let separator = if output.is_empty() { "" } else { ": " };
    let text = format!("not cached{owner_phrase}, because {error}{separator}{output}");
    new_report(CacheState::Failed, &text, Some(error.hint()))
}

fn new_report(state: CacheState, text: &str, hint: Option<&str>) -> CacheReport {
    CacheReport {
        state,
        // The site's user can write anything into a record.
        text: printable(text).into(),
        hint: hint.map(String::from),
    }
}
