//! Decides which options and tools `cfgctl env setup` proposes for a link, and which the administrator has declined.

use std::collections::BTreeSet;
use std::path::Path;

use cfgstore_config_cache::InputFiles;
use cfgstore_links::{
    CACHE_CONFIG, KEEP_CONFIG_CACHE, Link, NO_CHILDREN, NO_RESTART, TOOL_PREFIX, USER_PREFIX, tools,
};

use crate::link::LinkOptions;

/// What an application has that concerns its link.
pub(super) struct Installed {
    /// Whether it has asked for a cache of Laravel's configuration.
    has_cache: bool,
    /// Its tools, such as `wp`.
    tools: Vec<&'static str>,
}

impl Installed {
    pub fn find(application: &Path, environment: &str) -> Installed {
        Installed {
            has_cache: InputFiles::in_application(application, None)
                .read_versions()
                .is_some(),
            // `Link::for_all_scripts` names no tools, so all that are installed are unlisted.
            tools: tools::find_unlisted_tools(application, &Link::for_all_scripts(environment)),
        }
    }
}

/// Returns the options of the new link. They combine three sources: what the administrator has `requested`, the site's
/// `repeated` link to the same environment, and what is `installed` in the application and not `declined`.
pub(super) fn merge_link_options(
    requested: &LinkOptions,
    repeated: Option<&Link>,
    installed: &Installed,
    declined: &BTreeSet<String>,
) -> LinkOptions {
    // A link either keeps Laravel's own cache (`keep-config-cache`), uses the extension's (`cache-config`), or has
    // none. An option in the command decides first, and then the earlier link. Otherwise an application that has asked
    // for a cache gets `cache-config`, unless the administrator has declined that.
    let had_option = |option| repeated.is_some_and(|link| link.has_option(option));
    let chooses_cache = requested.cache_config || requested.no_cache_config;
    let keep_config_cache = requested.keep_config_cache || (had_option(KEEP_CONFIG_CACHE) && !chooses_cache);
    let wants_cache = had_option(CACHE_CONFIG) || (installed.has_cache && !declined.contains(CACHE_CONFIG));

    // The tools are the installed and the named ones that nobody has declined, and those of the earlier link.
    let mut tools = BTreeSet::from_iter(installed.tools.iter().copied().map(String::from));
    tools.extend(requested.tools.clone());
    tools.retain(|name| !declined.contains(&format!("{TOOL_PREFIX}{name}")));
    let linked_tools = repeated.iter().flat_map(|link| link.tools()).map(String::from);
    tools.extend(linked_tools.filter(|name| !requested.removed_tools.contains(name)));

    // `--no-unix-user` may also decline a user that the link never had. There is nothing to remove then.
    let mut removed_users = requested.removed_users.clone();
    removed_users
        .retain(|removed| repeated.is_some_and(|link| link.users().any(|(name, _)| name == removed)));

    LinkOptions {
        removed_users,
        tools: tools.into_iter().collect(),
        cache_config: requested.cache_config
            || (wants_cache && !keep_config_cache && !requested.no_cache_config),
        keep_config_cache,
        no_restart: requested.no_restart || had_option(NO_RESTART),
        no_children: had_option(NO_CHILDREN),
        ..requested.clone()
    }
}

/// Returns the users, tools and options that the administrator has left out, in this command or an `earlier` one, so that
/// a repeated command does not propose them again.
pub(super) fn collect_declined(
    requested: &LinkOptions,
    earlier: Option<&BTreeSet<String>>,
) -> BTreeSet<String> {
    let words =
        |prefix: &str, names: &[String]| Vec::from_iter(names.iter().map(|name| format!("{prefix}{name}")));
    let mut declined = earlier.cloned().unwrap_or_default();

    let wanted = [
        words(USER_PREFIX, &requested.users),
        words(USER_PREFIX, &requested.writers),
        words(TOOL_PREFIX, &requested.tools),
    ];
    for word in wanted.concat() {
        declined.remove(&word);
    }
    declined.extend(words(USER_PREFIX, &requested.removed_users));
    declined.extend(words(TOOL_PREFIX, &requested.removed_tools));

    if requested.no_cache_config {
        declined.insert(CACHE_CONFIG.into());
    } else if requested.cache_config {
        declined.remove(CACHE_CONFIG);
    }
    declined
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::examples::{link_options, words};

    /// Merges a command line with the options of the site's link, and with what was declined earlier.
    fn merge(command_line: &str, linked: &str, earlier_declined: &str, installed: &Installed) -> LinkOptions {
        let requested = link_options(command_line);
        let link = Link::for_all_scripts(&format!("shop/prod {linked}"));
        let declined = collect_declined(&requested, Some(&words(earlier_declined)));
        merge_link_options(&requested, Some(&link), installed, &declined)
    }

    #[test]
    #[rustfmt::skip]
    fn the_command_outranks_the_link_and_the_link_outranks_the_application() {
        // The command, the link, what was declined, whether the application has a cache, and the new link's switches.
        for (command_line, linked, declined, has_cache, expected) in [
            ("", "", "", false, ""),
            ("", "", "", true, "cache-config"),
            ("", "", "cache-config", true, ""),
            ("", "cache-config", "cache-config", false, "cache-config"),
            ("", "keep-config-cache", "", true, "keep-config-cache"),
            ("--cache-config", "keep-config-cache", "cache-config", false, "cache-config"),
            ("--no-cache-config", "cache-config", "", true, ""),
            ("--no-cache-config", "keep-config-cache", "", true, ""),
            ("--keep-config-cache", "cache-config", "", true, "keep-config-cache"),
            ("--no-restart", "", "", false, "no-restart"),
            ("", "no-restart no-children", "", false, "no-restart no-children"),
        ] {
            let merged = merge(command_line, linked, declined, &Installed { has_cache, tools: Vec::new() });
            assert_eq!(merged.enabled_flags().join(" "), expected, "{command_line:?} with {linked:?}");
        }
    }

    #[test]
    fn an_installed_tool_is_proposed_until_it_is_declined() {
        let installed = Installed {
            has_cache: false,
            tools: vec!["wp"],
        };
        // The command, the link, what was declined, and the new link's tools.
        for (command_line, linked, declined, expected) in [
            ("", "", "", "wp"),
            ("--tool=drush", "tool:phinx", "", "drush phinx wp"),
            ("--no-tool=wp", "tool:wp", "", ""),
            ("", "", "tool:wp", ""),
            ("", "tool:wp", "tool:wp", "wp"),
            ("--tool=wp", "", "tool:wp", "wp"),
        ] {
            let merged = merge(command_line, linked, declined, &installed);
            assert_eq!(
                merged.tools.join(" "),
                expected,
                "{command_line:?} with {linked:?}"
            );
        }
    }

    #[test]
    fn only_a_user_that_the_link_has_is_removed() {
        let installed = Installed {
            has_cache: false,
            tools: Vec::new(),
        };
        for (linked, expected) in [("user:ann", "ann"), ("writer:ann", "ann"), ("user:bob", "")] {
            let merged = merge("--no-unix-user=ann", linked, "", &installed);
            assert_eq!(merged.removed_users.join(" "), expected, "{linked}");
        }
    }

    #[test]
    #[rustfmt::skip]
    fn a_choice_stays_declined_until_a_command_asks_for_it() {
        for (earlier, command_line, expected) in [
            ("", "--no-unix-user=ann --no-tool=wp --no-cache-config", "cache-config tool:wp user:ann"),
            ("cache-config tool:wp user:ann", "--keep-config-cache", "cache-config tool:wp user:ann"),
            ("cache-config tool:wp user:ann", "--unix-user=ann --tool=wp --cache-config", ""),
            ("user:ann user:bob", "--unix-writer=ann", "user:bob"),
        ] {
            let declined = collect_declined(&link_options(command_line), Some(&words(earlier)));
            assert_eq!(Vec::from_iter(declined).join(" "), expected, "{command_line}");
        }
    }
}
