//! `cfgctl env run`: starts a program with an environment's variables, and with `--watch` restarts it when they change.
//!
//! The values come from the store, together with this host's overrides. While the store is down, the program starts
//! with the host's copy, unless `--fresh` forbids that. It also gets that copy while the host holds on to variables from
//! before a restore.
//!
//! An *override* is a value that outranks the stored one on this host alone.

mod recording;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::ffi::OsString;
use std::process::ExitCode;

use cfgstore_client::environment::{Name, Text, resolve};
use cfgstore_client::environments::Variables;
use cfgstore_client::{Client, Error, ErrorKind, WatchOptions, cause, container};
use cfgstore_common::join_abbreviated;
use cfgstore_link_values::Fingerprint;
use cfgstore_link_values::container_variables::ContainerVariables;
use cfgstore_links::frameworks::{composer, symfony};
use cfgstore_links::process::{EnvRunInfo, RUN_ENVIRONMENT_VARIABLE, RUN_VARIABLES};
use cfgstore_links::{PhpCommand, ProcessEnv, SWITCH_VARIABLE, file, mark};
use cfgstore_local::environment::{EnvironmentCopy, Variables as HostVariables, has_own_secret};
use serde_json::json;

use super::held;
use super::reading::{has_overrides, read_host_copy, warn_of_overrides};
use crate::arguments::{Connection, Running};
use crate::clients::connect;
use crate::failure::{Failure, is_outage};
use crate::output::Output;
use crate::steps::host_copy::HostCopy;
use crate::steps::program::{ProgramWithVariables, keyring_variable, report_failed_start};
use crate::steps::restart::ProcessVariables;
use recording::UsageRecorder;

pub async fn run(
    connection: &Connection,
    environment: &Name,
    running: &Running,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let client = &connect(connection)?;
    // In a container, as under `docker exec`, wait until the entrypoint has joined the cluster.
    container::await_start();

    // If this command was started by a linked PHP process, it has inherited the variables of that link. They are
    // withheld from the program.
    let process = ProcessEnv::current();
    let mut withheld = Vec::from_iter(process.inherited.keys().cloned());
    withheld.extend(keyring_variable(connection));
    // This command may itself run below another `env run`, which has listed the names that it has set.
    let names_of_outer_run = process
        .run
        .as_ref()
        .map(|run| run.names.clone())
        .unwrap_or_default();

    // A variable that is set for this command, as by `docker exec -e`, outranks the environment to which the container
    // is linked. If this command names another environment, it was not meant for that, and the stored values win.
    let container = ContainerVariables::read(environment).unwrap_or_default();
    let mut container_variables = variables_of_container(&withheld);
    let mut container_overrides = BTreeMap::new();
    if is_linked_to_container(environment)? {
        container_variables.retain(|name, _| container.own_value(&process, name).is_some());
        container_overrides.clone_from(&container_variables);
    }
    let blanks_secrets = dumps_variables(&running.command);
    if blanks_secrets {
        output.warn("warning: the secrets are empty for this command, which would write them to a file; import every variable that refers to one");
    }

    let reader = ValueReader {
        client,
        environment,
        container_overrides,
        exempt: &container.exempt,
        blanks_secrets,
        held: Cell::new(None),
    };
    let initial_values = match reader.read_store().await {
        Err(outage) if !running.fresh && is_outage(&outage) => reader.read_host_copy(&outage, output)?,
        result => result?,
    };
    container.check_command(&process, &initial_values.values)?;
    if running.dry_run {
        let names = Vec::from_iter(initial_values.values.into_keys());
        output.print(names.join("\n"), json!({ "names": names }))?;
        return Ok(ExitCode::SUCCESS);
    }
    warn_of_replaced_container_variables(environment, container_variables, &initial_values.values, output);

    // Links are switched off for the program, because one must not add the variables of another environment.
    let mut settings = vec![(SWITCH_VARIABLE, "off".into())];
    if container::file(container::LINKS).is_some() {
        settings.push((RUN_ENVIRONMENT_VARIABLE, environment.as_str().into()));
    }

    // The recorder tells `env status` which values the program has.
    let is_replaced_by_program = !running.watch;
    let recorder = RefCell::new(UsageRecorder::new(
        client.options(),
        environment,
        is_replaced_by_program,
    ));
    let program = ProgramWithVariables {
        starting: &|variables| recorder.borrow_mut().record_start(variables),
        client,
        running,
        settings,
        withheld,
        watched: vec![WatchOptions::prefix(environment.folder())],
        is_outdated: &|| reader.has_hold_changed(),
    };

    let to_process_variables = |read: ProgramValues| {
        let variables = variables_for_program(environment, read.values, &names_of_outer_run);
        recorder.borrow_mut().record_read(&variables, read.fingerprint);
        variables
    };
    let read_again = async || Ok(to_process_variables(reader.read_store().await?));
    let result = program
        .run(to_process_variables(initial_values), read_again)
        .await;
    Ok(result.unwrap_or_else(|error| report_failed_start(&program.running.command[0], &error, output)))
}

/// The decrypted and resolved values for the program.
struct ProgramValues {
    values: BTreeMap<String, String>,
    /// A hash of the values, by which `env status` can tell whether the program's are outdated.
    fingerprint: Fingerprint,
}

/// Reads the values for the program, at its start and after each change.
struct ValueReader<'a> {
    client: &'a Client,
    environment: &'a Name,
    /// The variables that are set for this command in a container, which replace the stored ones.
    container_overrides: BTreeMap<String, String>,
    /// The variables that the container keeps on purpose.
    exempt: &'a BTreeMap<String, String>,
    /// Whether the program gets empty secrets, because it would write them to a file.
    blanks_secrets: bool,
    /// The fingerprint of the last values without overrides, if they were read from the host because it held on to some.
    held: Cell<Option<Fingerprint>>,
}

impl ValueReader<'_> {
    /// Returns the value that the program gets in place of the stored one, if any.
    fn replacement(&self, name: &str, is_secret: bool) -> Option<String> {
        if let Some(own) = self.container_overrides.get(name).or(self.exempt.get(name)) {
            return Some(own.clone());
        }
        (is_secret && self.blanks_secrets).then(String::new)
    }

    /// Returns whether the held values have changed since the last read. The end of a hold need not write a variable.
    fn has_hold_changed(&self) -> bool {
        let read = self.held.get();
        read.is_some_and(|read| held::has_changed(self.client, self.environment, read))
    }

    /// Reads the newest variables from the store, applies overrides and replacements, and decrypts and resolves them.
    async fn read_store(&self) -> Result<ProgramValues, Error> {
        let ValueReader {
            client, environment, ..
        } = *self;
        // A hold may begin or end while the store is read.
        let was_held = held::is_held(client, environment);
        let stored = client.variables(environment, 0).await;
        if !stored.as_ref().is_err_and(is_outage)
            && (held::read_held(client, environment).await.is_some() || was_held)
        {
            let (variables, _) = read_host_copy(client.options(), environment)?;
            self.held
                .set(variables.held().map(|_| variables.store_fingerprint));
            return self.resolve(variables);
        }
        self.held.set(None);
        let mut stored = stored?;
        let mut fingerprint = Fingerprint::of(&stored);

        if has_overrides(client.options(), environment) {
            let (host_copy, _) = read_host_copy(client.options(), environment)?;
            warn_of_overrides(&host_copy);
            fingerprint = fingerprint.with_overrides(host_copy.overrides_digest);
            let overrides = host_copy
                .stored
                .into_iter()
                .filter(|(name, _)| host_copy.overridden.contains(name));
            stored.extend(overrides);
        }
        if stored.is_empty() {
            return Err(Error::new(
                ErrorKind::NotFound,
                cause!("{environment} has no variables").hint("`cfgctl env import` adds them"),
            ));
        }

        let mut replacements = Vec::new();
        let mut secrets = BTreeSet::new();
        for (name, value) in &stored {
            if let Some(replacement) = self.replacement(name, value.is_secret()) {
                replacements.push((name.clone(), Text::literal(replacement)));
            }
            if value.is_secret() {
                secrets.insert(name.clone());
            }
        }

        let mut texts = match decrypt_on_host(client, environment, &stored) {
            Some(texts) => texts,
            None => client.reveal(environment, stored).await?,
        };
        // If the container's own variables replace a secret, the program does not run with the stored secrets. A
        // special fingerprint tells `env status` so.
        if has_own_secret(environment, &texts, &secrets, &self.container_overrides) {
            fingerprint = Fingerprint::OWN_SECRET;
        }

        // The references are resolved last, so that they follow the replacements.
        texts.extend(replacements);
        let values = resolve(environment, &texts)?;
        Ok(ProgramValues { values, fingerprint })
    }

    /// Reads this host's copy, because the store has failed with `outage`. Without a copy, that failure is returned.
    fn read_host_copy(&self, outage: &Error, output: &mut Output) -> Result<ProgramValues, Error> {
        let options = self.client.options();
        let (variables, basis) = match read_host_copy(options, self.environment) {
            Err(error) if is_outage(&error) => return Err(outage.clone()),
            result => result?,
        };

        match basis {
            EnvironmentCopy::Mirror(_) => {
                if let Some(copy) = HostCopy::open(options.clone()) {
                    copy.warn_of_outage(outage, output);
                }
            }
            EnvironmentCopy::Saved(saved) => output.warn(&format!(
                "warning: using this host's saved copy (revision {}): {outage}",
                saved.revision
            )),
        }
        self.resolve(variables)
    }

    fn resolve(&self, variables: HostVariables) -> Result<ProgramValues, Error> {
        warn_of_overrides(&variables);
        let variables = variables.with_own_values(self.exempt);
        let resolved = variables.resolve(|name, is_secret| self.replacement(name, is_secret))?;
        Ok(ProgramValues {
            values: resolved.values,
            fingerprint: resolved.fingerprint,
        })
    }
}

/// Warns of the container's own variables for which the program gets other values.
fn warn_of_replaced_container_variables(
    environment: &Name,
    mut container_variables: BTreeMap<String, String>,
    values: &BTreeMap<String, String>,
    output: &mut Output,
) {
    container_variables.retain(|name, own| values.get(name).is_some_and(|value| value != own));
    let replaced = join_abbreviated(container_variables.into_keys());
    if !replaced.is_empty() {
        output.warn(&format!(
            "warning: {environment} replaces the container's {replaced}"
        ));
    }
}

/// Returns the program's variables: the `values`, plus a marker variable that lists their names, and those that an
/// outer `env run` has set. PHP's extension reads that marker.
fn variables_for_program(
    environment: &Name,
    mut values: BTreeMap<String, String>,
    names_of_outer_run: &[String],
) -> ProcessVariables {
    // PHP's extension adds these names to $_ENV.
    let mut names = Vec::from_iter(values.keys().cloned());
    let only_outer = names_of_outer_run
        .iter()
        .filter(|name| !values.contains_key(*name));
    names.extend(only_outer.cloned());

    let environment = environment.to_string();
    values.insert(RUN_VARIABLES.into(), EnvRunInfo { environment, names }.text());
    // Keep Symfony from overwriting these variables with those of its dotenv files.
    mark::protect_from_dotenv_reload(&mut values);
    values
        .into_iter()
        .map(|(name, value)| (name, value.into_bytes()))
        .collect()
}

/// Returns whether the command writes its variables to a file, as `composer dump-env` does.
fn dumps_variables(words: &[OsString]) -> bool {
    // Any word may be the script, because Symfony's console or Composer may follow `php` and its options.
    words.iter().enumerate().any(|(position, script)| {
        let mut command = PhpCommand {
            script: script.into(),
            ..PhpCommand::default()
        };
        let is_console = command
            .script
            .file_stem()
            .is_some_and(|stem| stem == symfony::CONSOLE_NAME);
        if composer::is_composer(&command) || is_console {
            let arguments = words[position + 1..]
                .iter()
                .map(|word| word.to_string_lossy().into_owned());
            command.arguments.extend(arguments);
        }
        symfony::dumps_variables(&command)
    })
}

/// Returns the variables that the container itself sets, as opposed to those that are `inherited` from a link.
///
/// The result is empty outside a container. It is also empty if this command runs below another `env run`, because the
/// variables of that one cannot be told from the container's own.
fn variables_of_container(inherited: &[OsString]) -> BTreeMap<String, String> {
    let is_below_run = env::var_os(SWITCH_VARIABLE).is_some_and(|switch| switch == "off");
    if container::file(container::LINKS).is_none() || is_below_run {
        return BTreeMap::new();
    }

    env::vars_os()
        .filter(|(name, _)| name != "APP_ENV" && !inherited.contains(name))
        .filter_map(|(name, value)| name.into_string().ok().zip(value.into_string().ok()))
        .collect()
}

/// Returns whether this runs in a container whose entrypoint has linked everything to `environment`.
fn is_linked_to_container(environment: &Name) -> Result<bool, Error> {
    let Some(file) = container::file(container::LINKS) else {
        return Ok(false);
    };

    let links = file::parse(&file::read(&file)?);
    Ok(links.iter().any(|link| {
        link.covers_all_scripts()
            && link
                .environment()
                .parse()
                .is_ok_and(|name: Name| name == *environment)
    }))
}

/// Decrypts the variables without asking the store. Returns `None` unless there are secrets, and this host offers
/// their keys to this user.
fn decrypt_on_host(
    client: &Client,
    environment: &Name,
    stored: &Variables,
) -> Option<BTreeMap<String, Text>> {
    if !stored.values().any(|value| value.is_secret()) {
        return None;
    }

    let name = environment.clone();
    let (_, offered) = HostCopy::open_and_read(client.options().clone(), move |source| {
        source.environment_keyring(&name)
    })?;
    let Ok(Some(keyring)) = offered else {
        return None;
    };

    let mut texts = BTreeMap::new();
    for (name, value) in stored.clone() {
        let text = value
            .open(environment.key(&name).as_bytes(), Some(&keyring))
            .ok()?;
        texts.insert(name, text);
    }
    Some(texts)
}
