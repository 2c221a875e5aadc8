//! Compares what an application has today with what its link would give it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cfgstore_check::is_secret_variable;
use cfgstore_client::cause;
use cfgstore_client::environment::Text;
use cfgstore_common::listed;
use cfgstore_import::{APP_ENV, Seen, Values};
use cfgstore_links::KEEP_CONFIG_CACHE;
use cfgstore_links::frameworks::{cakephp, laravel, symfony};
use cfgstore_local::environment::Resolved;
use cfgstore_os::{User, effective_user_id};
use serde::Deserialize;

use super::nginx::Parameter;
use super::plan::Plan;
use super::users::owner;
use crate::arguments::env::{Framework, Setup};
use crate::commands::env::import::values_from;
use crate::failure::Failure;
use crate::views::links::{Examiner, Php, Script};

const CODE: &str = include_str!("configuration.php");
const LARAVEL: &str = include_str!("laravel.php");
const SYMFONY: &str = include_str!("symfony.php");
const CACHE: &str = "return require './bootstrap/cache/config.php';";
const TIME_LIMIT: Duration = Duration::from_secs(60);

type Settings = BTreeMap<String, String>;

#[derive(Deserialize)]
struct Answer {
    is_linked: bool,
    #[serde(default)]
    settings: Settings,
    error: Option<String>,
}

pub struct Proof<'a> {
    plan: &'a Plan,
    arguments: &'a Setup,
    examiner: Examiner,
    /// The user and the server of each comparison that runs the application's code.
    runners: Vec<(u32, Option<&'a Php>)>,
}

impl<'a> Proof<'a> {
    pub fn new(plan: &'a Plan, arguments: &'a Setup, examiner: Examiner) -> Result<Proof<'a>, Failure> {
        let mut runners = Vec::new();
        if matches!(plan.site.framework, Framework::Laravel | Framework::Symfony) && !arguments.no_check {
            let caller = effective_user_id();
            let may_be = |uid: &u32| *uid != 0 && (caller == 0 || *uid == caller);
            // Laravel's own cache is built by the deployment, whatever the pool allows.
            let servers = plan.servers.own.iter().filter(|_| !plan.link.keep_config_cache);
            runners.extend(servers.filter_map(|it| Some((it.user.filter(may_be)?, Some(it)))));
            if runners.is_empty() {
                let first = owner(&plan.application).filter(|it| plan.users.contains_key(it));
                let user = first
                    .into_iter()
                    .chain(plan.users.keys().copied())
                    .chain([caller])
                    .find(may_be)
                    .ok_or_else(|| {
                        Failure::invalid(
                            cause!(
                                "found no user but root that runs this site, and root does not run its code"
                            )
                            .hint("name the site's user with --unix-user, or add --no-check"),
                        )
                    })?;
                runners.push((user, None));
            }
        }
        Ok(Proof {
            plan,
            arguments,
            examiner,
            runners,
        })
    }

    pub fn describe(&self) -> String {
        match listed(BTreeSet::from_iter(
            self.runners.iter().map(|it| User::name_of(it.0)),
        )) {
            none if none.is_empty() => {
                "compare the files with the store, without running the application".into()
            }
            users => format!("load the configuration with and without the link, as {users}"),
        }
    }

    /// Returns a sentence about what was checked, or fails if the site must not be linked.
    pub fn run(&self, stored: &Resolved) -> Result<String, Failure> {
        let plan = self.plan;
        let own =
            values_from(&plan.application, plan.app_env.as_ref(), &plan.site.sources()).unwrap_or_default();
        let is_configured = plan.site.is_importing
            || plan.present.is_some()
            || self.runs_on_cache()
            || self.has_own_values(&own, stored);
        let (mut changed, mut count) = (BTreeSet::new(), 0);
        if plan.site.framework == Framework::Cakephp && plan.present.is_none() {
            check_cakephp(&own, stored)?;
        }
        let of_nginx = replaced_parameters(plan, stored);
        changed.extend(of_nginx.iter().cloned());
        // Without a cache, Laravel's env() also works outside of config/, where no comparison of settings sees it.
        let may_miss_variables =
            plan.site.framework == Framework::Laravel && !plan.site.is_importing && !self.runs_on_cache();
        if (self.runners.is_empty() || may_miss_variables) && is_configured && plan.present.is_none() {
            let differs = |(name, it): &(&String, &Seen)| {
                stored.values.get(*name).is_some_and(|value| *value != it.value())
            };
            changed.extend(own.iter().filter(differs).map(|it| it.0.clone()));
        }
        for runner in &self.runners {
            count = self.compare(*runner, is_configured, &mut changed)?;
        }
        let names = listed(changed);
        if !names.is_empty()
            && !self.arguments.allow_changes
            && (plan.present.is_none() || plan.is_repeated())
        {
            let hint = if !plan.site.is_importing {
                "check that this environment is meant for this site. If the stored values are the right ones, add --allow-changes"
            } else if !of_nginx.is_empty() {
                "a link outranks nginx's fastcgi_param. Move those values into the site's dotenv files, and delete their lines in nginx, which would outlive a rotation. Or add --allow-changes"
            } else if self.runs_on_cache() {
                "the site runs on its configuration cache, which is older than .env, or was built with further variables. Put those into .env, and run `php artisan config:cache`. If a service provider sets these keys, add --allow-changes"
            } else {
                "compare the plan's files with those that the application loads, or add --allow-changes"
            };
            return Err(Failure::invalid(
                cause!("nothing was linked, because the application would get other values for {names}")
                    .hint(hint),
            ));
        }
        Ok(match () {
            () if !names.is_empty() && self.runs_on_cache() => format!("Unless a service provider sets them, the application now has other values for {names}."),
            () if !names.is_empty() => format!("The application now has other values for {names}."),
            () if self.runners.is_empty() => "Not checked: whether the application prefers real variables to its files. Request one of its pages.".into(),
            () if is_configured => format!("Checked: all {count} settings are the same with the link."),
            () => "Checked: the configuration loads with the link. The files have no secrets of their own to compare.".into(),
        })
    }

    /// On a further host, the files often have only defaults.
    fn has_own_values(&self, own: &Values, stored: &Resolved) -> bool {
        own.iter().any(|(name, it)| {
            let is_default =
                self.plan.site.framework == Framework::Symfony && symfony::is_committed(&it.line.source);
            let tells = match stored.secrets.is_empty() {
                true => name != APP_ENV && stored.values.contains_key(name),
                false => {
                    stored.secrets.contains(name) || is_secret_variable(name, &Text::literal(it.value()))
                }
            };
            let differs = stored.values.get(name).is_some_and(|value| *value != it.value());
            (tells || differs) && !is_default && !["", "null"].contains(&&*it.value())
        })
    }

    /// Returns whether the link ends the use of a cache.
    fn runs_on_cache(&self) -> bool {
        let plan = self.plan;
        plan.application.join(laravel::CONFIG_CACHE).is_file()
            && !plan.link.keep_config_cache
            && plan.present.as_ref().is_none_or(|it| it.has(KEEP_CONFIG_CACHE))
    }

    /// Adds the settings that would change, and returns the number of the compared ones.
    fn compare(
        &self,
        runner: (u32, Option<&Php>),
        is_configured: bool,
        changed: &mut BTreeSet<String>,
    ) -> Result<usize, Failure> {
        let loader = if self.plan.site.framework == Framework::Laravel {
            LARAVEL
        } else {
            SYMFONY
        };
        let linked = self.load(runner, loader, &self.plan.site.environment)?;
        let present = self.plan.present.as_ref().map_or("", |it| it.environment());
        if !is_configured {
            return Ok(0);
        }
        let mut today = self.load(runner, if self.runs_on_cache() { CACHE } else { loader }, present)?;
        if self.runs_on_cache() {
            // The cache also has what the providers add when they boot.
            today.retain(|key, _| linked.contains_key(key));
        }
        if today == linked {
            return Ok(linked.len());
        }
        // A setting may have a random number, or the time in seconds.
        std::thread::sleep(Duration::from_secs(1));
        let (first, environment) = if self.runs_on_cache() {
            (&linked, &*self.plan.site.environment)
        } else {
            (&today, present)
        };
        let again = self.load(runner, loader, environment)?;
        let steady = BTreeSet::from_iter(
            today
                .keys()
                .chain(linked.keys())
                .filter(|it| first.get(*it) == again.get(*it)),
        );
        changed.extend(
            steady
                .iter()
                .copied()
                .filter(|it| linked.get(*it) != today.get(*it))
                .cloned(),
        );
        Ok(steady.len())
    }

    fn load(
        &self,
        (user, server): (u32, Option<&Php>),
        loader: &str,
        environment: &str,
    ) -> Result<Settings, Failure> {
        let directory = &self.plan.application;
        let mut variables = BTreeMap::from([(
            "CFGSTORE_LOADER".into(),
            loader.trim_start_matches("<?php").into(),
        )]);
        variables.extend(self.plan.app_env.clone().map(|it| (APP_ENV.into(), it)));
        let script = Script {
            code: CODE.trim_start_matches("<?php"),
            user,
            server,
            directory,
            environment,
            variables,
            limit: TIME_LIMIT,
        };
        let settings = (self.examiner.run)(&script).and_then(|text| {
            let answer = text
                .lines()
                .rev()
                .find_map(|it| serde_json::from_str::<Answer>(it.strip_prefix("cfgstore: ")?).ok());
            match answer.ok_or("the application ends the script")? {
                Answer {
                    error: Some(error), ..
                } => Err(error),
                Answer { is_linked: false, .. } if !environment.is_empty() => {
                    Err("that PHP gets no variables, so it may lack the extension".into())
                }
                answer => Ok(answer.settings),
            }
        });
        settings.map_err(|why| {
            let who = server.map_or_else(|| format!("the user {}", User::name_of(user)), |it| it.name.clone());
            let how = if environment.is_empty() { "without" } else { "with" };
            let hint = match self.runs_on_cache() {
                true => "with a link, the web server itself runs config/. Correct that, or add --keep-config-cache",
                false => "correct that, or add --no-check",
            };
            Failure::invalid(cause!("nothing was linked, because {who} cannot load the configuration {how} a link: {why}").hint(hint))
        })
    }
}

/// Names each value of nginx that the link would replace, with its file.
fn replaced_parameters(plan: &Plan, stored: &Resolved) -> Vec<String> {
    let is_replaced = |it: &&Parameter| {
        plan.present.is_none() && stored.values.get(&it.name).is_some_and(|new| *new != it.value)
    };
    let replaced = plan.nginx.iter().filter(is_replaced);
    replaced
        .map(|it| format!("{} of {}", it.name, it.file.display()))
        .collect()
}

/// CakePHP takes either all of its file or nothing.
fn check_cakephp(own: &Values, stored: &Resolved) -> Result<(), Failure> {
    let needed = BTreeSet::from_iter(
        own.keys()
            .map(String::as_str)
            .chain((!own.is_empty()).then_some(cakephp::SKIPPING)),
    );
    match listed(needed.into_iter().filter(|it| stored.values.get(*it).is_none_or(|value| *it == cakephp::SKIPPING && ["", "0"].contains(&&**value))).map(String::from)) {
        none if none.is_empty() => Ok(()),
        names => Err(Failure::invalid(
            cause!("nothing was linked, because CakePHP cannot combine its file with real variables, and the store lacks {names}").hint("store those with `cfgctl env set`"),
        )),
    }
}
