//! `cfgctl flag` manages feature flags.
//!
//! A flag is a key such as `/shop/flags/checkout`, whose value is a definition in the format of flagd: its variants
//! (the possible values), and a rule that chooses one for a user. If the key is sealed (encrypted), no message may
//! quote that definition.

mod edit;
mod file;
mod kill;
mod wording;

use std::fmt::Display;
use std::process::ExitCode;

use cfgstore_client::{Client, KeyValue, ProtectionRule, Range, cause};
use cfgstore_common::printable;
use cfgstore_flags::{
    FOLDER, Flag, FlagState, InvalidFlag, Reason, parse_context, set_attribute, state_and_audience,
};
use serde_json::{Value, json};

use crate::arguments::FlagCommand;
use crate::clients::encrypts_key;
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{is_promotion_list, protects};
use crate::stderr;
use crate::steps::{check, hints};

pub async fn run(client: &Client, command: FlagCommand, output: &mut Output) -> Result<ExitCode, Failure> {
    match command {
        FlagCommand::Init(edit) => return edit::create(client, edit, output).await,
        FlagCommand::Set(edit) => return edit::change(client, edit, output).await,
        FlagCommand::Enable(flag) => {
            let is_on = true;
            return edit::change(client, flag.into_edit(is_on), output).await;
        }
        FlagCommand::Disable(flag) => {
            let is_on = false;
            return edit::change(client, flag.into_edit(is_on), output).await;
        }
        FlagCommand::Kill { key, comment } => return kill::run(client, key, comment, output).await,
        FlagCommand::Import { file, prefix, intent } => {
            return file::import(client, &file, &flags_folder(&prefix), intent, output).await;
        }
        FlagCommand::Export { prefix } => file::export(&read_flags(client, &prefix).await?, output)?,
        FlagCommand::List { prefix } => print_flags(&read_flags(client, &prefix).await?, output)?,
        FlagCommand::Eval {
            key,
            attributes,
            id,
            context,
        } => {
            let context = evaluation_context(&context, &attributes, id)?;
            evaluate(client, &key, &context, output).await?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Returns the attributes of the user for `flag eval`: those in the JSON object, then each `NAME=VALUE`, then the id.
fn evaluation_context(json: &str, attributes: &[String], id: Option<String>) -> Result<Value, Failure> {
    let mut context = parse_context(json.as_bytes()).map_err(|fault| Failure::invalid(fault.to_string()))?;
    let Some(members) = context.as_object_mut() else {
        return Err(Failure::invalid("--context must be a JSON object".to_owned()));
    };
    for attribute in attributes {
        let (path, value) = parse_assignment(attribute, "country=DE; name the user with --for")?;
        let value = cfgstore_write_warnings::read_attribute(value).map_err(|error| {
            let message = cause!("cannot read {path:?}, because {error}");
            Failure::invalid(message.hint("put a string in double quotes"))
        })?;
        set_attribute(members, path, value);
    }
    // `targetingKey` is flagd's name for the id of the user.
    members.extend(id.map(|id| ("targetingKey".to_owned(), id.into())));
    Ok(context)
}

/// Returns the folder of an application's flags, such as `/shop/flags/` for `/shop/`. People may also name that folder
/// itself, or leave out the last slash.
fn flags_folder(prefix: &str) -> String {
    match prefix.trim_end_matches('/') {
        _ if prefix.is_empty() => FOLDER.to_owned(),
        bare if bare.rsplit('/').next() == Some("flags") => format!("{bare}/"),
        bare => format!("{bare}/{FOLDER}"),
    }
}

/// Returns the name of a flag, such as `checkout`. Fails if the key is not in a folder of flags.
fn parse_flag_name(key: &str) -> Result<&str, Failure> {
    cfgstore_flags::flag_name_in_key(key).ok_or_else(|| {
        let key = printable(key);
        Failure::invalid(
            cause!("{key} is not the key of a flag")
                .hint("write PREFIX/flags/NAME with one flags/, such as /shop/flags/checkout"),
        )
    })
}

/// Reads `NAME=VALUE`. A value that is not JSON is a text.
fn parse_assignment<'a>(text: &'a str, example: &str) -> Result<(&'a str, &'a str), Failure> {
    let wrong = || {
        Failure::invalid(cause!(
            "'{}' is not NAME=VALUE, such as {example}",
            printable(text)
        ))
    };
    text.split_once('=')
        .filter(|(name, _)| !name.is_empty())
        .ok_or_else(wrong)
}

fn print_warnings(warnings: impl IntoIterator<Item = impl Display>) {
    for warning in warnings {
        stderr::say(&format!("warning: {warning}"));
    }
}

/// Returns the warning, or a general one if the flag is sealed, because a warning may quote the rule or its users.
fn redact_warning(warning: String, is_secret: bool) -> String {
    if !is_secret {
        return warning;
    }
    format!(
        "{}; check it with `cfgctl flag eval`",
        cfgstore_write_warnings::SEALED_RULE_WARNING
    )
}

/// Says why a flag is invalid. For a sealed flag it gives neither the place nor the cause, which may quote the
/// definition.
fn describe_invalid_flag(invalid: &InvalidFlag, is_secret: bool) -> String {
    if is_secret {
        "the flag or its change is invalid; the details are hidden, because the flag is sealed".to_owned()
    } else {
        invalid.to_string()
    }
}

/// Returns the failure for an invalid flag, without details if the flag is sealed.
fn invalid_flag_failure(key: &str, invalid: &InvalidFlag, is_secret: bool) -> Failure {
    Failure::invalid(cause!(
        "{}: {}",
        printable(key),
        printable(&describe_invalid_flag(invalid, is_secret))
    ))
}

/// Reads a flag's key. If it is missing, the failure suggests a similar key or the command that creates it.
async fn read_existing_flag(client: &Client, key: &str) -> Result<KeyValue, Failure> {
    if let Some(found) = client.get(key).await? {
        return Ok(found);
    }
    let otherwise = "create it with `cfgctl flag init`, or see `cfgctl flag list PREFIX`";
    let suggestion = hints::find_similar_name(client, key).await;
    Err(Failure::not_found(key).with_hint(suggestion.as_deref().unwrap_or(otherwise)))
}

/// Returns the most specific protection rule that covers a key. Such a rule demands a review for writes below a prefix.
/// The rules are sorted, so the last match has the longest prefix. A server that refuses the call, as etcd does, counts
/// as having none.
async fn find_protection_rule(client: &Client, key: &str) -> Result<Option<ProtectionRule>, Failure> {
    let rules = check::ok_unless_outage(client.protection().await)?.unwrap_or_default();
    Ok(rules.into_iter().rfind(|rule| protects(rule, key.as_bytes())))
}

/// A flag in the store.
struct StoredFlag {
    name: String,
    definition: Vec<u8>,
    /// Why the flag is unusable, so that readers get their defaults.
    problem: Option<String>,
}

async fn read_flags(client: &Client, prefix: &str) -> Result<Vec<StoredFlag>, Failure> {
    let folder = flags_folder(prefix);
    let mut found = client.range(&Range::prefix(folder.as_bytes())).await?;
    // The folder's own key may list the flags that `cfgctl promote` leaves out. It is no flag.
    found.kvs.retain(|kv| !is_promotion_list(&kv.key, &kv.value));
    if found.kvs.is_empty() {
        // An application may have no flags yet, but a prefix without any key is a mistake.
        let application = Range::prefix(folder.trim_end_matches(FOLDER));
        if !prefix.is_empty()
            && let Some(keys) =
                check::ok_unless_outage(client.range(&application.keys_only().limit(1)).await)?
            && keys.count == 0
        {
            return Err(Failure::missing(
                cause!("no key begins with {}", printable(&folder)).hint("name the application's prefix"),
            ));
        }
        stderr::hint(&format!(
            "no key begins with {}; name the application's prefix",
            printable(&folder)
        ));
    }

    let read = |kv: KeyValue| {
        let name = &kv.key[folder.len()..];
        let problem = match &kv.unopened {
            Some(error) => Some(error.message.clone()),
            None => Flag::compile(name, &kv.value)
                .err()
                .map(|invalid| describe_invalid_flag(&invalid, encrypts_key(client, &kv.key))),
        };
        StoredFlag {
            name: String::from_utf8_lossy(name).into_owned(),
            problem,
            definition: kv.value.to_vec(),
        }
    };
    Ok(found.kvs.into_iter().map(read).collect())
}

impl StoredFlag {
    /// Returns the flag's state, and who gets it or what is wrong with it.
    fn state_and_detail(&self) -> (&'static str, String) {
        match (&self.problem, state_and_audience(&self.definition)) {
            (Some(problem), _) => ("invalid", problem.clone()),
            (None, (true, audience)) => ("on", audience),
            (None, (false, audience)) => ("off", format!("when on, {audience}")),
        }
    }

    fn gives_default(&self) -> bool {
        self.problem.is_none() && FlagState::of(&self.definition) == Some(FlagState::Disabled)
    }
}

fn print_flags(flags: &[StoredFlag], output: &mut Output) -> Result<(), Failure> {
    if output.is_json() {
        let flags = flags.iter().map(|flag| {
            let (state, detail) = flag.state_and_detail();
            json!({ "name": flag.name, "state": state, "detail": detail, "gives_default": flag.gives_default() })
        });
        return Ok(output.json(&json!({ "flags": Vec::from_iter(flags) }))?);
    }
    let rows = flags.iter().map(|flag| {
        let (state, mut detail) = flag.state_and_detail();
        if flag.gives_default() {
            detail = format!("{}; {detail}", wording::CALLERS_GET_DEFAULT);
        }
        [flag.name.clone(), state.to_owned(), detail]
    });
    Ok(output.table("", rows)?)
}

/// Prints the value that a flag has for a user, and the steps of its rule that lead there.
async fn evaluate(client: &Client, key: &str, context: &Value, output: &mut Output) -> Result<(), Failure> {
    let name = parse_flag_name(key)?;
    let stored = read_existing_flag(client, key).await?;
    let flag = Flag::compile(name.as_bytes(), &stored.value)
        .map_err(|invalid| invalid_flag_failure(key, &invalid, encrypts_key(client, key)))?;
    print_warnings(flag.warnings(context));

    let (outcome, steps) = flag.explain(context, cfgstore_os::now_unix_ms);
    let callers_default = "null";
    let mut json: Value = serde_json::from_str(&outcome.to_json(callers_default)).unwrap_or_default();
    let value = match outcome.variant {
        Some(variant) => format!("{} (variant {})", json["value"], variant.name),
        None => "the caller's default".to_owned(),
    };
    let why = match &outcome.reason {
        Reason::Static if FlagState::of(&stored.value) == Some(FlagState::Off) => "the flag is off",
        Reason::Static => "the flag has no rule",
        Reason::TargetingMatch => "the rule chose it",
        Reason::Default => "no rule chose a variant",
        Reason::Disabled => "the flag is off",
        Reason::Error(fault) => &fault.message,
    };

    let lines =
        std::iter::once(format!("{value}: {why}")).chain(steps.iter().map(|step| format!("  {step}")));
    let text = Vec::from_iter(lines.map(|line| printable(&line).into_owned())).join("\n");
    json["steps"] = steps.into();
    output.print(text, json)
}
