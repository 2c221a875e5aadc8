//! `cfgctl protect`.

use cfgstore_client::{Client, ProtectionRule};
use serde_json::{Value, json};

use crate::arguments::ProtectCommand;
use crate::failure::Failure;
use crate::history::is_open_ended;
use crate::output::Output;
use crate::value::to_line;

pub async fn run(client: &Client, command: ProtectCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        ProtectCommand::Set {
            prefix,
            approvals,
            role,
            require_release,
        } => {
            let rule = ProtectionRule {
                prefix: prefix.clone().into(),
                approvals,
                role,
                require_release,
            };
            client.protect(&rule).await?;
            if is_open_ended(&prefix) {
                output.warn(&format!(
                    "warning: the prefix {prefix:?} does not end with /, so it also protects the keys beside that \
                     folder that begin with it"
                ));
            }
            output.print(rule_line(&rule), rule_json(&rule))
        }
        ProtectCommand::Remove { prefix } => {
            client.unprotect(prefix.as_bytes()).await?;
            let text = format!("protection of {} removed", to_line(prefix.as_bytes()));
            output.print(text, json!({ "prefix": prefix, "removed": true }))
        }
        ProtectCommand::List => {
            let rules = client.protection().await?;
            if output.is_json() {
                return Ok(output.json(&json!({ "rules": Value::from_iter(rules.iter().map(rule_json)) }))?);
            }
            Ok(rules.iter().try_for_each(|rule| output.line(&rule_line(rule)))?)
        }
    }
}

pub fn rule_line(rule: &ProtectionRule) -> String {
    let (prefix, role) = (to_line(&rule.prefix), &rule.role);
    let (least, release) = match rule.require_release {
        true => ("a release", ", and a release"),
        false => ("a change set", ""),
    };
    match rule.approvals {
        0 => format!("{prefix} needs {least}, but no approval"),
        1 => format!("{prefix} needs 1 approval by the role {role:?}{release}"),
        count => format!("{prefix} needs {count} approvals by the role {role:?}{release}"),
    }
}

pub fn rule_json(rule: &ProtectionRule) -> Value {
    json!({
        "prefix": String::from_utf8_lossy(&rule.prefix),
        "approvals": rule.approvals,
        "role": rule.role,
        "require_release": rule.require_release,
    })
}
