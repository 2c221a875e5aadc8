//! `cfgctl env set`, `get`, `unset` and `copy`, and the commands that create and delete an environment.

use std::collections::HashMap;
use std::io::{self, IsTerminal};
use std::path::Path;

use cfgstore_client::environment::{Name, Stored, Text, check_name, resolve};
use cfgstore_client::environments::{
    DeclareEnvironmentRequest, ResultKind, Secrecy, VariableWrite, Variables, WriteVariablesRequest,
    needed_for,
};
use cfgstore_client::{Client, Error, ErrorKind, cause};
use cfgstore_common::{closest, listed};
use cfgstore_write_warnings::Typed;
use serde_json::json;

use super::reading::{Reading, name_the_override};
use super::write::{check_older_readers, write};
use super::{access, list};
use crate::arguments::env::{SetVariables, VariablesCommand, Writing};
use crate::failure::Failure;
use crate::input::Input;
use crate::output::Output;
use crate::question::{confirm, is_interactive};
use crate::steps::check::{self, unless_refused};
use crate::steps::siblings;
use crate::{security, stderr};

pub async fn run(client: &Client, command: VariablesCommand, output: &mut Output) -> Result<(), Failure> {
    let declare = |environment: Name, allow, disallow| {
        client.declare_environment(DeclareEnvironmentRequest {
            environment: environment.to_string(),
            allow,
            disallow,
        })
    };
    let revision = match command {
        VariablesCommand::Set(arguments) => return set(client, arguments, output).await,
        VariablesCommand::List { name: None, .. } => return list::environments(client, output).await,
        VariablesCommand::List {
            name: Some(name),
            reveal,
            host_copy,
        } => return list::variables(client, &name, reveal, host_copy, output).await,
        VariablesCommand::Get {
            environment,
            name,
            unresolved,
            revision,
            host_copy,
        } => {
            let value = get(
                client,
                &environment,
                &name,
                unresolved,
                revision.unwrap_or(0),
                host_copy,
            )
            .await?;
            return Ok(match output.is_json() {
                true => output.json(&json!({ "name": name, "value": value })),
                false if io::stdout().is_terminal() => output.line(&value),
                false => output.styled_line(&value),
            }?);
        }
        VariablesCommand::Unset {
            environment,
            names,
            writing,
        } => return unset(client, &environment, names, &writing, output).await,
        VariablesCommand::Copy {
            source,
            target,
            with_secrets,
            writing,
        } => return copy(client, [&source, &target], with_secrets, &writing, output).await,
        VariablesCommand::Create { environment } => {
            check_older_readers(client, &environment, false).await?;
            let is_new = client.environment(&environment).await.is_err();
            let revision = declare(environment.clone(), Vec::new(), Vec::new()).await?;
            if is_new {
                access::warn_of_inheritance(client, &environment).await;
            }
            revision
        }
        VariablesCommand::Allow {
            environment,
            names,
            remove,
        } => {
            client.environment(&environment).await?;
            let (disallow, allow) = names.into_iter().partition(|_| remove);
            declare(environment, allow, disallow).await?
        }
        VariablesCommand::Delete { environment, yes } => {
            let effect = format!("every request of an application that is linked to {environment} will fail");
            match yes {
                true => {}
                false if is_interactive() => confirm(&format!("Delete it, although {effect}?"))?,
                false => {
                    return Err(Failure::invalid(
                        cause!("nothing is deleted, because {effect}").hint("if none is, add --yes"),
                    ));
                }
            }
            let revision = client.delete_environment(&environment).await?;
            access::warn_of_old_secrets(client, &environment).await;
            revision
        }
    };
    Ok(output.written(revision)?)
}

pub fn require(name: &str, environment: &Name, stored: &Variables) -> Result<(), Error> {
    if stored.contains_key(check_name(name.as_bytes())?) {
        return Ok(());
    }
    let hint = closest(name, stored.keys().map(String::as_str)).map(|it| format!("did you mean {it}?"));
    Err(Error::new(
        ErrorKind::NotFound,
        cause!("{environment} has no variable {name}").hint(hint.unwrap_or_default()),
    ))
}

async fn get(
    client: &Client,
    environment: &Name,
    name: &str,
    is_unresolved: bool,
    revision: i64,
    of_host: bool,
) -> Result<String, Error> {
    let reading = Reading::new(client, environment, revision, of_host).await?;
    let stored = &reading.stored;
    let mut needed = needed_for(name, stored);
    let targets = needed
        .values()
        .flat_map(|it| it.uses())
        .filter(|_| !is_unresolved);
    if let Some(missing) = targets
        .chain([name])
        .find(|it| revision != 0 && !stored.contains_key(*it))
    {
        check_name(missing.as_bytes())?;
        return Err(Error::new(
            ErrorKind::NotFound,
            cause!(
                "{environment} had no variable {missing} at revision {revision}, or its value was redacted"
            ),
        ));
    }
    require(name, environment, stored)?;
    needed.retain(|it, _| it == name || !is_unresolved);
    let texts = reading.reveal(needed).await?;
    let value = match is_unresolved {
        true => texts.get(name).map(Text::template),
        false => resolve(environment, &texts)?.remove(name),
    };
    Ok(value.unwrap_or_default())
}

async fn set(client: &Client, arguments: SetVariables, output: &mut Output) -> Result<(), Failure> {
    let SetVariables {
        environment,
        secret,
        plain,
        literal,
        writing,
        ..
    } = &arguments;
    client.environment(environment).await.map_err(name_the_override)?;
    let secrecy = match (secret, plain) {
        (true, _) => Secrecy::Secret,
        (_, true) => Secrecy::Plain,
        _ => Secrecy::Automatic,
    };
    let stored = unless_refused(client.variables(environment, 0).await)?.unwrap_or_default();
    let (mut request, mut typos) = (WriteVariablesRequest::default(), Vec::new());
    for (name, value, is_from_input) in assignments(&arguments.variables)? {
        let typed = Typed {
            name,
            text: &value,
            stored: &stored,
        };
        if let Some(cause) = typed.emptied_secret().filter(|_| secrecy == Secrecy::Automatic) {
            return Err(Failure::invalid(
                cause!("{cause}, as an undefined variable of the shell does")
                    .hint("if that is meant, add --secret"),
            ));
        }
        if let Some(cause) = typed.broken_url().filter(|_| !literal) {
            return Err(Failure::invalid(
                cause.hint("choose another value, percent-encode it, or add --literal"),
            ));
        }
        typos.extend(typed.misspelt_name());
        let is_literal = *literal || is_from_input && !typed.has_references();
        request.variables.push(VariableWrite {
            name: name.to_owned(),
            template: Some(if is_literal {
                Text::literal(value).template()
            } else {
                value
            }),
            secrecy: secrecy.into(),
            ..Default::default()
        });
    }
    check::refuse_if(writing.intent.strict, &typos)?;
    write(client, environment, request, writing, &HashMap::new(), output).await?;
    check::print(&typos);
    Ok(())
}

/// Returns each name, its value, and whether that comes from the prompt or standard input.
pub fn assignments(arguments: &[String]) -> Result<Vec<(&str, String, bool)>, Failure> {
    // In `NAME VALUE`, the second word may be a password, so the message must not repeat it.
    let bare = Vec::from_iter(arguments.iter().filter(|it| !it.contains('=')));
    if !bare.is_empty() && bare != [&arguments[arguments.len() - 1]] {
        return Err(Failure::invalid(
            cause!("only the last NAME can lack a value, which then comes from the prompt or standard input")
                .hint("write NAME=VALUE, without spaces"),
        ));
    }
    arguments
        .iter()
        .map(|argument| match argument.split_once('=') {
            Some((name, value)) => Ok((name, value.to_owned(), false)),
            None => Ok((argument.as_str(), read_value(argument)?, true)),
        })
        .collect()
}

fn read_value(name: &str) -> Result<String, Failure> {
    check_name(name.as_bytes()).map_err(Error::from)?;
    let text = match io::stdin().is_terminal() {
        true => security::read_password(&format!("Value of {name}: "))?
            .expose()
            .to_owned(),
        false => Input::of_file(Path::new("-"))?.text()?,
    };
    match text
        .strip_suffix("\r\n")
        .or(text.strip_suffix('\n'))
        .unwrap_or(&text)
    {
        // A pipeline whose first command has failed must not erase a password.
        "" => Err(Failure::invalid(
            cause!("standard input has no value for {name}").hint(format!("for an empty one, write {name}=")),
        )),
        value => Ok(value.to_owned()),
    }
}

async fn unset(
    client: &Client,
    environment: &Name,
    names: Vec<String>,
    writing: &Writing,
    output: &mut Output,
) -> Result<(), Failure> {
    if let Some(stored) = unless_refused(client.variables(environment, 0).await)? {
        names
            .iter()
            .try_for_each(|name| require(name, environment, &stored))?;
    }
    let variables = names
        .into_iter()
        .map(|name| VariableWrite {
            name,
            delete: true,
            ..Default::default()
        })
        .collect();
    let request = WriteVariablesRequest {
        variables,
        ..Default::default()
    };
    write(client, environment, request, writing, &HashMap::new(), output)
        .await
        .map(drop)
}

async fn copy(
    client: &Client,
    [source, target]: [&Name; 2],
    with_secrets: bool,
    writing: &Writing,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut missing = client.variables(source, 0).await?;
    let mut after = match client.variables(target, 0).await {
        Ok(present) => {
            let is_unfilled = |name: &&String| {
                missing[*name].is_secret()
                    && !missing[*name].is_empty()
                    && present.get(*name).is_some_and(|it| it.is_empty())
            };
            warn_of_empty(
                source,
                target,
                &Vec::from_iter(missing.keys().filter(is_unfilled).cloned()),
            );
            missing.retain(|name, _| !present.contains_key(name));
            present
        }
        Err(error) if error.kind == ErrorKind::NotFound => Variables::new(),
        Err(error) => return Err(error.into()),
    };
    if missing.is_empty() {
        return output.print("nothing to change".to_owned(), json!({ "variables": [] }));
    }
    let copied = missing
        .clone()
        .into_iter()
        .filter(|it| with_secrets || !it.1.is_secret());
    let texts = client.reveal(source, copied.collect()).await?;
    let variables = missing.iter().map(|(name, it)| VariableWrite {
        name: name.clone(),
        template: Some(texts.get(name).map(Text::template).unwrap_or_default()),
        secrecy: if it.is_secret() {
            Secrecy::Secret
        } else {
            Secrecy::Plain
        }
        .into(),
        ..Default::default()
    });
    let request = WriteVariablesRequest {
        variables: variables.collect(),
        create: true,
        copy_of: source.to_string(),
        ..Default::default()
    };
    let results = write(client, target, request, writing, &HashMap::new(), output).await?;
    // A copied secret keeps the source's stored form here, which shows that the two are equal.
    for (name, value) in missing {
        let copied = texts.contains_key(&name).then_some(value);
        after.insert(name, copied.unwrap_or(Stored::Plain(Text::default())));
    }
    check::print(&siblings::warnings_with(client, target, &after, Some(source)).await);
    let empty = listed(
        results
            .into_iter()
            .filter(|it| it.kind() == ResultKind::Added && !texts.contains_key(&it.name))
            .map(|it| it.name),
    );
    if !empty.is_empty() && !output.is_json() {
        stderr::hint(&format!(
            "these secrets are empty until you run `cfgctl env set {target} NAME`: {empty}"
        ));
    }
    Ok(())
}

/// A copy replaces no variable, because staging's secrets may be empty on purpose.
fn warn_of_empty(source: &Name, target: &Name, secrets: &[String]) {
    if !secrets.is_empty() {
        let names = secrets.join(" ");
        check::print(&[format!(
            "these secrets stay empty in {target}, because a copy replaces no variable: {names}. Give each a value with `cfgctl env set {target} NAME`, or take those of {source}:\n    \
             for name in {names}; do cfgctl env get {source} $name | cfgctl env set {target} $name --literal; done"
        )]);
    }
}
