//! Runs an application's code for the checks of `cfgctl env setup`, and chooses as which users. Root never runs a
//! site's code, and a site must not get its code run as a neighbour's user.
//!
//! A script gets its variables from a stored environment, as it would through the *link* that the command is about to
//! make, or else from the application's own files.

use std::collections::BTreeMap;
use std::time::Duration;

use cfgstore_client::Error;
use cfgstore_import::APP_ENV;
use cfgstore_os::{User, effective_user_id};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::error::SetupError;
use super::plan::SetupPlan;
use super::users::UserTask;
use crate::access::owner_of;
use crate::php::{PhpRuntime, Script, ScriptError};

const SCRIPT_TIMEOUT: Duration = Duration::from_secs(60);

/// Why the application's configuration is unknown.
pub enum LoadFailure {
    Script(ScriptError),
    /// The script has ended without an answer.
    NoOutput,
    /// The application has thrown an exception with this text.
    Throws(String),
    /// PHP has not given the script the environment's variables.
    NotLinked,
}

/// A user as whom the application's code runs.
#[derive(Clone, Copy)]
pub(super) struct Runner<'a> {
    pub user: u32,
    /// The web server whose settings the code gets. `None` for the plain command line.
    server: Option<&'a PhpRuntime>,
}

impl<'a> Runner<'a> {
    /// Returns its name for people.
    pub fn display_name(self) -> String {
        match self.server {
            Some(server) => server.name.clone(),
            None => format!("the user {}", User::name_of(self.user)),
        }
    }

    /// Prepares a script. Its `code` evaluates the framework's `loader`, which returns the configuration. With an empty
    /// `environment`, it runs without a link.
    pub fn prepare_script(
        self,
        plan: &'a SetupPlan,
        (code, loader): (&'a str, &str),
        environment: &'a str,
        mut variables: BTreeMap<String, String>,
    ) -> Script<'a> {
        // Both `eval` and `php -r` take code without the opening tag.
        variables.insert(
            "CFGSTORE_LOADER".into(),
            loader.trim_start_matches("<?php").into(),
        );
        variables.extend(plan.app_env.clone().map(|app_env| (APP_ENV.into(), app_env)));
        Script {
            code: code.trim_start_matches("<?php"),
            user: self.user,
            server: self.server,
            directory: &plan.application,
            environment,
            variables,
            timeout: SCRIPT_TIMEOUT,
        }
    }
}

/// The fields that the answer of every script has.
#[derive(Deserialize)]
struct ScriptStatus {
    /// Whether PHP has given the script the environment's variables.
    is_linked: bool,
    error: Option<String>,
}

/// Runs a script, and parses its answer. That is JSON after `cfgstore: `, on the last such line, because the
/// application may print lines of its own.
pub(super) fn run_and_parse<Output: DeserializeOwned>(script: &Script<'_>) -> Result<Output, LoadFailure> {
    let output = script.run().map_err(LoadFailure::Script)?;
    let mut lines = output
        .lines()
        .rev()
        .filter_map(|line| line.strip_prefix("cfgstore: "));
    let parse = |json| Some((json, serde_json::from_str::<ScriptStatus>(json).ok()?));
    let (json, status) = lines.find_map(parse).ok_or(LoadFailure::NoOutput)?;

    if let Some(error) = status.error {
        return Err(LoadFailure::Throws(error));
    }
    if !status.is_linked && !script.environment.is_empty() {
        return Err(LoadFailure::NotLinked);
    }
    serde_json::from_str(json).map_err(|_| LoadFailure::NoOutput)
}

/// Chooses who runs the application's code: the site's web servers whose users this command can become, or else one
/// other user of the site.
pub(super) fn choose_runners(plan: &SetupPlan) -> Result<Vec<Runner<'_>>, Error> {
    let caller = effective_user_id();
    let can_become = |user: &u32| *user != 0 && (caller == 0 || *user == caller);

    // Some servers seem to run the site, but for none of them is the evidence strong enough to run code, because
    // the site's owner could have faked the evidence.
    if plan.servers.runners.is_empty() && !plan.servers.serving.is_empty() {
        let names = plan.servers.serving.iter().map(|server| server.name.clone());
        return Err(SetupError::UntrustedServers(names.collect()).into());
    }

    let mut runners = Vec::new();
    // If the site keeps Laravel's own cache, its web server never runs the files in `config/`. The deployment does, on
    // the command line, so the pool's settings do not apply.
    if !plan.link.keep_config_cache {
        for server in &plan.servers.runners {
            let user = server.user.filter(can_become);
            runners.extend(user.map(|user| Runner {
                user,
                server: Some(server),
            }));
        }
    }
    if !runners.is_empty() {
        return Ok(runners);
    }

    // Prefer the application's owner, then its other users, and last the caller.
    let owner = owner_of(&plan.application).filter(|owner| plan.users.contains_key(owner));
    // Skip a user whose only task is a web server, unless that server is trusted to run the site's code.
    let runs_the_site = |user: &u32| {
        let mut tasks = plan.users[user].iter();
        tasks.any(|task| !matches!(task, UserTask::Server(_)))
            || plan
                .servers
                .runners
                .iter()
                .any(|server| server.user == Some(*user))
    };
    let others = plan.users.keys().copied().filter(runs_the_site);
    let mut users = owner.into_iter().chain(others).chain([caller]);
    match users.find(can_become) {
        Some(user) => Ok(vec![Runner { user, server: None }]),
        None => Err(SetupError::NoUnprivilegedUser.into()),
    }
}
