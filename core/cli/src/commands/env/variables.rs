//! `cfgctl env set`, `get`, `unset` and `copy`, which work on single variables, and `create`, `allow` and `delete`,
//! which work on the environment itself.
//!
//! A value may be a secret, which the store encrypts, and may refer to other variables as `${NAME}`.
//!
//! A *template* is a value's text with its references unresolved. In calls of the store, revision 0 is the newest.

use std::collections::HashMap;
use std::io::{self, IsTerminal};
use std::path::Path;

use cfgstore_client::environment::{Name, Stored, Text, check_name, resolve};
use cfgstore_client::environments::{
    DeclareEnvironmentRequest, ResultKind, Secrecy, VariableWrite, Variables, WriteVariablesRequest,
    needed_for,
};
use cfgstore_client::{Client, Error, ErrorKind, cause};
use cfgstore_common::{closest_spelling, join_abbreviated};
use cfgstore_site::link::find_edited_names;
use cfgstore_write_warnings::EnteredVariable;
use serde_json::json;

use super::reading::{EncryptedVariables, suggest_override};
use super::wording::variables::VariableError;
use super::wording::{Hint, Warning};
use super::write::write_and_report;
use super::{access, held, list};
use crate::arguments::env::{SetVariables, VariablesCommand, Writing};
use crate::failure::Failure;
use crate::input::Input;
use crate::output::Output;
use crate::question::{is_interactive, require_confirmation};
use crate::security;
use crate::steps::check::{self, ok_unless_outage};
use crate::steps::hosts::is_held_anywhere;
use crate::steps::siblings;

pub async fn run(client: &Client, command: VariablesCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        VariablesCommand::Set(arguments) if arguments.after_restore.is_some() => {
            held::accept_backup(client, &arguments.environment, &arguments.writing, output).await
        }
        VariablesCommand::Set(arguments) => {
            let environment = arguments.environment.clone();
            match set_variables(client, arguments, output).await {
                Err(failure) if failure.kind() == ErrorKind::NotFound => {
                    Err(suggest_setup(client, &environment, failure).await)
                }
                result => result,
            }
        }
        VariablesCommand::List { name: None, .. } => list::print_environments(client, output).await,
        VariablesCommand::List {
            name: Some(name),
            reveal,
            host_copy,
        } => list::print_variables(client, &name, reveal, host_copy, output).await,
        VariablesCommand::Get {
            environment,
            name,
            unresolved,
            revision,
            host_copy,
        } => {
            let revision = revision.unwrap_or(0);
            let value = get_variable(client, &environment, &name, unresolved, revision, host_copy).await?;
            Ok(print_value(&name, &value, output)?)
        }
        VariablesCommand::Unset {
            environment,
            names,
            writing,
        } => unset_variables(client, &environment, names, &writing, output).await,
        VariablesCommand::Copy {
            source,
            target,
            with_secrets,
            writing,
        } => copy_variables(client, &source, &target, with_secrets, &writing, output).await,
        VariablesCommand::Create { environment } => create_environment(client, &environment, output).await,
        VariablesCommand::Allow {
            environment,
            names,
            remove,
        } => allow_reserved_names(client, &environment, names, remove, output).await,
        VariablesCommand::Delete { environment, yes } => {
            delete_environment(client, &environment, yes, output).await
        }
    }
}

/// Adds a hint on how to create the environment to a "not found" failure. The failure stays as it is if an environment
/// with this name or a similar one exists.
async fn suggest_setup(client: &Client, environment: &Name, failure: Failure) -> Failure {
    let Ok(known) = client.environments().await else {
        return failure;
    };
    if closest_spelling(
        environment.as_str(),
        known.iter().map(|other| other.name.as_str()),
    )
    .is_some()
    {
        return failure;
    }

    // In `env set DB_HOST db2`, the variable stands where the environment belongs.
    let name = environment.as_str();
    if !name.contains('/') && name == name.to_uppercase() {
        return failure.with_hint("the environment comes first: `cfgctl env set ENVIRONMENT NAME=VALUE`");
    }

    failure.with_hint(Hint::CreateEnvironment { environment }.to_string())
}

async fn create_environment(client: &Client, environment: &Name, output: &mut Output) -> Result<(), Failure> {
    let is_new = client.environment(environment).await.is_err();

    let request = DeclareEnvironmentRequest {
        environment: environment.to_string(),
        ..Default::default()
    };
    let revision = client.declare_environment(request).await?;
    if is_new {
        access::warn_of_inherited_grants(client, environment).await;
    }
    Ok(output.written(revision)?)
}

/// Permits these reserved names in an environment, or with `remove` forbids them again. Reserved names are those that
/// the store refuses by default.
async fn allow_reserved_names(
    client: &Client,
    environment: &Name,
    names: Vec<String>,
    remove: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    // Fail if the environment does not exist, because the request below would create it.
    let allowed = client.environment(environment).await?.allowed;
    if remove && let Some(name) = names.iter().find(|name| !allowed.contains(name)) {
        return Err(Failure::missing(cause!(
            "nothing is changed, because {environment} does not allow {name}"
        )));
    }

    let mut request = DeclareEnvironmentRequest {
        environment: environment.to_string(),
        ..Default::default()
    };
    if remove {
        request.disallow = names;
    } else {
        request.allow = names;
    }
    let revision = client.declare_environment(request).await?;
    Ok(output.written(revision)?)
}

async fn delete_environment(
    client: &Client,
    environment: &Name,
    is_confirmed: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    if !is_confirmed {
        let effect = format!("every request of an application that is linked to {environment} will fail");
        if !is_interactive() {
            return Err(Failure::invalid(
                cause!("nothing is deleted, because {effect}").hint("if none is, add --yes"),
            ));
        }
        require_confirmation(&format!("Delete it, although {effect}?"))?;
    }

    let revision = client.delete_environment(environment).await?;
    access::warn_of_old_secrets(client, environment).await;
    Ok(output.written(revision)?)
}

/// Prints a value. A terminal gets it with its control characters escaped, and a pipe gets it exactly.
fn print_value(name: &str, value: &str, output: &mut Output) -> io::Result<()> {
    if output.is_json() {
        output.json(&json!({ "name": name, "value": value }))
    } else if io::stdout().is_terminal() {
        output.line(value)
    } else {
        output.styled_line(value)
    }
}

/// Fails unless the environment has the variable `name`, and then suggests a similar name.
pub fn check_variable_exists(name: &str, environment: &Name, stored: &Variables) -> Result<(), Error> {
    if stored.contains_key(check_name(name.as_bytes())?) {
        return Ok(());
    }
    let hint = closest_spelling(name, stored.keys().map(String::as_str))
        .map(|similar| format!("did you mean {similar}?"));
    Err(Error::new(
        ErrorKind::NotFound,
        cause!("{environment} has no variable {name}").hint(hint.unwrap_or_default()),
    ))
}

/// Returns a variable's decrypted value. With `is_unresolved`, its references stay as they were written.
async fn get_variable(
    client: &Client,
    environment: &Name,
    name: &str,
    is_unresolved: bool,
    revision: i64,
    from_host_copy: bool,
) -> Result<String, Error> {
    let mut is_held = false;
    let variables = if revision == 0
        && !from_host_copy
        && let Some(held) = held::read_held(client, environment).await
    {
        is_held = true;
        Warning::HeldHere { environment }.print();
        EncryptedVariables::from_local(client, environment, held)
    } else {
        EncryptedVariables::read(client, environment, revision, from_host_copy).await?
    };
    let stored = &variables.stored;
    // Only this variable and the targets of its references are decrypted.
    let mut needed = needed_for(name, stored);

    // At an earlier revision, the variable or a target of its references may be missing. That gets its own message,
    // because the value may have been redacted, that is, erased from the history.
    if revision != 0 {
        let mut required = Vec::new();
        if !is_unresolved {
            required.extend(needed.values().flat_map(|value| value.uses()));
        }
        required.push(name);
        if let Some(missing) = required
            .into_iter()
            .find(|required| !stored.contains_key(*required))
        {
            check_name(missing.as_bytes())?;
            return Err(Error::new(
                ErrorKind::NotFound,
                cause!(
                    "{environment} had no variable {missing} at revision {revision}, or its value was redacted"
                ),
            ));
        }
    }
    check_variable_exists(name, environment, stored)?;

    if is_unresolved {
        needed.retain(|other, _| other == name);
    }
    if is_held {
        held::check_may_reveal(client, environment, &needed).await?;
    }
    let texts = variables.reveal(needed).await?;
    let value = if is_unresolved {
        texts.get(name).map(Text::template)
    } else {
        resolve(environment, &texts)?.remove(name)
    };
    Ok(value.unwrap_or_default())
}

/// Checks the new values for likely mistakes, and writes them. A name that looks misspelt gets only a warning.
async fn set_variables(client: &Client, arguments: SetVariables, output: &mut Output) -> Result<(), Failure> {
    let SetVariables {
        environment,
        secret,
        plain,
        literal,
        writing,
        ..
    } = &arguments;
    client.environment(environment).await.map_err(suggest_override)?;
    let secrecy = if *secret {
        Secrecy::Secret
    } else if *plain {
        Secrecy::Plain
    } else {
        Secrecy::Automatic
    };

    // The present variables only serve to find mistakes, so a user who may not read them can still write.
    let stored = ok_unless_outage(client.variables(environment, 0).await)?.unwrap_or_default();
    // The members learn of an edit only with the host's next report, and after a reboot only once the site has run.
    let edited = find_edited_names(client.options(), environment);
    let mut request = WriteVariablesRequest::default();
    let mut typos = Vec::new();
    let mut objections = Vec::new();
    for Assignment {
        name,
        value,
        is_from_input,
    } in parse_assignments(&arguments.variables)?
    {
        let typed = EnteredVariable {
            name,
            text: &value,
            stored: &stored,
        };
        if secrecy == Secrecy::Automatic
            && let Some(cause) = typed.check_emptied_secret()
        {
            objections.push(format!(
                "{cause}, as an undefined variable of the shell does; if that is meant, add --secret"
            ));
        }
        if !literal && let Some(cause) = typed.check_broken_url() {
            objections.push(format!(
                "{cause}; choose another value, percent-encode it, or add --literal"
            ));
        }
        typos.extend(typed.check_misspelt_name());

        // A generated password from standard input may contain `${` by chance.
        let is_literal = *literal || (is_from_input && !typed.has_references());
        let template = if is_literal {
            Text::literal(value).template()
        } else {
            value
        };
        request.variables.push(VariableWrite {
            name: name.to_owned(),
            template: Some(template),
            secrecy: secrecy.into(),
            is_edited: edited.contains(name),
            ..Default::default()
        });
    }

    check::object(writing.intent.caution, &objections)?;
    check::refuse_warnings_if_strict(writing.intent.caution.strict, &typos)?;
    write_and_report(client, environment, request, writing, &HashMap::new(), output).await?;
    check::print(&typos);
    Ok(())
}

/// A variable and its new value, as the user has given them.
pub struct Assignment<'a> {
    pub name: &'a str,
    pub value: String,
    /// Whether the value comes from the prompt or standard input, and not from the command line.
    pub is_from_input: bool,
}

/// Parses arguments of the form `NAME=VALUE`. The last one may be a bare `NAME`, whose value is then asked for.
pub fn parse_assignments(arguments: &[String]) -> Result<Vec<Assignment<'_>>, Failure> {
    // In `NAME VALUE`, the second word may be a password, so the message must not repeat it.
    let bare = Vec::from_iter(arguments.iter().filter(|argument| !argument.contains('=')));
    // The only bare name that is allowed is a single one at the end.
    if !bare.is_empty() && bare != [&arguments[arguments.len() - 1]] {
        return Err(VariableError::NameWithoutValue.into());
    }

    let mut assignments = Vec::new();
    for argument in arguments {
        assignments.push(match argument.split_once('=') {
            Some((name, value)) => Assignment {
                name,
                value: value.to_owned(),
                is_from_input: false,
            },
            None => Assignment {
                name: argument,
                value: read_value(argument)?,
                is_from_input: true,
            },
        });
    }
    Ok(assignments)
}

/// Reads a value from a hidden prompt or from standard input, without its final line break.
fn read_value(name: &str) -> Result<String, Failure> {
    check_name(name.as_bytes()).map_err(Error::from)?;
    let text = if io::stdin().is_terminal() {
        let typed = security::read_password(&format!("Value of {name}: "))?;
        typed.expose().to_owned()
    } else {
        Input::from_file(Path::new("-"))?.text()?
    };

    // Empty input is refused. In `generate | cfgctl env set ENV PASSWORD`, a failure of `generate` would otherwise
    // erase the password.
    let value = text
        .strip_suffix("\r\n")
        .or(text.strip_suffix('\n'))
        .unwrap_or(&text);
    if value.is_empty() {
        return Err(VariableError::EmptyInput { name }.into());
    }
    Ok(value.to_owned())
}

async fn unset_variables(
    client: &Client,
    environment: &Name,
    names: Vec<String>,
    writing: &Writing,
    output: &mut Output,
) -> Result<(), Failure> {
    // Check that the names exist, unless this user may write the variables without reading them.
    if let Some(stored) = ok_unless_outage(client.variables(environment, 0).await)? {
        let checked = names
            .iter()
            .try_for_each(|name| check_variable_exists(name, environment, &stored));
        // After a restore, a host may have a variable that the store lacks.
        if checked.is_err() && !is_held_anywhere(client, environment).await? {
            checked?;
        }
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
    write_and_report(client, environment, request, writing, &HashMap::new(), output).await?;
    Ok(())
}

/// Gives `target` those variables of `source` that it lacks. Without `with_secrets`, the secrets are added empty.
async fn copy_variables(
    client: &Client,
    source: &Name,
    target: &Name,
    with_secrets: bool,
    writing: &Writing,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut missing = client.variables(source, 0).await?;
    let mut in_target = match client.variables(target, 0).await {
        Err(error) if error.kind == ErrorKind::NotFound => Variables::new(),
        present => present?,
    };
    let unfilled = unfilled_secrets(&missing, &in_target);
    check::advise(
        writing.intent.caution,
        warning_about_unfilled(source, target, &unfilled).as_slice(),
    )?;
    missing.retain(|name, _| !in_target.contains_key(name));
    if missing.is_empty() {
        return output.print("nothing to change".to_owned(), json!({ "variables": [] }));
    }

    let mut copied = missing.clone();
    copied.retain(|_, value| with_secrets || !value.is_secret());
    let texts = client.reveal(source, copied).await?;

    let variables = missing.iter().map(|(name, value)| {
        let secrecy = if value.is_secret() {
            Secrecy::Secret
        } else {
            Secrecy::Plain
        };
        VariableWrite {
            name: name.clone(),
            template: Some(texts.get(name).map(Text::template).unwrap_or_default()),
            secrecy: secrecy.into(),
            ..Default::default()
        }
    });
    let request = WriteVariablesRequest {
        variables: variables.collect(),
        create: true,
        copy_of: source.to_string(),
        ..Default::default()
    };

    // Compare the target with the application's other environments, such as `shop/prod` for `shop/staging`. For that
    // comparison, `in_target` gets the new variables. A copied secret is entered with the source's ciphertext, so that
    // the two compare as equal. A secret that was not copied is entered as empty.
    for (name, value) in missing {
        let value = if texts.contains_key(&name) {
            value
        } else {
            Stored::Plain(Text::default())
        };
        in_target.insert(name, value);
    }
    let shared = siblings::shared_data_warnings_for(client, target, &in_target, Some(source)).await;
    check::refuse_warnings_if_strict(writing.intent.caution.strict, &shared)?;
    let results = write_and_report(client, target, request, writing, &HashMap::new(), output).await?;
    check::print(&shared);

    let added_empty = results
        .into_iter()
        .filter(|variable| variable.kind() == ResultKind::Added && !texts.contains_key(&variable.name));
    let empty = join_abbreviated(added_empty.map(|variable| variable.name));
    if !empty.is_empty() && !output.is_json() {
        Hint::FillCopiedSecrets { target, empty }.print();
    }
    Ok(())
}

/// Returns the names of the secrets that have a value in `source`, and exist but are empty in `target`.
fn unfilled_secrets(source: &Variables, target: &Variables) -> Vec<String> {
    let mut names = Vec::new();
    for (name, value) in source {
        let is_empty_in_target = target.get(name).is_some_and(|present| present.is_empty());
        if value.is_secret() && !value.is_empty() && is_empty_in_target {
            names.push(name.clone());
        }
    }
    names
}

/// Warns of secrets that stay empty. A copy replaces no variable, because staging's secrets may be empty on purpose.
fn warning_about_unfilled<'a>(source: &'a Name, target: &'a Name, secrets: &[String]) -> Option<Warning<'a>> {
    if secrets.is_empty() {
        return None;
    }
    let names = secrets.join(" ");
    Some(Warning::SecretsStayEmpty {
        source,
        target,
        names,
    })
}
