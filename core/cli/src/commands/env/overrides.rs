//! `cfgctl env override`.

use std::collections::BTreeMap;
use std::io;
use std::time::{Duration, Instant};

use cfgstore_client::environment::{Name, Stored, Text, resolve};
use cfgstore_client::host::HostPaths;
use cfgstore_client::seal::Keyring;
use cfgstore_client::{Client, Error, ErrorKind, Options, cause};
use cfgstore_common::listed;
use cfgstore_link_fallback::{Folder, Overrides, SealedOverrides};
use cfgstore_links::Links;
use cfgstore_links::file::{CHECK_EVERY_MS, readable_links};
use cfgstore_local::Source;
use cfgstore_local::environment::Variables;
use cfgstore_write_warnings::{Typed, is_secret_variable};
use serde_json::json;

use super::variables::{assignments, require};
use crate::arguments::Connection;
use crate::arguments::env::Override;
use crate::failure::{Failure, is_outage};
use crate::output::Output;
use crate::steps::check;
use crate::time::seconds;
use crate::{clients, stderr};
use cfgstore_site::host_server::{no_copy, with_source};
use cfgstore_site::link::{HostUsage, running};
use cfgstore_site::php::Php;

/// Running processes obey the file after this time. Their clock is coarse.
const READ_TIME: Duration = Duration::from_millis(CHECK_EVERY_MS + 20);
/// A warning waits no longer for the store.
const PATIENCE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);

pub async fn run(connection: &Connection, arguments: &Override, output: &mut Output) -> Result<(), Failure> {
    let (environment, options) = (&arguments.environment, clients::options(connection, false)?);
    let paths = with_source(options.clone(), |it| it.host_paths()).ok_or_else(|| no_copy(environment))?;
    if !arguments.remove && arguments.variables.is_empty() {
        let variables = read(&options, environment)?;
        let present =
            SealedOverrides::read(&paths, environment)?.open(environment, variables.keyring.as_ref())?;
        return print(environment, &present, output);
    }
    if arguments.when_current {
        wait_until_current(&options, environment).await?;
        let names = changed_by_removal(&options, &paths, environment, &arguments.variables)?;
        if !names.is_empty() {
            return Err(Failure::unconfirmed(
                cause!("the overrides stay, because the store has another value for {names}").hint(
                    "store this host's values with `cfgctl env set`, or leave out --when-current to return to the stored ones",
                ),
            ));
        }
    }
    // Nobody must wait for the lock while somebody types.
    let typed = assignments(if arguments.remove {
        &[]
    } else {
        &arguments.variables
    })?;
    let lock = SealedOverrides::lock(&paths).map_err(|it| unwritable(&paths, &it))?;
    // This must work for a damaged file, and after a revocation.
    let (overrides, sealed) = if arguments.remove && arguments.variables.is_empty() {
        warn_of_return(&options, &paths, environment, &[]);
        Default::default()
    } else {
        change(arguments, typed, &options, &paths)?
    };
    sealed
        .write(&paths, environment)
        .map_err(|it| unwritable(&paths, &it))?;
    drop(lock);
    std::thread::sleep(READ_TIME);
    print(environment, &overrides, output)?;
    let links = Links::new(readable_links());
    if let Some(usage) = HostUsage::find(&options, &running(&links)) {
        for it in usage.lasting_findings(environment, links.lines()) {
            check::print(&[format!("{}; {}", it.message, it.next_step)]);
        }
    }
    if !arguments.remove {
        check::print(&too_old(seconds(connection.timeout)));
        if !output.is_json() {
            stderr::hint(&format!(
                "repeat this on each host. Later, store the values with `cfgctl env set`, and run `sudo cfgctl env override {environment} --remove --when-current`"
            ));
        }
    }
    Ok(())
}

/// Waits until this host's copy has what a majority of the members has. An older copy may have a dropped password.
async fn wait_until_current(options: &Options, environment: &Name) -> Result<(), Failure> {
    let client = Client::new(options.clone())?;
    let deadline = Instant::now() + options.call_timeout;
    loop {
        let cause = match client.variables(environment, 0).await {
            Ok(stored) if read(options, environment)?.stored == stored => return Ok(()),
            Ok(_) => "its copy has other values than the store".to_owned(),
            Err(error) if is_outage(&error) => format!("it does not reach the store: {}", error.message),
            Err(error) => return Err(error.into()),
        };
        if Instant::now() >= deadline {
            return Err(Failure::unconfirmed(
                cause!("the overrides stay, because this host is not current")
                    .because(cause)
                    .hint("repeat this command once `sudo cfgctl doctor` finds no problem"),
            ));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

/// Returns the variables without their overrides.
fn read(options: &Options, environment: &Name) -> Result<Variables, Error> {
    let found = with_source(options.clone(), |source| {
        let basis = source.basis_of(environment)?;
        source.variables_in(&basis, environment)
    });
    found
        .filter(|it| !it.as_ref().is_err_and(is_outage))
        .ok_or_else(|| no_copy(environment))?
}

fn unwritable(paths: &HostPaths, error: &io::Error) -> Failure {
    let message = cause!(
        "cannot change the overrides in {}: {error}",
        paths.data_dir().display()
    );
    match error.kind() {
        io::ErrorKind::PermissionDenied => Error::new(ErrorKind::Denied, message.hint("use sudo")).into(),
        io::ErrorKind::NotFound => Failure::invalid(message.hint(
            "overrides need a host whose socket is in its data directory, which rules out a container",
        )),
        _ => Failure::invalid(message.hint("it needs a writable disk with a little space")),
    }
}

fn change(
    arguments: &Override,
    typed: Vec<(&str, String, bool)>,
    options: &Options,
    paths: &HostPaths,
) -> Result<(Overrides, SealedOverrides), Failure> {
    let environment = &arguments.environment;
    let variables = read(options, environment)?;
    let lacks_keys = |folder: &Folder| {
        folder
            .read(environment)
            .is_ok_and(|it| it.is_some_and(|copy| copy.keys.is_empty() && copy.is_usable()))
    };
    let Some(keyring) = variables
        .keyring
        .as_ref()
        .filter(|_| !Folder::all(paths).iter().any(lacks_keys))
    else {
        let message = cause!(
            "an override is encrypted, and this host or one of its access rules lacks the keys of {environment}"
        );
        return Err(Error::new(
            ErrorKind::Denied,
            message.hint("an administrator gives them with `cfgctl env grant`"),
        )
        .into());
    };
    let mut overrides = SealedOverrides::read(paths, environment)?.open(environment, Some(keyring))?;
    if arguments.remove {
        if arguments
            .variables
            .iter()
            .any(|it| overrides.remove(it).is_none())
        {
            return Err(Failure::invalid(
                cause!("nothing was removed, because one of these is not the name of an override")
                    .hint(format!("`sudo cfgctl env override {environment}` lists them")),
            ));
        }
        warn_of_return(options, paths, environment, &arguments.variables);
    } else {
        for (name, value, is_from_input) in typed {
            require(name, environment, &variables.stored).map_err(|it| match it.kind {
                ErrorKind::NotFound => it.with_hint(
                    "only a stored variable can be overridden, so put a new one into the site's .env",
                ),
                _ => it,
            })?;
            let typed = Typed {
                name,
                text: &value,
                stored: &variables.stored,
            };
            if let Some(cause) = typed.emptied_secret().filter(|_| !arguments.literal) {
                return Err(Failure::invalid(
                    cause!("{cause}, as an undefined variable of the shell does")
                        .hint("if that is meant, add --literal"),
                ));
            } else if let Some(cause) = typed.broken_url().filter(|_| !arguments.literal) {
                return Err(Failure::invalid(
                    cause.hint("choose another value, percent-encode it, or add --literal"),
                ));
            }
            let text = match arguments.literal || is_from_input && !typed.has_references() {
                true => Text::literal(value),
                false => Text::parse(&value).map_err(|it| Error::from(it.of(name)))?,
            };
            let stored = stored_form(environment, (name, text), &variables, &overrides, keyring)?;
            overrides.insert(name.to_owned(), stored);
        }
    }
    let sealed = SealedOverrides::seal(environment, overrides.clone(), keyring)?;
    variables.overridden_by(&sealed)?.resolve(|_, _| None)?;
    Ok((overrides, sealed))
}

/// The store knows nothing of an override's references, and would let somebody delete their targets. So they are
/// resolved now.
fn stored_form(
    environment: &Name,
    (name, text): (&str, Text),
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
        check::print(&[format!(
            "{name} takes the present values of its references, and does not follow them"
        )]);
    }
    Ok(match is_secret {
        true => Stored::seal(environment.key(name).as_bytes(), text, keyring)?,
        false => Stored::Plain(text),
    })
}

/// Lists those of the `removed` overrides, or of all, for which this host's copy has another value.
fn changed_by_removal(
    options: &Options,
    paths: &HostPaths,
    environment: &Name,
    removed: &[String],
) -> Result<String, Error> {
    let before = read(options, environment)?.overridden_by(&SealedOverrides::read(paths, environment)?)?;
    let mut names = before.overridden.clone();
    let before = before.resolve(|_, _| None)?;
    let after = read(options, environment)?.resolve(|_, _| None)?;

    names.retain(|name| {
        (removed.is_empty() || removed.contains(name)) && before.values.get(name) != after.values.get(name)
    });
    Ok(listed(names))
}

fn warn_of_return(options: &Options, paths: &HostPaths, environment: &Name, removed: &[String]) {
    let names = changed_by_removal(options, paths, environment, removed).unwrap_or_default();
    if names.is_empty() {
        return;
    }

    let ask_store = |source: &mut Source| {
        let client = source.client(PATIENCE).ok()?;
        client
            .run(async |client| client.variables(environment, 0).await)
            .ok()
    };
    let in_store = with_source(options.clone(), ask_store).flatten();
    let is_current = read(options, environment).is_ok_and(|own| Some(own.stored) == in_store);
    check::print(&[if is_current {
        format!("the store has another value for {names}, to which this host returns")
    } else {
        format!(
            "this host is not known to be current, and returns to the value for {names} that it had last, whatever the store has now; \
             if that is wrong, override it again, and later remove it with --when-current"
        )
    }]);
}

fn too_old(timeout: Duration) -> Vec<String> {
    let mut programs = Php::all(timeout);
    programs.retain(Php::is_outdated);
    programs.iter().map(|it| format!("{} has an extension that is too old for overrides, and keeps the stored values; upgrade and restart it", it.name)).collect()
}

fn print(environment: &Name, overrides: &Overrides, output: &mut Output) -> Result<(), Failure> {
    let shown = BTreeMap::from_iter(overrides.iter().map(|(name, it)| match it {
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
    Ok(output.table(
        "  ",
        shown
            .into_iter()
            .map(|(name, it)| [name.clone(), it.unwrap_or("<secret>").to_owned()]),
    )?)
}
