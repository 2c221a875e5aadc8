//! `cfgctl retention`: how much history is kept.

use bytes::Bytes;
use cfgstore_client::{Client, Retention, cause};
use serde_json::json;

use crate::arguments::RetentionCommand;
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{is_open_ended, prefix_of_rule};
use crate::time::age_text;
use crate::value::to_text;

pub async fn run(client: &Client, command: RetentionCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        RetentionCommand::List => print(&client.retention().await?, output),
        RetentionCommand::Set {
            prefix,
            count,
            max_age,
            no_max_age,
            yes,
        } => {
            let stored = client
                .retention()
                .await?
                .into_iter()
                .find(|rule| rule.prefix == prefix);
            if stored.is_none() && count.is_none() {
                return Err(Failure::invalid(
                    cause!("{prefix:?} has no rule yet").hint("add --count"),
                ));
            }
            let stored = stored.unwrap_or(Retention {
                is_subtree: is_open_ended(&prefix),
                ..Retention::default()
            });
            let rule = Retention {
                prefix: Bytes::from(prefix),
                count: count.unwrap_or(stored.count),
                max_age_secs: max_age.unwrap_or(if no_max_age { 0 } else { stored.max_age_secs }),
                ..stored
            };
            if !yes && needs_confirmation(&rule) {
                return Err(Failure::invalid(
                    cause!(
                        "nothing is changed: the rule \"{}\" would immediately and permanently \
                 delete the rest of the history",
                        text(&rule)
                    )
                    .hint("add --yes to confirm"),
                ));
            }
            client.set_retention(&rule).await?;
            crate::steps::paths::warn_if_field_path(Some(client), &rule.prefix, output).await;
            output.print(text(&rule), to_json(&rule))
        }
        RetentionCommand::Remove { prefix } => {
            client.remove_retention(&prefix).await?;
            output.print(
                format!("removed the rule of {prefix:?}"),
                json!({ "removed": prefix }),
            )
        }
    }
}

/// Detects rules that are probably mistakes. For example, `3m` means three minutes, not months.
fn needs_confirmation(rule: &Retention) -> bool {
    rule.count == 0 || (1..24 * 3600).contains(&rule.max_age_secs)
}

fn print(rules: &[Retention], output: &mut Output) -> Result<(), Failure> {
    if output.is_json() {
        output.json(&rules.iter().map(to_json).collect::<Vec<_>>())?;
        return Ok(());
    }
    for rule in rules {
        output.line(&text(rule))?;
    }
    Ok(())
}

fn text(rule: &Retention) -> String {
    let keys = match &rule.prefix[..] {
        b"" => "every key".to_owned(),
        prefix => prefix_of_rule(prefix, rule.is_subtree),
    };
    match (rule.count, rule.max_age_secs) {
        (0, _) => format!("{keys}: no history"),
        (count, 0) => format!("{keys}: {count} changes of each key"),
        (count, secs) => format!("{keys}: {count} changes of each key, for {}", age_text(secs)),
    }
}

fn to_json(rule: &Retention) -> serde_json::Value {
    json!({ "prefix": to_text(&rule.prefix).0, "count": rule.count, "max_age_secs": rule.max_age_secs })
}
