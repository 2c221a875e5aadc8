//! `cfgctl notify`.

use cfgstore_client::{
    Client, DeadLetter, Email, NotificationRule, NotificationStatus, NotificationTarget as Target, Slack,
    Webhook,
};
use serde_json::{Value, json};

use crate::arguments::{Connection, NotifyCommand, Security, SetNotify};
use crate::failure::Failure;
use crate::output::Output;
use crate::value::to_line;

pub async fn run(
    connection: &Connection,
    mut command: NotifyCommand,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut connection = connection.clone();
    if let NotifyCommand::Set(set) = &mut command {
        take_mail_login(&mut connection.security, set);
    }
    let client = &crate::clients::connect(&connection)?;
    match command {
        NotifyCommand::Set(set) => {
            if set.target.smtp.is_some() && set.smtp_user.is_none() && connection.security.user.is_some() {
                eprintln!(
                    "cfgctl: warning: this rule has no login for the mail server. --user and --password log in \
                     to the store; use --smtp-user and --smtp-password for the mail server"
                );
            }
            let stored = client
                .notifications()
                .await?
                .into_iter()
                .find(|status| status.name == set.name);
            let rule = rule(*set, stored.and_then(|status| status.rule));
            client.set_notification(&rule).await?;
            crate::steps::paths::warn_if_field_path(Some(client), &rule.prefix, output).await;
            let text = format!("notification {} set", rule.name);
            output.print(text, json!({ "name": rule.name, "set": true }))
        }
        NotifyCommand::Remove { name } => {
            client.remove_notification(&name).await?;
            let text = format!("notification {name} removed");
            output.print(text, json!({ "name": name, "removed": true }))
        }
        NotifyCommand::List => {
            let rules = client.notifications().await?;
            if output.is_json() {
                let rules: Vec<Value> = rules.iter().map(rule_json).collect();
                output.json(&json!({ "notifications": rules }))?;
                return Ok(());
            }
            for rule in &rules {
                output.line(&rule_line(rule))?;
            }
            Ok(())
        }
        NotifyCommand::DeadLetters { name } => {
            for letter in client.dead_letters(&name).await? {
                output.print(letter_line(&letter), letter_json(&letter))?;
            }
            Ok(())
        }
        NotifyCommand::Retry { name, ids, forget } => retry(client, &name, &ids, forget, output).await,
    }
}

/// Makes `--user` and `--password` the login for the mail server if the password is a secret reference, as the
/// mail server's must be. Otherwise they log in to the store, as in every other command.
fn take_mail_login(security: &mut Security, set: &mut SetNotify) {
    if let (Some(user), Some(password)) = (&security.user, &security.password)
        && set.target.smtp.is_some()
        && set.smtp_user.is_none()
        && matches!(password.expose().split_once(':'), Some(("env" | "file", _)))
    {
        (set.smtp_user, set.smtp_password) = (Some(user.expose().to_owned()), password.expose().to_owned());
        (security.user, security.password) = (None, None);
    }
}

/// Builds the rule, which keeps the settings of the `stored` one that the arguments do not name.
fn rule(set: SetNotify, stored: Option<NotificationRule>) -> NotificationRule {
    let mut secret = String::new();
    let mut channel = String::new();
    let mut login = (String::new(), String::new());
    match stored.as_ref().map(|rule| rule.target.clone()) {
        Some(Target::Webhook(webhook)) => secret = webhook.secret,
        Some(Target::Slack(slack)) => channel = slack.channel,
        // A password must not go to another server unasked.
        Some(Target::Email(email)) if Some(&email.server) == set.target.smtp.as_ref() => {
            login = (email.user, email.password);
        }
        _ => {}
    }
    if let Some(user) = set.smtp_user {
        login = (user, set.smtp_password);
    }
    let (user, password) = login;
    let (kinds, values) = stored.map(|rule| (rule.kinds, rule.values)).unwrap_or_default();

    let target = match (set.target.webhook, set.target.slack) {
        (Some(url), _) => Target::Webhook(Webhook {
            url,
            secret: set.secret.unwrap_or(secret),
        }),
        (_, Some(url)) => Target::Slack(Slack {
            url,
            channel: set.channel.unwrap_or(channel),
        }),
        _ if set.target.dogstatsd => Target::Dogstatsd,
        _ => Target::Email(Email {
            server: set.target.smtp.unwrap_or_default(),
            from: set.from.unwrap_or_default(),
            to: set.to,
            user,
            password,
        }),
    };
    NotificationRule {
        name: set.name,
        prefix: set.prefix.into_bytes(),
        kinds: if set.kinds.is_empty() { kinds } else { set.kinds },
        target,
        values: set.values || (values && !set.no_values),
    }
}

/// Repeats the call while it makes progress, because each call runs for only a few seconds.
async fn retry(
    client: &Client,
    name: &str,
    ids: &[u64],
    forget: bool,
    output: &mut Output,
) -> Result<(), Failure> {
    if !ids.is_empty() {
        let letters = client.dead_letters(name).await?;
        if let Some(id) = ids
            .iter()
            .find(|id| letters.iter().all(|letter| letter.id != **id))
        {
            return Err(Failure::missing(format!(
                "the rule {name} has no dead letter {id}"
            )));
        }
    }

    let mut total = 0;
    loop {
        let (delivered, left) = client.retry_dead_letters(name, ids, forget).await?;
        total += delivered;
        if delivered == 0 || left == 0 || !ids.is_empty() {
            let text = format!("{total} delivered, {left} dead letters left");
            output.print(text, json!({ "delivered": total, "left": left }))?;
            let has_failed = if ids.is_empty() {
                left > 0
            } else {
                client
                    .dead_letters(name)
                    .await?
                    .iter()
                    .any(|letter| ids.contains(&letter.id))
            };
            if has_failed {
                let hint = format!("`cfgctl notify dead-letters {name}` shows why");
                return Err(Failure::new("some dead letters could not be delivered").with_hint(hint));
            }
            return Ok(());
        }
    }
}

fn describe_target(target: &Target) -> String {
    match target {
        Target::Webhook(Webhook { url, secret }) if secret.is_empty() => format!("webhook {url}, not signed"),
        Target::Webhook(Webhook { url, secret }) => format!("webhook {url}, signed with {secret}"),
        Target::Slack(Slack { url, channel }) => format!("slack {url} {channel}").trim_end().to_owned(),
        Target::Dogstatsd => "DogStatsD event".to_owned(),
        Target::Email(Email { server, to, .. }) => format!("e-mail to {} by {server}", to.join(", ")),
    }
}

fn rule_line(status: &NotificationStatus) -> String {
    let what = match &status.rule {
        Some(rule) => format!(
            "prefix {:?} to {}",
            to_line(&rule.prefix),
            describe_target(&rule.target)
        ),
        None => "set by a newer version".to_owned(),
    };
    let mut line = format!(
        "{}: {what}; done through revision {}, {} dead letters",
        status.name, status.done_through_revision, status.dead_letters
    );
    if let Some(rule) = status.rule.as_ref().filter(|rule| !rule.kinds.is_empty()) {
        let kinds = Vec::from_iter(rule.kinds.iter().map(|kind| kind.name()));
        line += &format!("; kinds {}", kinds.join(","));
    }
    if !status.last_error.is_empty() {
        line += &format!("; last error: {}", status.last_error);
    }
    line
}

fn rule_json(status: &NotificationStatus) -> Value {
    let mut json = json!({
        "name": status.name,
        "done_through_revision": status.done_through_revision,
        "dead_letters": status.dead_letters,
        "last_error": status.last_error,
    });
    if let Some(rule) = &status.rule {
        json["prefix"] = to_line(&rule.prefix).into();
        json["kinds"] = rule.kinds.iter().map(|kind| kind.name()).collect();
        json["values"] = rule.values.into();
        json["target"] = rule.target.to_json();
    }
    json
}

fn letter_line(letter: &DeadLetter) -> String {
    let DeadLetter {
        name,
        from_revision,
        to_revision,
        reason,
        id,
        ..
    } = letter;
    let revisions = match from_revision == to_revision {
        true => format!("revision {from_revision}"),
        false => format!("revisions {from_revision} to {to_revision}"),
    };
    format!("{name} {id}: {revisions}: {reason}")
}

fn letter_json(letter: &DeadLetter) -> Value {
    json!({
        "name": letter.name,
        "id": letter.id,
        "from_revision": letter.from_revision,
        "to_revision": letter.to_revision,
        "reason": letter.reason,
        "time_unix_ms": letter.time_unix_ms,
    })
}
