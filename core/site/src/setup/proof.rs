//! Proves for `cfgctl env setup` that a link would not change an application's configuration.
//!
//! For Laravel and Symfony, it runs the application's own code as its users, once as it is today and once with the link,
//! and gets a hash of each setting. `comparison.rs` judges those, and the dotenv files.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cfgstore_client::Error;
use cfgstore_links::KEEP_CONFIG_CACHE;
use cfgstore_links::frameworks::{Framework, laravel};
use cfgstore_local::environment::ResolvedEnvironment;
use cfgstore_os::{User, effective_user_id};
use serde::Deserialize;

use super::arrival::Propagation;
use super::comparison::{
    ComparedSettings, ConfigComparison, ConfigMismatch, LinkKind, SettingHashes, SiteFacts, differing_keys,
};
use super::plan::SetupPlan;
use super::runner::{LoadFailure, Runner, RunnerCandidates, run_and_parse};
use crate::access::owner_of;

/// The script that prints the hashes. It evaluates one of the three *loaders* below, which returns the configuration.
const HASH_SCRIPT: &str = include_str!("configuration.php");
const LARAVEL_LOADER: &str = include_str!("laravel.php");
const SYMFONY_LOADER: &str = include_str!("symfony.php");
const CONFIG_CACHE_LOADER: &str = "return require './bootstrap/cache/config.php';";

/// The output of `configuration.php`.
#[derive(Deserialize)]
struct ScriptOutput {
    settings: SettingHashes,
}

/// A proof that is ready to run.
pub struct Proof {
    /// This is empty if no code is to be run.
    runners: Vec<Runner>,
}

/// The results of a proof that has allowed the link.
pub struct ProofReport {
    pub checked: ConfigComparison,
    /// Whether a later change of a variable would reach the application.
    pub arrival: Propagation,
}

/// The error if the configuration does not load. `wording/setup.rs` chooses its hint.
pub(crate) struct ConfigLoadFailed {
    /// The name of the user or server.
    pub runner: String,
    pub failure: LoadFailure,
    pub is_with_link: bool,
    pub runs_on_cache: bool,
    pub has_several_runners: bool,
}

impl Proof {
    /// Chooses who will run the application's code. Fails if it should be run, and nobody may.
    pub fn prepare(plan: &SetupPlan) -> Result<Proof, Error> {
        let can_load = matches!(plan.site.framework, Framework::Laravel | Framework::Symfony);
        if !can_load || plan.requested.no_check {
            return Ok(Proof { runners: Vec::new() });
        }

        let candidates = RunnerCandidates {
            servers: &plan.servers,
            users: &plan.users,
            owner: owner_of(&plan.application),
            caller: effective_user_id(),
            keeps_cache: plan.link.keep_config_cache,
        };
        Ok(Proof {
            runners: candidates.choose()?,
        })
    }

    /// Returns the names of the users as whom the application's code will run.
    pub fn users(&self) -> BTreeSet<String> {
        self.runners
            .iter()
            .map(|runner| User::name_of(runner.user))
            .collect()
    }

    /// Runs the proof with the `stored` variables. Fails if the site must not be linked.
    pub(super) fn run(&self, plan: &SetupPlan, stored: &ResolvedEnvironment) -> Result<ProofReport, Error> {
        let arrival = match self.runners.first() {
            Some(runner) => Propagation::check(plan, runner, stored),
            None => Propagation::NotTried,
        };
        // That may have shown that the link must keep Laravel's own cache, which changes what is compared.
        let keeps_cache = plan.link.keep_config_cache || arrival.keeps_cache();
        let facts = self.gather_facts(plan, stored, keeps_cache);

        let mut settings = ComparedSettings::default();
        for runner in &self.runners {
            let loading = ConfigLoading {
                plan,
                runner,
                runs_on_cache: facts.runs_on_cache,
                has_several_runners: self.runners.len() > 1,
            };
            let compared = loading.compare(facts.is_configured())?;
            settings.count = compared.count;
            settings.changed.extend(compared.changed);
        }
        Ok(ProofReport {
            checked: facts.judge(settings)?,
            arrival,
        })
    }

    /// Returns the reason for which the proof would fail, as far as files show that. It runs no code.
    pub fn predict_mismatch(&self, plan: &SetupPlan, stored: &ResolvedEnvironment) -> Option<ConfigMismatch> {
        let facts = self.gather_facts(plan, stored, plan.link.keep_config_cache);
        facts.judge(ComparedSettings::default()).err()
    }

    /// With `keeps_cache`, the site has Laravel's own cache with the new link too.
    fn gather_facts<'a>(
        &self,
        plan: &'a SetupPlan,
        stored: &'a ResolvedEnvironment,
        keeps_cache: bool,
    ) -> SiteFacts<'a> {
        let current_link = plan.current_link.as_ref();
        let uses_cache = plan.application.join(laravel::CONFIG_CACHE).is_file()
            && current_link.is_none_or(|link| link.has_option(KEEP_CONFIG_CACHE));

        SiteFacts {
            framework: plan.site.framework,
            link: match current_link {
                None => LinkKind::First,
                Some(_) if plan.is_repeated() => LinkKind::Repeated,
                Some(_) => LinkKind::Replacing,
            },
            is_importing: plan.site.is_importing,
            runs_on_cache: uses_cache && !keeps_cache,
            is_code_run: !self.runners.is_empty(),
            allows_changes: plan.requested.allow_changes,
            file_values: plan.load_file_values().unwrap_or_default(),
            nginx_params: &plan.nginx_params,
            server_variables: plan.find_server_variables(&stored.values).of_site,
            stored,
        }
    }
}

/// Loads the application's configuration as one runner.
struct ConfigLoading<'a> {
    plan: &'a SetupPlan,
    runner: &'a Runner,
    runs_on_cache: bool,
    has_several_runners: bool,
}

impl ConfigLoading<'_> {
    /// Loads the configuration with the link and as it is today, and compares the two. Unless the application
    /// `is_configured`, it only checks that the configuration loads with the link.
    fn compare(&self, is_configured: bool) -> Result<ComparedSettings, ConfigLoadFailed> {
        let plan = self.plan;
        let loader = if plan.site.framework == Framework::Laravel {
            LARAVEL_LOADER
        } else {
            SYMFONY_LOADER
        };
        let new_environment = plan.site.environment.as_str();
        // An empty name means that the site has no link today.
        let current_environment = plan.current_link.as_ref().map_or("", |link| link.environment());

        let linked = self.load_hashes(loader, new_environment)?;
        if !is_configured {
            return Ok(ComparedSettings::default());
        }
        let current = if self.runs_on_cache {
            // The cache also has the settings that Laravel's service providers add when they boot. The run with the
            // link lacks those, so they are left out.
            let mut cached = self.load_hashes(CONFIG_CACHE_LOADER, current_environment)?;
            cached.retain(|key, _| linked.contains_key(key));
            cached
        } else {
            self.load_hashes(loader, current_environment)?
        };

        // A setting may have a random number, or the time in seconds. It then differs between two equal runs. So one of
        // the runs is repeated a second later, and only the settings that stay the same are compared. The cache never
        // changes, so for a site that runs on it, the run with the link is the one to repeat.
        let mut unstable = BTreeSet::new();
        if current != linked {
            std::thread::sleep(Duration::from_secs(1));
            let (first, environment) = if self.runs_on_cache {
                (&linked, new_environment)
            } else {
                (&current, current_environment)
            };
            unstable = differing_keys(first, &self.load_hashes(loader, environment)?);
        }
        Ok(ComparedSettings::between(&current, &linked, &unstable))
    }

    /// Runs a `loader`, and returns the hashes of the settings. With an empty `environment`, it runs without a link.
    fn load_hashes(&self, loader: &str, environment: &str) -> Result<SettingHashes, ConfigLoadFailed> {
        let script =
            self.runner
                .prepare_script(self.plan, (HASH_SCRIPT, loader), environment, BTreeMap::new());
        match run_and_parse::<ScriptOutput>(&script) {
            Ok(output) => Ok(output.settings),
            Err(failure) => Err(ConfigLoadFailed {
                runner: self.runner.display_name(),
                failure,
                is_with_link: !environment.is_empty(),
                runs_on_cache: self.runs_on_cache,
                has_several_runners: self.has_several_runners,
            }),
        }
    }
}
