//! `cfgctl exec`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ffi::OsStr;
use std::future::poll_fn;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};
use std::task::Poll;
use std::time::Duration;

use cfgstore_client::paths::Layers;
use cfgstore_client::variables::{DOTENV_KEY, Variable, Variables, php, runs_code};
use cfgstore_client::{Client, Error, ErrorKind, KeyValue, Range, Watch, WatchOptions, cause};
use cfgstore_common::printable;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::host_copy::HostCopy;
use super::restart::{Environment, supervise};
use crate::arguments::Exec;
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{closed, is_promotion_list};
use crate::value::to_line;
use crate::views::hints;
use crate::views::sealed::check_opened;
use crate::{stderr, sys};

/// Writes within this time after a change share its restart.
const GATHER_TIME: Duration = Duration::from_millis(250);
/// The pause after a problem. Some end without a write, such as an outage or an outdated keyring.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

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

pub async fn run(client: &Client, arguments: &Exec, output: &mut Output) -> Result<ExitCode, Failure> {
    let prefixes: Vec<String> = arguments.prefix.iter().map(|prefix| closed(prefix)).collect();
    let layers = prefixes.iter().map(|prefix| prefix.clone().into_bytes());
    let source = match &arguments.env[..] {
        [] => Source::Prefixes(Layers::new(layers.collect(), arguments.merge).map_err(Error::from)?),
        keys => Source::Documents(keys.iter().map(|key| key.trim_ascii().into()).collect()),
    };
    let (revision, keys) = match read(client, &source).await {
        Err(error)
            if !arguments.fresh && matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Timeout) =>
        {
            read_host_copy(client, &source, error, output)?
        }
        read => read?,
    };
    // This is more likely a wrong prefix than a program without settings.
    if keys.is_empty() {
        return Ok(hints::report_empty(client, &prefixes[0], output).await);
    }
    let variables = variables(&source, &keys, arguments, "nothing is run")?;
    match arguments.command.split_first() {
        Some((program, rest)) if !arguments.dry_run => {
            let command = |environment: &Environment| {
                let mut command = Command::new(program);
                // With an empty token, a nested cfgctl fails instead of using another store.
                let token = crate::login::TOKEN_VARIABLE;
                command.envs(std::env::var_os(token).map(|_| (token, "")));
                command.envs(
                    environment
                        .iter()
                        .map(|(name, value)| (name, OsStr::from_bytes(value))),
                );
                command.args(rest);
                command
            };
            let error = if arguments.watch {
                let (sender, wanted) = watch::channel(environment(&variables));
                tokio::select! {
                    never = follow(client, &source, arguments, &sender) => match never {},
                    ended = supervise(command, wanted, Duration::from_millis(arguments.stop_timeout_ms)) => match ended {
                        Ok(status) => return Ok(sys::exit_code(status)),
                        Err(error) => error,
                    },
                }
            } else {
                command(&environment(&variables)).exec()
            };
            if error.kind() == io::ErrorKind::ArgumentListTooLong {
                return Err(too_large(&variables));
            }
            Failure::invalid(cause!("cannot run {}: {error}", to_line(program.as_bytes())))
                .report(output.is_json());
            Ok(ExitCode::from(if error.kind() == io::ErrorKind::NotFound {
                127
            } else {
                126
            }))
        }
        _ => {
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
            Ok(ExitCode::SUCCESS)
        }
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

/// Sends each new valid environment, and reports each problem once.
async fn follow(
    client: &Client,
    source: &Source,
    arguments: &Exec,
    sender: &watch::Sender<Environment>,
) -> Infallible {
    let mut reported = String::new();
    loop {
        let ended: Result<(), Failure> = async {
            // The read follows the opening, so no change is lost between them.
            let wanted = match source {
                Source::Prefixes(layers) => vec![WatchOptions::prefix("").in_layers(layers)],
                Source::Documents(keys) => keys.iter().map(WatchOptions::key).collect(),
            };
            let mut watches = Vec::new();
            for options in wanted {
                let mut watch = client.watch(options)?;
                watch.opened().await?;
                watches.push(watch);
            }
            loop {
                let (_, keys) = read(client, source).await?;
                if keys.is_empty() {
                    return Err(Failure::invalid("no key is left below the prefix".to_owned()));
                }
                let newest = environment(&variables(source, &keys, arguments, "the change is refused")?);
                if *sender.borrow() != newest {
                    sender.send_replace(newest);
                }
                reported.clear();
                match next_change(&mut watches).await {
                    // After a restore or a compaction, the next round reads the current state.
                    Err(error) if error.kind == ErrorKind::Compacted => return Ok(()),
                    changed => changed?,
                }
                let deadline = Instant::now() + GATHER_TIME;
                while Instant::now() < deadline
                    && let Ok(Ok(())) = timeout_at(deadline, next_change(&mut watches)).await
                {
                }
            }
        }
        .await;
        if let Err(problem) = ended
            && reported != problem.message()
        {
            problem.message().clone_into(&mut reported);
            stderr::say(&format!(
                "warning: the program keeps its variables for now: {reported}"
            ));
        }
        sleep(RETRY_PAUSE).await;
    }
}

async fn next_change(watches: &mut [Watch]) -> Result<(), Error> {
    poll_fn(|context| {
        let mut polls = watches.iter_mut().map(|it| it.poll_next(context).map_ok(drop));
        polls.find(Poll::is_ready).unwrap_or(Poll::Pending)
    })
    .await
}

/// For each name below the prefixes, the keys that count, with the positions of their layers.
type Keys = BTreeMap<Vec<u8>, Vec<(usize, KeyValue)>>;

/// Reads all layers at one revision.
async fn read(client: &Client, source: &Source) -> Result<(i64, Keys), Error> {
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
    Ok((revision, by_name(source, found)?))
}

/// Fails with `outage` if the host has no copy of the keys.
fn read_host_copy(
    client: &Client,
    source: &Source,
    outage: Error,
    output: &mut Output,
) -> Result<(i64, Keys), Error> {
    let Some(copy) = HostCopy::open(client.options().clone()) else {
        return Err(outage);
    };
    let (names, is_exact) = source.names();
    let found = names.iter().map(|name| copy.read(name, is_exact));
    let keys = by_name(source, found.collect::<Result<_, _>>()?).unwrap_or_default();
    if keys.is_empty() {
        return Err(outage);
    }
    let (revision, age) = (copy.revision(), copy.describe_age());
    output.warn(&format!(
        "warning: using this host's copy (revision {revision}, {age}): {outage}"
    ));
    Ok((revision, keys))
}

fn by_name(source: &Source, of_layers: Vec<Vec<KeyValue>>) -> Result<Keys, Error> {
    let (names, is_exact) = source.names();
    let merges = matches!(source, Source::Prefixes(layers) if layers.merges());
    let mut keys = Keys::new();
    for (layer, (prefix, kvs)) in names.iter().zip(of_layers).enumerate() {
        if is_exact && kvs.is_empty() {
            return Err(php::missing(&to_line(prefix)));
        }
        for kv in kvs {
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
    Ok(keys)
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
