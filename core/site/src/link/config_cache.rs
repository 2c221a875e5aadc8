//! What `link` and `unlink` do about the option `cache-config`.

use cfgstore_config_cache::{Inputs, remove_for_all_users};
use cfgstore_links::{KEEP_CONFIG_CACHE, Link, Links};

use crate::views::links::live_laravel;

/// Returns the next step towards a fast Laravel, if there is one.
pub fn advice(link: &Link) -> Option<String> {
    let application = live_laravel(&link.directory)?;
    if link.has(KEEP_CONFIG_CACHE) {
        None
    } else if !link.caches_config() {
        Some("Laravel now reads config/ in each request, which can double the time of a small one; repeat this command with --cache-config to get the speed of config:cache, with live values".into())
    } else if Inputs::of(&application, None).versions().is_none() {
        Some(format!(
            "to turn the cache on, run `php artisan config:cache` in {}, and in each deployment",
            application.display()
        ))
    } else {
        None
    }
}

/// Deletes the caches that only the earlier links used. No request would, and they hold the secrets.
pub fn remove_unused(earlier: &Links, present: &Links) {
    remove_for_all_users(|application, environment| {
        let is_used_by = |links: &Links| {
            let place = links.covering(application);
            place.is_some_and(|it| {
                it.link.caches_config() && it.link.has_environment_of(&Link::of_everything(environment))
            })
        };
        is_used_by(earlier) && !is_used_by(present)
    });
}
