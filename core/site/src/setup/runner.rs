//! Runs an application's code for a check, as one of its users.

use std::collections::BTreeMap;
use std::time::Duration;

use cfgstore_client::{Error, ErrorKind, Message, cause};
use cfgstore_common::listed;
use cfgstore_import::APP_ENV;
use cfgstore_os::{User, effective_user_id};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::plan::Plan;
use super::users::Task;
use crate::access::owner_of;
use crate::php::{Php, Script, ScriptError};

const TIME_LIMIT: Duration = Duration::from_secs(60);

/// Why the application's configuration is unknown.
pub enum LoadFailure {
    Script(ScriptError),
    EndsScript,
    Throws(String),
    NotLinked,
}

/// Who runs the application's code.
#[derive(Clone, Copy)]
pub(super) struct Runner<'a> {
    pub user: u32,
    server: Option<&'a Php>,
}

impl<'a> Runner<'a> {
    /// Returns its name for people.
    pub fn name(self) -> String {
        match self.server {
            Some(server) => server.name.clone(),
            None => format!("the user {}", User::name_of(self.user)),
        }
    }

    /// `code` evaluates the framework's `loader`. An empty `environment` runs it without a link.
    pub fn script(
        self,
        plan: &'a Plan,
        (code, loader): (&'a str, &str),
        environment: &'a str,
        mut variables: BTreeMap<String, String>,
    ) -> Script<'a> {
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
            limit: TIME_LIMIT,
        }
    }
}

/// What every script prints.
#[derive(Deserialize)]
struct Outcome {
    is_linked: bool,
    error: Option<String>,
}

/// Runs a script, which prints its answer as JSON on its last line.
pub(super) fn answer_of<Answer: DeserializeOwned>(script: &Script<'_>) -> Result<Answer, LoadFailure> {
    let output = script.run().map_err(LoadFailure::Script)?;
    let mut lines = output
        .lines()
        .rev()
        .filter_map(|line| line.strip_prefix("cfgstore: "));
    let parse = |json| Some((json, serde_json::from_str::<Outcome>(json).ok()?));
    let (json, outcome) = lines.find_map(parse).ok_or(LoadFailure::EndsScript)?;

    if let Some(error) = outcome.error {
        return Err(LoadFailure::Throws(error));
    }
    if !outcome.is_linked && !script.environment.is_empty() {
        return Err(LoadFailure::NotLinked);
    }
    serde_json::from_str(json).map_err(|_| LoadFailure::EndsScript)
}

pub(super) fn runners_of(plan: &Plan) -> Result<Vec<Runner<'_>>, Error> {
    let caller = effective_user_id();
    let can_become = |user: &u32| *user != 0 && (caller == 0 || *user == caller);

    if plan.servers.runners.is_empty() && !plan.servers.own.is_empty() {
        let names = listed(plan.servers.own.iter().map(|server| server.name.clone()));
        return Err(invalid(
            cause!("only permissions that the site's owner can set speak for {names}, so the site's code is not run as that user")
                .hint("if it serves this site, name it with --pool, or its user with --unix-user"),
        ));
    }

    let mut runners = Vec::new();
    // Laravel's own cache is built by the deployment, whatever the pool allows.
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

    let owner = owner_of(&plan.application).filter(|owner| plan.users.contains_key(owner));
    let runs_the_site = |user: &u32| {
        let mut tasks = plan.users[user].iter();
        tasks.any(|task| !matches!(task, Task::Server(_)))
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
        None => Err(invalid(
            cause!("found no user but root that runs this site, and root does not run its code")
                .hint("name the site's user with --unix-user, or add --no-check"),
        )),
    }
}

fn invalid(message: Message) -> Error {
    Error::new(ErrorKind::InvalidArgument, message)
}
