//! `cfgctl keys`: keyrings, and the values that are sealed with them.

mod file;
mod proposals;
mod values;

use cfgstore_client::seal::{Keyring, Pattern, Source};
use cfgstore_client::{Error, ErrorKind, Message, cause};
use cfgstore_common::Reason;
use serde_json::json;

use crate::arguments::{Connection, KeyringCommand, NOT_THE_KEYRING};
use crate::clients::{connect, keyring_source};
use crate::failure::Failure;
use crate::output::Output;
use crate::time;
use crate::value::to_line;
use file::KeyringFile;
use proposals::ResealProposer;

pub async fn run(
    connection: &Connection,
    prefix: &str,
    command: KeyringCommand,
    output: &mut Output,
) -> Result<(), Failure> {
    if let KeyringCommand::New { patterns, .. } | KeyringCommand::AddPattern { patterns } = &command {
        for pattern in patterns {
            crate::steps::paths::warn_if_field_path(None, pattern.as_bytes(), output).await;
        }
    }
    if let KeyringCommand::New { id, patterns } = command {
        return create(keyring_source(connection)?, id, &patterns, output);
    }
    let Some(source) = keyring_source(connection)? else {
        let failure = Failure::invalid(
            cause!("no keyring is configured")
                .hint_after(": ", "use --keyring FILE, or set $CFGSTORE_KEYRING"),
        );
        return Err(match command {
            KeyringCommand::List => failure.with_hint(NOT_THE_KEYRING),
            _ => failure,
        });
    };
    match command {
        KeyringCommand::New { .. } => Ok(()),
        KeyringCommand::Add { id } => {
            let mut file = KeyringFile::open(&source)?;
            let id = id.unwrap_or_else(|| new_id(&file.keyring));
            check_change(&source, file.keyring.add(&id))?;
            file.save()?;
            let text = format!(
                "{source}: key {id} added; copy the file to every host, then run `cfgctl keys rotate --id \
                 {id}`"
            );
            output.print(text, json!({ "added": id }))
        }
        KeyringCommand::AddPattern { patterns } => {
            let mut file = KeyringFile::open(&source)?;
            for pattern in parse_patterns(&patterns)? {
                check_change(&source, file.keyring.add_pattern(pattern))?;
            }
            file.save()?;
            let text = format!(
                "{source}: pattern added; copy the file to every host, then run `cfgctl keys reseal`"
            );
            output.print(text, json!({ "added": patterns }))
        }
        KeyringCommand::Rotate { id, reseal } => {
            rotate(connection, prefix, &source, id, reseal, output).await
        }
        KeyringCommand::Reseal { propose, comment } => {
            let proposer = comment.filter(|_| propose).map(ResealProposer::new);
            reseal_all(connection, prefix, &source.load()?, proposer, output).await
        }
        KeyringCommand::Drop { id } => drop_key(connection, prefix, &source, &id, output).await,
        KeyringCommand::List => list(connection, prefix, &source, output).await,
    }
}

fn parse_patterns(texts: &[String]) -> Result<Vec<Pattern>, Failure> {
    let parse = |text: &String| {
        Pattern::parse(text).map_err(|error| Failure::invalid(Message::ending_in(&error, error.hint())))
    };
    texts.iter().map(parse).collect()
}

fn create(
    source: Option<Source>,
    id: Option<String>,
    patterns: &[String],
    output: &mut Output,
) -> Result<(), Failure> {
    let patterns = parse_patterns(patterns)?;
    let id = id.unwrap_or_else(time::today);
    let seals_nothing = patterns.is_empty();
    let keyring = Keyring::generate(&id, patterns).map_err(Failure::invalid)?;
    let Some(source) = source else {
        return Ok(output.line(keyring.to_json().trim_end())?);
    };
    file::create(file::require_file_path(&source)?, &keyring)?;
    let hint = if seals_nothing {
        "; it encrypts nothing until you add patterns to it"
    } else {
        ""
    };
    output.print(
        format!("{source}: created with key {id}{hint}"),
        json!({ "primary": id }),
    )
}

async fn rotate(
    connection: &Connection,
    prefix: &str,
    source: &Source,
    id: Option<String>,
    reseal: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut file = KeyringFile::open(source)?;
    let id = id.unwrap_or_else(|| new_id(&file.keyring));
    if !file.keyring.has(&id) {
        check_change(source, file.keyring.add(&id))?;
    }
    check_change(source, file.keyring.set_primary(&id))?;
    file.save()?;
    let next = if reseal {
        ""
    } else {
        "; copy the file to every host, then run `cfgctl keys reseal`"
    };
    let text = format!("{source}: key {id} is now the primary key{next}");
    if !reseal {
        return output.print(text, json!({ "primary": id }));
    }
    if !output.is_json() {
        output.line(&text)?;
    }
    reseal_all(connection, prefix, &file.into_keyring(), None, output).await
}

async fn reseal_all(
    connection: &Connection,
    prefix: &str,
    keyring: &Keyring,
    proposer: Option<ResealProposer>,
    output: &mut Output,
) -> Result<(), Failure> {
    let done = values::reseal(&connect(connection)?, prefix, keyring, proposer, output).await?;
    let id = keyring.primary();
    let mut text = format!(
        "key {id}: {} resealed, {} newly sealed, {} already up to date",
        done.resealed, done.sealed, done.current
    );
    let mut counts = json!({
        "primary": id, "resealed": done.resealed, "sealed": done.sealed, "current": done.current, "left": done.left,
    });
    if !done.change_sets.is_empty() {
        text.extend(done.change_sets.iter().map(|id| format!("\nchange set {id}")));
        counts["change_sets"] = json!(done.change_sets);
    }
    output.print(text, counts)?;
    if done.left > 0 {
        return Err(Failure::internal(
            cause!("{} values could not be resealed", done.left).hint("see the errors above"),
        ));
    }
    if done.exposed > 0 {
        let message = cause!("the values are sealed, but only the root role may redact their plaintext");
        let hint = "let an administrator run `cfgctl redact KEY` for each";
        return Err(Error::new(ErrorKind::Denied, message.hint(hint)).into());
    }
    Ok(())
}

async fn drop_key(
    connection: &Connection,
    prefix: &str,
    source: &Source,
    id: &str,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut file = KeyringFile::open(source)?;
    check_change(source, file.keyring.drop_key(id))?;
    let client = connect(connection)?;
    // In this order, a value that is published meanwhile is found in one of the two places.
    let pending = proposals::list_pending_writes(&client, prefix).await?;
    if let Some(found) = pending.iter().find(|it| it.sealed_with.as_deref() == Some(id)) {
        return Err(Failure::internal(
            cause!(
                "cannot remove key {id}: it seals the value that change set {} proposes for {}",
                found.change_set,
                to_line(&found.key)
            )
            .hint(format!("{}, and run `cfgctl keys reseal`", found.remedy)),
        ));
    }
    let count = values::count(&client, prefix, &file.keyring).await?;
    if let Some(values) = count.sealed.get(id) {
        let example = count.example.get(id).map_or("", String::as_str);
        return Err(Failure::internal(
            cause!("cannot remove key {id}: {values} values are sealed with it, {example} among them")
                .hint("run `cfgctl keys reseal` first"),
        ));
    }
    file.save()?;
    let text = format!(
        "{source}: key {id} removed; old values in the history that are sealed with it are no longer readable"
    );
    output.print(text, json!({ "dropped": id }))
}

async fn list(
    connection: &Connection,
    prefix: &str,
    source: &Source,
    output: &mut Output,
) -> Result<(), Failure> {
    let keyring = source.load()?;
    let count = values::count(&connect(connection)?, prefix, &keyring).await?;
    let sealed_with = |id: &str| count.sealed.get(id).copied().unwrap_or(0);
    let unknown: Vec<_> = count.sealed.iter().filter(|(id, _)| !keyring.has(id)).collect();
    let patterns: Vec<_> = keyring.patterns().iter().map(Pattern::as_str).collect();
    if output.is_json() {
        let keys = keyring
            .ids()
            .map(|id| json!({ "id": id, "primary": id == keyring.primary(), "values": sealed_with(id) }));
        let unknown = unknown
            .iter()
            .map(|(id, values)| json!({ "id": id, "values": values }));
        let list = json!({
            "keys": keys.collect::<Vec<_>>(),
            "patterns": patterns,
            "require_sealed": keyring.requires_sealed(),
            "plain": count.plain,
            "unknown": unknown.collect::<Vec<_>>(),
            "damaged": count.damaged,
        });
        return Ok(output.json(&list)?);
    }
    for id in keyring.ids() {
        let primary = if id == keyring.primary() { " (primary)" } else { "" };
        output.line(&format!("key {id}{primary}: seals {} values", sealed_with(id)))?;
    }
    for pattern in patterns {
        output.line(&format!("pattern {pattern}"))?;
    }
    for (id, values) in unknown {
        output.line(&format!(
            "key {id}, which the keyring does not have: seals {values} values"
        ))?;
    }
    if count.damaged > 0 {
        output.line(&format!("{} sealed values are damaged", count.damaged))?;
    }
    if count.plain > 0 {
        output.line(&format!(
            "{} values under the patterns are in plaintext: `cfgctl keys reseal` seals them",
            count.plain
        ))?;
    }
    Ok(())
}

fn check_change(source: &Source, change: Result<(), impl Into<Reason>>) -> Result<(), Failure> {
    change.map_err(Into::into).map_err(|reason: Reason| {
        let reason = Message::ending_in(&reason, reason.hint());
        Failure::invalid(cause!("the keyring {source} was not changed").because(reason))
    })
}

/// Returns today's date, with a numeric suffix if that id is in use.
fn new_id(keyring: &Keyring) -> String {
    let today = time::today();
    let numbered = (2..).map(|number| format!("{today}-{number}"));
    let mut ids = std::iter::once(today.clone()).chain(numbered);
    ids.find(|id| !keyring.has(id)).unwrap_or(today)
}
