//! The messages and remedies of `doctor/sites.rs`.

use std::path::{Path, PathBuf};

use crate::commands::doctor::report::Report;
use cfgstore_site::host_server::HostServer;
use cfgstore_site::link::StaleUser;
use cfgstore_site::wording::list_paths;
use cfgstore_vocabulary::Topic;

/// A finding about the linked sites of this host.
pub enum SiteFinding<'a> {
    UsersNotApplied {
        error: &'a str,
    },
    /// The server admits a unix user whom the links no longer justify.
    StaleUser {
        entry: StaleUser,
        server: &'a HostServer,
    },
    /// PHP starts the server, which so has no user of its own.
    WebUserOwnsStore {
        user: String,
        data_dir: &'a Path,
    },
    CacheOnDisk {
        owner: &'a str,
        files: &'a [PathBuf],
    },
}

impl SiteFinding<'_> {
    pub fn add_to(self, report: &mut Report) {
        match self {
            SiteFinding::UsersNotApplied { error } => {
                let message = format!("cfgstored has not applied the links' unix users: {error}");
                report.add(Topic::Rights.warning("users_not_applied", message, "see the server's log"));
            }
            SiteFinding::StaleUser { entry, server } => {
                let (message, remedy) = match entry {
                    StaleUser::WithoutLink(user) => (
                        format!(
                            "the user {} can read {}, although no link names it",
                            user.name, user.environment
                        ),
                        format!("delete its line in {}", server.paths.site_users().display()),
                    ),
                    StaleUser::Renumbered(user) => (
                        format!(
                            "the id {} can read {}, but no longer belongs to the user {}",
                            user.uid, user.environment, user.name
                        ),
                        format!(
                            "repeat `cfgctl env link`, with --no-unix-user {} if that user is gone",
                            user.name
                        ),
                    ),
                };
                report.add(Topic::Rights.warning("stale_user", message, &remedy));
            }
            SiteFinding::WebUserOwnsStore { user, data_dir } => {
                let message = format!(
                    "the web server's user {user} owns the store in {}, because PHP starts its server, and so has all \
                     rights; docs/other/local-access.md shows how to give the server a user of its own",
                    data_dir.display()
                );
                report.add(Topic::Rights.ok("web_user_owns_store", message));
            }
            SiteFinding::CacheOnDisk { owner, files } => {
                let files = list_paths(files);
                report.add(Topic::Php.warning(
                    "cache_on_disk",
                    format!(
                        "{owner}: Laravel's configuration from before the link is still in {files}, with its \
                         secrets"
                    ),
                    "run `php artisan config:cache` in each of these releases, as the site's user",
                ));
            }
        }
    }
}
