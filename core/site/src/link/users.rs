//! The unix users of a site, and which of them can read its dotenv files. Whoever can read those has the site's secrets
//! already, so a link may give that user the same from the store.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory, and may name the unix users that run
//! them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use cfgstore_links::deployment::{before_star, copies_live_first, list_entries};
use cfgstore_links::frameworks::{laravel, symfony};
use cfgstore_links::{Link, dotenv};
use cfgstore_os::User;

use crate::access::{Account, SiteReader, owner_of, resolve_path};

const MAX_EXAMINED_FILES: usize = 200;

/// Returns the existing users that a link names.
pub(crate) fn linked_user_ids(link: &Link) -> BTreeSet<u32> {
    link.users().filter_map(|(name, _)| User::id_of(name)).collect()
}

/// Returns the owner of a link's directory, who runs deployments and cron jobs.
pub(super) fn directory_owner(link: &Link) -> Option<u32> {
    owner_of(&before_star(&link.directory))
}

/// The files from which an application gets its values if it has no link.
pub(crate) struct ValueFiles {
    /// The folder with the application's code.
    pub application: PathBuf,
    /// The real paths of its dotenv files.
    pub dotenv: Vec<PathBuf>,
}

impl ValueFiles {
    /// Returns the files of the live copy of a link's application, such as the current release, if there is one.
    pub fn for_link(link: &Link) -> Option<ValueFiles> {
        let application = copies_live_first(&link.directory).next()?;
        let files = dotenv::loaded_files(&SiteReader::for_link(link), &application, None);
        Some(ValueFiles {
            dotenv: files.iter().filter_map(|file| resolve_path(file)).collect(),
            application,
        })
    }

    /// Returns whether a user can get the values, from the dotenv files or from a cache of them. Only root can ask the
    /// kernel about another user, and no answer counts as yes.
    pub fn are_readable_by(&self, account: &Account) -> bool {
        (self.can_be_entered_by(account) && self.unreadable_by(account).is_empty())
            || self.has_cache_readable_by(account)
    }

    /// Returns the dotenv files that a user certainly cannot read.
    pub fn unreadable_by(&self, account: &Account) -> Vec<PathBuf> {
        let unreadable = self
            .dotenv
            .iter()
            .filter(|file| account.can_read(file) == Some(false));
        unreadable.cloned().collect()
    }

    /// Returns whether the user owns the application's folder, or can read anything in it. This keeps out a stranger
    /// even if the application has no dotenv file.
    fn can_be_entered_by(&self, account: &Account) -> bool {
        let entries = list_entries(&self.application).take(MAX_EXAMINED_FILES);
        owner_of(&self.application) == Some(account.uid)
            || account.can_read_any(entries.collect()) != Some(false)
    }

    /// Returns whether the user can read Laravel's or Symfony's cache of the values. With that, the web server needs no
    /// dotenv file.
    pub fn has_cache_readable_by(&self, account: &Account) -> bool {
        let caches = [laravel::CONFIG_CACHE, symfony::DOTENV_DUMP].map(|name| self.application.join(name));
        let existing = Vec::from_iter(caches.into_iter().filter(|cache| Path::exists(cache)));
        !existing.is_empty() && account.can_read_any(existing) != Some(false)
    }
}
