//! Decides which of this host's PHP programs may run a linked site.
//!
//! A PHP without the extension ignores links, and would run the site on its dotenv files. But a host often has such a
//! PHP for other purposes, which should cause no alarm. Two things tell the cases apart: the users and pools that the
//! link names, and the *notes* that the extension writes about the requests that it has served.
//!
//! A [`LinkObstacle`] is the reason why one PHP ignores links.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use cfgstore_client::Options;
use cfgstore_client::environment::Name;
use cfgstore_link_values::notes::{Event, Note, Notes};
use cfgstore_links::file::read_links_or_empty;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link};
use cfgstore_mirror::Reader;

use super::folders::script_folders;
use super::users::linked_user_ids;
use crate::host_server::with_host_copy;
use crate::php::{LinkObstacle, PhpRuntime, other_servers};

/// A request rules out other servers only for this long, because the web server may have been pointed at another PHP
/// since.
const MAX_REQUEST_EVIDENCE_AGE: Duration = Duration::from_secs(60);

/// This host's PHP, examined once for all links.
pub struct HostServers {
    /// php-fpm's pools, Apache, FrankenPHP and the command line.
    programs: Vec<PhpRuntime>,
    /// The servers whose settings cannot be read, such as php-cgi.
    of_other_kinds: Vec<PhpRuntime>,
    notes: Notes,
}

/// A request that has got a link's variables.
#[derive(Clone)]
pub struct ServedRequest {
    /// The name of the pool or server that has answered it.
    pub server: String,
    pub age: Duration,
    /// When it was answered, in milliseconds since the boot.
    boot_ms: u64,
}

/// The host's PHP programs, sorted by whether they may run the site of one link.
#[derive(Default)]
pub struct SiteServers<'a> {
    /// The programs that may run it, of the kinds whose settings we read.
    pub programs: Vec<&'a PhpRuntime>,
    /// Why some of these ignore links.
    pub obstacles: BTreeSet<&'a LinkObstacle>,
    /// Why servers of the other kinds that may run it ignore links.
    pub of_other_kinds: BTreeSet<&'a LinkObstacle>,
    /// The obstacles of servers that have one of the site's users but do not count, because another server was chosen
    /// or has answered a request.
    pub ruled_out: BTreeSet<&'a LinkObstacle>,
    /// The obstacles of other users' servers. They are listed only while nothing shows which server runs the site.
    pub of_other_users: BTreeSet<&'a LinkObstacle>,
    pub last_request: Option<ServedRequest>,
    /// Laravel's own configuration cache, if requests load it although the link is not meant to keep it.
    pub own_cache: Option<PathBuf>,
}

impl HostServers {
    /// Examines the host's PHP. Without a `store`, it reads no notes, and so knows of no requests.
    pub fn find(store: Option<&Options>, timeout: Duration) -> HostServers {
        HostServers {
            programs: PhpRuntime::find_all(timeout),
            of_other_kinds: other_servers::find(),
            notes: store.map(read_host_notes).unwrap_or_default(),
        }
    }

    /// Sorts the host's PHP programs by whether they may run the site of a link.
    pub fn servers_for_link(&self, link: &Link) -> SiteServers<'_> {
        let mut serving = SiteServers {
            last_request: self.last_request(link),
            own_cache: self.find_unexpected_cache(link),
            ..SiteServers::default()
        };
        let users = linked_user_ids(link);
        let has_user =
            |php: &PhpRuntime| users.is_empty() || php.user.is_none_or(|user| users.contains(&user));

        // A pool that the link names must also have one of its users, because any user can give a pool of its own that
        // name.
        let is_chosen = |php: &PhpRuntime| has_user(php) && link.pools().any(|wanted| php.is_pool(wanted));
        let has_chosen_pool = self.programs.iter().any(is_chosen);
        // A pool's `open_basedir` or `chroot` may keep it out of the site's folders.
        let folders = script_folders(link);
        let can_reach_site =
            |php: &PhpRuntime| php.pool.as_ref().is_none_or(|pool| pool.pool.can_reach(&folders));
        let has_pool_reaching_site =
            (self.programs.iter()).any(|php| php.pool.is_some() && has_user(php) && can_reach_site(php));

        // The last request is evidence only while a server that could have answered it still runs. Otherwise another
        // server must have taken over.
        let may_have_answered =
            |php: &PhpRuntime| php.obstacle.is_none() && has_user(php) && serving.ran_at_last_request(php);
        let is_still_served = self
            .programs
            .iter()
            .chain(&self.of_other_kinds)
            .any(may_have_answered);

        let known = self.programs.iter().map(|php| (php, true));
        for (php, is_of_known_kind) in known.chain(self.of_other_kinds.iter().map(|php| (php, false))) {
            let is_server = php.started_ms.is_some();
            // Unless the link names this very pool, a server is ruled out if the link names others, or if another
            // server has just answered a request for the site.
            let is_ruled_out = || {
                !is_chosen(php)
                    && ((is_server && has_chosen_pool)
                        || (is_still_served && serving.was_bypassed_by_last_request(php)))
            };

            if !has_user(php) {
                if serving.last_request.is_none() && !has_chosen_pool {
                    serving.of_other_users.extend(&php.obstacle);
                }
            } else if has_pool_reaching_site && !can_reach_site(php) {
                // This pool is confined to other folders, so PHP itself would refuse the site's scripts.
            } else if is_ruled_out() {
                serving.ruled_out.extend(&php.obstacle);
            } else if is_of_known_kind {
                serving.programs.push(php);
                serving.obstacles.extend(&php.obstacle);
            } else {
                serving.of_other_kinds.extend(&php.obstacle);
            }
        }

        // All pools of one master have the same obstacle. If one of them may run the site, the obstacle is not listed
        // again for the others.
        let counted = serving.obstacles.clone();
        serving.ruled_out.retain(|obstacle| !counted.contains(obstacle));
        serving
            .of_other_users
            .retain(|obstacle| !counted.contains(obstacle));
        serving
    }

    /// Returns the latest request that has got this link's variables, according to the notes.
    fn last_request(&self, link: &Link) -> Option<ServedRequest> {
        let to_request = |note: &Note| match &note.event {
            // Ignore PHP's built-in server. Somebody may try a site with `artisan serve`, which says nothing about the
            // server that its visitors reach.
            Event::Served { server, is_built_in } if !is_built_in && note.belongs_to(link) => {
                Some(ServedRequest {
                    server: server.clone(),
                    age: note.age(),
                    boot_ms: note.boot_ms,
                })
            }
            _ => None,
        };
        self.notes
            .iter()
            .filter_map(to_request)
            .max_by_key(|request| request.boot_ms)
    }

    /// Returns Laravel's own cache if the notes say that requests load it, although the link does not keep it.
    fn find_unexpected_cache(&self, link: &Link) -> Option<PathBuf> {
        self.notes.iter().find_map(|note| match &note.event {
            Event::OwnCache { file }
                if note.belongs_to(link) && !link.keeps_cache_at(file) && file.exists() =>
            {
                Some(file.clone())
            }
            _ => None,
        })
    }
}

impl SiteServers<'_> {
    /// Returns whether the server had already started when the last request was answered.
    fn ran_at_last_request(&self, php: &PhpRuntime) -> bool {
        let times = self.last_request.as_ref().zip(php.started_ms);
        times.is_some_and(|(request, started_ms)| started_ms < request.boot_ms)
    }

    /// Returns whether a server that ignores links was running when another one recently answered a request.
    fn was_bypassed_by_last_request(&self, php: &PhpRuntime) -> bool {
        let (Some(request), Some(obstacle)) = (&self.last_request, &php.obstacle) else {
            return false;
        };
        // A server without the extension cannot have written the note, even if it has the same name.
        let is_another = matches!(obstacle, LinkObstacle::NotLoaded { .. }) || php.name != request.server;
        is_another && request.age < MAX_REQUEST_EVIDENCE_AGE && self.ran_at_last_request(php)
    }
}

/// Reads the notes of all mirrors that this user may open.
fn read_host_notes(store: &Options) -> Notes {
    let mut notes = Notes::default();
    let Some(paths) = with_host_copy(store.clone(), |source| source.host_paths()) else {
        return notes;
    };
    for link in paths.filtered_links().into_iter().chain([paths.mirror_link()]) {
        if let Ok(mut reader) = Reader::open(&link)
            && let Ok(snapshot) = reader.snapshot()
        {
            notes.add_mirror(reader.dir(), &snapshot);
        }
    }
    notes
}

/// A reason why a change of an environment does not reach a site of this host.
pub enum PropagationBlocker {
    /// The link in this directory keeps Laravel's own cache.
    KeptCache(PathBuf),
    /// Laravel cannot load this file, and so can build no cache with the new values.
    BrokenFile(PathBuf),
}

/// Finds the reasons why a change of the environment would not reach this host's sites. It starts no program.
pub fn find_propagation_blockers(store: &Options, environment: &Name) -> Vec<PropagationBlocker> {
    let mut links = read_links_or_empty();
    links.retain(|link| link.environment().trim_matches('/') == environment.as_str());
    if links.is_empty() {
        return Vec::new();
    }

    let kept = links.iter().filter(|link| link.has_option(KEEP_CONFIG_CACHE));
    let mut found = Vec::from_iter(kept.map(|link| PropagationBlocker::KeptCache(link.directory.clone())));
    for note in read_host_notes(store).iter() {
        if let Event::Broken { file, .. } = &note.event
            && links.iter().any(|link| note.belongs_to(link))
            && note.is_file_unchanged() == Some(true)
        {
            found.push(PropagationBlocker::BrokenFile(file.clone()));
        }
    }
    found
}
