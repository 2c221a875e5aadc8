//! Words the state of a Laravel application's cached configuration, for `doctor` and `env explain`.

use cfgstore_common::printable;
use cfgstore_os::User;

use crate::error::Error;
use crate::report::{CacheFinding, CacheReport, CacheState};

/// Returns the words that say whose cache a report is about.
pub(crate) fn for_user(user: u32) -> String {
    let name = User::with_id(user).map_or_else(|| user.to_string(), |found| found.name);
    format!(" for user {name}")
}

/// Extends the result of [`for_user`] if the cache is for a *canary*, the requests that get the new values of a gradual
/// release.
pub(crate) fn for_record(for_user: &str, is_canary: bool) -> String {
    format!("{for_user}{}", if is_canary { " in the canary" } else { "" })
}

impl CacheFinding<'_> {
    /// Words the finding. `whose` says whose cache it is about, and is empty if it concerns no single user.
    pub(crate) fn report(self, whose: &str) -> CacheReport {
        match self {
            CacheFinding::Cached => report(CacheState::Cached, &format!("cached in memory{whose}"), None),
            CacheFinding::Building => report(CacheState::Pending, &format!("being cached{whose}"), None),
            CacheFinding::Failed { error, output } => failure(whose, error, output),
            CacheFinding::NotAskedFor { application } => {
                let hint = format!(
                    "run `php artisan config:cache` in {}, and in each deployment, as the site's user",
                    application.display()
                );
                report(
                    CacheState::Off,
                    "not cached, because no `config:cache` has asked for that",
                    Some(&hint),
                )
            }
            CacheFinding::OnlyBeforeEdit => report(
                CacheState::Pending,
                "not known to be cached since the last edit of the dotenv file",
                Some("request a page; if this answer stays, see PHP's log"),
            ),
            CacheFinding::PerhapsOfOtherUser => report(
                CacheState::Unknown,
                "perhaps cached for another user",
                Some("ask again with sudo"),
            ),
            CacheFinding::NoBuild { is_asked_for } => {
                let when = if is_asked_for {
                    ""
                } else {
                    " after `php artisan config:cache`"
                };
                let hint = format!("request a page{when}; if this answer stays, see PHP's log");
                report(
                    CacheState::Pending,
                    "not known to be cached, because no build is recorded",
                    Some(&hint),
                )
            }
        }
    }
}

fn failure(whose: &str, error: &Error, output: &str) -> CacheReport {
    let separator = if output.is_empty() { "" } else { ": " };
    let text = format!("not cached{whose}, because {error}{separator}{output}");
    report(CacheState::Failed, &text, Some(error.hint()))
}

fn report(state: CacheState, text: &str, hint: Option<&str>) -> CacheReport {
    CacheReport {
        state,
        // The site's user can write anything into a record.
        text: printable(text).into(),
        hint: hint.map(String::from),
    }
}
