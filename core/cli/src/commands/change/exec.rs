//! `cfgctl exec`.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::process::ExitCode;

use cfgstore_client::environment::{Name, without_variables};
use cfgstore_client::paths::Layers;
use cfgstore_client::variables::{DOTENV_KEY, EXEC_KEYRING, Variable, Variables, php, runs_code};
use cfgstore_client::{Client, Error, KeyValue, Range, WatchOptions, cause, seal};
use cfgstore_common::printable;
use serde_json::json;

use crate::arguments::{Connection, Exec};
use crate::clients::{connect_with_keyring, keyring_source};
use crate::failure::{Failure, is_outage};
use crate::output::Output;
use crate::prefixes::{closed, is_promotion_list};
use crate::steps::hints;
use crate::steps::host_copy::HostCopy;
use crate::steps::program::{Program, report_start};
use crate::steps::restart::Environment;
use crate::steps::sealed::check_opened;
use crate::value::to_line;

/// Where the variables come from: `--prefix` or `--env`.
enum Source {
    Prefixes(Layers),
    Documents(Vec<Vec<u8>>),
}

impl Source {
    /// Returns the keys or prefixes, and whether they are exact keys.
    fn names(&self) -> (&[Vec<u8>], bool) {
        match self {
            Source::Prefixes(layers) => (layers.prefixes(), false),
            Source::Documents(keys) => (keys, true),
        }
    }
}

pub async fn run(
    connection: &Connection,
    arguments: &Exec,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let (client, running) = (&connect_with_keyring(connection)?, &arguments.running);
    let prefixes: Vec<String> = arguments.prefix.iter().map(|prefix| closed(prefix)).collect();
    let layers = prefixes.iter().map(|prefix| prefix.clone().into_bytes());
    let source = match &arguments.env[..] {
        [] => Source::Prefixes(Layers::new(layers.collect(), arguments.merge).map_err(Error::from)?),
        keys => Source::Documents(keys.iter().map(|key| key.trim_ascii().into()).collect()),
    };
    let (revision, keys, skipped) = match read(client, &source).await {
        Err(error) if !running.fresh && is_outage(&error) => read_host_copy(client, &source, error, output)?,
        read => read?,
    };
    for name in skipped {
        output.warn(&format!(
            "skipped the variables of {name}, which `cfgctl env run {name}` passes on"
        ));
    }
    let is_layer = |key: &[u8]| {
        prefixes
            .iter()
            .any(|it| key.strip_suffix(DOTENV_KEY) == Some(it.as_bytes()))
    };
    for (_, found) in keys.iter().filter(|it| {
        it.0.ends_with(b"/env") && it.1[0].1.value.starts_with(b"{") && !is_layer(&it.1[0].1.key)
    }) {
        output.warn(&format!(
            "warning: the variables in {} arrive with its path before their names; list it after --env, or move to `cfgctl env`",
            to_line(&found[0].1.key)
        ));
    }
    // This is more likely a wrong prefix than a program without settings.
    if keys.is_empty() {
        return Ok(hints::report_empty(client, &prefixes[0], output).await);
    }
    let variables = variables(&source, &keys, arguments, "nothing is run")?;
    if running.dry_run {
        if output.is_json() {
            let entry =
                |(name, variable): (&String, &Variable)| json!({ "name": name, "from": variable.origin });
            let variables: Vec<_> = variables.iter().map(entry).collect();
            output.json(&json!({ "revision": revision, "variables": variables }))?;
        } else {
            variables
                .keys()
                .try_for_each(|name| output.line(&printable(name)))?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    let watched = match &source {
        Source::Prefixes(layers) => vec![WatchOptions::prefix("").in_layers(layers)],
        Source::Documents(keys) => keys.iter().map(WatchOptions::key).collect(),
    };
    let program = Program {
        withheld: Vec::new(),
        starting: &|_| {},
        client,
        running,
        settings: if arguments.pass_keyring {
            vec![(EXEC_KEYRING, keyring_location(connection)?)]
        } else {
            Vec::new()
        },
        watched,
    };
    let newest = async || {
        let (_, keys, _) = read(client, &source).await?;
        if keys.is_empty() {
            return Err(Failure::invalid("no key is left below the prefix".to_owned()));
        }
        Ok(environment(&self::variables(
            &source,
            &keys,
            arguments,
            "the change is refused",
        )?))
    };
    match program.run(environment(&variables), newest).await {
        Err(error) if error.kind() == io::ErrorKind::ArgumentListTooLong => Err(too_large(&variables)),
        ended => Ok(ended.unwrap_or_else(|error| report_start(&program.running.command[0], &error, output))),
    }
}

/// Names the keyring to PHP, which may run in another directory.
fn keyring_location(connection: &Connection) -> Result<OsString, Failure> {
    match keyring_source(connection)? {
        Some(seal::Source::File(path)) if path.is_file() => Ok(std::path::absolute(path)?.into()),
        None | Some(seal::Source::File(_)) => Err(Failure::invalid(
            "--pass-keyring needs a --keyring that can be read again, unlike a pipe".to_owned(),
        )),
        Some(_) => Ok(connection.keyring.clone().unwrap_or_default()),
    }
}

fn variables(
    source: &Source,
    keys: &Keys,
    arguments: &Exec,
    consequence: &str,
) -> Result<BTreeMap<String, Variable>, Failure> {
    let mut variables = Variables::default();
    for (name, found) in keys {
        found.iter().try_for_each(|(_, kv)| check_opened(kv))?;
        let Source::Prefixes(layers) = source else {
            for (position, kv) in found {
                variables.add_for_php(*position, &to_line(&kv.key), &kv.value)?;
            }
            continue;
        };
        if name == DOTENV_KEY && !layers.merges() {
            for (layer, kv) in found {
                variables.add(*layer, &kv.key, name, &kv.value)?;
            }
        } else if let Some(value) = layers.combine(found.iter().map(|(_, kv)| &kv.value[..])) {
            let (layer, kv) = &found[0];
            variables.add(*layer, &kv.key, name, &value)?;
        }
    }
    let refusal = |name: &str| {
        (runs_code(name) && !arguments.allow.iter().any(|allowed| allowed == name)).then(|| {
            format!("which lets whoever writes the key run code here; accept that with --allow {name}")
        })
    };
    variables
        .checked(refusal)
        .map_err(|error| Failure::from(error).explained(consequence))
}

fn environment(variables: &BTreeMap<String, Variable>) -> Environment {
    variables
        .iter()
        .map(|(name, variable)| (name.clone(), variable.value.clone()))
        .collect()
}

/// For each name below the prefixes, the keys that count, with the positions of their layers.
type Keys = BTreeMap<Vec<u8>, Vec<(usize, KeyValue)>>;

/// Reads all layers at one revision. Also returns the environments whose variables are skipped.
async fn read(client: &Client, source: &Source) -> Result<(i64, Keys, Vec<Name>), Error> {
    let (mut revision, mut found) = (0, Vec::new());
    let (names, is_exact) = source.names();
    for name in names {
        let range = if is_exact { Range::key } else { Range::prefix };
        let read = client.range(&range(name).revision(revision)).await?;
        if revision == 0 {
            revision = read.revision;
        }
        found.push(read.kvs);
    }
    by_name(source, found).map(|(keys, skipped)| (revision, keys, skipped))
}

/// Fails with `outage` if the host has no copy of the keys.
fn read_host_copy(
    client: &Client,
    source: &Source,
    outage: Error,
    output: &mut Output,
) -> Result<(i64, Keys, Vec<Name>), Error> {
    let Some(copy) = HostCopy::open(client.options().clone()) else {
        return Err(outage);
    };
    let (names, is_exact) = source.names();
    let found = names.iter().map(|name| copy.read(name, is_exact));
    let (keys, skipped) = by_name(source, found.collect::<Result<_, _>>()?).unwrap_or_default();
    if keys.is_empty() {
        return Err(outage);
    }
    copy.warn(&outage, output);
    Ok((copy.revision(), keys, skipped))
}

fn by_name(source: &Source, of_layers: Vec<Vec<KeyValue>>) -> Result<(Keys, Vec<Name>), Error> {
    let (names, is_exact) = source.names();
    let merges = matches!(source, Source::Prefixes(layers) if layers.merges());
    let (mut keys, mut skipped) = (Keys::new(), Vec::new());
    for (layer, (prefix, kvs)) in names.iter().zip(of_layers).enumerate() {
        if is_exact && kvs.is_empty() {
            return Err(php::missing(&to_line(prefix)));
        }
        let mut is_ordinary = without_variables();
        for kv in kvs {
            if !is_ordinary(&kv.key, &kv.value) {
                skipped.extend(Name::of_key(&kv.key).filter(|it| it.1.is_empty()).map(|it| it.0));
                continue;
            }
            let name = if is_exact {
                DOTENV_KEY
            } else {
                &kv.key[prefix.len()..]
            };
            if is_promotion_list(&kv.key, &kv.value) {
                continue;
            }
            let found = keys.entry(name.to_vec()).or_default();
            // As with several .env files, one hides only the variables that it sets.
            if found.is_empty() || merges || name == DOTENV_KEY {
                found.push((layer, kv));
            }
        }
    }
    Ok((keys, skipped))
}

fn too_large(variables: &BTreeMap<String, Variable>) -> Failure {
    let mut by_size: Vec<&Variable> = variables.values().collect();
    by_size.sort_by_key(|variable| std::cmp::Reverse(variable.value.len()));
    let largest: Vec<&str> = by_size
        .iter()
        .take(3)
        .map(|variable| variable.origin.as_str())
        .collect();
    Failure::invalid(
        cause!(
            "the arguments and {} variables exceed the kernel's limit (`getconf ARG_MAX`)",
            variables.len()
        )
        .hint(format!(
            "use a longer prefix; the largest values are {}",
            largest.join(", ")
        )),
    )
}
