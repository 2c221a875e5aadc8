//! `cfgctl env override`: sets, lists and removes values that outrank an environment on this host alone.
//!
//! An override changes a variable, such as a password, while the store is down. So the command works with the host's
//! own copy of the environment, and writes an encrypted file in the data directory, which running processes check
//! regularly.
//!
//! The file is *sealed*, that is, encrypted, with the environment's own keys. Without `--force`, a removal first
//! waits until the host's copy equals the store, and is refused if it would change a value.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cfgstore_client::environment::{Name, Stored, Text, resolve};
use cfgstore_client::host::HostPaths;
use cfgstore_client::seal::Keyring;
use cfgstore_client::{Client, Error, ErrorKind, Options};
use cfgstore_common::join_abbreviated;
use cfgstore_link_values::disk::{Overrides, SavedFolder, SealedOverrides};
use cfgstore_links::Links;
use cfgstore_links::file::{RELOAD_INTERVAL_MS, read_links_or_empty};
use cfgstore_local::environment::Variables;
use cfgstore_write_warnings::{EnteredVariable, is_secret_variable};
use serde_json::json;

use super::variables::{Assignment, check_variable_exists, parse_assignments};
use super::wording::overrides::{OverrideError, missing_keys_error, write_error};
use super::wording::{Hint, Warning};
use crate::arguments::Connection;
use crate::arguments::env::Override;
use crate::clients;
use crate::failure::{Failure, is_outage};
use crate::output::Output;
use crate::steps::check;
use cfgstore_site::host_server::{missing_copy_error, with_host_copy};
use cfgstore_site::link::{HostUsage, find_running_commands};

/// The time that running processes need to notice a changed file: their polling interval, plus a margin for their
/// coarse clock.
const RELOAD_DELAY: Duration = Duration::from_millis(RELOAD_INTERVAL_MS + 20);
/// The pause between two comparisons with the store.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub async fn run(connection: &Connection, arguments: &Override, output: &mut Output) -> Result<(), Failure> {
    let environment = &arguments.environment;
    let autostart = false;
    let options = clients::client_options(connection, autostart)?;
    let paths = with_host_copy(options.clone(), |source| source.host_paths())
        .ok_or_else(|| missing_copy_error(environment))?;

    let only_lists = !arguments.remove && arguments.variables.is_empty();
    if only_lists {
        let variables = read_without_overrides(&options, environment)?;
        let present =
            SealedOverrides::read(&paths, environment)?.open(environment, variables.keyring.as_ref())?;
        return print_overrides(environment, &present, output);
    }

    if is_checked_removal(arguments, &paths) {
        wait_until_current(&options, environment).await?;
    }

    let overrides = update_file(arguments, &options, &paths)?;
    // Report success only once the running processes have had time to read the file.
    std::thread::sleep(RELOAD_DELAY);
    print_overrides(environment, &overrides, output)?;

    warn_of_old_processes(&options, environment);
    if !arguments.remove && !output.is_json() {
        Hint::FinishOverride { environment }.print();
    }
    if !arguments.remove {
        check_saved_copies(&paths, environment)?;
    }
    Ok(())
}

/// Fails if the host has no mirror, and some reader's saved copy is damaged. That reader gets no variables at all.
fn check_saved_copies(paths: &HostPaths, environment: &Name) -> Result<(), Failure> {
    if paths.mirror_link().exists() {
        return Ok(());
    }
    for folder in SavedFolder::list_all(paths) {
        folder
            .read(environment)
            .map_err(|error| OverrideError::DamagedCopy { cause: error.message })?;
    }
    Ok(())
}

/// Returns whether the command removes overrides, and must not change a value by that.
fn is_checked_removal(arguments: &Override, paths: &HostPaths) -> bool {
    let has_none = SealedOverrides::read(paths, &arguments.environment).is_ok_and(|file| file.digest() == 0);
    arguments.remove && !arguments.force && !has_none
}

/// Changes the file of overrides under its lock, and returns those that it then has.
fn update_file(arguments: &Override, options: &Options, paths: &HostPaths) -> Result<Overrides, Failure> {
    let environment = &arguments.environment;
    // A value may come from the prompt. It is read first, so that nobody waits for the lock while somebody types.
    let assigned = if arguments.remove {
        Vec::new()
    } else {
        parse_assignments(&arguments.variables)?
    };

    let _lock = SealedOverrides::lock(paths).map_err(|error| write_error(paths, &error))?;
    if is_checked_removal(arguments, paths) {
        let names = names_changed_by_removal(options, paths, environment, &arguments.variables)?;
        if !names.is_empty() {
            return Err(OverrideError::DiffersFromStore { names }.into());
        }
    }

    let removes_all = arguments.remove && arguments.variables.is_empty();
    let (overrides, sealed) = if removes_all {
        // Removing all overrides needs no decryption. So with --force it works even if the file is damaged, or if the
        // host has lost its right to decrypt.
        (Overrides::default(), SealedOverrides::default())
    } else {
        apply_changes(arguments, assigned, options, paths)?
    };

    sealed
        .write(paths, environment)
        .map_err(|error| write_error(paths, &error))?;
    Ok(overrides)
}

/// Warns of running processes that will not take the changed values by themselves.
fn warn_of_old_processes(options: &Options, environment: &Name) {
    let links = Links::new(read_links_or_empty());
    if let Some(usage) = HostUsage::find(options, &find_running_commands(&links)) {
        for finding in usage.findings_needing_action(environment, links.lines()) {
            check::print(&[format!("{}; {}", finding.message, finding.next_step)]);
        }
    }
}

/// Waits until this host's copy equals the store's newest variables. An older copy may have a password that no longer
/// works.
async fn wait_until_current(options: &Options, environment: &Name) -> Result<(), Failure> {
    let client = Client::new(options.clone())?;
    let deadline = Instant::now() + options.call_timeout;
    loop {
        let cause = match client.variables(environment, 0).await {
            Ok(stored) if read_without_overrides(options, environment)?.stored == stored => return Ok(()),
            Ok(_) => "its copy has other values than the store".to_owned(),
            Err(error) if is_outage(&error) => format!("it does not reach the store: {}", error.message),
            Err(error) => {
                let cause = error.message.to_string();
                return Err(OverrideError::HostNotCurrent { cause }.into());
            }
        };
        if Instant::now() >= deadline {
            return Err(OverrideError::HostNotCurrent { cause }.into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Reads this host's copy of the stored variables.
fn read_without_overrides(options: &Options, environment: &Name) -> Result<Variables, Error> {
    let found = with_host_copy(options.clone(), |source| {
        let basis = source.choose_copy(environment)?;
        source.variables_in(&basis, environment)
    });
    match found {
        None => Err(missing_copy_error(environment)),
        Some(Err(error)) if is_outage(&error) => Err(missing_copy_error(environment)),
        Some(result) => result,
    }
}

/// Returns the overrides after the command's additions or removals, both as they are and encrypted for the file.
fn apply_changes(
    arguments: &Override,
    assigned: Vec<Assignment<'_>>,
    options: &Options,
    paths: &HostPaths,
) -> Result<(Overrides, SealedOverrides), Failure> {
    let environment = &arguments.environment;
    let variables = read_without_overrides(options, environment)?;
    let keyring = shared_keyring(environment, &variables, paths)?;
    let mut overrides = SealedOverrides::read(paths, environment)?.open(environment, Some(keyring))?;

    if arguments.remove {
        for name in &arguments.variables {
            if overrides.remove(name).is_none() {
                return Err(OverrideError::UnknownOverride { environment }.into());
            }
        }
    } else {
        for assignment in assigned {
            let name = assignment.name;
            let text = parse_and_check_value(assignment, arguments, &variables)?;
            let stored = encode_override(environment, name, text, &variables, &overrides, keyring)?;
            overrides.insert(name.to_owned(), stored);
        }
    }

    // The sites must be able to open and resolve the result, so try that before the file is written.
    let sealed = SealedOverrides::seal(environment, overrides.clone(), keyring)?;
    variables.overridden_by(&sealed)?.resolve(|_, _| None)?;
    Ok((overrides, sealed))
}

/// Returns the environment's encryption keys. Fails unless every reader on this host has them, because a reader
/// without them could not open the overrides.
fn shared_keyring<'a>(
    environment: &Name,
    variables: &'a Variables,
    paths: &HostPaths,
) -> Result<&'a Keyring, Error> {
    // The host saves the environment on disk for outages, with one copy for each group of readers that have the same
    // rights. A usable copy without encryption keys belongs to readers who work now, but could not open an override.
    let lacks_keys = |folder: &SavedFolder| match folder.read(environment) {
        Ok(Some(copy)) => copy.keys.is_empty() && copy.is_usable(),
        _ => false,
    };
    if let Some(keyring) = &variables.keyring
        && !SavedFolder::list_all(paths).iter().any(lacks_keys)
    {
        return Ok(keyring);
    }

    Err(missing_keys_error(environment))
}

/// Refuses an unknown name and the likely mistakes in a value, and parses the value's references.
fn parse_and_check_value(
    assignment: Assignment<'_>,
    arguments: &Override,
    variables: &Variables,
) -> Result<Text, Failure> {
    let Assignment {
        name,
        value,
        is_from_input,
    } = assignment;
    check_variable_exists(name, &arguments.environment, &variables.stored).map_err(|error| {
        match error.kind {
            ErrorKind::NotFound => error
                .with_hint("only a stored variable can be overridden, so put a new one into the site's .env"),
            _ => error,
        }
    })?;
    if arguments.literal {
        return Ok(Text::literal(value));
    }

    let typed = EnteredVariable {
        name,
        text: &value,
        stored: &variables.stored,
    };
    if let Some(cause) = typed.check_emptied_secret() {
        return Err(OverrideError::EmptiedSecret {
            cause: cause.to_string(),
        }
        .into());
    }
    if let Some(cause) = typed.check_broken_url() {
        return Err(OverrideError::BrokenUrl { cause }.into());
    }

    // A generated password from standard input may contain `${` by chance.
    if is_from_input && !typed.has_references() {
        return Ok(Text::literal(value));
    }
    Ok(Text::parse(&value).map_err(|error| Error::from(error.of(name)))?)
}

/// Returns an override in the form in which it is kept, which is encrypted if it may contain a secret. `earlier` has
/// the host's other overrides.
///
/// A reference such as `${DB_HOST}` is replaced by its present value. The store does not know of overrides, so it would
/// not keep anybody from deleting `DB_HOST`.
fn encode_override(
    environment: &Name,
    name: &str,
    text: Text,
    variables: &Variables,
    earlier: &Overrides,
    keyring: &Keyring,
) -> Result<Stored, Error> {
    let has_references = text.as_literal().is_none();
    let is_secret = has_references || variables.stored[name].is_secret() || is_secret_variable(name, &text);

    let mut texts = BTreeMap::new();
    for (other, stored) in variables.stored.iter().chain(earlier) {
        texts.insert(other.clone(), variables.open(other, stored.clone())?);
    }
    texts.insert(name.to_owned(), text);
    let text = Text::literal(resolve(environment, &texts)?.remove(name).unwrap_or_default());
    if has_references {
        Warning::OverrideResolvesReferences { name }.print();
    }
    if !is_secret {
        return Ok(Stored::Plain(text));
    }
    Ok(Stored::seal(environment.key(name).as_bytes(), text, keyring)?)
}

/// Returns the names of the variables whose values would change on this host if the overrides in `removed` were gone,
/// as a list for a message. The text is empty if there are none. An empty `removed` stands for all overrides.
fn names_changed_by_removal(
    options: &Options,
    paths: &HostPaths,
    environment: &Name,
    removed: &[String],
) -> Result<String, Error> {
    let before = read_without_overrides(options, environment)?
        .overridden_by(&SealedOverrides::read(paths, environment)?)?;
    let mut names = before.overridden.clone();
    let before = before.resolve(|_, _| None)?;
    let after = read_without_overrides(options, environment)?.resolve(|_, _| None)?;

    names.retain(|name| {
        (removed.is_empty() || removed.contains(name)) && before.values.get(name) != after.values.get(name)
    });
    Ok(join_abbreviated(names))
}

fn print_overrides(environment: &Name, overrides: &Overrides, output: &mut Output) -> Result<(), Failure> {
    let shown = BTreeMap::from_iter(overrides.iter().map(|(name, stored)| match stored {
        Stored::Plain(text) => (name, text.as_literal()),
        Stored::Secret { .. } => (name, None),
    }));
    if output.is_json() || shown.is_empty() {
        return output.print(
            format!("This host has no overrides of {environment}."),
            json!({"environment": environment.as_str(), "overrides": shown}),
        );
    }

    output.line(&format!("On this host, these values outrank {environment}:"))?;
    let rows = shown
        .into_iter()
        .map(|(name, value)| [name.clone(), value.unwrap_or("<secret>").to_owned()]);
    Ok(output.table("  ", rows)?)
}
