//! The waiter behind `--wait`, for every write and for `env status`.
//!
//! A write waits for all that follows it by itself: first for the [`hosts`], and then, in each [`environment`] whose
//! variables it has written, for requests and workers. It only names what needs a person, because a deployment does
//! that next. `env status --wait` waits for those too.

mod deadline;
pub mod environment;
mod hosts;
mod last_release;

use std::collections::BTreeMap;
use std::time::Duration;

use cfgstore_client::environment::Name;
use cfgstore_client::fleet::Fleet;
use cfgstore_client::{Client, ErrorKind, Range};
use serde_json::{Value, json};

use crate::arguments::Wait;
use crate::failure::Failure;
use crate::output::Output;
use crate::steps::hosts::{discover_hosts, to_json};
pub use deadline::Deadline;
use environment::{Demand, EnvironmentWait, Holdout, holdouts};
use hosts::HostTally;

/// A fleet that scales down can leave many hosts behind.
const MAX_WARNINGS: usize = 10;

/// Waits until a write has arrived.
pub struct Waiter<'a> {
    client: &'a Client,
    fleet: Fleet,
    /// Each written environment, with one of its written keys.
    environments: BTreeMap<Name, Vec<u8>>,
    timeout: Duration,
    lost_after: Duration,
}

/// What the processes of the written environments lack when the wait ends.
#[derive(Default)]
struct Remainder {
    /// Why the write is not confirmed.
    reasons: Vec<String>,
    /// What needs a person.
    manual: Vec<Holdout>,
}

/// Prints the revision of a write, and waits for it.
pub async fn report_written(
    revision: i64,
    waiter: Option<Waiter<'_>>,
    output: &mut Output,
) -> Result<(), Failure> {
    // A closed output ends the command successfully, so it must not skip the wait.
    let printed = output.written(revision);
    if let Some(waiter) = waiter {
        waiter.wait(revision, output).await?;
    }
    Ok(printed?)
}

impl<'a> Waiter<'a> {
    /// Returns `None` without `--wait`. Call it before the write, which must not happen if waiting is impossible.
    ///
    /// The `range` selects the hosts. The `keys` that may be written select the environments, and an environment's
    /// folder stands for all its variables.
    pub async fn prepare(
        client: &'a Client,
        range: &Range,
        keys: impl IntoIterator<Item = impl AsRef<[u8]>>,
        arguments: &Wait,
    ) -> Result<Option<Waiter<'a>>, Failure> {
        if !arguments.wait {
            return Ok(None);
        }
        let environment_of = |key: &[u8]| Some((Name::of_key(key)?.0, key.to_vec()));
        let environments =
            BTreeMap::from_iter(keys.into_iter().filter_map(|key| environment_of(key.as_ref())));
        let fleet = discover_hosts(client, range).await;
        Ok(Some(Waiter {
            client,
            fleet: fleet
                .map_err(|failure| failure.explained("nothing is written, because --wait is not possible"))?,
            environments,
            timeout: crate::time::seconds(arguments.wait_timeout),
            lost_after: Duration::from_secs(arguments.lost_after),
        }))
    }

    /// Like [`Waiter::prepare`], for a write of an environment's variables.
    pub async fn for_variables(
        client: &'a Client,
        environment: &Name,
        arguments: &Wait,
    ) -> Result<Option<Waiter<'a>>, Failure> {
        let folder = environment.folder();
        Waiter::prepare(client, &Range::prefix(&folder), [&folder], arguments).await
    }

    /// Succeeds once each live host has reported `revision` or a later one, and no request or worker that follows by
    /// itself has older variables.
    pub async fn wait(&self, revision: i64, output: &mut Output) -> Result<(), Failure> {
        let mut deadline = Deadline::after(self.timeout);
        let hosts = HostTally::wait_for(&self.fleet, revision, self.lost_after, &mut deadline).await;
        let mut reasons = hosts.reasons();
        let mut remainder = Remainder::default();
        if reasons.is_empty() {
            remainder = self.wait_for_processes(revision, &mut deadline, output).await;
            reasons.append(&mut remainder.reasons);
        }

        let count = hosts.summary();
        let mut printed = Ok(());
        if output.is_json() {
            let list = |hosts: &[_]| Value::from_iter(hosts.iter().map(|host| to_json(host, revision)));
            printed = output.json(&json!({
                "revision": revision,
                "confirmed": reasons.is_empty(),
                "complete": hosts.gaps.is_empty(),
                "current": hosts.reached,
                "behind": list(&hosts.behind),
                "not_awaited": list(&hosts.skipped),
                "needs_action": Value::from_iter(remainder.manual.iter().map(Holdout::to_json)),
            }));
        } else {
            let skipped = hosts.skipped.iter().map(|host| hosts.describe(host));
            warn_of_unawaited(skipped.collect(), "hosts, which `cfgctl hosts` lists", output);
            let manual = remainder.manual.iter().map(Holdout::to_string);
            warn_of_unawaited(
                manual.collect(),
                "findings, which `cfgctl env status` lists",
                output,
            );
        }

        if !reasons.is_empty() {
            return Err(Failure::unconfirmed(format!(
                "the change is stored, but not confirmed everywhere: {count}\n  {}",
                reasons.join("\n  ")
            )));
        }
        if !output.is_json() {
            output.warn(&count);
        }
        Ok(printed?)
    }

    async fn wait_for_processes(
        &self,
        revision: i64,
        deadline: &mut Deadline,
        output: &mut Output,
    ) -> Remainder {
        let mut remainder = Remainder::default();
        for (name, written_key) in &self.environments {
            let wait = EnvironmentWait {
                client: self.client,
                name,
                written_key,
                demand: Demand::WhatFollows,
                lost_after_secs: self.lost_after.as_secs(),
            };
            match wait.run(deadline, output, async |_| {}).await {
                Ok(verdict) => {
                    let (transient, manual): (Vec<_>, Vec<_>) = holdouts(&verdict.status)
                        .into_iter()
                        .partition(|holdout| holdout.finding.is_transient);
                    remainder.manual.extend(manual);
                    if let Some(obstacle) = verdict.obstacle {
                        remainder.reasons.push(obstacle.explain(name));
                        let named = transient.iter().take(MAX_WARNINGS);
                        remainder.reasons.extend(named.map(Holdout::to_string));
                    }
                }
                // The key only looks like that of a variable.
                Err(error) if error.kind == ErrorKind::NotFound => {}
                // If the caller may still write its keys, the refusal comes from a member of the last release.
                Err(error)
                    if error.kind == ErrorKind::Denied
                        && self.fleet.check(revision).await.gaps.is_empty() =>
                {
                    output.warn(&format!(
                        "warning: not waiting for the requests and workers of {name}, which a member of version 0.6.0 \
                         shows only to somebody who may change all variables"
                    ));
                }
                Err(error) => remainder
                    .reasons
                    .push(format!("the processes of {name} are unknown: {error}")),
            }
        }
        remainder
    }
}

/// Prints the first few `items`, and counts the others, which `rest` names.
fn warn_of_unawaited(items: Vec<String>, rest: &str, output: &mut Output) {
    for item in items.iter().take(MAX_WARNINGS) {
        output.warn(&format!("warning: not waiting for {item}"));
    }
    if items.len() > MAX_WARNINGS {
        let more = items.len() - MAX_WARNINGS;
        output.warn(&format!("warning: not waiting for {more} more {rest}"));
    }
}
