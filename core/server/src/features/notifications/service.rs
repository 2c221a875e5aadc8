//! The `cfgstore.v1.Notifications` service, which manages notification rules and dead letters.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cfgstore_client::{Message, cause};
use cfgstore_host::grpc::{Reply, Request, keys_text};
use cfgstore_notify::{Email, Failure, InvalidRule, Kind, Rule, Slack, Target, TargetNotAllowed, Webhook};
use cfgstore_os::now_unix_ms;
use cfgstore_proto::cfgstore::v1 as pb;
use cfgstore_proto::cfgstore::v1::change::Kind as WireKind;
use cfgstore_proto::cfgstore::v1::notification::Target as WireTarget;
use cfgstore_store::{
    Caller, Command, DeadLetter, KeyRange, NotificationProgress, NotificationRule, SetNotification,
};
use cfgstore_vocabulary::release_0_6::HISTORY_LOST;
use tokio::time::Instant;
use tonic::{Code, Response, Status};

use super::history::messages_between;
use super::{Notifier, events};

/// The time that one call aims to take for resending dead letters. The remaining ones need another call.
const RETRY_FOR: Duration = Duration::from_secs(3);
/// Maximum number of messages resent for one dead letter.
const MAX_MESSAGES_PER_LETTER: usize = 1_000;

/// The gRPC methods.
impl Notifier {
    pub async fn set(
        &self,
        request: Request<pb::SetNotificationRequest>,
    ) -> Reply<pb::SetNotificationResponse> {
        let caller = request.caller();
        let rule = from_wire(request.get_ref().notification.clone().unwrap_or_default())?;
        let keys = keys_text(KeyRange::new(&rule.key, &rule.range_end));
        request.describe(|_| format!("rule {} on {keys}", rule.name));
        let refuse =
            |error: InvalidRule| Message::ending_in(&error, error.hint()).into_status(Code::InvalidArgument);
        rule.check().map_err(refuse)?;
        // A rule that already has a channel can still be edited.
        if !self.has_stored_target(&rule) {
            self.sender.check_channel(&rule.target).map_err(refuse)?;
        }
        let allowed = self.sender.allowed_targets();
        allowed.check(&rule.target).map_err(|error| {
            Message::ending_in(&error, TargetNotAllowed::HINT).into_status(Code::InvalidArgument)
        })?;
        let command = Command::SetNotification(SetNotification {
            name: rule.name.clone(),
            rule: Some(rule.to_bytes().into()),
        });
        self.ctx.propose(caller, command).await?;
        Ok(Response::new(pb::SetNotificationResponse {}))
    }

    pub async fn remove(
        &self,
        request: Request<pb::RemoveNotificationRequest>,
    ) -> Reply<pb::RemoveNotificationResponse> {
        let caller = request.caller();
        request.describe(|request| format!("rule {}", request.name));
        let name = request.into_inner().name;
        let command = Command::SetNotification(SetNotification { name, rule: None });
        self.ctx.propose(caller, command).await?;
        Ok(Response::new(pb::RemoveNotificationResponse {}))
    }

    pub async fn list(
        &self,
        request: Request<pb::ListNotificationsRequest>,
    ) -> Reply<pb::ListNotificationsResponse> {
        let state = self.ctx.read_as_root(&request.caller()).await?;
        let notifications = state.notifications().map(|(name, known)| {
            let stats = self.stats.of(name);
            let (notification, unreadable) = match Rule::from_bytes(&known.rule) {
                Ok(rule) => (to_wire(rule), None),
                Err(reason) => (
                    pb::Notification {
                        name: name.to_owned(),
                        ..pb::Notification::default()
                    },
                    Some(reason),
                ),
            };
            pb::NotificationStatus {
                notification: Some(notification),
                done_through_revision: known.done_through_revision,
                dead_letters: known.dead_letters.len() as u64,
                last_error: unreadable.or(stats.last_error).unwrap_or_default(),
            }
        });
        let notifications = notifications.collect();
        Ok(Response::new(pb::ListNotificationsResponse { notifications }))
    }

    pub async fn dead_letters(
        &self,
        request: Request<pb::DeadLettersRequest>,
    ) -> Reply<pb::DeadLettersResponse> {
        let state = self.ctx.read_as_root(&request.caller()).await?;
        let wanted = request.into_inner().name;
        if !wanted.is_empty() {
            self.find(&wanted)?;
        }
        let mut dead_letters = Vec::new();
        for (name, known) in state.notifications() {
            if !wanted.is_empty() && name != wanted {
                continue;
            }
            dead_letters.extend(known.dead_letters.iter().map(|letter| pb::DeadLetter {
                name: name.to_owned(),
                from_revision: letter.from_revision,
                to_revision: letter.to_revision,
                reason: letter.reason.clone(),
                time_unix_ms: letter.time_unix_ms,
                id: letter.id,
            }));
        }
        dead_letters.sort_by_key(|letter| letter.time_unix_ms);
        Ok(Response::new(pb::DeadLettersResponse { dead_letters }))
    }

    /// Any member can resend, because dead letters need no ordering relative to the leader's deliveries.
    pub async fn retry_dead_letters(
        self: &Arc<Self>,
        request: Request<pb::RetryDeadLettersRequest>,
    ) -> Reply<pb::RetryDeadLettersResponse> {
        let caller = request.caller();
        request.describe(|request| format!("rule {}", request.name));
        let request = request.into_inner();
        self.ctx.read_as_root(&caller).await?;
        if request.only_forget {
            let letters = selected(&self.find(&request.name)?, &request.ids);
            let ids = letters.iter().map(|letter| letter.id).collect();
            self.forget(&caller, &request.name, ids).await?;
            return self.retried(&request.name, 0);
        }

        // The work outlives a client that gives up, so that a letter which a slow target accepts is still removed.
        let until = Instant::now() + RETRY_FOR;
        let turn = self.resending.clone().lock_owned().await;
        let notifier = self.clone();
        let resending = tokio::spawn(async move {
            let _turn = turn;
            let delivered = notifier.resend_selected(&caller, &request, until).await?;
            notifier.retried(&request.name, delivered)
        });
        resending
            .await
            .map_err(|error| Status::internal(format!("the retry has stopped: {error}")))?
    }
}

/// Returns the dead letters with these ids, or all if there are no ids.
fn selected(rule: &NotificationRule, ids: &[u64]) -> Vec<DeadLetter> {
    let ids: HashSet<u64> = ids.iter().copied().collect();
    let is_wanted = |letter: &&DeadLetter| ids.is_empty() || ids.contains(&letter.id);
    rule.dead_letters.iter().filter(is_wanted).cloned().collect()
}

impl Notifier {
    fn find(&self, name: &str) -> Result<NotificationRule, Status> {
        let state = self.ctx.member.state();
        let found = state.notifications().find(|(known, _)| *known == name);
        let missing = || Status::not_found(format!("there is no notification rule {name:?}"));
        found.map(|(_, rule)| rule.clone()).ok_or_else(missing)
    }

    fn has_stored_target(&self, rule: &Rule) -> bool {
        let stored = self.find(&rule.name).map(|known| Rule::from_bytes(&known.rule));
        matches!(stored, Ok(Ok(stored)) if stored.target == rule.target)
    }

    fn retried(&self, name: &str, delivered: u64) -> Reply<pb::RetryDeadLettersResponse> {
        let left = self.find(name)?.dead_letters.len() as u64;
        Ok(Response::new(pb::RetryDeadLettersResponse { delivered, left }))
    }

    async fn forget(&self, caller: &Caller, name: &str, forget: Vec<u64>) -> Result<(), Status> {
        let command = Command::NotificationProgress(NotificationProgress {
            name: name.to_owned(),
            forget,
            ..NotificationProgress::default()
        });
        self.ctx.propose(caller.clone(), command).await.map(drop)
    }

    /// Resends dead letters until one fails or the next would probably end after `until`. Removes the delivered ones, and
    /// returns their number. A letter is never cut short, because the target would then get it twice.
    async fn resend_selected(
        &self,
        caller: &Caller,
        request: &pb::RetryDeadLettersRequest,
        until: Instant,
    ) -> Result<u64, Status> {
        let known = self.find(&request.name)?;
        let rule = Rule::from_bytes(&known.rule).map_err(Status::failed_precondition)?;
        let mut delivered = Vec::new();
        for letter in selected(&known, &request.ids) {
            let started = Instant::now();
            match self.resend(&rule, &letter).await {
                Ok(true) => delivered.push(letter.id),
                // The changes of this dead letter were pruned.
                Ok(false) => continue,
                Err(failure) => {
                    tracing::info!(rule = %rule.name, %failure, "a dead letter could not be delivered");
                    break;
                }
            }
            if Instant::now() + started.elapsed() > until {
                break;
            }
        }
        let count = delivered.len() as u64;
        if count > 0 {
            self.forget(caller, &request.name, delivered).await?;
        }
        Ok(count)
    }

    /// Resends the changes of a dead letter that are still in the change log. Returns whether there were any.
    async fn resend(&self, rule: &Rule, letter: &DeadLetter) -> Result<bool, Failure> {
        if letter.reason == HISTORY_LOST {
            return Ok(false);
        }
        let revisions = (letter.from_revision, letter.to_revision);
        let (state, cluster_id, owned_rule) = (self.ctx.member.state(), self.ctx.cluster_id(), rule.clone());
        let search = move || {
            messages_between(
                &state,
                cluster_id,
                &owned_rule,
                revisions,
                MAX_MESSAGES_PER_LETTER,
            )
        };
        let messages = self.ctx.short_work.run(search).await;
        let messages = messages.map_err(|status| Failure::transient(status.message()))?;
        if messages.is_empty() {
            return Ok(false);
        }
        for message in &messages {
            self.sender.send(rule, message, now_unix_ms() as i64).await?;
        }
        Ok(true)
    }
}

fn from_wire(wire: pb::Notification) -> Result<Rule, Status> {
    let kind = |number: i32| match WireKind::try_from(number) {
        Ok(WireKind::Put) => Ok(Kind::Put),
        Ok(WireKind::Delete) => Ok(Kind::Delete),
        Err(_) => Err(Status::invalid_argument(format!(
            "{number} is not a valid kind of change for a notification"
        ))),
    };
    let events = events::KINDS.iter().filter(|row| wire.kinds.contains(&row.1));
    let events = events.map(|row| row.0).collect();
    let others = wire
        .kinds
        .into_iter()
        .filter(|number| events::kind_from_number(*number).is_none());
    let mut kinds = others.map(kind).collect::<Result<Vec<_>, _>>()?;
    kinds.sort_by_key(|kind| *kind == Kind::Delete);
    kinds.dedup();
    let target = match wire.target {
        Some(WireTarget::Webhook(webhook)) => Target::Webhook(Webhook {
            url: webhook.url,
            secret: webhook.secret,
        }),
        Some(WireTarget::Slack(slack)) => Target::Slack(Slack {
            url: slack.url,
            channel: slack.channel,
        }),
        Some(WireTarget::Dogstatsd(_)) => Target::Dogstatsd,
        Some(WireTarget::Email(email)) => Target::Email(Email {
            server: email.server,
            from: email.from,
            to: email.to,
            user: email.user,
            password: email.password,
        }),
        None => {
            return Err(cause!("the notification has no target")
                .hint("specify a webhook, Slack, e-mail or DogStatsD")
                .into_status(Code::InvalidArgument));
        }
    };
    Ok(Rule {
        name: wire.name,
        key: wire.key.to_vec(),
        range_end: wire.range_end.to_vec(),
        kinds,
        events,
        target,
        values: wire.values,
    })
}

/// Converts a rule for listing. A literal Slack URL is a secret, so only its host is shown.
fn to_wire(rule: Rule) -> pb::Notification {
    let kind = |kind: &Kind| match kind {
        Kind::Put => WireKind::Put.into(),
        Kind::Delete => WireKind::Delete.into(),
    };
    let events = events::KINDS.iter().filter(|row| rule.events.contains(&row.0));
    let shown = rule.target.without_secrets();
    let target = match shown {
        Target::Webhook(Webhook { url, secret }) => WireTarget::Webhook(pb::Webhook { url, secret }),
        Target::Slack(Slack { url, channel }) => WireTarget::Slack(pb::Slack { url, channel }),
        Target::Dogstatsd => WireTarget::Dogstatsd(pb::Dogstatsd {}),
        Target::Email(email) => WireTarget::Email(pb::Email {
            server: email.server,
            from: email.from,
            to: email.to,
            user: email.user,
            password: email.password,
        }),
    };
    pb::Notification {
        name: rule.name,
        key: Bytes::from(rule.key),
        range_end: Bytes::from(rule.range_end),
        kinds: rule
            .kinds
            .iter()
            .map(kind)
            .chain(events.map(|row| row.1))
            .collect(),
        target: Some(target),
        values: rule.values,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_round_trips_except_for_its_secrets() {
        let mut wire = pb::Notification {
            name: "ops".into(),
            key: "a".into(),
            range_end: "b".into(),
            kinds: vec![1, 3, 0, 1],
            target: Some(WireTarget::Slack(pb::Slack {
                url: "https://hooks.slack.com/services/T/B/SECRET".into(),
                channel: "#ops".into(),
            })),
            values: true,
        };
        let back = to_wire(from_wire(wire.clone()).unwrap());
        assert_eq!(back.kinds, [0, 1, 3]);
        let Some(WireTarget::Slack(slack)) = &back.target else {
            panic!("{back:?}");
        };
        assert_eq!(slack.url, "https://hooks.slack.com/…");
        wire.kinds = vec![99];
        assert_eq!(
            from_wire(wire.clone()).unwrap_err().code(),
            tonic::Code::InvalidArgument
        );
        (wire.kinds, wire.target) = (vec![], None);
        assert!(from_wire(wire).unwrap_err().message().contains("target"));
    }
}
