//! `cfgctl env run`.

mod recording;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::env;
use std::ffi::OsString;
use std::process::ExitCode;

use cfgstore_client::environment::{Name, Text, resolve};
use cfgstore_client::environments::Variables;
use cfgstore_client::{Client, Error, ErrorKind, WatchOptions, cause, container};
use cfgstore_common::listed;
use cfgstore_link_usage::Fingerprint;
use cfgstore_links::frameworks::{composer, symfony};
use cfgstore_links::process::{RUN_ENVIRONMENT, RUN_VARIABLES, Run};
use cfgstore_links::{Command, Process, SWITCH, file, mark};
use cfgstore_local::environment::{Basis, has_own_secret};
use serde_json::json;

use super::reading::{has_overrides, read_host, warn_of_overrides};
use crate::arguments::Running;
use crate::failure::{Failure, is_outage};
use crate::output::Output;
use crate::steps::host_copy::HostCopy;
use crate::steps::program::{Program, report_start};
use crate::steps::restart::Environment;
use recording::Recording;

pub async fn run(
    client: &Client,
    environment: &Name,
    running: &Running,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    cfgstore_client::container::await_start();
    let process = Process::current();
    let withheld = Vec::from_iter(process.inherited.into_keys());
    let of_outer_run = process.run.map(|it| it.names).unwrap_or_default();
    let own = variables_of_container(&withheld);
    // They outrank the container's environment for every command, but were not meant for another one.
    let kept = if is_of_container(environment)? {
        own.clone()
    } else {
        BTreeMap::new()
    };
    let is_dump = dumps_variables(&running.command);
    if is_dump {
        output.warn("warning: the secrets are empty for this command, which would write them to a file; import every variable that refers to one");
    }
    let replacement = |name: &str, is_secret: bool| {
        kept.get(name)
            .cloned()
            .or_else(|| (is_secret && is_dump).then(String::new))
    };
    let read = async || {
        let mut stored = client.variables(environment, 0).await?;
        let mut fingerprint = Fingerprint::of(&stored);
        if has_overrides(client.options(), environment) {
            let (on_host, _) = read_host(client.options(), environment)?;
            warn_of_overrides(&on_host);
            fingerprint = fingerprint.overridden(on_host.overrides_digest);
            stored.extend(
                on_host
                    .stored
                    .into_iter()
                    .filter(|(name, _)| on_host.overridden.contains(name)),
            );
        }
        if stored.is_empty() {
            return Err(Error::new(
                ErrorKind::NotFound,
                cause!("{environment} has no variables").hint("`cfgctl env import` adds them"),
            ));
        }
        let replaced = Vec::from_iter(stored.iter().filter_map(|(name, it)| {
            Some((name.clone(), Text::literal(replacement(name, it.is_secret())?)))
        }));
        let secrets = stored
            .iter()
            .filter(|it| it.1.is_secret())
            .map(|it| it.0.clone())
            .collect();
        let mut texts = match open_on_host(client, environment, &stored) {
            Some(texts) => texts,
            None => client.reveal(environment, stored).await?,
        };
        if has_own_secret(environment, &texts, &secrets, &kept) {
            fingerprint = Fingerprint::OWN_SECRET;
        }
        texts.extend(replaced);
        Ok((resolve(environment, &texts)?, fingerprint))
    };
    let (values, fingerprint) = match read().await {
        Err(outage) if !running.fresh && is_outage(&outage) => {
            let (variables, basis) = read_host(client.options(), environment)
                .map_err(|it| if is_outage(&it) { outage.clone() } else { it })?;
            match basis {
                Basis::Mirror(_) => HostCopy::open(client.options().clone())
                    .iter()
                    .for_each(|it| it.warn(&outage, output)),
                Basis::Saved(saved) => output.warn(&format!(
                    "warning: using this host's saved copy (revision {}): {outage}",
                    saved.revision
                )),
            }
            warn_of_overrides(&variables);
            variables
                .resolve(replacement)
                .map(|it| (it.values, it.fingerprint))?
        }
        values => values?,
    };
    if running.dry_run {
        let names = Vec::from_iter(values.into_keys());
        return output
            .print(names.join("\n"), json!({ "names": names }))
            .map(|()| ExitCode::SUCCESS);
    }
    let replaced = own
        .into_iter()
        .filter(|(name, own)| values.get(name).is_some_and(|it| it != own));
    let replaced = listed(replaced.map(|it| it.0));
    if !replaced.is_empty() {
        output.warn(&format!(
            "warning: {environment} replaces the container's {replaced}"
        ));
    }
    // A link must not add the variables of another environment.
    let mut settings = vec![(SWITCH, "off".into())];
    settings
        .extend(container::file(container::LINKS).map(|_| (RUN_ENVIRONMENT, environment.as_str().into())));
    let recording = RefCell::new(Recording::new(client.options(), environment, !running.watch));
    let program = Program {
        starting: &|it| recording.borrow_mut().starts_with(it),
        client,
        running,
        settings,
        withheld,
        watched: vec![WatchOptions::prefix(environment.folder())],
    };
    let passed = |(mut values, fingerprint): (BTreeMap<String, String>, Fingerprint)| {
        // PHP's extension adds these names to $_ENV.
        let mut names = Vec::from_iter(values.keys().cloned());
        names.extend(
            of_outer_run
                .iter()
                .filter(|it| !values.contains_key(*it))
                .cloned(),
        );
        let environment = environment.to_string();
        values.insert(RUN_VARIABLES.into(), Run { environment, names }.text());
        mark::protect_from_files(&mut values);
        let passed = as_bytes(values);
        recording.borrow_mut().has_read(&passed, fingerprint);
        passed
    };
    let ended = program
        .run(passed((values, fingerprint)), async || Ok(passed(read().await?)))
        .await;
    Ok(ended.unwrap_or_else(|error| report_start(&program.running.command[0], &error, output)))
}

/// Symfony's console or Composer may follow `php` and its options.
fn dumps_variables(words: &[OsString]) -> bool {
    words.iter().enumerate().any(|(at, script)| {
        let mut command = Command {
            script: script.into(),
            ..Command::default()
        };
        if composer::is_composer(&command)
            || command
                .script
                .file_stem()
                .is_some_and(|it| it == symfony::CONSOLE_NAME)
        {
            command
                .arguments
                .extend(words[at + 1..].iter().map(|it| it.to_string_lossy().into_owned()));
        }
        symfony::dumps_variables(&command)
    })
}

/// Returns none on a host, or below another `env run`, whose variables have no mark.
fn variables_of_container(inherited: &[OsString]) -> BTreeMap<String, String> {
    let applies =
        container::file(container::LINKS).is_some() && env::var_os(SWITCH).is_none_or(|it| it != "off");
    env::vars_os()
        .filter(|(name, _)| applies && name != "APP_ENV" && !inherited.contains(name))
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
        .collect()
}

fn is_of_container(environment: &Name) -> Result<bool, Error> {
    let Some(file) = container::file(container::LINKS) else {
        return Ok(false);
    };
    let all = file::parse(&file::read(&file)?);
    Ok(all
        .iter()
        .any(|it| it.is_of_everything() && it.environment().parse().is_ok_and(|it: Name| it == *environment)))
}

/// Returns `None` unless there are secrets, and this host offers their key to this user.
fn open_on_host(client: &Client, environment: &Name, stored: &Variables) -> Option<BTreeMap<String, Text>> {
    stored.values().find(|it| it.is_secret())?;
    let name = environment.clone();
    let (_, offered) = HostCopy::open_and(client.options().clone(), move |it| it.environment_keyring(&name))?;
    let keyring = offered.ok()??;
    let texts = stored.clone().into_iter().map(|(name, it)| {
        let text = it.open(environment.key(&name).as_bytes(), Some(&keyring)).ok()?;
        Some((name, text))
    });
    texts.collect()
}

fn as_bytes(values: BTreeMap<String, String>) -> Environment {
    values
        .into_iter()
        .map(|(name, it)| (name, it.into_bytes()))
        .collect()
}
