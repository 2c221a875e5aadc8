//! `cfgctl zookeeper import`: the nodes of a running ensemble to the cluster.
//!
//! ZooKeeper cannot read a tree at one zxid. The import therefore repeats a *scan*, which compares the Stat of
//! every node with that of its copy and copies the differences. Every write advances a Stat, so a scan that
//! finds no difference proves that the copy has all writes from before the scan.
//!
//! `--follow` adds a recursive watch, which only shortens the last scan. Correctness cannot rest on it, because
//! it reports neither changed ACLs nor unreadable nodes nor the changes between two connections.
//!
//! A scan also runs after each lost connection. It reads no unchanged data, and the last one lasts at least a second.
//! The Stat of a parent counts its ephemeral children as deleted. The import keeps each node's path in memory, but not
//! its data.

mod copier;
mod dialer;
mod problems;
mod scope;
mod source;
mod target;
mod version;

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use cfgstore_client::cause;
use serde_json::json;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::arguments::{Connection, Import};
use crate::clients::connect;
use crate::failure::Failure;
use crate::output::Output;
use crate::progress::Progress;
use crate::signals::Signals;
use crate::stderr;
use crate::time::seconds;
use copier::{Copier, Counts};
use dialer::Dialer;
use scope::Scope;
use source::Source;
use target::Target;

/// The number of scans that may find changes before the import gives up on a source that does not rest.
const FINAL_SCANS: u32 = 3;
/// The source must not change for this long. The scan of a small tree fits between two writes of a client that
/// the operator has overlooked.
const QUIET_PERIOD: Duration = Duration::from_secs(1);

/// The number of connections that one scan may use. While it follows, the import reconnects without a limit.
const CONNECTIONS_PER_SCAN: u32 = 5;
const RECONNECT_PAUSE: Duration = Duration::from_secs(1);

/// The reason why a step of the import ended early.
enum Interruption {
    /// The source is unreachable. A scan on a new connection repairs the copy.
    Disconnected(String),
    Failed(Failure),
}

impl From<Failure> for Interruption {
    fn from(failure: Failure) -> Interruption {
        Interruption::Failed(failure)
    }
}

pub async fn import(connection: &Connection, import: &Import, output: &mut Output) -> Result<(), Failure> {
    let scope = Scope::new(import)?;
    let source = Source::new(
        Dialer::new(import, seconds(connection.timeout))?,
        &scope,
        import.follow,
    );
    let target = Target::open(connect(connection)?, &scope).await?;
    let mut copier = Copier::new(source, target, &scope, import);
    let result = run(&mut copier, import, output).await;
    copier.source.close().await;
    result
}

async fn run(copier: &mut Copier<'_>, import: &Import, output: &mut Output) -> Result<(), Failure> {
    let label = if import.dry_run {
        "Comparing nodes"
    } else {
        "Copying nodes"
    };
    scan(copier, label, output).await?;
    if import.dry_run {
        return report("dry run", copier, output);
    }
    if import.follow {
        let mut signals = Signals::new()?;
        // A closed output ends a command successfully, which must not happen before the copy is in sync.
        let _ = report("following", copier, output);
        eprintln!("cfgctl: to switch over, stop the clients of the source and then press Ctrl-C");
        // The first signal does not cancel the work, because an abandoned write could take effect late.
        let (stop, stopped) = watch::channel(false);
        tokio::select! {
            result = async {
                follow(copier, seconds(import.rescan_interval), stopped).await?;
                finish(copier, output).await
            } => result?,
            _ = async {
                signals.next().await;
                stop.send_replace(true);
                signals.next().await
            } => {
                let message = cause!("interrupted before the copy was in sync");
                return Err(Failure::internal(message.hint("run the import again")));
            }
        }
    } else {
        finish(copier, output).await?;
    }
    report("in sync", copier, output)
}

/// Completes one scan, and returns whether it proved that the copy is current.
async fn scan(copier: &mut Copier<'_>, label: &'static str, output: &Output) -> Result<bool, Failure> {
    let mut connections = 0;
    loop {
        connections += 1;
        let progress = Progress::items(output, label, None);
        let visited = |count| {
            progress.advance(count);
            ControlFlow::Continue(())
        };
        match copier.scan(&visited).await {
            Ok(is_current) => return Ok(is_current),
            Err(Interruption::Failed(failure)) => return Err(failure),
            Err(Interruption::Disconnected(why)) if connections == CONNECTIONS_PER_SCAN => {
                return Err(Failure::unreachable(
                    cause!("{why}").hint("check --from and the options for TLS"),
                ));
            }
            Err(Interruption::Disconnected(why)) => pause(&why).await,
        }
    }
}

/// Copies changes until `stopped` is set.
async fn follow(
    copier: &mut Copier<'_>,
    interval: Duration,
    mut stopped: watch::Receiver<bool>,
) -> Result<(), Failure> {
    let mut rescan = std::pin::pin!(sleep(interval));
    loop {
        let changed = tokio::select! {
            biased;
            _ = stopped.changed() => return Ok(()),
            () = &mut rescan => None,
            changed = copier.source.next_changes() => changed,
        };
        let result = match changed {
            Some(paths) => copier.refresh(paths).await,
            None => {
                let visited = |_| match *stopped.borrow() {
                    true => ControlFlow::Break(()),
                    false => ControlFlow::Continue(()),
                };
                let result = copier.scan(&visited).await;
                rescan.set(sleep(interval));
                result.map(drop)
            }
        };
        match result {
            Ok(()) => {}
            Err(Interruption::Disconnected(why)) => pause(&why).await,
            Err(Interruption::Failed(failure)) => return Err(failure),
        }
    }
}

async fn finish(copier: &mut Copier<'_>, output: &Output) -> Result<(), Failure> {
    for _ in 0..FINAL_SCANS {
        if is_quiet(copier, output).await? {
            let _progress = Progress::spinner(output, "Verifying the copy");
            return copier.verify_target().await;
        }
    }
    Err(Failure::unconfirmed(
        cause!(
            "not in sync: the tree was copied, but the source still changes, most recently at {}",
            copier.last_change()
        )
        .hint("stop its clients and run the import again with --prune"),
    ))
}

/// Returns whether the copy is current and stays so for [`QUIET_PERIOD`].
async fn is_quiet(copier: &mut Copier<'_>, output: &Output) -> Result<bool, Failure> {
    let label = "Looking for changes";
    let started = Instant::now();
    let is_current = scan(copier, label, output).await?;
    match QUIET_PERIOD.checked_sub(started.elapsed()) {
        Some(rest) if is_current => {
            sleep(rest).await;
            Ok(scan(copier, label, output).await? && !copier.found_changes())
        }
        _ => Ok(is_current),
    }
}

async fn pause(why: &str) {
    stderr::with_progress_hidden(|| eprintln!("cfgctl: warning: {why}; connecting again"));
    sleep(RECONNECT_PAUSE).await;
}

fn report(state: &str, copier: &Copier<'_>, output: &mut Output) -> Result<(), Failure> {
    let Counts {
        nodes,
        ephemeral,
        copied,
        removed,
    } = copier.counts;
    let (zxid, kept) = (copier.source.last_zxid(), copier.target.foreign_count());
    let mut text =
        format!("{state}: {nodes} nodes at source zxid {zxid:#x}; {copied} copied, {removed} removed");
    if ephemeral > 0 {
        text += &format!("; {ephemeral} ephemeral nodes of open sessions are not copied");
    }
    if kept > 0 {
        text += &format!("; {kept} keys exist only in the cluster and are kept");
    }
    let json = json!({
        "state": state,
        "nodes": nodes,
        "copied": copied,
        "removed": removed,
        "ephemeral": ephemeral,
        "only_at_target": kept,
        "source_zxid": zxid,
    });
    output.print(text, json)
}
