//! `cfgctl protect` manages the rules that protect prefixes. Below such a prefix, keys change only through a change set
//! (a stored proposal), which may need approvals or a gradual release. A rule may also name a kill switch role, whose
//! users may turn feature flags off without a review.

use cfgstore_client::{ChangeSet, ChangeSetState, Client, ProtectionRule, Range, cause};
use serde_json::{Value, json};

use crate::arguments::ProtectCommand;
use crate::failure::Failure;
use crate::output::Output;
use crate::prefixes::{Subtree, protects};
use crate::print::rules::{rule_json, rule_line};
use crate::steps::hints;
use crate::steps::paths::warn_if_field_path;
use crate::value::to_line;

pub async fn run(client: &Client, command: ProtectCommand, output: &mut Output) -> Result<(), Failure> {
    match command {
        ProtectCommand::Set {
            prefix,
            approvals,
            role,
            require_release,
            compare_responses,
            no_require_release,
            no_compare_responses,
            kill_switch,
            no_kill_switch,
        } => {
            let stored = client
                .protection()
                .await?
                .into_iter()
                .find(|rule| rule.prefix == prefix);
            if stored.is_none() && approvals.is_none() {
                return Err(Failure::invalid(
                    cause!("{prefix:?} has no rule yet").hint("add --approvals"),
                ));
            }
            if stored.is_none() {
                refuse_start_of_other_names(client, &prefix).await?;
            }
            let stored = stored.unwrap_or_default();
            let keeps_release = stored.require_release && !no_require_release;
            let keeps_comparison = keeps_release && stored.compare_responses && !no_compare_responses;
            let rule = ProtectionRule {
                prefix: prefix.clone().into(),
                approvals: approvals.unwrap_or(stored.approvals),
                role: role.unwrap_or(stored.role),
                require_release: require_release || compare_responses || keeps_release,
                compare_responses: compare_responses || keeps_comparison,
                // `None` keeps the stored role, and the empty string removes it.
                kill_switch_role: kill_switch.or(no_kill_switch.then(String::new)),
                ..ProtectionRule::default()
            };
            set_rule(client, &prefix, rule, output).await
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
            for rule in &rules {
                output.line(&rule_line(rule))?;
                warn_if_field_path(Some(client), &rule.prefix, output).await;
            }
            Ok(())
        }
    }
}

/// Fails if a prefix such as `/app/feature` selects no key, although keys such as `/app/feature_a` begin with it. The
/// user probably means those, and would take them for protected.
async fn refuse_start_of_other_names(client: &Client, prefix: &str) -> Result<(), Failure> {
    let Some(subtree) = Subtree::of_prefix(prefix.as_bytes()) else {
        return Ok(());
    };
    let first_key = async |range: Range| {
        let found = client.range(&range.keys_only().limit(1)).await;
        found.map(|mut found| found.kvs.pop())
    };
    let Some(first) = first_key(Range::prefix(prefix)).await? else {
        return Ok(());
    };
    if subtree.is_affected_by(&first.key) || first_key(Range::prefix(subtree.folder())).await?.is_some() {
        return Ok(());
    }
    let message = cause!(
        "{prefix:?} means that key and its folder, which do not exist, and not keys such as {}",
        to_line(&first.key)
    );
    Err(Failure::invalid(message.hint(
        "name those keys, or end the prefix with their separator; for a folder that is still empty, add a slash",
    )))
}

async fn set_rule(
    client: &Client,
    prefix: &str,
    mut rule: ProtectionRule,
    output: &mut Output,
) -> Result<(), Failure> {
    // The running releases are read first, because the new rule may end them. They serve only a warning, so an error of
    // this read is ignored.
    let no_limit = 0;
    let running = client.change_sets(&[ChangeSetState::Releasing], no_limit).await;
    client.protect(&rule).await?;

    // If the options name no role for the kill switch, the stored rule tells which one it has.
    let rules = client.protection().await.unwrap_or_default();
    if let Some(stored) = rules.iter().find(|stored| stored.prefix == rule.prefix) {
        rule.kill_switch_role.clone_from(&stored.kill_switch_role);
        rule.is_subtree = stored.is_subtree;
    }

    warn_of_blocked_kill_switches(&rules, &rule, output);
    if prefix.ends_with('/') {
        hints::warn_if_unmatched(client, prefix, output).await;
    }
    warn_if_field_path(Some(client), &rule.prefix, output).await;
    warn_of_affected_releases(&running.unwrap_or_default(), &rule, output);
    output.print(rule_line(&rule), rule_json(&rule))
}

/// Prints the server's warnings about kill switches at or below the new rule. Nobody should learn only during an
/// incident that nested rules disagree about who may turn a flag off.
fn warn_of_blocked_kill_switches(rules: &[ProtectionRule], new: &ProtectionRule, output: &mut Output) {
    for rule in rules.iter().filter(|rule| protects(new, &rule.prefix)) {
        if !rule.kill_switch_warning.is_empty() {
            output.warn(&format!("warning: {}", rule.kill_switch_warning));
        }
    }
}

/// Warns of the releases that the new rule may end. `running` is from before the rule was set, because the server may
/// have ended one of them since.
fn warn_of_affected_releases(running: &[ChangeSet], rule: &ProtectionRule, output: &mut Output) {
    // A change set's `prefix` is the common prefix of its keys. A rule for `/shop/db/` certainly covers a set with the
    // prefix `/shop/db/pool`. It may also cover a part of one with several keys and the prefix `/shop/`.
    let overlaps = |set: &&ChangeSet| {
        protects(rule, &set.prefix) || (set.keys > 1 && rule.prefix.starts_with(&set.prefix))
    };
    for ChangeSet { id, .. } in running.iter().filter(overlaps) {
        output.warn(&format!(
            "warning: release {id} is withdrawn unless it satisfies this rule; see `cfgctl release status {id}`"
        ));
    }
}
