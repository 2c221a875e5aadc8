//! `cfgctl exec` runs a program with keys of the store as its environment variables.
//!
//! The variables come from the keys below each --prefix, or from the JSON documents that --env names. Each prefix or
//! document is a layer, and the first layer takes precedence. While the store is unreachable, this host's copy of the
//! keys is used.
//!
//! A document named `env`, such as `/shop/env`, stands for a .env file: each of its fields is a variable. An
//! environment is the newer form of that, a folder with a key for each variable. This command skips environments.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::process::ExitCode;

use cfgstore_client::environment::{Name, without_variables};
use cfgstore_client::paths::Layers;
use cfgstore_client::variables::{DOTENV_KEY, EXEC_KEYRING, Variable, Variables, php, runs_code};
use cfgstore_client::{Client, Error, KeyValue, Range, WatchOptions, seal};
use cfgstore_common::printable;
use serde_json::json;

use super::wording;
use crate::arguments::{Connection, Exec};
use crate::clients::{connect_with_keyring, keyring_source};
use crate::failure::{Failure, is_outage};
use crate::output::Output;
use crate::prefixes::{is_promotion_list, with_trailing_slash};
use crate::steps::hints;
use crate::steps::host_copy::HostCopy;
use crate::steps::program::{ProgramWithVariables, keyring_variable, report_failed_start};
use crate::steps::restart::ProcessVariables;
use crate::steps::sealed::require_decrypted;
use crate::value::to_line;

/// Where the variables come from: `--prefix` or `--env`.
enum VariableSource {
    Prefixes(Layers),
    Documents(Vec<Vec<u8>>),
}

impl VariableSource {
    /// Returns the prefix or the key of each layer.
    fn names(&self) -> &[Vec<u8>] {
        match self {
            VariableSource::Prefixes(layers) => layers.prefixes(),
            VariableSource::Documents(keys) => keys,
        }
    }

    /// Returns whether [`Self::names`] are whole keys, and not prefixes.
    fn has_exact_keys(&self) -> bool {
        matches!(self, VariableSource::Documents(_))
    }
}

/// A key, with the position of the layer that has it.
struct LayeredKey {
    layer: usize,
    kv: KeyValue,
}

/// The keys from which the variables are made.
#[derive(Default)]
struct SourceKeys {
    /// For each name below the prefixes, the keys that contribute to it. The one that takes precedence comes first.
    by_name: BTreeMap<Vec<u8>, Vec<LayeredKey>>,
    /// The environments below the prefixes. Their variables are skipped, because they belong to `cfgctl env run`.
    skipped: Vec<Name>,
}

pub async fn run(
    connection: &Connection,
    arguments: &Exec,
    output: &mut Output,
) -> Result<ExitCode, Failure> {
    let client = &connect_with_keyring(connection)?;
    let running = &arguments.running;
    let prefixes: Vec<String> = arguments
        .prefix
        .iter()
        .map(|prefix| with_trailing_slash(prefix))
        .collect();
    let layers = prefixes.iter().map(|prefix| prefix.clone().into_bytes());
    let source = match &arguments.env[..] {
        [] => VariableSource::Prefixes(Layers::new(layers.collect(), arguments.merge).map_err(Error::from)?),
        keys => VariableSource::Documents(keys.iter().map(|key| key.trim_ascii().into()).collect()),
    };

    let (revision, keys) = match read_source_keys(client, &source).await {
        Err(error) if !running.fresh && is_outage(&error) => read_host_copy(client, &source, error, output)?,
        read => read?,
    };
    warn_of_skipped_or_renamed_variables(&keys, &prefixes, output);
    // This is more likely a wrong prefix than a program without settings. With --env, a missing key has failed already.
    if keys.by_name.is_empty() {
        return Ok(hints::report_empty_prefix(client, &prefixes[0], output).await);
    }
    let variables = build_variables(&source, &keys, arguments, "nothing is run")?;
    if running.dry_run {
        print_variable_names(&variables, revision, output)?;
        return Ok(ExitCode::SUCCESS);
    }

    let watched = match &source {
        VariableSource::Prefixes(layers) => vec![WatchOptions::prefix("").in_layers(layers)],
        VariableSource::Documents(keys) => keys.iter().map(WatchOptions::key).collect(),
    };
    let program = ProgramWithVariables {
        withheld: Vec::from_iter(keyring_variable(connection).filter(|_| !arguments.pass_keyring)),
        starting: &|_| {},
        is_outdated: &|| false,
        client,
        running,
        settings: if arguments.pass_keyring {
            vec![(EXEC_KEYRING, keyring_location(connection)?)]
        } else {
            Vec::new()
        },
        watched,
    };
    let read_again = async || {
        let (_revision, keys) = read_source_keys(client, &source).await?;
        if keys.by_name.is_empty() {
            return Err(Failure::invalid("no key is left below the prefix".to_owned()));
        }
        let newest = build_variables(&source, &keys, arguments, "the change is refused")?;
        Ok(to_process_variables(&newest))
    };

    match program.run(to_process_variables(&variables), read_again).await {
        Err(error) if error.kind() == io::ErrorKind::ArgumentListTooLong => {
            Err(wording::variables_too_large(&variables))
        }
        ended => Ok(
            ended.unwrap_or_else(|error| report_failed_start(&program.running.command[0], &error, output))
        ),
    }
}

/// Warns of variables that the program will not get, or will get under other names than the user may expect.
fn warn_of_skipped_or_renamed_variables(keys: &SourceKeys, prefixes: &[String], output: &mut Output) {
    for name in &keys.skipped {
        output.warn(&wording::skipped_environment(name));
    }

    // The variables of an `env` document keep their names only if it is directly below a prefix. With the prefix
    // `/shop/`, that holds for `/shop/env`. The names from `/shop/api/env` get the document's path before them.
    let is_directly_below_prefix = |key: &[u8]| {
        prefixes
            .iter()
            .any(|prefix| key.strip_suffix(DOTENV_KEY) == Some(prefix.as_bytes()))
    };
    for (name, found) in &keys.by_name {
        let kv = &found[0].kv;
        if name.ends_with(b"/env") && kv.value.starts_with(b"{") && !is_directly_below_prefix(&kv.key) {
            output.warn(&wording::variables_get_path_prefix(&kv.key));
        }
    }
}

/// Prints the result of a dry run, which has no values.
fn print_variable_names(
    variables: &BTreeMap<String, Variable>,
    revision: i64,
    output: &mut Output,
) -> io::Result<()> {
    if output.is_json() {
        let entry = |(name, variable): (&String, &Variable)| json!({ "name": name, "from": variable.origin });
        let variables: Vec<_> = variables.iter().map(entry).collect();
        return output.json(&json!({ "revision": revision, "variables": variables }));
    }
    variables
        .keys()
        .try_for_each(|name| output.line(&printable(name)))
}

/// Returns the keyring's location for --pass-keyring. A path is made absolute, because the program may change its
/// directory.
fn keyring_location(connection: &Connection) -> Result<OsString, Failure> {
    match keyring_source(connection)? {
        Some(seal::Source::File(path)) if path.is_file() => Ok(std::path::absolute(path)?.into()),
        None | Some(seal::Source::File(_)) => {
            Err(Failure::invalid(wording::KEYRING_CANNOT_BE_PASSED.to_owned()))
        }
        Some(_) => Ok(connection.keyring.clone().unwrap_or_default()),
    }
}

/// Converts the keys to variables, and checks those. `consequence` tells the user what follows from a refusal.
fn build_variables(
    source: &VariableSource,
    keys: &SourceKeys,
    arguments: &Exec,
    consequence: &str,
) -> Result<BTreeMap<String, Variable>, Failure> {
    let mut variables = Variables::default();
    for (name, found) in &keys.by_name {
        found.iter().try_for_each(|key| require_decrypted(&key.kv))?;
        // The documents from --env are read by the same rules as PHP reads them.
        let VariableSource::Prefixes(layers) = source else {
            for LayeredKey { layer, kv } in found {
                variables.add_for_php(*layer, &to_line(&kv.key), &kv.value)?;
            }
            continue;
        };
        // The .env documents of all layers contribute their variables. Any other name has one value, which is the first
        // layer's or the merged one.
        if name == DOTENV_KEY && !layers.merges() {
            for LayeredKey { layer, kv } in found {
                variables.add(*layer, &kv.key, name, &kv.value)?;
            }
        } else if let Some(value) = layers.combine(found.iter().map(|key| &key.kv.value[..])) {
            let LayeredKey { layer, kv } = &found[0];
            variables.add(*layer, &kv.key, name, &value)?;
        }
    }

    // A variable such as LD_PRELOAD needs the user's consent.
    let refusal = |name: &str| {
        (runs_code(name) && !arguments.allow.iter().any(|allowed| allowed == name))
            .then(|| wording::variable_runs_code(name))
    };
    variables
        .checked(refusal)
        .map_err(|error| Failure::from(error).explained(consequence))
}

fn to_process_variables(variables: &BTreeMap<String, Variable>) -> ProcessVariables {
    variables
        .iter()
        .map(|(name, variable)| (name.clone(), variable.value.clone()))
        .collect()
}

/// Reads all layers at one revision, and returns that too.
async fn read_source_keys(client: &Client, source: &VariableSource) -> Result<(i64, SourceKeys), Error> {
    // The revision 0 reads the latest state. The first read then fixes the revision for the others.
    let mut revision = 0;
    let mut found = Vec::new();
    for name in source.names() {
        let range = if source.has_exact_keys() {
            Range::key
        } else {
            Range::prefix
        };
        let read = client.range(&range(name).revision(revision)).await?;
        if revision == 0 {
            revision = read.revision;
        }
        found.push(read.kvs);
    }
    Ok((revision, group_by_name(source, found)?))
}

/// Like [`read_source_keys`], from this host's copy. Fails with `outage` if the host has no copy of the keys.
fn read_host_copy(
    client: &Client,
    source: &VariableSource,
    outage: Error,
    output: &mut Output,
) -> Result<(i64, SourceKeys), Error> {
    let Some(copy) = HostCopy::open(client.options().clone()) else {
        return Err(outage);
    };
    let found = source
        .names()
        .iter()
        .map(|name| copy.read(name, source.has_exact_keys()));
    // `group_by_name` fails if the copy lacks a document. That error is dropped, so that the outage is reported below.
    let keys = group_by_name(source, found.collect::<Result<_, _>>()?).unwrap_or_default();
    if keys.by_name.is_empty() {
        return Err(outage);
    }
    copy.warn_of_outage(&outage, output);
    Ok((copy.revision(), keys))
}

/// Groups the keys of all layers by their names below the prefixes, and drops those that supply no variables.
fn group_by_name(source: &VariableSource, keys_per_layer: Vec<Vec<KeyValue>>) -> Result<SourceKeys, Error> {
    let is_exact = source.has_exact_keys();
    let merges = matches!(source, VariableSource::Prefixes(layers) if layers.merges());
    let mut keys = SourceKeys::default();
    for (layer, (prefix, kvs)) in source.names().iter().zip(keys_per_layer).enumerate() {
        if is_exact && kvs.is_empty() {
            return Err(php::missing(&to_line(prefix)));
        }

        // This filter rejects the keys that belong to an environment.
        let mut is_ordinary = without_variables();
        for kv in kvs {
            if !is_ordinary(&kv.key, &kv.value) {
                // Each environment is noted once, at the key that declares it.
                if let Some((environment, variable)) = Name::of_key(&kv.key)
                    && variable.is_empty()
                {
                    keys.skipped.push(environment);
                }
                continue;
            }
            // Such a key only lists the settings that `cfgctl promote` leaves out, and is no setting itself.
            if is_promotion_list(&kv.key, &kv.value) {
                continue;
            }

            // A document that --env names counts as the .env file of its layer.
            let name = if is_exact {
                DOTENV_KEY
            } else {
                &kv.key[prefix.len()..]
            };
            let found = keys.by_name.entry(name.to_vec()).or_default();
            // An earlier layer hides the key, unless values are merged. A .env file hides only the variables that it
            // sets.
            if found.is_empty() || merges || name == DOTENV_KEY {
                found.push(LayeredKey { layer, kv });
            }
        }
    }
    Ok(keys)
}
