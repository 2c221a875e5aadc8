//! How the commands that write variables end: the check, the write, and a report without values.

use std::collections::HashMap;

use cfgstore_client::environment::{Name, Text};
use cfgstore_client::environments::{
    ResultKind, Secrecy, VariableResult, VariableWrite, WriteVariablesRequest, WriteVariablesResponse,
};
use cfgstore_client::{Client, Error, ErrorKind, Range};
use cfgstore_common::listed;
use cfgstore_links::file;
use cfgstore_os::{User, effective_user_id};
use cfgstore_site::link::hindrances;
use cfgstore_write_warnings::{Write, is_secret_variable, is_written};
use serde_json::json;

use super::access::warn_of_inheritance;
use crate::arguments::env::Writing;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::change_set::text::warn_of_timelines;
use crate::stderr;
use crate::steps::check::{self, Check};
use crate::steps::hosts::discover;
use crate::steps::wait::Waiter;

/// Writes the variables of `request`, whose other fields the arguments supply. `sources` names each variable's file.
pub async fn write(
    client: &Client,
    environment: &Name,
    request: WriteVariablesRequest,
    Writing {
        dry_run,
        intent,
        wait,
    }: &Writing,
    sources: &HashMap<String, String>,
    output: &mut Output,
) -> Result<Vec<VariableResult>, Failure> {
    if intent.proposes && intent.comment.trim().is_empty() {
        return Err(Failure::invalid(
            "a change set needs a description; give it with --comment",
        ));
    }
    let send = |dry_run| {
        let (proposal, comment) = match intent.proposes {
            true => (intent.comment.clone(), ""),
            false => (String::new(), intent.comment.as_str()),
        };
        client.write_variables(
            WriteVariablesRequest {
                environment: environment.to_string(),
                dry_run,
                proposal,
                ..request.clone()
            },
            comment,
        )
    };
    let planned = send(true).await.map_err(|it| explain_denial(it, environment))?;
    let is_skipped = |(asked, result): &(&VariableWrite, &VariableResult)| {
        // A password in git is a dummy, but whoever edits an ordinary line expects an effect.
        let is_ordinary = match asked.secrecy() {
            Secrecy::Automatic => {
                Text::parse(asked.template()).is_ok_and(|it| !is_secret_variable(&asked.name, &it))
            }
            chosen => chosen == Secrecy::Plain,
        };
        (request.overwrite || is_ordinary)
            && result.kind() == ResultKind::KeptSecret
            && !matches!(asked.template(), "" | "null")
    };
    let skipped = listed(
        request
            .variables
            .iter()
            .zip(&planned.results)
            .filter(is_skipped)
            .map(|it| it.0.name.clone()),
    );
    let skipped = (!skipped.is_empty()).then(|| {
        format!(
            "an import does not replace secrets that you may not reveal: {skipped}; empty their lines and use `cfgctl env set`, or have an administrator import them with --plain"
        )
    });
    check::refuse_if(intent.strict, skipped.as_slice())?;
    check::print(skipped.as_slice());
    let is_new = request.create && !dry_run && client.environment(environment).await.is_err();
    if request.create {
        check_older_readers(client, environment, intent.strict).await?;
    }
    let writes = Write::of_variables(environment, &planned.results);
    let check = Check {
        is_change_set: intent.proposes,
        ..Check::new(client, writes, intent.strict)
    };
    let exposed = encrypted_late(client, environment, &planned.results).await?;
    let waiter = Waiter::prepare(client, &Range::prefix(environment.folder()), wait).await?;
    let done = match dry_run {
        true => check.report().await.map(|()| planned)?,
        false => check.write(send(false)).await?,
    };
    let printed = report(&done, *dry_run, sources, output);
    if !done.overriding_hosts.is_empty() {
        check::print(&[format!(
            "an override outranks this on {}; run `sudo cfgctl env override {environment} --remove --when-current` there",
            listed(done.overriding_hosts.clone())
        )]);
    }
    if !dry_run && done.change_set == 0 && done.results.iter().any(is_written) {
        let hindrances = hindrances(client.options(), environment);
        check::print(&Vec::from_iter(hindrances.iter().map(ToString::to_string)));
    }
    if is_new {
        warn_of_inheritance(client, environment).await;
    }
    for name in exposed.iter().filter(|_| !output.is_json()) {
        let key = environment.key(name);
        stderr::hint(&format!(
            "the history has earlier values of {name} in plaintext; `cfgctl redact {key}` removes them. Also encrypt it in each environment that has a copy"
        ));
    }
    if done.change_set != 0
        && let Ok(set) = client.change_set(done.change_set).await
    {
        check::print(&set.warnings);
        warn_of_timelines(client, &set);
    }
    if let Some(waiter) = waiter.filter(|_| !dry_run) {
        waiter
            .wait(done.header.unwrap_or_default().revision, output)
            .await?;
    }
    printed.map(|()| done.results)
}

/// A site's user could edit its `.env`, and needs to learn why it cannot change the variables.
fn explain_denial(error: Error, environment: &Name) -> Failure {
    if error.kind != ErrorKind::Denied {
        return error.into();
    }
    let links = file::readable_links();
    let mut users = links
        .iter()
        .filter(|it| it.environment() == environment.as_str())
        .flat_map(|it| it.users());
    match users.find(|(name, may_write)| !may_write && User::id_of(name) == Some(effective_user_id())) {
        Some((name, _)) => Failure::from(error).with_hint(format!(
            "the link lets {name} only read; use sudo, or have root repeat `cfgctl env setup` with --unix-writer {name}"
        )),
        None => error.into(),
    }
}

/// Returns the variables that have a value in plaintext, and are going to be encrypted.
async fn encrypted_late(
    client: &Client,
    environment: &Name,
    planned: &[VariableResult],
) -> Result<Vec<String>, Failure> {
    let secrets = planned
        .iter()
        .filter(|it| it.secret && it.kind() == ResultKind::Changed);
    let mut names = Vec::from_iter(secrets.map(|it| it.name.clone()));
    if !names.is_empty() {
        let stored = check::unless_refused(client.variables(environment, 0).await)?.unwrap_or_default();
        names.retain(|it| stored.get(it).is_some_and(|it| !it.is_secret() && !it.is_empty()));
    }
    Ok(names)
}

/// Checks a new environment whose prefix has keys already.
pub async fn check_older_readers(
    client: &Client,
    environment: &Name,
    is_strict: bool,
) -> Result<(), Failure> {
    let range = Range::prefix(environment.prefix());
    let others = check::unless_refused(client.range(&range.clone().keys_only().limit(1)).await)?;
    if others.is_none_or(|it| it.count == 0) || client.environment(environment).await.is_ok() {
        return Ok(());
    }
    let hosts = discover(client, &range).await?.list().await.hosts;
    let warning = [cfgstore_write_warnings::older_readers(environment, hosts).map_err(Failure::invalid)?];
    check::refuse_if(is_strict, &warning)?;
    check::print(&warning);
    Ok(())
}

fn report(
    done: &WriteVariablesResponse,
    is_dry_run: bool,
    sources: &HashMap<String, String>,
    output: &mut Output,
) -> Result<(), Failure> {
    let revision = done.header.unwrap_or_default().revision;
    let kind = |it: &VariableResult| it.kind().as_str_name().to_lowercase();
    if output.is_json() {
        let entry = |it: &VariableResult| json!({ "name": it.name, "secret": it.secret, "result": kind(it), "source": sources.get(&it.name) });
        return Ok(output.json(&json!({
            "revision": revision,
            "change_set": Some(done.change_set).filter(|it| *it != 0),
            "dry_run": is_dry_run,
            "variables": Vec::from_iter(done.results.iter().map(entry)),
        }))?);
    }
    let rows = done.results.iter().map(|it| {
        let result = match it.kind() {
            ResultKind::KeptEdit => "kept: it was edited in the store".to_owned(),
            ResultKind::KeptValue => "kept: the files have only a default".to_owned(),
            ResultKind::KeptOut => "left out, as in an earlier import: `cfgctl env set` adds it".to_owned(),
            ResultKind::KeptSecret => "kept: you may not compare secrets".to_owned(),
            _ => kind(it),
        };
        let mut row = vec![
            it.name.clone(),
            if it.secret { "encrypted" } else { "plain" }.to_owned(),
        ];
        row.extend(sources.get(&it.name).cloned().into_iter().chain([result]));
        row
    });
    output.table("", rows)?;
    Ok(match done.change_set {
        _ if !done.results.iter().any(is_written) => output.line("nothing to change"),
        _ if is_dry_run => output.line("dry run: nothing was written"),
        0 => output.written(revision),
        id => output.line(&format!("change set {id}")),
    }?)
}
