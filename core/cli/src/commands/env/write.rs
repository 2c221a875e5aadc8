//! The common end of `env set`, `unset`, `copy` and `import`: checks a write of variables with a dry run, sends it, and
//! reports what became of each variable. The report never shows a value.
//!
//! With --propose, the write becomes a *change set*, which is applied later. A response's `change_set` is its id, or 0
//! for a direct write.

use std::collections::HashMap;

use cfgstore_client::environment::{Name, Stored, Text};
use cfgstore_client::environments::{
    ResultKind, Secrecy, VariableResult, VariableWrite, WriteVariablesRequest, WriteVariablesResponse,
};
use cfgstore_client::{Client, Error, ErrorKind, cause};
use cfgstore_common::join_abbreviated;
use cfgstore_links::file;
use cfgstore_os::{User, effective_user_id};
use cfgstore_site::link::find_propagation_blockers;
use cfgstore_write_warnings::{PlannedWrite, is_secret_variable, is_written};
use serde_json::json;

use super::access::warn_of_inherited_grants;
use super::wording::{Hint, Warning};
use crate::arguments::env::Writing;
use crate::failure::Failure;
use crate::output::Output;
use crate::print::change_set::text::print_timelines_to_stderr;

use crate::steps::check::{self, WriteCheck};
use crate::steps::wait::Waiter;

/// Writes the variables of `request`, or proposes them as a change set if `writing` asks for that. The request's
/// environment, dry run and proposal are set here. `sources` names each variable's file, for the report.
pub async fn write_and_report(
    client: &Client,
    environment: &Name,
    request: WriteVariablesRequest,
    writing: &Writing,
    sources: &HashMap<String, String>,
    output: &mut Output,
) -> Result<Vec<VariableResult>, Failure> {
    let intent = &writing.intent;
    if intent.proposes && intent.comment.trim().is_empty() {
        return Err(Failure::invalid(
            cause!("a change set needs a description").hint("give it with --comment"),
        ));
    }
    let send = |dry_run| {
        // The comment becomes the description of a proposal, or else the comment of the write itself.
        let mut request = WriteVariablesRequest {
            environment: environment.to_string(),
            dry_run,
            proposal: String::new(),
            ..request.clone()
        };
        if intent.proposes {
            request.proposal = intent.comment.clone();
        }
        let comment = if intent.proposes {
            ""
        } else {
            intent.comment.as_str()
        };
        client.write_variables(request, comment)
    };

    // A dry run shows what the write would do, which the checks need to know.
    let preview = send(/* dry_run */ true)
        .await
        .map_err(|error| explain_denial(error, environment))?;
    let skipped = skipped_secrets(&request, &preview.results);
    if writing.dry_run {
        check::advise(intent.caution, skipped.as_slice())?;
    } else {
        check::object(intent.caution, skipped.as_slice())?;
    }
    refuse_missing_variables(environment, &request, &preview.results)?;
    let overridden = overriding_hosts(environment, &preview);
    check::refuse_warnings_if_strict(intent.caution.strict, overridden.as_slice())?;

    let creates_environment =
        request.create && !writing.dry_run && client.environment(environment).await.is_err();
    let writes = PlannedWrite::of_variables(environment, &preview.results);
    let check = WriteCheck {
        is_change_set: intent.proposes,
        is_dry_run: writing.dry_run,
        ..WriteCheck::new(client, writes, intent.caution)
    };
    let formerly_plaintext = find_newly_encrypted(client, environment, &preview.results).await?;
    let waiter = Waiter::for_variables(client, environment, &writing.wait).await?;

    let response = if writing.dry_run {
        check.check_without_writing().await?;
        preview
    } else {
        check.write(send(/* dry_run */ false)).await?
    };

    // A failure to print is returned last, so that it skips neither the warnings nor --wait.
    let printed = print_report(&response, writing.dry_run, sources, output);
    warn_of_unreached_sites(client, environment, &response, writing.dry_run);
    if creates_environment {
        warn_of_inherited_grants(client, environment).await;
    }
    if !output.is_json() && !formerly_plaintext.is_empty() {
        if !writing.dry_run && response.change_set == 0 {
            warn_if_unredacted(client, environment, &response, &formerly_plaintext).await;
        }
        for name in &formerly_plaintext {
            Hint::EncryptCopies { name }.print();
        }
    }
    if response.change_set != 0
        && let Ok(set) = client.change_set(response.change_set).await
    {
        check::print(&set.warnings);
        print_timelines_to_stderr(client, &set);
    }

    if !writing.dry_run
        && let Some(waiter) = waiter
    {
        let revision = response.header.unwrap_or_default().revision;
        waiter.wait(revision, output).await?;
    }
    printed.map(|()| response.results)
}

/// Returns a warning about the lines that an import has ignored, if the user probably expects them to have an effect.
/// An import keeps a stored secret that the user may not reveal.
fn skipped_secrets(request: &WriteVariablesRequest, preview: &[VariableResult]) -> Option<Warning<'static>> {
    let mut names = Vec::new();
    for (requested, result) in request.variables.iter().zip(preview) {
        // A line such as `DB_PASSWORD=secret` is usually a placeholder from git, and skipping it is no surprise. But
        // the user expects an effect from an ordinary line, and from any line with --overwrite.
        let expects_effect = request.overwrite || looks_plain(requested);
        let has_value = !matches!(requested.template(), "" | "null");
        if result.kind() == ResultKind::KeptSecret && expects_effect && has_value {
            names.push(requested.name.clone());
        }
    }

    let skipped = join_abbreviated(names);
    (!skipped.is_empty()).then_some(Warning::SkippedSecrets { skipped })
}

/// Returns whether a new variable with this name and value would be stored in plaintext.
fn looks_plain(variable: &VariableWrite) -> bool {
    match variable.secrecy() {
        Secrecy::Automatic => {
            Text::parse(variable.template()).is_ok_and(|text| !is_secret_variable(&variable.name, &text))
        }
        chosen => chosen == Secrecy::Plain,
    }
}

/// Fails if a variable that is to be deleted does not exist. The dry run tells that even to a user who may not read it.
fn refuse_missing_variables(
    environment: &Name,
    request: &WriteVariablesRequest,
    preview: &[VariableResult],
) -> Result<(), Error> {
    for (requested, result) in request.variables.iter().zip(preview) {
        if requested.delete && !request.import && result.kind() == ResultKind::Unchanged {
            let message = cause!("{environment} has no variable {}", requested.name);
            return Err(Error::new(ErrorKind::NotFound, message));
        }
    }
    Ok(())
}

fn overriding_hosts<'a>(environment: &'a Name, response: &WriteVariablesResponse) -> Option<Warning<'a>> {
    if response.overriding_hosts.is_empty() {
        return None;
    }
    let hosts = join_abbreviated(response.overriding_hosts.clone());
    Some(Warning::OverriddenOnHosts { environment, hosts })
}

/// Warns if the new values will not reach a site: because some host overrides them with values of its own, or because
/// of a problem on this host.
fn warn_of_unreached_sites(
    client: &Client,
    environment: &Name,
    response: &WriteVariablesResponse,
    is_dry_run: bool,
) {
    check::print(overriding_hosts(environment, response).as_slice());

    let has_changed_store =
        !is_dry_run && response.change_set == 0 && response.results.iter().any(is_written);
    if has_changed_store {
        // A hindrance is a problem on this host that keeps the new values from its sites.
        let hindrances = find_propagation_blockers(client.options(), environment);
        check::print(&Vec::from_iter(hindrances.iter().map(ToString::to_string)));
    }
}

/// Adds a hint to a denial if this unix user has only read access through a link, which gives the environment to a
/// site. Such a user could edit the site's `.env` before the link, and needs to learn why changes are now refused.
fn explain_denial(error: Error, environment: &Name) -> Failure {
    if error.kind != ErrorKind::Denied {
        return error.into();
    }

    let links = file::read_links_or_empty();
    let mut users = links
        .iter()
        .filter(|link| link.environment() == environment.as_str())
        .flat_map(|link| link.users());
    match users.find(|(name, may_write)| !may_write && User::id_of(name) == Some(effective_user_id())) {
        Some((name, _)) => Failure::from(error).with_hint(format!(
            "the link lets {name} only read; use sudo, or have root repeat `cfgctl env setup` with --unix-writer {name}"
        )),
        None => error.into(),
    }
}

/// Returns the names of the variables that are stored in plaintext now, and that this write encrypts.
async fn find_newly_encrypted(
    client: &Client,
    environment: &Name,
    preview: &[VariableResult],
) -> Result<Vec<String>, Failure> {
    let secrets = preview
        .iter()
        .filter(|variable| variable.secret && variable.kind() == ResultKind::Changed);
    let mut names = Vec::from_iter(secrets.map(|variable| variable.name.clone()));
    if !names.is_empty() {
        let stored = check::ok_unless_outage(client.variables(environment, 0).await)?.unwrap_or_default();
        names.retain(|name| {
            stored
                .get(name)
                .is_some_and(|old| !old.is_secret() && !old.is_empty())
        });
    }
    Ok(names)
}

/// Names the new secrets whose plaintext from just before the write is still readable. The members redact it, unless
/// they run an older version.
async fn warn_if_unredacted(
    client: &Client,
    environment: &Name,
    response: &WriteVariablesResponse,
    names: &[String],
) {
    let revision = response.header.unwrap_or_default().revision;
    let earlier = client
        .variables(environment, revision - 1)
        .await
        .unwrap_or_default();
    for name in names {
        if matches!(earlier.get(name), Some(Stored::Plain(text)) if text.template() != "null") {
            Hint::RedactPlaintext { environment, name }.print();
        }
    }
}

/// Prints what became of each variable, and the revision or the change set.
fn print_report(
    response: &WriteVariablesResponse,
    is_dry_run: bool,
    sources: &HashMap<String, String>,
    output: &mut Output,
) -> Result<(), Failure> {
    let revision = response.header.unwrap_or_default().revision;
    if output.is_json() {
        let variables = response.results.iter().map(|variable| {
            json!({
                "name": variable.name,
                "secret": variable.secret,
                "result": result_name(variable),
                "source": sources.get(&variable.name),
            })
        });
        return Ok(output.json(&json!({
            "revision": revision,
            "change_set": (response.change_set != 0).then_some(response.change_set),
            "dry_run": is_dry_run,
            "variables": Vec::from_iter(variables),
        }))?);
    }

    output.table(
        "",
        response
            .results
            .iter()
            .map(|variable| result_row(variable, sources)),
    )?;

    // After a restore, an unchanged value is written again for the hosts that hold on to another one.
    let has_effect = |variable: &VariableResult| is_written(variable) || !variable.stored.is_empty();
    if !response.results.iter().any(has_effect) {
        output.line("nothing to change")?;
    } else if is_dry_run {
        output.line("dry run: nothing was written")?;
    } else if response.change_set == 0 {
        output.written(revision)?;
    } else {
        output.line(&format!("change set {}", response.change_set))?;
    }
    Ok(())
}

fn result_name(variable: &VariableResult) -> String {
    variable.kind().as_str_name().to_lowercase()
}

fn result_row(variable: &VariableResult, sources: &HashMap<String, String>) -> Vec<String> {
    let secrecy = if variable.secret { "encrypted" } else { "plain" };
    let result = match variable.kind() {
        ResultKind::KeptEdit => "kept: it was edited in the store".to_owned(),
        ResultKind::KeptValue => "kept: the files have only a default".to_owned(),
        ResultKind::KeptOut => "left out, as in an earlier import: `cfgctl env set` adds it".to_owned(),
        ResultKind::KeptSecret => "kept: you may not compare secrets".to_owned(),
        _ => result_name(variable),
    };

    let mut row = vec![variable.name.clone(), secrecy.to_owned()];
    row.extend(sources.get(&variable.name).cloned());
    row.push(result);
    row
}
