//! Runs an application's code for the proof of `cfgctl env setup`, and chooses as which users. Root never runs a
//! site's code, and a site must not get its code run as a neighbour's user.
//!
//! A script gets its variables from a stored environment, as it would through the link, or else from the application's
//! own files.

use std::collections::BTreeMap;
use std::time::Duration;

use cfgstore_import::APP_ENV;
use cfgstore_os::User;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::error::SetupError;
use super::plan::SetupPlan;
use super::users::{ServerSelection, TasksByUser, UserTask};
use crate::php::{PhpRuntime, Script, ScriptError};

const SCRIPT_TIMEOUT: Duration = Duration::from_secs(60);

/// Why the application's configuration is unknown.
#[derive(Debug)]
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
pub(super) struct Runner {
    pub user: u32,
    /// The web server whose settings the code gets. `None` for the plain command line.
    server: Option<PhpRuntime>,
}

impl Runner {
    /// Returns its name for people.
    pub fn display_name(&self) -> String {
        match &self.server {
            Some(server) => server.name.clone(),
            None => format!("the user {}", User::name_of(self.user)),
        }
    }

    /// Prepares a script. Its `code` evaluates the framework's `loader`, which returns the configuration. With an empty
    /// `environment`, it runs without a link.
    pub fn prepare_script<'a>(
        &'a self,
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
            server: self.server.as_ref(),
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

/// Runs a script, and returns its answer.
pub(super) fn run_and_parse<Answer: DeserializeOwned>(script: &Script<'_>) -> Result<Answer, LoadFailure> {
    let output = script.run().map_err(LoadFailure::Script)?;
    let expects_link = !script.environment.is_empty();
    parse_answer(&output, expects_link)
}

/// Finds the answer in a script's output. That is JSON after `cfgstore: `, on the last such line, because the application
/// may print lines of its own.
fn parse_answer<Answer: DeserializeOwned>(output: &str, expects_link: bool) -> Result<Answer, LoadFailure> {
    let mut lines = output
        .lines()
        .rev()
        .filter_map(|line| line.strip_prefix("cfgstore: "));
    let parse = |json| Some((json, serde_json::from_str::<ScriptStatus>(json).ok()?));
    let (json, status) = lines.find_map(parse).ok_or(LoadFailure::NoOutput)?;

    if let Some(error) = status.error {
        return Err(LoadFailure::Throws(error));
    }
    if expects_link && !status.is_linked {
        return Err(LoadFailure::NotLinked);
    }
    serde_json::from_str(json).map_err(|_| LoadFailure::NoOutput)
}

/// The servers and users who could run a site's code.
pub(super) struct RunnerCandidates<'a> {
    pub servers: &'a ServerSelection,
    pub users: &'a TasksByUser,
    /// The owner of the application's directory.
    pub owner: Option<u32>,
    /// The user who runs this command.
    pub caller: u32,
    /// Whether the link keeps Laravel's own cache.
    pub keeps_cache: bool,
}

impl RunnerCandidates<'_> {
    /// Chooses the site's web servers whose users this command can become, or else one other user of the site.
    pub fn choose(&self) -> Result<Vec<Runner>, SetupError> {
        let servers = self.servers;
        let can_become = |user: &u32| *user != 0 && (self.caller == 0 || *user == self.caller);

        // Some servers seem to run the site, but for none of them is the evidence strong enough to run code, because
        // the site's owner could have faked the evidence.
        if servers.runners.is_empty() && !servers.serving.is_empty() {
            let names = servers.serving.iter().map(|server| server.name.clone());
            return Err(SetupError::UntrustedServers(names.collect()));
        }

        let mut runners = Vec::new();
        // If the site keeps Laravel's own cache, its web server never runs the files in `config/`. The deployment does,
        // on the command line, so the pool's settings do not apply.
        if !self.keeps_cache {
            for server in &servers.runners {
                let user = server.user.filter(can_become);
                runners.extend(user.map(|user| Runner {
                    user,
                    server: Some(server.clone()),
                }));
            }
        }
        if !runners.is_empty() {
            return Ok(runners);
        }

        // Prefer the application's owner, then its other users, and last the caller.
        let owner = self.owner.filter(|owner| self.users.contains_key(owner));
        // Skip a user whose only task is a web server, unless that server is trusted to run the site's code.
        let runs_the_site = |user: &u32| {
            let mut tasks = self.users[user].iter();
            tasks.any(|task| !matches!(task, UserTask::Server(_)))
                || servers.runners.iter().any(|server| server.user == Some(*user))
        };
        let others = self.users.keys().copied().filter(runs_the_site);
        let mut users = owner.into_iter().chain(others).chain([self.caller]);
        match users.find(can_become) {
            Some(user) => Ok(vec![Runner { user, server: None }]),
            None => Err(SetupError::NoUnprivilegedUser),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROOT: u32 = 0;
    const WEB: u32 = 33;
    const CRON: u32 = 500;
    const OWNER: u32 = 1000;
    const STRANGER: u32 = 2000;

    #[test]
    #[rustfmt::skip]
    fn the_code_runs_as_a_trusted_server_or_else_as_another_user_of_the_site() {
        let pool = PhpRuntime { name: "www".into(), user: Some(WEB), ..PhpRuntime::default() };
        let no_server = ServerSelection::default();
        let untrusted = ServerSelection { serving: vec![pool.clone()], ..ServerSelection::default() };
        let trusted = ServerSelection { serving: vec![pool.clone()], runners: vec![pool], ..ServerSelection::default() };

        let web_user = TasksByUser::from([(WEB, [UserTask::Server("www".into())].into())]);
        let mut all_users = web_user.clone();
        all_users.insert(CRON, [UserTask::Cron].into());
        all_users.insert(OWNER, [UserTask::Deployments].into());

        let site = RunnerCandidates { servers: &trusted, users: &all_users, owner: Some(OWNER), caller: ROOT, keeps_cache: false };
        let as_pool = |user| Ok(vec![(user, true)]);
        let on_command_line = |user| Ok(vec![(user, false)]);
        let cases = [
            (RunnerCandidates { ..site }, as_pool(WEB)),
            (RunnerCandidates { caller: WEB, ..site }, as_pool(WEB)),
            (RunnerCandidates { caller: CRON, ..site }, on_command_line(CRON)),
            (RunnerCandidates { caller: STRANGER, ..site }, on_command_line(STRANGER)),
            (RunnerCandidates { keeps_cache: true, ..site }, on_command_line(OWNER)),
            (RunnerCandidates { keeps_cache: true, users: &web_user, ..site }, on_command_line(WEB)),
            (RunnerCandidates { servers: &no_server, ..site }, on_command_line(OWNER)),
            (RunnerCandidates { servers: &no_server, owner: Some(STRANGER), ..site }, on_command_line(CRON)),
            (RunnerCandidates { servers: &no_server, users: &web_user, ..site }, Err(SetupError::NoUnprivilegedUser)),
            (RunnerCandidates { servers: &untrusted, ..site }, Err(SetupError::UntrustedServers(vec!["www".into()]))),
        ];
        for (row, (candidates, expected)) in cases.into_iter().enumerate() {
            let describe = |runner: &Runner| (runner.user, runner.server.is_some());
            let chosen = candidates.choose().map(|runners| Vec::from_iter(runners.iter().map(describe)));
            assert_eq!(chosen, expected, "row {row}");
        }
    }

    #[test]
    #[rustfmt::skip]
    fn the_answer_is_the_last_line_that_has_its_form() {
        #[derive(Deserialize)]
        struct Answer {
            number: u32,
        }
        let linked = r#"cfgstore: {"is_linked": true, "number": 1}"#;
        let unlinked = r#"cfgstore: {"is_linked": false, "number": 2}"#;

        // The lines of the output, whether a link is expected, and the result.
        for (lines, expects_link, expected) in [
            (vec![linked], true, Ok(1)),
            (vec![unlinked, "Deprecated", linked, "cfgstore: a log line"], true, Ok(1)),
            (vec![unlinked], false, Ok(2)),
            (vec![unlinked], true, Err(LoadFailure::NotLinked)),
            (vec![r#"cfgstore: {"is_linked": false, "error": "E"}"#], true, Err(LoadFailure::Throws("E".into()))),
            (vec![r#"cfgstore: {"is_linked": true}"#], true, Err(LoadFailure::NoOutput)),
            (vec!["Maintenance"], false, Err(LoadFailure::NoOutput)),
        ] {
            let found = parse_answer(&lines.join("\n"), expects_link).map(|answer: Answer| answer.number);
            assert_eq!(format!("{found:?}"), format!("{expected:?}"), "{lines:?}");
        }
    }
}
