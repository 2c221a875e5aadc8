//! Examines and tidies the caches of a link's option `cache-config`.
//!
//! Laravel's own `config:cache` freezes the values of the variables, so a link does not use it. With this option, PHP's
//! extension keeps a cache of the configuration instead, and renews it when a variable changes.
//!
//! A *link* gives an environment's variables to the PHP scripts in a directory. A *copy* of an application is a folder
//! with its code, such as one release.

use std::path::PathBuf;

use cfgstore_config_cache::{CacheReport, CacheReports, InputFiles, remove_records_of_all_users};
use cfgstore_links::deployment::list_copies;
use cfgstore_links::frameworks::laravel;
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links, file};

use super::folders::{live_laravel_copy, search_directory_of};
use super::users::linked_user_ids;
use crate::php::StoreProgram;

/// The step that an administrator must still take to get a cached configuration for a linked Laravel.
pub enum CacheAdvice {
    /// The link lacks the option.
    AddOption,
    /// The link has the option, but it takes effect only once `config:cache` has run in this copy of the application.
    RunConfigCache(PathBuf),
}

impl CacheAdvice {
    /// Returns `None` if the link has no Laravel application, or if it has a cache of either kind.
    pub fn for_link(link: &Link) -> Option<CacheAdvice> {
        let application = live_laravel_copy(&link.directory)?;
        if link.has_option(KEEP_CONFIG_CACHE) {
            None
        } else if !link.caches_config() {
            Some(CacheAdvice::AddOption)
        } else if InputFiles::in_application(&application, None)
            .read_versions()
            .is_none()
        {
            // `read_versions` identifies the inputs of a cache. It is `None` until somebody has asked for a cache in
            // this copy.
            Some(CacheAdvice::RunConfigCache(application))
        } else {
            None
        }
    }
}

/// The state of the cache of one link or pool.
pub struct LinkedCache {
    pub link: Link,
    /// The name of the pool, if its `cfgstore.environment` takes the place of a link.
    pub pool: Option<String>,
    /// Laravel's own caches from before the link.
    pub on_disk: Vec<PathBuf>,
    /// The state of the extension's caches for this link.
    pub reports: Vec<CacheReport>,
}

/// Examines the links and pools that have the option.
pub fn inspect_config_caches(programs: &[StoreProgram]) -> Vec<LinkedCache> {
    let links = Vec::from_iter(
        file::read_links_or_empty()
            .into_iter()
            .filter(Link::caches_config),
    );
    // A pool's setting `cfgstore.environment` acts as a link for all of that pool's scripts.
    let link_of = |pool: &StoreProgram| {
        pool.setting("environment")
            .map(Link::for_all_scripts)
            .filter(Link::caches_config)
    };
    let pools = programs.iter().filter(|program| program.pool.is_some());
    let pools = Vec::from_iter(pools.filter_map(|pool| Some((pool, link_of(pool)?))));
    if links.is_empty() && pools.is_empty() {
        return Vec::new();
    }

    let reports = CacheReports::read();
    let mut linked = Vec::new();
    for link in links {
        let application = live_laravel_copy(search_directory_of(&link));
        let caches = list_copies(&link.directory)
            .into_iter()
            .map(|copy| copy.join(laravel::CONFIG_CACHE));
        linked.push(LinkedCache {
            pool: None,
            on_disk: caches.filter(|cache| cache.is_file()).collect(),
            reports: reports.for_application(
                link.environment(),
                application.as_deref(),
                &linked_user_ids(&link),
            ),
            link,
        });
    }
    for (pool, link) in pools {
        linked.push(LinkedCache {
            pool: Some(pool.name.clone()),
            on_disk: Vec::new(),
            reports: reports.for_application(link.environment(), None, &pool.uid().into_iter().collect()),
            link,
        });
    }
    linked
}

/// Deletes the caches that only the `old_links` used. No request would use them again, and they hold the secrets.
pub(super) fn remove_unused_caches(old_links: &Links, new_links: &Links) {
    // The closure gets the application and environment of a cache, and returns whether to delete it.
    // `Link::for_all_scripts` only wraps the environment's name for the comparison.
    remove_records_of_all_users(|application, environment| {
        let is_used_by = |links: &Links| {
            links.find_covering(application).is_some_and(|place| {
                place.link.caches_config()
                    && place
                        .link
                        .has_same_environment(&Link::for_all_scripts(environment))
            })
        };
        is_used_by(old_links) && !is_used_by(new_links)
    });
}
