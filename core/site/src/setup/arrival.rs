//! Finds out for `cfgctl env setup` whether a later change of a variable would reach the application.
//!
//! An application may keep an old value in a cache or a file of its own, and would then fail after the rotation of a
//! password. So the check loads its configuration with some values changed, and looks for them in the settings. Only
//! the process of the check gets the changed values.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cfgstore_import::APP_ENV;
use cfgstore_links::frameworks::{Framework, laravel};
use cfgstore_links::{Link, UNKNOWN_FILE};
use cfgstore_local::environment::ResolvedEnvironment;
use serde::Deserialize;

use super::plan::SetupPlan;
use super::runner::{LoadFailure, Runner, run_and_parse};
use crate::link::LinkOptions;

const CHECK_SCRIPT: &str = include_str!("change.php");
/// A *loader* is the code with which [`CHECK_SCRIPT`] starts a framework. This is Laravel's, and the next is Symfony's.
const LARAVEL_LOADER: &str = include_str!("change_in_laravel.php");
const SYMFONY_LOADER: &str = include_str!("change_in_symfony.php");
/// Values that the check leaves alone. It changes a value by appending letters, which would turn one of these into a
/// plain string.
const KEYWORDS: [&str; 5] = ["", "empty", "false", "null", "true"];

/// Whether a change of a variable reaches the application.
#[derive(Debug)]
pub enum Propagation {
    /// The application's code was not run.
    NotTried,
    /// The changed value of this variable was among the settings.
    Reached { name: String },
    /// Laravel has a cache of its own, which the link must keep.
    AfterCaching {
        /// Its path, below the application if it lies there.
        file: PathBuf,
        /// Whether the application loads that cache in any case. Otherwise the link's options have asked for it.
        is_forced: bool,
    },
    /// The application has kept the old values of these variables.
    Blocked {
        names: Vec<String>,
        /// The file that has the old value of one of them, if one was found.
        file: Option<PathBuf>,
    },
    /// None of the changed variables is among the settings.
    Unused,
    /// The configuration could not be loaded with the changed values.
    Unknown(LoadFailure),
}

/// The output of `change.php`.
#[derive(Deserialize)]
struct ScriptOutput {
    /// The variables whose changed values were among the settings.
    arrived: Vec<String>,
    /// The variables whose old values were among the settings.
    hidden: Vec<String>,
    /// The file that has the old value of a hidden variable.
    holder: Option<PathBuf>,
    /// Laravel's cache file, if the application ignores `APP_CONFIG_CACHE`, and so loads that cache even with a link.
    own_cache: Option<PathBuf>,
}

impl Propagation {
    /// Runs the application's code as the `runner`, with some of the `stored` values changed.
    pub(super) fn check(plan: &SetupPlan, runner: &Runner, stored: &ResolvedEnvironment) -> Propagation {
        let loader = if plan.site.framework == Framework::Laravel {
            LARAVEL_LOADER
        } else {
            SYMFONY_LOADER
        };
        let variables = BTreeMap::from([("CFGSTORE_CHANGED".into(), names_to_change(stored).join(" "))]);
        let script = runner.prepare_script(plan, (CHECK_SCRIPT, loader), &plan.site.environment, variables);
        let output = match run_and_parse(&script) {
            Ok(output) => output,
            Err(failure) => return Propagation::Unknown(failure),
        };

        let mut kept_cache = None;
        if plan.link.keep_config_cache && plan.site.framework == Framework::Laravel {
            kept_cache = Some(config_cache_path(plan, stored));
        }
        Propagation::from_output(output, &plan.application, kept_cache)
    }

    /// `kept_cache` is the file of Laravel's own cache, if the link's options ask to keep that.
    fn from_output(output: ScriptOutput, application: &Path, kept_cache: Option<PathBuf>) -> Propagation {
        let relative_to_application = |file: PathBuf| {
            file.strip_prefix(application)
                .map_or(file.clone(), Path::to_owned)
        };
        if let Some(file) = output.own_cache {
            Propagation::AfterCaching {
                file: relative_to_application(file),
                is_forced: true,
            }
        } else if !output.hidden.is_empty() {
            Propagation::Blocked {
                names: output.hidden,
                file: output.holder.map(relative_to_application),
            }
        } else if let Some(file) = kept_cache {
            Propagation::AfterCaching {
                file: relative_to_application(file),
                is_forced: false,
            }
        } else {
            let name = output.arrived.into_iter().next();
            name.map_or(Propagation::Unused, |name| Propagation::Reached { name })
        }
    }

    /// Returns whether the site has Laravel's own cache with and without a link.
    pub(super) fn keeps_cache(&self) -> bool {
        matches!(self, Propagation::AfterCaching { .. })
    }

    /// Returns the variables whose changes are blocked. The list is empty if there are none, and `None` means that
    /// the check has not run or has failed.
    pub(super) fn blocked_names(&self) -> Option<Vec<String>> {
        match self {
            Propagation::Blocked { names, .. } => Some(names.clone()),
            Propagation::NotTried | Propagation::Unknown(_) => None,
            _ => Some(Vec::new()),
        }
    }

    /// Returns the options that the link needs instead of the `planned` ones, if there are any.
    pub(super) fn amend_link_options(&self, planned: &LinkOptions) -> Option<LinkOptions> {
        let Propagation::AfterCaching { file, .. } = self else {
            return None;
        };
        // The path becomes a word in the link's line. One that does not fit there is recorded as unknown.
        let word = file.to_str().filter(|word| Link::is_valid_option_value(word));
        Some(LinkOptions {
            keep_config_cache: true,
            cache_config: false,
            cache_file: Some(word.unwrap_or(UNKNOWN_FILE).to_owned()),
            ..planned.clone()
        })
    }
}

/// Returns the file of Laravel's own cache: the one that `APP_CONFIG_CACHE` names in the store or in the pool, or else
/// the usual one.
fn config_cache_path(plan: &SetupPlan, stored: &ResolvedEnvironment) -> PathBuf {
    let mut pools = plan
        .servers
        .serving
        .iter()
        .filter_map(|server| server.pool.as_ref());
    let pool_value = pools.find_map(|server_pool| {
        server_pool
            .pool
            .variables()
            .remove(laravel::CONFIG_CACHE_VARIABLE)
    });
    let chosen = stored
        .values
        .get(laravel::CONFIG_CACHE_VARIABLE)
        .cloned()
        .or(pool_value);
    chosen.unwrap_or_else(|| laravel::CONFIG_CACHE.into()).into()
}

/// Chooses the variables to change. These are the secrets, because a change matters most when a password is rotated. If
/// there are no secrets, the other variables are taken. `APP_ENV`, numbers and keywords are never changed.
fn names_to_change(stored: &ResolvedEnvironment) -> Vec<&str> {
    let is_text = |(name, value): &(&String, &String)| {
        // Laravel also accepts a keyword in parentheses, as in `(null)`.
        let word = value.trim_matches(['(', ')']).to_ascii_lowercase();
        *name != APP_ENV && !KEYWORDS.contains(&word.as_str()) && value.parse::<f64>().is_err()
    };
    let texts = stored
        .values
        .iter()
        .filter(is_text)
        .map(|(name, _)| name.as_str());
    let (secrets, others): (Vec<_>, Vec<_>) = texts.partition(|name| stored.secrets.contains(*name));
    if secrets.is_empty() { others } else { secrets }
}

#[cfg(test)]
mod tests {
    use super::Propagation::{AfterCaching, Blocked, NotTried, Reached, Unknown, Unused};
    use super::*;
    use crate::setup::examples::{environment, link_options, words};

    fn after_caching(file: &str, is_forced: bool) -> Propagation {
        let file = file.into();
        AfterCaching { file, is_forced }
    }

    fn blocked(names: &str, file: Option<&str>) -> Propagation {
        Blocked {
            names: words(names),
            file: file.map(PathBuf::from),
        }
    }

    #[test]
    #[rustfmt::skip]
    fn an_obstacle_outranks_a_change_that_has_arrived() {
        // The variables that arrived, the hidden ones, their file, the application's own cache, and the kept cache.
        for (arrived, hidden, holder, own_cache, kept_cache, expected) in [
            ("", "", None, None, None, Unused),
            ("A B", "", None, None, None, Reached { name: "A".into() }),
            ("A", "", None, None, Some("/tmp/kept.php"), after_caching("/tmp/kept.php", false)),
            ("A", "B C", None, None, Some("kept.php"), blocked("B C", None)),
            ("A", "B", Some("/shop/config/db.php"), None, None, blocked("B", Some("config/db.php"))),
            ("A", "B", None, Some("/shop/own.php"), Some("kept.php"), after_caching("own.php", true)),
        ] {
            let output = ScriptOutput {
                arrived: words(arrived),
                hidden: words(hidden),
                holder: holder.map(PathBuf::from),
                own_cache: own_cache.map(PathBuf::from),
            };
            let found = Propagation::from_output(output, Path::new("/shop"), kept_cache.map(PathBuf::from));
            assert_eq!(format!("{found:?}"), format!("{expected:?}"));
        }
    }

    #[test]
    fn only_a_finished_check_knows_the_blocked_variables() {
        for (arrival, expected) in [
            (blocked("A B", None), Some("A B")),
            (Reached { name: "A".into() }, Some("")),
            (after_caching("own.php", true), Some("")),
            (Unused, Some("")),
            (NotTried, None),
            (Unknown(LoadFailure::NoOutput), None),
        ] {
            assert_eq!(arrival.blocked_names(), expected.map(words), "{arrival:?}");
        }
    }

    #[test]
    fn the_link_keeps_a_cache_that_the_application_loads() {
        let planned = link_options("--cache-config --no-restart");
        for (arrival, cache_file) in [
            (
                after_caching("storage/config.php", true),
                Some("storage/config.php"),
            ),
            (after_caching("my cache.php", false), Some(UNKNOWN_FILE)),
            (blocked("A", Some("storage/config.php")), None),
            (NotTried, None),
        ] {
            let amended = arrival.amend_link_options(&planned);
            let found = amended.map(|options| (options.enabled_flags(), options.cache_file));
            let expected =
                cache_file.map(|file| (vec!["keep-config-cache", "no-restart"], Some(file.into())));
            assert_eq!(found, expected, "{arrival:?}");
        }
    }

    #[test]
    fn secrets_are_changed_first_and_only_if_they_are_texts() {
        // The variables, the secrets among them, and those to change.
        for (values, secrets, expected) in [
            ("HOST=db KEY=k PASSWORD=p", "KEY PASSWORD", "KEY PASSWORD"),
            ("HOST=db NAME=shop", "", "HOST NAME"),
            ("HOST=db PIN=1234", "PIN", "HOST"),
            ("APP_ENV=prod PORT=80 RATE=0.5", "", ""),
            ("A= B=TRUE C=false D=(null) E=empty", "", ""),
        ] {
            let stored = environment(values, secrets);
            assert_eq!(names_to_change(&stored).join(" "), expected, "{values}");
        }
    }
}
