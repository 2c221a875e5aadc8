//! `cfgctl migrate`: keys and leases from an etcd, or from a snapshot file, to the server.
//!
//! Source and target are each read at one revision, in pages, and compared in key order. Only keys that
//! differ are written.

mod leases;
mod source;
mod target;

use cfgstore_client::environment::Name;
use cfgstore_client::{Client, KeyValue, Range, cause};
use serde_json::json;

use crate::arguments::{Connection, Migrate};
use crate::clients::{client_options_for, connect};
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{is_open_ended, is_written_only_by_server, selects, with_trailing_slash};
use crate::progress::Progress;
use crate::security;
use crate::signals::Signals;
use leases::Leases;
use source::{Pages, Source};
use target::Writer;

/// Numbers of keys by outcome.
#[derive(Default)]
struct Counts {
    copied: u64,
    unchanged: u64,
    /// Keys skipped because their lease expired during the copy.
    expired: u64,
    /// Keys that exist only at the target.
    kept: u64,
}

pub async fn run(connection: &Connection, migrate: &Migrate, output: &mut Output) -> Result<(), Failure> {
    let target = connect(connection)?;
    let source = Source::open(connection, migrate, output).await?;
    let mut signals = Signals::new()?;
    if migrate.follow && source.client().is_none() {
        return Err(Failure::invalid(
            "--follow needs a server to follow, not a file".to_owned(),
        ));
    }
    if source.is_same_cluster(&target).await? {
        return Err(Failure::invalid(
            cause!("{} is a member of the target cluster", migrate.from)
                .hint_after(": ", "choose another cluster with --from, or with --endpoints"),
        ));
    }
    let skipped = source.environments(&migrate.prefix).await?;
    if let Some(environment) = skipped.first().filter(|_| !migrate.skip_variables) {
        return Err(Failure::invalid(cause!("nothing is copied, because {environment} is an environment, whose encryption keys stay in its cluster")
            .hint("add --skip-variables, and move the variables with `cfgctl env export` and `env import`")));
    }
    if !migrate.force && !migrate.dry_run {
        check_target_is_empty(&target, &migrate.prefix).await?;
    }
    let mut writer = Writer::new(target.clone(), migrate.dry_run);
    let mut leases = Leases::new(&source, &target, migrate);
    let counts = tokio::select! {
        copied = copy(&source, &target, migrate, &skipped, &mut leases, &mut writer, output) => copied?,
        _ = signals.next() => {
            let message = cause!("interrupted before all keys were copied");
            return Err(Failure::internal(message.hint("run it again with --force to continue")));
        }
    };
    let selected = counts.copied + counts.unchanged + counts.expired;
    if selected == 0 && skipped.is_empty() && !migrate.prefix.is_empty() && !migrate.follow {
        return Err(Failure::missing(format!(
            "nothing is copied, because the source has no keys in {:?}",
            migrate.prefix
        )));
    }
    report(&source, &counts, &leases, migrate, output)?;
    if !migrate.follow || migrate.dry_run {
        return Ok(());
    }
    let followed = follow(&source, migrate, &skipped, &mut leases, &mut writer, &mut signals).await?;
    let (changes, revision) = followed;
    output.print(
        format!("followed {changes} changes, up to source revision {revision}"),
        json!({ "followed": changes, "source_revision": revision }),
    )
}

fn is_in(environments: &[Name], key: &[u8]) -> bool {
    Name::of_key(key).is_some_and(|it| environments.contains(&it.0))
}

async fn check_target_is_empty(target: &Client, prefix: &str) -> Result<(), Failure> {
    let folder = Range::prefix(with_trailing_slash(prefix));
    let mut keys = target.range(&folder.keys_only().limit(1)).await?.count;
    if is_open_ended(prefix) {
        keys += target.range(&Range::key(prefix).keys_only()).await?.count;
    }
    if keys == 0 {
        return Ok(());
    }
    Err(Failure::invalid(
        cause!("the target already has {keys} keys with the prefix {prefix:?}")
            .hint("--force overwrites them, and keeps those that the source does not have"),
    ))
}

async fn copy(
    source: &Source,
    target: &Client,
    migrate: &Migrate,
    skipped: &[Name],
    leases: &mut Leases<'_>,
    writer: &mut Writer,
    output: &Output,
) -> Result<Counts, Failure> {
    let label = if migrate.dry_run {
        "Comparing keys"
    } else {
        "Copying keys"
    };
    let progress = Progress::items(output, label, source.key_count(&migrate.prefix));
    let mut counts = Counts::default();
    let mut source_keys = source.pages(&migrate.prefix);
    let mut target_keys = Pages::of(target.clone(), &migrate.prefix, 0);
    let mut next_target = target_keys.next().await?;
    while let Some(kv) = source_keys.next().await? {
        progress.advance(1);
        if is_in(skipped, &kv.key) {
            continue;
        }
        renew_if_due(leases, writer).await?;
        while let Some(other) = next_target.take_if(|other| other.key < kv.key) {
            counts.kept += 1;
            renew_if_due(leases, writer).await?;
            drop(other);
            next_target = target_keys.next().await?;
        }
        let same_key = next_target.take_if(|other| other.key == kv.key);
        if same_key.is_some() {
            next_target = target_keys.next().await?;
        }
        let Some(lease) = leases.for_key(kv.lease).await? else {
            counts.expired += 1;
            continue;
        };
        if same_key.is_some_and(|same: KeyValue| same.value == kv.value && same.lease == lease) {
            counts.unchanged += 1;
            continue;
        }
        writer.put(kv.key, kv.value, lease).await?;
        counts.copied += 1;
    }
    writer.flush().await?;
    while next_target.is_some() {
        counts.kept += 1;
        renew_if_due(leases, writer).await?;
        next_target = target_keys.next().await?;
    }
    Ok(counts)
}

/// Keeps the copied leases alive, because the copy can take longer than their time to live.
async fn renew_if_due(leases: &mut Leases<'_>, writer: &mut Writer) -> Result<(), Failure> {
    if leases.is_due() {
        leases.keep_alive().await?;
        // The batch may use a lease that has ended at the source and is no longer renewed.
        writer.flush().await?;
    }
    Ok(())
}

fn report(
    source: &Source,
    counts: &Counts,
    leases: &Leases<'_>,
    migrate: &Migrate,
    output: &mut Output,
) -> Result<(), Failure> {
    let Counts {
        copied,
        unchanged,
        expired,
        kept,
    } = *counts;
    let (lease_count, renamed) = (leases.count(), leases.renamed());
    let verb = if migrate.dry_run { "would copy" } else { "copied" };
    let mut text = format!(
        "{verb} {copied} keys and {lease_count} leases as of source revision {}; {unchanged} were already up to date",
        source.revision()
    );
    for (count, what) in [
        (expired, "were skipped because their leases expired"),
        (kept, "exist only at the target and were kept"),
        (renamed, "leases got a new id because theirs was in use"),
    ] {
        if count > 0 {
            text += &format!("; {count} {what}");
        }
    }
    text += "; revisions, versions and history are not kept; users and roles are not copied, nor are protection, \
             schemas or change sets";
    let json = json!({
        "dry_run": migrate.dry_run,
        "copied": copied,
        "leases": lease_count,
        "leases_with_another_id": renamed,
        "unchanged": unchanged,
        "expired": expired,
        "only_at_target": kept,
        "source_revision": source.revision(),
    });
    output.print(text, json)
}

/// Copies changes until a signal arrives. Returns the number of changes and the last revision copied.
async fn follow(
    source: &Source,
    migrate: &Migrate,
    skipped: &[Name],
    leases: &mut Leases<'_>,
    writer: &mut Writer,
    signals: &mut Signals,
) -> Result<(u64, i64), Failure> {
    let mut position = source.revision();
    let mut changes = 0;
    let Some(client) = source.client() else {
        return Ok((0, position));
    };
    let is_copied = |key: &[u8]| {
        selects(migrate.prefix.as_bytes(), key) && !is_written_only_by_server(key) && !is_in(skipped, key)
    };
    let mut watch = client.watch(source.later_changes(&migrate.prefix))?;
    loop {
        tokio::select! {
            batch = watch.next() => {
                let batch = batch?;
                for change in batch.changes.into_iter().filter(|change| is_copied(&change.key)) {
                    changes += 1;
                    match change.kind {
                        cfgstore_client::ChangeKind::Delete => writer.delete(change.key).await?,
                        cfgstore_client::ChangeKind::Put => {
                            // If the lease has expired, a later change deletes this key anyway.
                            if let Some(lease) = leases.for_key(change.lease).await? {
                                writer.put(change.key, change.value, lease).await?;
                            }
                        }
                    }
                }
                writer.flush().await?;
                position = position.max(batch.revision);
            }
            () = leases.wait() => leases.keep_alive().await?,
            _ = signals.next() => return Ok((changes, position)),
        }
    }
}

/// Creates a client for the source, with autostart off.
fn source_client(connection: &Connection, migrate: &Migrate) -> Result<Client, Failure> {
    let security = security::of_source(&migrate.source_security)?;
    Ok(Client::new(client_options_for(
        connection,
        &migrate.from,
        security,
        false,
    )?)?)
}
