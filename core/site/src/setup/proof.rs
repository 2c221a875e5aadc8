//! Checks for `cfgctl env setup` that a link would not change an application's configuration.
//!
//! For Laravel and Symfony, it runs the application's own code as its users, once as it is today and once with
//! the link, and compares a hash of each setting. For other applications, it compares the dotenv files with the store.
//!
//! A *link* gives the stored variables to a site's PHP, where they outrank its dotenv files. It also bypasses Laravel's
//! own configuration cache, unless it has the option `keep-config-cache`. A [`Runner`] is a user, with its web server
//! if it has one, as whom the code is run.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cfgstore_client::Error;
use cfgstore_client::environment::Text;
use cfgstore_import::{APP_ENV, ResolvedVariable, Values};
use cfgstore_links::KEEP_CONFIG_CACHE;
use cfgstore_links::frameworks::{Framework, cakephp, laravel, symfony};
use cfgstore_local::environment::ResolvedEnvironment;
use cfgstore_os::User;
use cfgstore_write_warnings::is_secret_variable;
use serde::Deserialize;

use super::arrival::Propagation;
use super::options::SetupOptions;
use super::plan::SetupPlan;
use super::runner::{LoadFailure, Runner, choose_runners, run_and_parse};

/// The script that prints the hashes. It evaluates one of the three *loaders* below, which returns the configuration.
const HASH_SCRIPT: &str = include_str!("configuration.php");
const LARAVEL_LOADER: &str = include_str!("laravel.php");
const SYMFONY_LOADER: &str = include_str!("symfony.php");
const CONFIG_CACHE_LOADER: &str = "return require './bootstrap/cache/config.php';";

/// A hash of each setting, by its key.
type SettingHashes = BTreeMap<String, String>;

/// The output of `configuration.php`.
#[derive(Deserialize)]
struct ScriptOutput {
    settings: SettingHashes,
}

/// The result of comparing the configuration with and without the link.
#[derive(Default)]
pub enum ConfigComparison {
    /// The application's code was not run.
    #[default]
    OnlyFiles,
    /// These settings or variables change, which the administrator has allowed.
    Changed { names: Vec<String>, ran_on_cache: bool },
    /// This many settings were compared, and are the same.
    Same { settings: usize },
    /// The configuration loads with the link. The files have no values of their own to compare.
    Loads,
}

/// The results of a check that has allowed the link.
#[derive(Default)]
pub struct ConfigCheckReport {
    pub checked: ConfigComparison,
    /// Whether a later change of a variable would reach the application.
    pub arrival: Propagation,
}

/// Why the site must not be linked. `wording/setup.rs` turns it into an error with a hint.
pub(crate) enum ConfigCheckError {
    /// The link would change these settings or variables.
    ValuesWouldChange {
        names: Vec<String>,
        likely_cause: ChangeCause,
    },
    /// The configuration does not load as the user or server with the name `runner`.
    LoadFailed {
        runner: String,
        failure: LoadFailure,
        is_with_link: bool,
        runs_on_cache: bool,
        has_several_runners: bool,
    },
    /// CakePHP would skip its dotenv file, and the store lacks these variables.
    CakephpLacksVariables(Vec<String>),
}

/// The likely reason why the stored values differ from those that the application has now.
pub(crate) enum ChangeCause {
    /// The stored values were not imported from this site.
    WrongEnvironment,
    /// nginx passes other values with `fastcgi_param`.
    NginxParameters,
    /// Laravel's configuration cache was built from other values.
    StaleConfigCache,
    /// The application loads other files than the imported ones.
    WrongFiles,
}

/// A check that is ready to run.
#[derive(Clone)]
pub struct ConfigCheck<'a> {
    plan: &'a SetupPlan,
    allows_changes: bool,
    /// This is empty if no code is to be run.
    runners: Vec<Runner<'a>>,
    /// Whether the site has Laravel's own cache with the link too.
    keeps_cache: bool,
}

impl<'a> ConfigCheck<'a> {
    pub fn new(plan: &'a SetupPlan, options: &SetupOptions) -> Result<ConfigCheck<'a>, Error> {
        let can_load = matches!(plan.site.framework, Framework::Laravel | Framework::Symfony);
        Ok(ConfigCheck {
            plan,
            allows_changes: options.allow_changes,
            keeps_cache: plan.link.keep_config_cache,
            runners: if can_load && !options.no_check {
                choose_runners(plan)?
            } else {
                Vec::new()
            },
        })
    }

    /// Returns the names of the users as whom the application's code will run.
    pub fn users(&self) -> BTreeSet<String> {
        self.runners
            .iter()
            .map(|runner| User::name_of(runner.user))
            .collect()
    }

    /// Runs the check with the `stored` variables. Fails if the site must not be linked.
    pub fn run(&self, stored: &ResolvedEnvironment) -> Result<ConfigCheckReport, Error> {
        let arrival = match self.runners.first() {
            Some(runner) => Propagation::check(self.plan, *runner, stored),
            None => Propagation::NotTried,
        };
        // That may have shown that the link must keep Laravel's own cache, which changes what is compared.
        let amended = ConfigCheck {
            keeps_cache: self.keeps_cache || arrival.keeps_cache(),
            ..self.clone()
        };
        Ok(ConfigCheckReport {
            checked: amended.compare_all(stored, &self.runners)?,
            arrival,
        })
    }

    /// Returns the error with which [`ConfigCheck::run`] would fail, as far as files show that. It runs no code.
    pub fn predict_error(&self, stored: &ResolvedEnvironment) -> Option<Error> {
        self.compare_all(stored, &[]).err()
    }

    /// Compares nginx's variables, the files, and the settings that each of the `runners` loads.
    fn compare_all(
        &self,
        stored: &ResolvedEnvironment,
        runners: &[Runner<'_>],
    ) -> Result<ConfigComparison, Error> {
        let plan = self.plan;
        let file_values = plan.load_file_values().unwrap_or_default();
        let is_first_link = plan.current_link.is_none();

        // An application that has no values of its own yet, as on a new host, has nothing that a link could change.
        let is_configured = plan.site.is_importing
            || !is_first_link
            || self.runs_on_cache()
            || self.has_site_specific_values(&file_values, stored);
        if plan.site.framework == Framework::Cakephp && is_first_link {
            check_cakephp(&file_values, stored)?;
        }

        let nginx_changes = self.overridden_nginx_params(stored);
        let mut changed = BTreeSet::from_iter(nginx_changes.iter().cloned());
        if is_configured && is_first_link && self.must_compare_files() {
            let differs = |(name, variable): &(&String, &ResolvedVariable)| {
                stored
                    .values
                    .get(*name)
                    .is_some_and(|value| *value != variable.value())
            };
            changed.extend(file_values.iter().filter(differs).map(|(name, _)| name.clone()));
        }
        let mut settings = 0;
        for runner in runners {
            settings = self.compare_as_runner(*runner, is_configured, &mut changed)?;
        }

        if !changed.is_empty() {
            // A link that replaces one to another environment is meant to change the values, so it is not refused.
            if !self.allows_changes && (is_first_link || plan.is_repeated()) {
                return Err(Error::from(ConfigCheckError::ValuesWouldChange {
                    names: changed.into_iter().collect(),
                    likely_cause: self.guess_change_cause(!nginx_changes.is_empty()),
                }));
            }
            Ok(ConfigComparison::Changed {
                names: changed.into_iter().collect(),
                ran_on_cache: self.runs_on_cache(),
            })
        } else if self.runners.is_empty() {
            Ok(ConfigComparison::OnlyFiles)
        } else if is_configured {
            Ok(ConfigComparison::Same { settings })
        } else {
            Ok(ConfigComparison::Loads)
        }
    }

    /// Returns whether the files must be compared with the store. There are two cases:
    ///
    /// - No code is run, so the files are the only evidence.
    /// - The site is a Laravel without a cache, and the stored values were not just imported from its files. Its code
    ///   can call `env()` outside of `config/`, which a comparison of settings would miss.
    fn must_compare_files(&self) -> bool {
        let site = &self.plan.site;
        self.runners.is_empty()
            || (site.framework == Framework::Laravel && !site.is_importing && !self.runs_on_cache())
    }

    fn guess_change_cause(&self, concerns_nginx: bool) -> ChangeCause {
        if !self.plan.site.is_importing {
            ChangeCause::WrongEnvironment
        } else if concerns_nginx {
            ChangeCause::NginxParameters
        } else if self.runs_on_cache() {
            ChangeCause::StaleConfigCache
        } else {
            ChangeCause::WrongFiles
        }
    }

    /// Returns whether the files have real values for this site. On a further host, they often have only defaults.
    fn has_site_specific_values(&self, file_values: &Values, stored: &ResolvedEnvironment) -> bool {
        file_values.iter().any(|(name, variable)| {
            let value = variable.value();
            let is_default = self.plan.site.framework == Framework::Symfony
                && symfony::is_committed(&variable.line.source);
            // A value shows that the site was configured on this host if it is a secret, or if it differs from the
            // stored one. If the environment has no secrets at all, every stored variable but APP_ENV counts like one.
            let counts_as_secret = if stored.secrets.is_empty() {
                name != APP_ENV && stored.values.contains_key(name)
            } else {
                stored.secrets.contains(name) || is_secret_variable(name, &Text::literal(&value))
            };
            let differs = stored.values.get(name).is_some_and(|stored| *stored != value);
            (counts_as_secret || differs) && !is_default && !["", "null"].contains(&value.as_str())
        })
    }

    /// Returns whether the site runs on Laravel's own cache today, and would stop doing so with the link.
    fn runs_on_cache(&self) -> bool {
        let plan = self.plan;
        plan.application.join(laravel::CONFIG_CACHE).is_file()
            && !self.keeps_cache
            && plan
                .current_link
                .as_ref()
                .is_none_or(|link| link.has_option(KEEP_CONFIG_CACHE))
    }

    /// Names each value of nginx that the link would replace, with its file.
    fn overridden_nginx_params(&self, stored: &ResolvedEnvironment) -> Vec<String> {
        if self.plan.current_link.is_some() {
            return Vec::new();
        }
        let parameters = self.plan.nginx_params.iter();
        parameters
            .filter(|parameter| {
                stored
                    .values
                    .get(&parameter.name)
                    .is_some_and(|new| *new != parameter.value)
            })
            .map(|parameter| format!("{} of {}", parameter.name, parameter.file.display()))
            .collect()
    }

    /// Loads the configuration as one `runner`, with the link and as it is today. Adds the keys of the settings that
    /// differ to `changed`, and returns the number of the compared ones. Unless the application `is_configured`, it
    /// only checks that the configuration loads with the link.
    fn compare_as_runner(
        &self,
        runner: Runner<'_>,
        is_configured: bool,
        changed: &mut BTreeSet<String>,
    ) -> Result<usize, Error> {
        let loader = if self.plan.site.framework == Framework::Laravel {
            LARAVEL_LOADER
        } else {
            SYMFONY_LOADER
        };
        let new_environment = self.plan.site.environment.as_str();
        // An empty name means that the site has no link today.
        let current_environment = self
            .plan
            .current_link
            .as_ref()
            .map_or("", |link| link.environment());

        let linked = self.load_setting_hashes(runner, loader, new_environment)?;
        if !is_configured {
            return Ok(0);
        }
        let runs_on_cache = self.runs_on_cache();
        let mut current = self.load_setting_hashes(
            runner,
            if runs_on_cache {
                CONFIG_CACHE_LOADER
            } else {
                loader
            },
            current_environment,
        )?;
        if runs_on_cache {
            // The cache also has the settings that Laravel's service providers add when they boot. The run with the
            // link lacks those, so they are left out.
            current.retain(|key, _| linked.contains_key(key));
        }
        if current == linked {
            return Ok(linked.len());
        }

        // A setting may have a random number, or the time in seconds. It then differs between two equal runs. So one of
        // the runs is repeated a second later, and only the settings that stay the same are compared. The cache never
        // changes, so for a site that runs on it, the run with the link is the one to repeat.
        std::thread::sleep(Duration::from_secs(1));
        let (first, environment) = if runs_on_cache {
            (&linked, new_environment)
        } else {
            (&current, current_environment)
        };
        let repeated = self.load_setting_hashes(runner, loader, environment)?;

        let keys = current.keys().chain(linked.keys());
        let stable_keys = BTreeSet::from_iter(keys.filter(|key| first.get(*key) == repeated.get(*key)));
        changed.extend(
            stable_keys
                .iter()
                .copied()
                .filter(|key| linked.get(*key) != current.get(*key))
                .cloned(),
        );
        Ok(stable_keys.len())
    }

    /// Runs a `loader`, and returns the hashes of the settings. With an empty `environment`, it runs without a link.
    fn load_setting_hashes(
        &self,
        runner: Runner<'_>,
        loader: &str,
        environment: &str,
    ) -> Result<SettingHashes, Error> {
        let script = runner.prepare_script(self.plan, (HASH_SCRIPT, loader), environment, BTreeMap::new());
        match run_and_parse::<ScriptOutput>(&script) {
            Ok(output) => Ok(output.settings),
            Err(failure) => Err(Error::from(ConfigCheckError::LoadFailed {
                runner: runner.display_name(),
                failure,
                is_with_link: !environment.is_empty(),
                runs_on_cache: self.runs_on_cache(),
                has_several_runners: self.runners.len() > 1,
            })),
        }
    }
}

/// Fails unless the store has all variables of a CakePHP application's file, and also
/// [`cakephp::SKIP_DOTENV_VARIABLE`]. CakePHP loads either its whole file or nothing, and skips the file if that
/// variable is set.
fn check_cakephp(file_values: &Values, stored: &ResolvedEnvironment) -> Result<(), Error> {
    let mut needed = BTreeSet::from_iter(file_values.keys().map(String::as_str));
    if !file_values.is_empty() {
        needed.insert(cakephp::SKIP_DOTENV_VARIABLE);
    }
    // Keep the names that the store lacks. `SKIP_DOTENV_VARIABLE` also counts as lacking if it is "" or "0", which are
    // false in PHP.
    needed.retain(|name| match stored.values.get(*name) {
        Some(value) => *name == cakephp::SKIP_DOTENV_VARIABLE && ["", "0"].contains(&value.as_str()),
        None => true,
    });
    if needed.is_empty() {
        return Ok(());
    }

    let names = needed.into_iter().map(String::from);
    Err(ConfigCheckError::CakephpLacksVariables(names.collect()).into())
}
